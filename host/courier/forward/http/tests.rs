//! Tests of the transport against servers on loopback.

mod responses;

use std::io::{BufRead, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc;

use super::response::PROBLEM_BYTES_MAX;
use super::*;
use crate::digest::Digest;
use crate::key::NodeKey;
use crate::proof::Blob;
use crate::wire::{ACKNOWLEDGEMENT_BYTES_MAX, Receipt};

/// Request that a server received: the lines of the head without their line ends, and the body.
struct ReceivedRequest {
    head: Vec<String>,
    body: Vec<u8>,
}

/// Starts a server that handles connections one after the other.
fn server(mut handle: impl FnMut(TcpStream) + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    std::thread::spawn(move || listener.incoming().for_each(|stream| handle(stream.unwrap())));
    address
}

/// Returns the lines of a head, or `None` if the connection ends before.
fn head(from: &mut impl BufRead) -> Option<Vec<String>> {
    let mut head = Vec::new();
    loop {
        let mut line = String::new();
        from.read_line(&mut line).ok().filter(|length| *length > 0)?;
        match line.trim_end_matches("\r\n") {
            "" => return Some(head),
            line => head.push(line.to_owned()),
        }
    }
}

/// Refuses to tell how much of a long bundle has arrived, as nodes do that receive only whole ones.
fn refuse_head(mut stream: &TcpStream) {
    let head = head(&mut BufReader::new(stream)).unwrap();
    assert!(head[0].starts_with("HEAD "), "{head:?}");
    stream.write_all(b"HTTP/1.1 405 Method Not Allowed\r\ncontent-length: 9\r\n\r\n").unwrap();
}

/// Returns `None` if the connection ends before the request does.
fn request(stream: &TcpStream) -> Option<ReceivedRequest> {
    let mut from = BufReader::new(stream);
    let head = head(&mut from)?;
    let length =
        head.iter().find_map(|line| line.strip_prefix("content-length: "))?.parse().unwrap();
    let mut body = vec![0; length];
    from.read_exact(&mut body).ok()?;
    Some(ReceivedRequest { head, body })
}

/// Starts a server that gives one fixed reply, closes the connection, and reports the requests.
fn server_with_reply(reply: impl Into<Vec<u8>>) -> (SocketAddr, mpsc::Receiver<ReceivedRequest>) {
    let ((received, requests), reply) = (mpsc::channel(), reply.into());
    let address = server(move |mut stream| {
        if let Some(request) = request(&stream) {
            stream.write_all(&reply).unwrap();
            let _ = received.send(request);
        }
    });
    (address, requests)
}

fn delivery(bundle: &[u8]) -> Delivery {
    Delivery {
        receipt: [7; 16].into(),
        bundle: Blob { blake3: Digest::of(bundle), bytes: bundle.len() as u64 },
        sender: "alice@example.org".parse().unwrap(),
        destination: NodeKey::from_secret([2; 32]).public(),
        carrier: NodeKey::from_secret([1; 32]).public(),
        hops: 3,
        expires_ms: 2_000_000_000_000,
    }
}

fn outbound(
    to: impl std::fmt::Display,
    delivery: Delivery,
    content: BundleContent,
) -> OutboundBundle {
    let address = Some(format!("http://{to}").parse().unwrap());
    let to = Peer { name: "bob".parse().unwrap(), address, public_key: delivery.destination };
    let signature = delivery.sign(&NodeKey::from_secret([1; 32]));
    OutboundBundle { to, delivery, signature, version: None, repeated: None, content }
}

fn in_memory(to: impl std::fmt::Display, bundle: &'static [u8]) -> OutboundBundle {
    outbound(to, delivery(bundle), BundleContent::Bytes(bundle.into()))
}

fn file(bytes: &[u8]) -> BundleContent {
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(bytes).unwrap();
    BundleContent::File(file)
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

fn forward_within(
    timeout: Duration,
    outbound: OutboundBundle,
) -> Result<ForwardOutcome, ForwardError> {
    let result = block_on(HttpForwarder::new(timeout).unwrap().forward(outbound));
    if let Err(error) = &result {
        let text = error.to_string();
        assert!(text.contains("`bob` at http"), "{text}");
        assert!(
            text.len() <= Receipt::ERROR_BYTES_MAX && !text.contains(char::is_control),
            "{text:?}"
        );
    }
    result
}

fn forward(outbound: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
    forward_within(Duration::from_secs(60), outbound)
}

#[test]
fn a_request_has_each_header_once() {
    let (address, requests) =
        server_with_reply("HTTP/1.1 201 Created\r\ncontent-length: 3\r\n\r\nack");
    let result = forward(in_memory(format!("{address}/of/bob/"), b"bundle"));
    assert_eq!(result, Ok(ForwardOutcome::Acknowledged(b"ack".to_vec().into())));
    let ReceivedRequest { mut head, body } = requests.recv().unwrap();
    assert_eq!(body, b"bundle");
    assert_eq!(head.remove(0), "POST /of/bob/v1/courier/bundles HTTP/1.1");
    head.sort();
    let Delivery { destination, carrier, .. } = delivery(b"bundle");
    let signature = delivery(b"bundle").sign(&NodeKey::from_secret([1; 32]));
    let expected = [
        "accept: */*".to_owned(),
        "content-digest: blake3=:Qe5n0s3doAMJuObnLKw2+BQ50ErZUHeur43BWVeL8oY=:".to_owned(),
        "content-length: 6".to_owned(),
        format!("courier-carrier: {carrier}"),
        format!("courier-destination: {destination}"),
        "courier-expires: 2000000000000".to_owned(),
        "courier-hops: 3".to_owned(),
        "courier-sender: alice@example.org".to_owned(),
        format!("courier-signature: {signature}"),
        format!("host: {address}"),
        "idempotency-key: 07070707070707070707070707070707".to_owned(),
    ];
    assert_eq!(head, expected);
}

#[test]
fn a_bundle_in_a_file_is_streamed_with_its_length() {
    for length in [0, 1, 100_000, 3 << 20] {
        let bundle: Vec<u8> =
            (0..length).map(|at: u32| (at.wrapping_mul(0x9e37_79b9) >> 24) as u8).collect();
        let (received, requests) = mpsc::channel();
        let address = server(move |mut stream| {
            if u64::from(length) > WHOLE_BYTES_MAX {
                refuse_head(&stream);
            }
            received.send(request(&stream).unwrap()).unwrap();
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nack").unwrap();
        });
        let result = forward(outbound(address, delivery(&bundle), file(&bundle)));
        assert_eq!(
            result,
            Ok(ForwardOutcome::Acknowledged(b"ack".to_vec().into())),
            "{length} bytes"
        );
        let ReceivedRequest { head, body } = requests.recv().unwrap();
        assert!(
            head.contains(&format!("content-length: {length}")) && body == bundle,
            "{length} bytes: {head:?}"
        );
    }
}

#[test]
fn a_damaged_bundle_is_never_sent_completely() {
    let bundle = vec![7; 3 << 20];
    let mut damaged = bundle.clone();
    damaged[3 << 19] ^= 1;
    let ((received, requests), mut got) = (mpsc::channel(), Vec::new());
    let address = server(move |mut stream| {
        got.clear();
        refuse_head(&stream);
        let _ = stream.read_to_end(&mut got);
        let _ = received.send(got.len());
    });
    let error = forward(outbound(address, delivery(&bundle), file(&damaged))).unwrap_err();
    assert!(
        matches!(error, ForwardError::Damaged { .. }) && error.to_string().contains("fsck"),
        "{error}"
    );
    assert!(requests.recv().unwrap() < bundle.len());

    for content in [file(&bundle[1..]), file(b""), BundleContent::Bytes(damaged.into())] {
        let error = forward(outbound(address, delivery(&bundle), content)).unwrap_err();
        assert!(matches!(error, ForwardError::Damaged { .. }), "{error}");
    }
    assert!(requests.try_recv().is_err(), "no other request was sent");
}

/// A carrier whose bundle is too large reads the refusal, too, and need not send the rest.
#[test]
fn a_reply_before_the_end_of_the_bundle_is_read() {
    let bundle = vec![7; 32 << 20];
    for (status, is_refusal) in [("413 Content Too Large", true), ("200 OK", false)] {
        let address = server(move |mut stream| {
            refuse_head(&stream);
            stream.read_exact(&mut [0]).unwrap();
            stream
                .write_all(format!("HTTP/1.1 {status}\r\ncontent-length: 3\r\n\r\nack").as_bytes())
                .unwrap();
            // A server that closes with unread data resets the connection, and its reply is lost.
            let _ = stream.read_to_end(&mut Vec::new());
        });
        let result = forward(outbound(address, delivery(&bundle), file(&bundle)));
        assert_eq!(
            result == Ok(ForwardOutcome::Acknowledged(b"ack".to_vec().into())),
            !is_refusal,
            "{result:?}"
        );
        assert_eq!(
            matches!(result, Err(ForwardError::Refused { status: 413, .. })),
            is_refusal,
            "{result:?}"
        );
    }
}

#[test]
fn an_endless_reply_is_not_read_completely() {
    for (status, is_refusal) in [("200 OK", false), ("413 Content Too Large", true)] {
        let (closed, is_closed) = mpsc::channel();
        let address = server(move |mut stream| {
            request(&stream).unwrap();
            stream.write_all(format!("HTTP/1.1 {status}\r\n\r\n").as_bytes()).unwrap();
            while stream.write_all(&[b'x'; 1000]).is_ok() {}
            closed.send(()).unwrap();
        });
        let error = forward(in_memory(address, b"bundle")).unwrap_err();
        assert_eq!(matches!(error, ForwardError::Refused { .. }), is_refusal, "{error}");
        assert_eq!(matches!(error, ForwardError::InvalidResponse { .. }), !is_refusal, "{error}");
        is_closed.recv().expect("the connection is closed");
    }
}

#[test]
fn a_slow_reply_exceeds_the_time_limit() {
    for head in ["", "HTTP/1.1 200 OK\r\n\r\n", "HTTP/1.1 413 Content Too Large\r\n\r\n"] {
        let address = server(move |mut stream| {
            request(&stream).unwrap();
            stream.write_all(head.as_bytes()).unwrap();
            let byte = if head.is_empty() { b"\n" } else { b"x" };
            while stream.write_all(byte).is_ok() {
                std::thread::sleep(Duration::from_millis(20));
            }
        });
        let error =
            forward_within(Duration::from_millis(300), in_memory(address, b"")).unwrap_err();
        assert!(matches!(error, ForwardError::Unreachable { .. }), "{error}");
        assert!(error.to_string().contains("within 0.3 s"), "{error}");
    }
}

#[test]
fn a_refused_connection_differs_from_a_closed_one() {
    // The socket keeps the port from other tests, and does not listen.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let unused = socket.local_addr().unwrap();
    let error = forward(in_memory(unused, b"bundle")).unwrap_err();
    assert!(matches!(error, ForwardError::Unreachable { .. }), "{error}");
    assert!(error.to_string().contains("cannot be reached: Connection refused"), "{error}");

    let closing = |reply: &'static str| {
        server(move |mut stream| {
            // Unread data resets the connection.
            let _ = stream.read(&mut [0]);
            let _ = stream.write_all(reply.as_bytes());
        })
    };
    for reply in [
        "",
        "HTTP/1.1 200 OK\r\n",
        "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nack",
        "nonsense\r\n\r\n",
    ] {
        let error = forward(in_memory(closing(reply), b"bundle")).unwrap_err();
        assert!(matches!(error, ForwardError::Unreachable { .. }), "{reply:?}: {error}");
        assert!(error.to_string().contains("closed the connection"), "{reply:?}: {error}");
    }
}

#[test]
fn a_connection_is_reused_for_several_bundles() {
    let (received, requests) = mpsc::channel();
    let mut connections = 0;
    let address = server(move |mut stream| {
        connections += 1;
        while request(&stream).is_some() {
            stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 3\r\n\r\nack").unwrap();
            received.send(connections).unwrap();
        }
    });
    block_on(async {
        let forwarder = HttpForwarder::new(Duration::from_secs(60)).unwrap();
        for _ in 0..3 {
            forwarder.forward(in_memory(address, b"bundle")).await.unwrap();
            assert_eq!(requests.recv(), Ok(1));
        }
    });
}

#[test]
fn https_uses_ring_without_a_process_wide_provider() {
    let (received, first) = mpsc::channel();
    let address = server(move |mut stream| {
        let mut bytes = [0; 2];
        stream.read_exact(&mut bytes).unwrap();
        received.send(bytes).unwrap();
    });
    let mut outbound = in_memory(address, b"bundle");
    outbound.to.address = Some(format!("https://{address}").parse().unwrap());
    let error = forward(outbound).unwrap_err();
    assert!(matches!(error, ForwardError::Unreachable { .. }), "{error}");
    assert_eq!(first.recv(), Ok([0x16, 3]), "the header of a TLS handshake record");
    assert!(rustls::crypto::CryptoProvider::get_default().is_none());
}

#[test]
fn a_peer_without_an_address_has_no_route() {
    let mut outbound = in_memory("bob", b"bundle");
    outbound.to.address = None;
    let error = block_on(HttpForwarder::new(Duration::from_secs(60)).unwrap().forward(outbound))
        .unwrap_err();
    assert!(matches!(error, ForwardError::NoRoute { .. }), "{error}");
    assert!(
        error.to_string().contains("`bob` has no address")
            && error.to_string().contains("peer add bob"),
        "{error}"
    );
}
