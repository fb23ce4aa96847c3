//! Refused deliveries: the rules of the destination, and its responses.

use std::io::Write as _;
use std::time::{Duration, Instant};

use compute_base::key::NodeKey;
use compute_courier::wire::Delivery;

use super::Side;
use super::proxy::{Fault, Proxy};
use super::wire::{blob, deliver, delivery, head, headers, request};
use crate::support::raw_http::{connect, exchange};
use crate::support::{Message, TestNode, noise, wait_until};

/// Starts a node with these settings that knows one carrier, and returns the carrier's key.
fn node(settings: &str) -> (Side, TestNode, NodeKey) {
    let (destination, key) = (Side::with(settings), NodeKey::from_secret([5; NodeKey::BYTES]));
    destination.add_peer("alice", &key.public().to_string(), "");
    let node = destination.serve();
    (destination, node, key)
}

#[track_caller]
fn is_refused(response: &Message, status: u16, code: &str) {
    response.is_error(status, code);
    assert_eq!(response.headers["content-type"], "application/problem+json");
    let problem = response.json();
    assert_eq!((&problem["type"], &problem["status"]), (&"about:blank".into(), &status.into()));
    assert!(problem["title"].is_string() && problem["detail"].is_string(), "{problem}");
    assert_eq!(
        response.headers.contains_key("retry-after"),
        matches!(status, 429 | 503),
        "{:?}",
        response.headers
    );
}

/// Asserts that nothing was stored.
#[track_caller]
fn is_empty(destination: &Side, node: &TestNode) {
    assert_eq!((node.count("courier_received"), node.count("courier_received_bytes")), (0, 0));
    assert_eq!((destination.files("received", ""), destination.staged()), (vec![], vec![]));
}

/// The bundle was admitted under a key that was retired before its last byte arrived.
#[test]
fn a_delivery_to_a_retired_key_is_refused() {
    let (destination, node, key) = node("");
    let former = delivery(b"bundle", &key, destination.key().parse().unwrap());
    let request = request(b"bundle", &former, &key);
    let mut stream = connect(node.address);
    stream.write_all(&request[..request.len() - 3]).unwrap();
    wait_until("the delivery to begin", || !destination.staged().is_empty());
    destination.here.run("key rotate").output();
    stream.write_all(&request[request.len() - 3..]).unwrap();
    is_refused(&Message::read(&mut stream).unwrap(), 422, "not_for_this_node");
    is_empty(&destination, &node);
    let current = Delivery { destination: destination.key().parse().unwrap(), ..former };
    assert_eq!(deliver(node.address, b"bundle", &current, &key).status(), 201);
}

#[test]
fn a_delivery_needs_a_known_carrier_and_a_valid_signature() {
    let (destination, node, key) = node("bundle_bytes_max = 1000");
    let stranger = NodeKey::from_secret([6; NodeKey::BYTES]);
    let this = destination.key().parse().unwrap();
    let good = delivery(b"bundle", &key, this);
    let send = |delivery: &Delivery, key: &NodeKey| deliver(node.address, b"bundle", delivery, key);
    is_refused(&send(&delivery(b"bundle", &stranger, this), &stranger), 403, "unknown_carrier");
    is_refused(&send(&good, &stranger), 403, "wrong_signature");
    let other = delivery(b"bundle", &key, stranger.public());
    is_refused(&send(&other, &key), 422, "not_for_this_node");
    let expired = Delivery { expires_ms: good.expires_ms - 7_200_000, ..good.clone() };
    let response = send(&expired, &key);
    is_refused(&response, 410, "expired");
    assert!(response.text().contains("by this node's clock"), "{response:?}");
    let large = Delivery { bundle: blob(&[7; 1001]), ..good.clone() };
    is_refused(&deliver(node.address, &[7; 1001], &large, &key), 413, "too_large");
    let wrong = Delivery { bundle: blob(b"bundlf"), ..good.clone() };
    is_refused(&send(&wrong, &key), 422, "wrong_digest");
    for hops in ["0", "33", "256", "-1"] {
        let mut headers = headers(&good, &key);
        headers.iter_mut().for_each(|(name, value)| {
            if *name == "courier-hops" {
                *value = hops.to_owned()
            }
        });
        let bytes = [head(&headers), b"bundle".to_vec()].concat();
        is_refused(&exchange(node.address, &bytes).unwrap(), 422, "malformed");
    }
    // Each field is signed.
    let changes: [fn(&mut Delivery); 5] = [
        |delivery| delivery.receipt = [1; 16].into(),
        |delivery| delivery.sender = "mallory".parse().unwrap(),
        |delivery| delivery.hops = 2,
        |delivery| delivery.expires_ms += 1,
        |delivery| delivery.bundle = blob(b"bundlf"),
    ];
    for change in changes {
        let mut changed = good.clone();
        change(&mut changed);
        let mut headers = headers(&changed, &key);
        headers.pop();
        headers.push(("courier-signature", good.sign(&key).to_string()));
        let bytes = [head(&headers), b"bundle".to_vec()].concat();
        is_refused(&exchange(node.address, &bytes).unwrap(), 403, "wrong_signature");
    }
    is_empty(&destination, &node);
    assert_eq!(send(&good, &key).status(), 201);
    let other = Delivery { bundle: blob(b"other"), ..good.clone() };
    is_refused(&deliver(node.address, b"other", &other, &key), 409, "conflict");
    assert_eq!(destination.received().len(), 1);
    assert_eq!(send(&good, &key).status(), 200);
}

#[test]
fn a_full_node_refuses_deliveries_and_evicts_nothing() {
    // A tenth of a carrier's quota stays free for others.
    let settings =
        [("received_max = 3", 2), ("received_bytes_max = 25", 2), ("received_bytes_max = 23", 2)];
    for (setting, count) in settings {
        let (destination, node, key) = node(setting);
        let this = destination.key().parse().unwrap();
        let send = |number: u8| {
            let bundle = [number; 10];
            deliver(node.address, &bundle, &delivery(&bundle, &key, this), &key)
        };
        for number in 0..count {
            assert_eq!(send(number).status(), 201, "{setting}");
        }
        for number in count..count + 3 {
            is_refused(&send(number), 503, "quota_full");
        }
        assert_eq!(send(0).status(), 200, "a stored bundle is acknowledged again");
        let here = destination.ids("--received");
        assert_eq!(here.len(), usize::from(count), "{setting}");
        assert!(destination.staged().is_empty());
        destination.run(&format!("drop {}", here[0])).output();
        assert_eq!(send(count).status(), 201, "{setting}: a dropped bundle frees its space");
        assert_eq!(send(0).status(), 200, "a dropped bundle is acknowledged again");
        assert_eq!(destination.files("received", "bundle").len(), usize::from(count));
    }
}

#[test]
fn the_carrier_shows_the_reason_of_a_refusal() {
    let (carrier, destination) = Side::pair("");
    destination.configure("bundle_bytes_max = 1000000\nreceived_max = 3");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    // The carrier has sent much of the bundle when the answer arrives.
    let large = carrier.send(&noise(3, 20 << 20), "alice");
    let ran = carrier.run("flush --retry-for 0s");
    assert_eq!((ran.code, carrier.ids("--dead")), (1, vec![large.clone()]), "{ran:?}");
    assert!(
        ran.stderr.contains("the bundle has 20971520 bytes, and this node accepts at most 1000000"),
        "{ran:?}"
    );
    assert!(carrier.run("list --dead").stdout.contains("(too_large)"));
    carrier.run(&format!("drop {large}")).output();

    let ids = [b"one", b"two", b"333"].map(|bundle| carrier.send(bundle, "alice"));
    let ran = carrier.run("flush --retry-for 0s");
    assert_eq!(ran.code, 1);
    assert!(ran.stderr.contains("(quota_full)"), "{ran:?}");
    assert_eq!(
        (carrier.ids("--pending").len(), carrier.ids("--acked").len(), carrier.ids("--dead").len()),
        (1, 2, 0)
    );
    let due_ms = carrier.json("list")[0]["due_ms"].as_u64().unwrap();
    assert!(
        due_ms >= compute_base::time::system_clock() + 50_000,
        "the node has requested a pause of a minute"
    );
    destination.run(&format!("drop {}", destination.ids("--received")[0])).output();
    carrier.run("flush --retry-for 0s").output();
    let mut acked = carrier.ids("--acked");
    acked.sort();
    let mut ids = ids.to_vec();
    ids.sort();
    assert_eq!(acked, ids);

    destination.run("peer remove alice").output();
    let unknown = carrier.send(b"unknown", "alice");
    let ran = carrier.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains("(unknown_carrier)"), "{ran:?}");
    assert_eq!(
        carrier.ids("--pending"),
        [&*unknown],
        "the receipt waits until the owner adds the carrier"
    );
    destination.add_peer("alice", &carrier.key(), "");
    destination.run(&format!("drop {}", destination.ids("--received")[0])).output();
    carrier.run("flush --retry-for 0s").output();
}

#[test]
fn a_flush_exits_with_1_while_a_dead_letter_exists() {
    let (carrier, destination) = Side::pair("");
    destination.configure("bundle_bytes_max = 10");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    let dead = carrier.send(b"more than ten bytes", "alice");
    assert_eq!(carrier.run("flush --retry-for 0s").code, 1);
    assert_eq!(carrier.ids("--dead"), [&*dead]);
    let listed = carrier.run("list");
    assert!(listed.stdout.is_empty() && listed.stderr.contains(&dead), "{listed:?}");
    carrier.send(b"less", "alice --name other");
    let ran = carrier.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stdout.contains("1 already dead"), "{ran:?}");
    assert_eq!((carrier.ids("--pending").len(), carrier.ids("--acked").len()), (0, 1));
    carrier.run(&format!("drop {dead}")).output();
    assert_eq!(carrier.run("flush --retry-for 0s").code, 0);
}

/// The acknowledgement of the first bundle is lost, then the destination's key is rotated.
#[test]
fn bundles_wait_until_the_rotated_key_is_followed() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let proxy = Proxy::between(&carrier, &destination, &node);
    let first = carrier.send(b"first", "alice");
    proxy.set(Fault::DropReply);
    assert_eq!(carrier.run("flush --retry-for 0s").code, 1);
    proxy.set(Fault::None);
    let former = destination.key();
    destination.here.run("key rotate").output();
    let second = carrier.send(b"second", "alice");
    let ran = carrier.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains("(not_for_this_node)"), "{ran:?}");
    // The first waits for up to a second. If it is due first, its acknowledgement is sent again.
    assert!(carrier.ids("--pending").contains(&second) && carrier.ids("--dead").is_empty());

    let statement = destination.state().join(format!("keys/retired/{former}.rotation"));
    let forged = std::fs::read_to_string(&statement).unwrap().replacen("retired 1", "retired 2", 1);
    carrier.here.file("forged", forged);
    assert_eq!(carrier.run("peer follow forged").code, 2);
    let followed = carrier.run(&format!("peer follow {}", statement.display())).output();
    assert!(followed.contains(&destination.key()) && followed.contains("bob"), "{followed}");
    carrier.run("flush --retry-for 0s").output();
    let (mut acked, mut expected) = (carrier.ids("--acked"), vec![first, second]);
    acked.sort();
    expected.sort();
    assert_eq!((acked, destination.received().len()), (expected, 2));
    assert_eq!(carrier.credit(), (2, 2));
}

/// A carrier that has used its whole quota leaves space for another carrier, also after a restart.
#[test]
fn one_carrier_cannot_use_the_whole_quota() {
    for setting in ["received_max = 20", "received_bytes_max = 200"] {
        let (destination, mallory) =
            (Side::with(setting), NodeKey::from_secret([5; NodeKey::BYTES]));
        destination.add_peer("mallory", &mallory.public().to_string(), "");
        let carl = NodeKey::from_secret([6; NodeKey::BYTES]);
        destination.add_peer("carl", &carl.public().to_string(), "");
        let this = destination.key().parse().unwrap();
        let send = |node: &TestNode, key: &NodeKey, number: u8| {
            let bundle = [number; 10];
            deliver(node.address, &bundle, &delivery(&bundle, key, this), key)
        };
        let node = destination.serve();
        let accepted =
            (0..20).take_while(|number| send(&node, &mallory, *number).status() == 201).count();
        assert_eq!(accepted, 18, "{setting}");
        is_refused(&send(&node, &mallory, 30), 503, "quota_full");
        assert_eq!(send(&node, &carl, 31).status(), 201, "{setting}");
        assert_eq!(node.stop(), 0);
        let node = destination.serve();
        is_refused(&send(&node, &mallory, 30), 503, "quota_full");
        let line = destination.json("list --received").remove(0);
        destination.run(&format!("drop {}", line["id"].as_str().unwrap())).output();
        destination.run(&format!("drop {}", destination.ids("--received")[0])).output();
        assert_eq!(
            send(&node, &mallory, 30).status(),
            201,
            "{setting}: dropped bundles free their space"
        );
    }
}

/// A carrier whose clock was never set, as on machines that carry removable media.
#[test]
fn a_carrier_with_an_unset_clock_can_deliver() {
    let (destination, node, key) = node("");
    let delivery = Delivery {
        expires_ms: 700_000,
        ..delivery(b"bundle", &key, destination.key().parse().unwrap())
    };
    let send = || deliver(node.address, b"bundle", &delivery, &key).status();
    assert_eq!((send(), send()), (201, 200));
    destination.run(&format!("drop {}", destination.ids("--received")[0])).output();
    let other = Delivery { receipt: [1; 16].into(), ..delivery.clone() };
    assert_eq!(deliver(node.address, b"bundle", &other, &key).status(), 201);
    assert_eq!(send(), 200, "a dropped bundle is acknowledged again");
}

#[test]
fn an_expired_receipt_can_be_retried() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    // A receipt that expires while a busy machine stores it is refused.
    let id = carrier.send(b"bundle", "alice --expires 3s");
    let sent = Instant::now();
    wait_until("the receipt expires", || sent.elapsed() > Duration::from_secs(3));
    let ran = carrier.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains("the receipt has expired"), "{ran:?}");
    assert_eq!((carrier.ids("--dead"), node.count("courier_received")), (vec![id.clone()], 0));
    let receipt = carrier.json(&format!("show {id}")).remove(0);
    assert_eq!((&receipt["state"], &receipt["attempts"]), (&"dead".into(), &0.into()));
    assert_eq!(carrier.files("bundles", "bundle").len(), 1, "the bundle stays");
    carrier.run(&format!("retry {id}")).output();
    carrier.run("flush --retry-for 0s").output();
    assert_eq!(carrier.ids("--acked"), [id]);
    let ran = carrier.run("send bundle.bin alice --expires 0s");
    assert_eq!(ran.code, 2, "{ran:?}");
}

#[test]
fn a_full_carrier_refuses_bundles() {
    for setting in ["pending_max = 2", "pending_bytes_max = 25"] {
        let carrier = Side::with(setting);
        let ids = [[1; 10], [2; 10]].map(|bundle| carrier.send(&bundle, "alice"));
        carrier.here.file("more.bin", [3; 10]);
        let ran = carrier.run("send more.bin alice");
        assert!(
            ran.code == 2 && ran.stdout.is_empty() && ran.stderr.contains("pending"),
            "{ran:?}"
        );
        assert_eq!((carrier.ids("--pending"), carrier.staged().len()), (ids.to_vec(), 0));
        assert_eq!(carrier.files("bundles", "bundle").len(), 2);
        carrier.run(&format!("drop {}", ids[0])).output();
        carrier.run("send more.bin alice").output();
        assert_eq!(carrier.ids("--pending").len(), 2);
    }
    let carrier = Side::with("bundle_bytes_max = 1000");
    carrier.here.file("large.bin", [7; 1001]);
    let ran = carrier.run("send large.bin alice");
    ran.is_error("1000");
    assert_eq!((carrier.files("bundles", "bundle").len(), carrier.staged().len()), (0, 0));
}
