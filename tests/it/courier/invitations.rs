//! Invitations: `courier invite`, and `courier peer add` with the link.

use std::fs::File;

use compute_base::time::system_clock;

use super::Side;
use super::proxy::{Fault, Proxy, answer};
use crate::support::{Ran, TestNode, wait_until};

/// Returns a receiver, its node, and its invitation for `anna`.
fn inviting() -> (Side, TestNode, String) {
    let bob = Side::new();
    let node = bob.serve();
    let link = bob.run("invite anna").stdout.trim().to_owned();
    (bob, node, link)
}

fn peer_keys(side: &Side) -> Vec<String> {
    let peers = side.json("peer list");
    peers.iter().map(|peer| peer["public_key"].as_str().unwrap().to_owned()).collect()
}

#[test]
fn an_invitation_needs_no_token_and_sets_no_default() {
    let (bob, _node, link) = inviting();
    assert_eq!(bob.here.run("token new me --permission admin --save").code, 0);
    let anna = Side::new();
    let saved_on_windows = anna.here.file("invitation.txt", format!("\u{feff}{link}\r\n"));
    let mut add = anna.here.command(["courier", "peer", "add", "bob", "-"]);
    add.stdin(File::open(saved_on_windows).unwrap());
    Ran::of(add).output();
    anna.send(b"bundle", "");
    let flushed = anna.run("flush");
    assert!(flushed.code == 1 && flushed.stderr.contains("peer default"), "{flushed:?}");
    anna.run("peer default bob").output();
    anna.run("flush").output();
    assert_eq!(bob.json("list --received")[0]["carrier_name"], "anna");
}

#[test]
fn one_of_several_concurrent_senders_redeems_an_invitation() {
    let (bob, _node, link) = inviting();
    let senders = [(); 4].map(|()| Side::new());
    let add = format!("peer add bob {link}");
    let results = std::thread::scope(|scope| {
        let running = senders.each_ref().map(|sender| scope.spawn(|| sender.run(&add)));
        running.map(|thread| thread.join().unwrap())
    });
    let mut admitted = Vec::new();
    for (sender, ran) in senders.iter().zip(results) {
        if ran.code == 0 {
            admitted.push(sender.key());
        } else {
            ran.is_error("already used");
            assert!(peer_keys(sender).is_empty());
        }
    }
    assert_eq!(admitted.len(), 1);
    assert_eq!(peer_keys(&bob), admitted);
}

#[test]
fn only_its_sender_repeats_an_invitation_after_a_restart() {
    let (bob, node, link) = inviting();
    let node = node.kill_and_restart();
    let (anna, carol) = (Side::new(), Side::new());
    let proxy = Proxy::between(&Side::new(), &bob, &node);
    proxy.set(Fault::DropReply);
    anna.run(&format!("peer add bob {link} {}", proxy.url)).is_error("repeat this command");
    assert!(peer_keys(&anna).is_empty());

    let node = node.kill_and_restart();
    let add = format!("peer add bob {link} {}", node.url());
    carol.run(&add).is_error("already used");
    anna.run(&add).output();
    assert_eq!(peer_keys(&bob), [anna.key()]);

    bob.run("peer remove anna").output();
    anna.run(&add).is_error("withdrawn");
    assert!(peer_keys(&bob).is_empty());
}

#[test]
fn an_expired_replaced_or_withdrawn_invitation_is_refused() {
    let (bob, _node, first) = inviting();
    let anna = Side::new();
    let second = bob.json("invite anna --expires 1ms").remove(0);
    anna.run(&format!("peer add bob {first}")).is_error("withdrawn");
    wait_until("the expiry", || system_clock() >= second["expires_ms"].as_u64().unwrap());
    let add = format!("peer add bob {}", second["invitation"].as_str().unwrap());
    anna.run(&add).is_error("expired at");
    assert_eq!(bob.run("peer remove anna").output(), "withdrew the invitation for anna\n");
    anna.run(&add).is_error("withdrawn");
    assert!(peer_keys(&bob).is_empty() && peer_keys(&anna).is_empty());
}

#[test]
fn an_invitation_pins_the_key_of_the_receiver() {
    let (bob, node, link) = inviting();
    let (anna, other) = (Side::new(), Side::new());
    let changed = link.replace(&bob.key(), &other.key());
    anna.run(&format!("peer add bob {changed}")).is_error("a key that this node does not have");
    let proxy = Proxy::between(&other, &bob, &node);
    proxy.set(Fault::Forge(|request, _| {
        let echo = format!("courier-signature: {}\r\n", request.headers["courier-signature"]);
        answer("204 No Content", &echo, b"")
    }));
    anna.run(&format!("peer add bob {link} {}", proxy.url)).is_error("did not sign");
    assert!(peer_keys(&anna).is_empty());
    anna.run(&format!("peer add bob {link}")).output();
    assert_eq!(peer_keys(&anna), [bob.key()]);
}

#[test]
fn a_mistake_does_not_use_up_an_invitation() {
    let (bob, node, link) = inviting();
    let anna = Side::with("destination = \"carol\"");
    anna.add_peer("carol", &Side::new().key(), "");
    let of_customer = format!("{}/sign-in#key={}&token=secret", node.url(), bob.key());
    for (line, error) in [
        (format!("peer add carol {link}"), "belongs to the peer"),
        (format!("peer add bob {link} --default"), "`courier.destination`"),
        (format!("peer add bob {}", &link[..link.len() - 1]), "incomplete"),
        (format!("peer add bob {}", &link[..60]), "not a complete invitation"),
        (format!("peer add bob {of_customer}"), "not a complete invitation"),
        ("invite dave".to_owned(), "--url"),
        ("invite dave --url dave".to_owned(), "not the address"),
    ] {
        anna.run(&line).is_error(error);
    }
    anna.here.run(&format!("remote add bob {link}")).is_error("courier peer add");
    node.post("/v1/courier/peers", b"").is_error(422, "malformed");
    assert_eq!(bob.run(&format!("peer add me {link}")).code, 2);
    Side::new().run(&format!("peer add bob {link}")).output();
}
