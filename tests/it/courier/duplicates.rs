//! The same delivery many times over.

use std::sync::Barrier;

use super::proxy::{Fault, Proxy};
use super::wire::{delivery, request};
use super::{Counters, Side};
use crate::support::raw_http::exchange;
use crate::support::{Message, noise};

#[test]
fn a_hundred_equal_deliveries_store_one_bundle() {
    let (carrier, destination) = Side::pair("");
    let (key, node) = (carrier.node_key(), destination.serve());
    let bundle = noise(1, 300_000);
    let delivery = delivery(&bundle, &key, destination.key().parse().unwrap());
    let request = request(&bundle, &delivery, &key);
    let together = Barrier::new(100);
    let responses: Vec<_> = std::thread::scope(|scope| {
        let one = || {
            together.wait();
            exchange(node.address, &request).unwrap()
        };
        let all: Vec<_> = (0..100).map(|_| scope.spawn(one)).collect();
        all.into_iter().map(|one| one.join().unwrap()).collect()
    });
    let mut statuses: Vec<u16> = responses.iter().map(Message::status).collect();
    statuses.sort_unstable();
    assert_eq!(statuses, [vec![200; 99], vec![201]].concat(), "only the first delivery is new");
    assert!(
        responses.iter().all(|response| response.body == responses[0].body),
        "one acknowledgement for all"
    );
    assert!(responses.iter().all(|response| response.headers["content-type"]
        == "application/vnd.compute-host.acknowledgement"));
    let files = destination.files("received", "bundle");
    assert_eq!((files.len(), destination.staged().len()), (1, 0));
    assert!(std::fs::read(&files[0]).unwrap() == bundle);
    assert_eq!(
        (node.count("courier_received"), node.count("courier_received_bytes")),
        (1, 300_000)
    );
    // The response stays the same, also after a restart.
    assert_eq!(exchange(node.address, &request).unwrap().body, responses[0].body);
    assert_eq!(node.stop(), 0);
    let node = destination.serve();
    let again = exchange(node.address, &request).unwrap();
    assert_eq!((again.status(), &again.body), (200, &responses[0].body));
}

#[test]
fn a_delivery_with_a_lost_response_is_credited_once() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    let proxy = Proxy::between(&carrier, &destination, &node);
    carrier.send(b"a bundle", "alice");
    proxy.set(Fault::DropReply);
    for _ in 0..5 {
        assert_eq!(carrier.run("flush --retry-for 0s").code, 1);
        assert_eq!(
            (destination.received().len(), carrier.credit()),
            (1, (0, 0)),
            "the bundle has arrived, without a credit"
        );
    }
    proxy.set(Fault::None);
    carrier.run("flush").output();
    assert_eq!((destination.received().len(), carrier.credit()), (1, (1, 1)));
    assert_eq!(carrier.counters(), Counters { attempts: 6, failures: 5, invalid: 0 });
}

#[test]
fn equal_bundles_of_several_senders_are_stored_once() {
    let (carrier, destination) = Side::pair("");
    let node = destination.serve();
    carrier.add_peer("bob", &destination.key(), &node.url());
    let senders = ["alice", "carol", "dave"];
    let ids: Vec<String> = senders.iter().map(|sender| carrier.send(b"the same", sender)).collect();
    assert_eq!(
        (carrier.ids("--pending"), carrier.files("bundles", "bundle").len()),
        (ids.clone(), 1)
    );
    carrier.run("flush").output();
    assert_eq!((carrier.credit(), carrier.files("bundles", "bundle").len()), ((3, 3), 0));
    let received = destination.received();
    assert!(received.len() == 3 && received.iter().all(|path| *path == received[0]));
    let dropped = destination.ids("--received");
    for (left, id) in [(1, &dropped[0]), (1, &dropped[1]), (0, &dropped[2])] {
        destination.run(&format!("drop {id}")).output();
        assert_eq!(
            destination.files("received", "bundle").len(),
            left,
            "the file stays until the last receipt is dropped"
        );
    }
    let again = carrier.run("send bundle.bin alice");
    assert_eq!((again.code, again.stdout.trim_end()), (0, ids[0].as_str()));
    assert!(again.stderr.contains("acknowledged before"), "{again:?}");
    carrier.run("flush").output();
    assert_eq!((destination.received().len(), carrier.credit().0), (1, 3), "it was dropped there");
}
