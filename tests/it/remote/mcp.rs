//! `node mcp --on`, which goes on after the errors that end another command.

use serde_json::json;

use super::caps::understated;
use super::relay::response;
use super::{Trade, charging};
use crate::mcp::client::McpClient;
use crate::support::wait_until;

fn client_of(trade: &Trade) -> McpClient {
    McpClient::start(&trade.buyer, "--on studio --cost-max 9")
}

#[test]
fn calls_go_on_after_a_deposit() {
    let trade = Trade::new(&charging("1"));
    let mut client = client_of(&trade);
    assert!(client.answer().contains("deposit"));
    trade.deposit();
    assert_eq!(client.answer(), "42");
}

#[test]
fn calls_with_understated_costs_end_at_the_cap() {
    let trade = Trade::new(&charging("5"));
    trade.deposit();
    trade.relay(|line, honest| understated(line, honest).replace("cost: 5.00", "cost: 0.00"));
    let mut client = client_of(&trade);
    assert_eq!(client.answer(), "42");
    client.begin("endless");
    assert!(client.result().to_string().contains("is not enough"));
    assert_eq!(trade.used().to_string(), "5.00");
}

#[test]
fn no_call_is_sent_after_a_false_response() {
    let trade = Trade::new("");
    let relay = trade.relay(|line, honest| match line.starts_with("POST /v1/slices") {
        true => response("{}"),
        false => honest,
    });
    let mut client = client_of(&trade);
    assert!(client.answer().contains("is rejected"));
    assert!(client.answer().contains("restarted"));
    assert_eq!(relay.bodies("POST /v1/slices").len(), 1);
}

#[test]
fn a_cancelled_call_stops_on_the_remote() {
    let trade = Trade::new(&format!("{}[limits]\ngas = '9e18'", charging("1")));
    trade.deposit();
    let mut client = client_of(&trade);
    client.begin("endless");
    wait_until("the run", || trade.held() == "1.00");
    client.send(json!({ "method": "notifications/cancelled", "params": { "requestId": 1 } }));
    trade.wait_for_cancellation();
    assert_eq!(client.answer(), "42");
}
