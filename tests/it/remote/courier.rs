//! `courier send --on`.

use super::{Trade, charging};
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
