//! Prices over HTTP.

use std::io::Write as _;

use super::access::{bearer, token};
use crate::support::TestNode;
use crate::support::raw_http::send_head;

#[test]
fn an_offer_belongs_to_its_token_and_its_lane() {
    let tokens = ["alice", "bob", "carol"].map(|name| token(name, "price"));
    let node = TestNode::with_config(&tokens.each_ref().map(|(_, config)| &**config).join("\n"));
    let secrets = tokens.map(|(secret, _)| bearer(&secret));
    let offer = |token: &str, body: &str| {
        node.request(
            "POST /v1/prices",
            &[("authorization", token), ("content-type", "application/json")],
            body.as_bytes(),
        )
    };
    let bands = |query: &str| {
        let response = node.request(
            &format!("GET /v1/prices/bands{query}"),
            &[("authorization", &secrets[0])],
            b"",
        );
        (response.status(), response.json())
    };
    for (i, price) in [10, 20, 30, 40, 50].into_iter().enumerate() {
        let response =
            offer(&secrets[i % 3], &format!(r#"{{"price":{price},"lane":"transcode"}}"#));
        assert_eq!((response.status(), &response.json()["price"]), (201, &price.into()));
    }
    assert_eq!(offer(&secrets[0], r#"{"price":60}"#).json()["provider"], "alice");
    let (_, transcode) = bands("?lane=transcode&quantile=0.9");
    assert_eq!((&transcode["samples"], &transcode["providers"]), (&5.into(), &3.into()));
    // Alice's oldest offer was removed: with three providers, each may hold a third.
    assert_eq!(bands("").1["samples"], 5);
    assert_eq!(bands("?lane=inference").1["insufficient"], true);

    for body in [
        "",
        "{}",
        r#"{"price":0}"#,
        r#"{"price":-1}"#,
        r#"{"price":1.5}"#,
        r#"{"price":1,"lane":"x"}"#,
    ] {
        assert_eq!(
            offer(&secrets[0], body).status_and_code(),
            (422, "malformed".to_owned()),
            "{body}"
        );
    }
    for body in [r#"{"price":1,"provider":"bob"}"#, r#"{"price":1,"time_ms":1}"#] {
        // Provider and time are those of the token and the clock.
        offer(&secrets[0], body).is_error(422, "malformed");
    }
    offer(&secrets[0], &" ".repeat(9_000_000)).is_error(413, "too_large");
    for query in ["?lane=x", "?quantile=2", "?lane=all&lane=all", "?other=1"] {
        assert_eq!(bands(query).0, 422, "{query}");
    }
}

/// Each of these clients could keep its list open for a while.
#[test]
fn unfinished_lists_of_offers_occupy_little_memory() {
    const LIST_BYTES: usize = 8 << 20;
    let node = TestNode::start();
    let idle = node.resident_bytes();
    let csv = [("content-type", "text/csv")];
    let unfinished: Vec<_> = (0..20)
        .map(|_| {
            let mut stream = send_head(node.address, "POST /v1/prices", &csv, LIST_BYTES);
            stream.write_all(&vec![b' '; LIST_BYTES - 1]).unwrap();
            stream
        })
        .collect();
    let held = node.resident_bytes().saturating_sub(idle);
    assert!(held < 10 * LIST_BYTES as u64, "{held} bytes");
    drop(unfinished);
}

#[test]
fn an_acknowledged_offer_survives_a_kill() {
    let node = TestNode::start();
    let offer = |node: &TestNode, price: u64| {
        let json = [("content-type", "application/json")];
        let body = format!(r#"{{"price":{price},"provider":"p{price}"}}"#);
        assert_eq!(node.request("POST /v1/prices", &json, body.as_bytes()).status(), 201);
    };
    (1..=5).for_each(|price| offer(&node, price));
    let mut node = node;
    for offers in 5..8_u64 {
        node = node.kill_and_restart();
        let bands = node.get("/v1/prices/bands").json();
        assert_eq!((&bands["samples"], &bands["providers"]), (&offers.into(), &offers.into()));
        offer(&node, offers + 1);
    }
}

#[test]
fn a_list_of_offers_is_recorded_as_a_whole() {
    let node = TestNode::start();
    let send = |node: &TestNode, kind: &str, body: &str| {
        node.request("POST /v1/prices", &[("content-type", kind)], body.as_bytes())
    };
    let samples =
        |node: &TestNode| node.get("/v1/prices/bands?lane=transcode").json()["samples"].clone();
    let json = r#"[{"price":120,"lane":"transcode"},{"price":125,"lane":"transcode"}]"#;
    let recorded = send(&node, "application/json", json);
    assert_eq!(recorded.status(), 201);
    let recorded = recorded.json();
    assert_eq!((&recorded[0]["price"], &recorded[1]["price"]), (&120.into(), &125.into()));
    assert_eq!((&recorded[0]["samples"], &recorded[1]["samples"]), (&1.into(), &2.into()));

    let invalid = send(&node, "application/json", &json.replace("125", "0"));
    invalid.is_error(422, "malformed");
    assert!(invalid.json()["detail"].as_str().unwrap().starts_with("offer 2: "), "{invalid:?}");
    assert_eq!(samples(&node), 2, "none of an invalid list is recorded");

    let one =
        send(&node, "application/x-ndjson; charset=utf-8", r#"{"price":1,"lane":"transcode"}"#);
    assert_eq!(one.json()[0]["samples"], 3, "a list has a list as its answer");
    assert_eq!(send(&node, "text/csv", "Price;Lane\r\n7;transcode\r\n").status(), 201);
    assert_eq!(send(&node, "application/json", "[]").json(), serde_json::json!([]));

    let thousands = format!("[{}]", vec![r#"{"price":9,"lane":"inference"}"#; 5_000].join(","));
    let recorded = send(&node, "application/json", &thousands).json();
    assert_eq!(recorded.as_array().unwrap().len(), 5_000);
    let node = node.kill_and_restart();
    assert_eq!(samples(&node), 4);
    assert_eq!(node.get("/v1/prices/bands?lane=inference").json()["samples"], 100);
}

#[test]
fn a_token_offers_a_list_under_its_own_name() {
    let (secret, config) = token("alice", "price");
    let node = TestNode::with_config(&config);
    let send = |body: &str| {
        let headers = [("authorization", &*bearer(&secret)), ("content-type", "application/json")];
        node.request("POST /v1/prices", &headers, body.as_bytes())
    };
    assert_eq!(send(r#"[{"price":1}]"#).json()[0]["provider"], "alice");
    send(r#"[{"price":1},{"price":1,"provider":"bob"}]"#).is_error(422, "malformed");
}
