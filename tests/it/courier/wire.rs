//! Courier protocol as bytes: requests as another program might write them, and parsed responses.

use std::net::SocketAddr;

use compute_base::key::{NodeKey, PublicKey};
use compute_courier::wire::Delivery;
use compute_proof::Blob;
use compute_sandbox::digest::Digest;
use data_encoding::BASE64;

use crate::support::Message;
use crate::support::raw_http::exchange;

/// Returns the delivery that a request describes.
pub fn delivery_in(message: &Message) -> Delivery {
    let header = |name: &str| message.headers[name].as_str();
    Delivery {
        receipt: header("idempotency-key").parse().unwrap(),
        bundle: blob(&message.body),
        sender: header("courier-sender").parse().unwrap(),
        destination: header("courier-destination").parse().unwrap(),
        carrier: header("courier-carrier").parse().unwrap(),
        hops: header("courier-hops").parse().unwrap(),
        expires_ms: header("courier-expires").parse().unwrap(),
    }
}

pub fn blob(bytes: &[u8]) -> Blob {
    Blob { blake3: Digest::of(bytes), bytes: bytes.len() as u64 }
}

/// Returns a valid delivery of `bundle` from `carrier`.
pub fn delivery(bundle: &[u8], carrier: &NodeKey, destination: PublicKey) -> Delivery {
    Delivery {
        receipt: blake3::hash(bundle).as_bytes().first_chunk::<16>().copied().unwrap().into(),
        bundle: blob(bundle),
        sender: "alice".parse().unwrap(),
        destination,
        carrier: carrier.public(),
        hops: 1,
        expires_ms: compute_base::time::system_clock() + 3_600_000,
    }
}

/// Returns the headers of the request that delivers `delivery`; the last is the signature.
pub fn headers(delivery: &Delivery, key: &NodeKey) -> Vec<(&'static str, String)> {
    vec![
        ("host", "localhost".to_owned()),
        ("idempotency-key", delivery.receipt.to_string()),
        (
            "content-digest",
            format!("blake3=:{}:", BASE64.encode(delivery.bundle.blake3.as_bytes())),
        ),
        ("content-length", delivery.bundle.bytes.to_string()),
        ("courier-sender", delivery.sender.to_string()),
        ("courier-destination", delivery.destination.to_string()),
        ("courier-carrier", delivery.carrier.to_string()),
        ("courier-hops", delivery.hops.to_string()),
        ("courier-expires", delivery.expires_ms.to_string()),
        ("courier-signature", delivery.sign(key).to_string()),
    ]
}

/// Returns the bytes of a request's head.
pub fn head(headers: &[(&str, String)]) -> Vec<u8> {
    let lines: String =
        headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    format!("POST /v1/courier/bundles HTTP/1.1\r\n{lines}\r\n").into_bytes()
}

/// Returns the request with `method` that sends `part` of a bundle from byte `offset` on.
pub fn part_request(
    method: &str,
    delivery: &Delivery,
    key: &NodeKey,
    (offset, part): (u64, &[u8]),
) -> Vec<u8> {
    let mut headers = headers(delivery, key);
    headers.retain(|(name, _)| *name != "content-length");
    headers.extend([
        ("upload-length", delivery.bundle.bytes.to_string()),
        ("upload-offset", offset.to_string()),
        ("content-length", part.len().to_string()),
    ]);
    let head = String::from_utf8(head(&headers)).unwrap().replacen("POST", method, 1);
    [head.as_bytes(), part].concat()
}

/// Returns the whole request that delivers `bundle`.
pub fn request(bundle: &[u8], delivery: &Delivery, key: &NodeKey) -> Vec<u8> {
    [head(&headers(delivery, key)), bundle.to_vec()].concat()
}

/// Delivers a bundle, and returns the response.
#[track_caller]
pub fn deliver(address: SocketAddr, bundle: &[u8], delivery: &Delivery, key: &NodeKey) -> Message {
    exchange(address, &request(bundle, delivery, key)).expect("the node responds")
}
