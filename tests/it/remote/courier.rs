//! `courier send --on`.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;

use serde_json::json;

use super::relay::response;
use super::{Trade, charging};
use crate::courier::sending::{accepted_until_refused, mapped_writer, mode_and_time, set};
use crate::support::{TestNode, noise, wait_until};

const LIMITS: &str = "[courier]\npending_bytes_max = 1000000\nbundle_bytes_max = 700000\n";

#[test]
fn a_remote_carries_the_bundle_of_a_token() {
    let trade = Trade::new(&(charging("1") + LIMITS));
    let (buyer, seller, bob) = (&trade.buyer, &trade.node.here, TestNode::start());
    let bob_as_peer =
        format!("compute courier peer add bob {} {}", bob.here.public_key(), bob.url());
    bob.here.run(&format!("compute courier peer add studio {}", seller.public_key()));
    seller.run(&bob_as_peer);
    buyer.run(&bob_as_peer);
    let send = |options: &str| buyer.run(&format!("compute courier send --on studio {options}"));
    let content = noise(1, 300_000);
    buyer.file("a&b.bin", &content);
    send("copy.wat --to bob").is_error("the permission `send`");
    let use_token = |options: &str| {
        let token = seller.run(&format!("token new {options} --permission send --save"));
        buyer.file("studio.token", token.stdout);
        trade.add("studio", &trade.node.url(), &seller.public_key());
    };
    for (token, sender, options, directory) in
        [("till --account firm", "firm", "--seal", "sealed"), ("firm", "token:firm", "", "plain")]
    {
        use_token(token);
        let sent = send(&format!("a&b.bin --to bob --json {options}")).json().remove(0);
        assert_eq!([&sent["sender"], &sent["was"]], [sender, "new"]);
        let save = format!("compute courier save {} {directory}", sent["id"].as_str().unwrap());
        wait_until("the bundle to arrive", || bob.here.run(&save).code == 0);
        assert!(std::fs::read(bob.here.path(directory).join("a&b.bin")).unwrap() == content);
    }
    let state = || send("a&b.bin --to bob --json").json()[0]["was"].clone();
    wait_until("the acknowledgement", || state() == "acknowledged");

    send("copy.wat --to carol").is_error("no peer `carol`");
    send("copy.wat alice --to bob").is_error("cannot be used with");
    send("copy.wat --to bob --expires 30d").is_error("ask for less");
    send("copy.wat").is_error("--to");
    buyer.file("large", noise(2, 700_001));
    send("large --to bob").is_error("more than 700000 bytes");
    // Half of the queue is the owner's.
    let large = buyer.file("large", noise(2, 600_000));
    send("large --to bob").is_error("has no room");
    assert_eq!(seller.run(&format!("compute courier send {} --to bob", large.display())).code, 0);
}

#[test]
fn a_remote_carries_the_versions_of_files() {
    let trade = Trade::new("");
    let (buyer, seller, bob) = (&trade.buyer, &trade.node.here, TestNode::start());
    bob.here.run(&format!("courier peer add studio {}", seller.public_key()));
    seller.run(&format!("courier peer add bob {} {}", bob.here.public_key(), bob.url()));
    seller.run(&format!("courier peer add away {}", buyer.public_key()));
    let token =
        |name| seller.run(&format!("token new {name} --account firm --permission send --save"));
    buyer.file("studio.token", token("till").stdout);
    trade.add("studio", &trade.node.url(), &seller.public_key());
    let send = |words: &str| buyer.run(&format!("courier send --on studio {words}"));
    let writer = mapped_writer(&buyer.sparse("db", 1 << 20));
    let accepted = accepted_until_refused(writer, || send("db --to away --again"));
    assert_eq!(seller.run("courier list --json").json().len(), accepted);

    set(&buyer.path("copy.wat"), 0o700, 1_000);
    let ids = send("copy.wat in --to bob").stdout;
    let save = format!("courier save {}", ids.lines().next().unwrap());
    wait_until("the bundle to arrive", || bob.here.run(&save).code == 0);
    assert_eq!(mode_and_time(&bob.here.path("copy.wat")), (0o700, 1_000));
    let touched = std::fs::File::open(buyer.path("in/0")).unwrap();
    touched.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert_eq!(send("copy.wat in --to bob").stdout, ids);
    assert_eq!(send("in --to bob --again --json").json()[0]["was"], "new");

    let post = |name, digest: &str| {
        let bearer = format!("Bearer {}", token(name).stdout.trim());
        let headers = [("authorization", &*bearer), ("courier-content", digest)];
        trade.node.request("POST /v1/courier/outbox?to=away&name=a/", &headers, name.as_bytes())
    };
    for name in ["first", "second"] {
        assert_eq!(post(name, &"0".repeat(64)).json()["was"], "new");
    }
    assert_eq!(post("third", "0").status(), 422);
}

#[test]
fn a_remote_without_versions_is_refused() {
    let (trade, old) = (Trade::new(""), TcpListener::bind("127.0.0.1:0").unwrap());
    let url = format!("http://{}", old.local_addr().unwrap());
    trade.add("studio", &url, &trade.node.here.public_key());
    let reply = json!({
        "answer": "sent", "id": "0".repeat(32), "bytes": 6, "was": "new", "sender": "shop",
        "to": "bob",
    });
    let server = std::thread::spawn(move || {
        let (mut client, _) = old.accept().unwrap();
        let mut lines = BufReader::new(&client).lines().map(Result::unwrap);
        lines.find(|line| line == "0").unwrap();
        client.write_all(response(&reply.to_string()).as_bytes()).unwrap();
    });
    trade.buyer.run("courier send in/1 --on studio --to bob").is_error("older than 0.7.0");
    server.join().unwrap();
}
