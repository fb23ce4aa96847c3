//! Small bundles that share a request.

use std::path::PathBuf;

use compute_base::key::NodeKey;
use compute_courier::wire::{Acknowledgement, Delivery};

use super::Side;
use super::proxy::{Fault, Proxy};
use super::wire::{delivery, head, headers};
use crate::support::Message;
use crate::support::raw_http::exchange;

const GROUP_TYPE: &str = "application/vnd.compute-host.group.v1";
const FILES: usize = 60;

/// Sends the files through a proxy, and checks that each arrives and is credited once. Returns the
/// number of requests.
fn requests_through(fault: Fault) -> usize {
    let (carrier, destination) = Side::pair("");
    destination.configure("inbox = 'inbox'");
    let node = destination.serve();
    let proxy = Proxy::between(&carrier, &destination, &node);
    proxy.set(fault);
    let names = Vec::from_iter((0..FILES).map(|number| format!("{number}.csv")));
    names.iter().for_each(|name| drop(carrier.here.file(name, format!("row,{name}"))));
    let sent = carrier.json(&format!("send --files {}", names.join(" ")));
    assert!(sent.iter().map(|line| line["file"].as_str().unwrap()).eq(&names));
    let summary = carrier.json("flush --retry-for 0s").pop().unwrap();
    assert_eq!((&summary["forwarded"], &summary["failures"]), (&FILES.into(), &0.into()));
    let mut ids = [
        sent.iter().map(|line| line["id"].as_str().unwrap().to_owned()).collect(),
        carrier.ids("--acked"),
        destination.ids("--received"),
    ];
    ids.iter_mut().for_each(|ids| ids.sort());
    assert!(ids[0].len() == FILES && ids[0] == ids[1] && ids[0] == ids[2]);
    assert_eq!(carrier.credit(), (FILES as u64, FILES as u64));
    for name in &names {
        let arrived = std::fs::read(destination.here.path(format!("node-data/inbox/alice/{name}")));
        assert_eq!(arrived.unwrap(), format!("row,{name}").as_bytes());
    }
    assert!(!destination.here.path("node-data/inbox/.kept").exists());
    proxy.requests()
}

#[test]
fn small_files_share_requests_if_the_peer_takes_groups() {
    assert!(requests_through(Fault::None) < FILES / 3);
    let as_of_0_7_0 = |mut response: Message| {
        response.headers.remove("courier-groups");
        response.to_bytes()
    };
    assert_eq!(requests_through(Fault::Change(as_of_0_7_0)), FILES);
}

#[test]
fn the_bundles_of_a_failed_group_arrive_alone() {
    let spoil_groups = |mut response: Message| {
        if response.headers["content-type"] == GROUP_TYPE {
            response.body.fill(0xff);
        }
        response.to_bytes()
    };
    for fault in [Fault::BodyLimit(100), Fault::Change(spoil_groups)] {
        assert!(requests_through(fault) > FILES);
    }
}

/// Sends delivered files again, after the destination has lost one. Returns the number of requests.
fn requests_for_repeats(fault: Fault) -> usize {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let proxy = Proxy::between(&carrier, &destination, &node);
    let names = Vec::from_iter((0..2 * FILES).map(|number| format!("{number}.csv")));
    // Some receipts share a bundle.
    names.iter().for_each(|name| drop(carrier.here.file(name, &name[1..])));
    let send = format!("send --files {}", names.join(" "));
    let sent = carrier.json(&send);
    carrier.json("flush --retry-for 0s");
    destination.json(&format!("drop {}", sent[FILES]["id"].as_str().unwrap()));

    let before = proxy.requests();
    proxy.set(fault);
    carrier.json(&send);
    let summary = carrier.json("flush --retry-for 0s").pop().unwrap();
    assert_eq!((&summary["forwarded"], &summary["pending"]), (&1.into(), &0.into()));
    assert_eq!(destination.ids("--received").len(), names.len());
    assert_eq!(carrier.files("bundles", "bundle"), [] as [PathBuf; 0]);
    proxy.requests() - before
}

#[test]
fn repeats_share_requests_and_need_signed_answers() {
    assert!(requests_for_repeats(Fault::None) < FILES);
    let spoil_signatures = |mut response: Message| {
        if response.headers.get("content-type").is_some_and(|it| it == GROUP_TYPE) {
            let mut all = fields_in(&response.body);
            all.iter_mut().filter_map(|field| field.last_mut()).for_each(|byte| *byte ^= 1);
            response.body = fields(&Vec::from_iter(all.iter().map(Vec::as_slice)));
        }
        response.to_bytes()
    };
    assert!(requests_for_repeats(Fault::Change(spoil_signatures)) > 2 * FILES);
}

fn fields_in(mut body: &[u8]) -> Vec<Vec<u8>> {
    let next = || {
        let length = u32::from_le_bytes(body.split_off(..4)?.try_into().unwrap());
        Some(body.split_off(..length as usize).unwrap().to_vec())
    };
    std::iter::from_fn(next).collect()
}

fn fields(fields: &[&[u8]]) -> Vec<u8> {
    fields.iter().flat_map(|it| [&(it.len() as u32).to_le_bytes(), *it].concat()).collect()
}

#[test]
fn each_delivery_of_a_group_is_checked_by_itself() {
    let (carrier, destination) = Side::pair("");
    let (key, other) = (carrier.node_key(), NodeKey::from_secret([7; 32]));
    destination.add_peer("carol", &other.public().to_string(), "");
    let (node, to) = (destination.serve(), destination.key().parse().unwrap());
    let send = |signer: &NodeKey, body: &[u8]| {
        let mut headers = headers(&delivery(b"first", signer, to), signer);
        headers.retain(|(name, _)| *name != "content-length");
        headers.push(("content-type", GROUP_TYPE.to_owned()));
        headers.push(("upload-length", "5".to_owned()));
        headers.push(("content-length", body.len().to_string()));
        exchange(node.address, &[&head(&headers), body].concat()).unwrap()
    };
    let member = |delivery: &Delivery, signer: &NodeKey, version: &[u8], bundle: &[u8]| {
        fields(&[&delivery.to_bytes(), delivery.sign(signer).as_bytes(), version, b"", bundle])
    };
    let of = |bundle: &[u8]| delivery(bundle, &key, to);
    let (first, last) = (of(b"first"), of(b"last"));
    let members = [
        member(&first, &key, b"", b"first"),
        member(&Delivery { receipt: first.receipt, ..of(b"same id") }, &key, b"", b"same id"),
        member(&of(b"digest"), &key, b"", b"digesT"),
        member(&of(b"short"), &key, b"", b"s"),
        member(&of(b"long"), &key, b"", b"longer"),
        member(&of(b"signature"), &other, b"", b"signature"),
        member(&of(b"version"), &key, b"no version", b"version"),
        member(&delivery(b"carrier", &other, to), &other, b"", b"carrier"),
        member(&delivery(b"destination", &key, other.public()), &key, b"", b"destination"),
        member(&last, &key, b"", b"last"),
    ];
    let body = members.concat();
    send(&NodeKey::from_secret([8; 32]), &body).is_error(403, "unknown_carrier");
    send(&key, &body[..body.len() - 1]).is_error(422, "malformed");
    send(&key, &members[0].repeat(129)).is_error(422, "malformed");
    send(&key, &vec![0; 400 << 10]).is_error(413, "too_large");
    assert_eq!(node.count("courier_received"), 0);

    let response = send(&key, &body).body;
    let delivery_in =
        |field: &Vec<u8>| Some(Acknowledgement::from_bytes(field).ok()?.delivery().clone());
    let acknowledged = Vec::from_iter(fields_in(&response).iter().map(delivery_in));
    let mut expected = vec![None; 4 * members.len()];
    (expected[0], expected[4 * members.len() - 4]) = (Some(first), Some(last));
    assert_eq!(acknowledged, expected);
    assert_eq!(send(&key, &body).body, response, "a second delivery gets the same replies");
    assert_eq!((destination.files("received", "bundle").len(), destination.staged().len()), (2, 0));
}
