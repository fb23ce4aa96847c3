//! Limits of a request to a model, and the texts that the node keeps of it.

use std::process::Command;

use data_encoding::BASE64;
use serde_json::json;

use super::{ALPHABET, alphabet, chat};
use crate::support::{Ran, TestNode, Workplace, blake3};

fn node_with_model() -> TestNode {
    let here = Workplace::new();
    alphabet(&here);
    assert_eq!(here.run("compute model add alphabet").code, 0);
    TestNode::start_in(&here)
}

#[test]
fn the_query_sets_the_limits_of_a_completion() {
    let node = node_with_model();
    let messages = [json!({ "role": "user", "content": "Hi" })];
    let ask = |query: &str, stream: bool| {
        let body = json!({ "model": "alphabet", "messages": messages, "stream": stream });
        node.post(&format!("/v1/chat/completions?{query}"), body.to_string().as_bytes())
    };
    for stream in [false, true] {
        ask("gas=1000", stream).is_error(422, "guest_failed");
    }
    for query in ["gas=9e18", "timeout_ms=9000000000000"] {
        ask(query, false).is_error(422, "limit_too_high");
    }
    for path in ["chat/completions", "embeddings", "audio/transcriptions"] {
        let refused = node.post(&format!("/v1/{path}?gas=much"), b"{}");
        assert!(refused.json()["error"]["message"].to_string().contains("`gas`"), "{refused:?}");
    }
    let answered = ask("api-version=2024-10-21&gas=500000000000&memory_bytes=1GiB", false);
    let link = answered.headers["link"].trim_start_matches('<').split('>').next().unwrap();
    let limits = &node.get(link).json()["job"]["limits"];
    assert!(limits["gas"].to_string().contains("500000000000"), "{limits}");
    assert!(limits["memory_bytes"].to_string().contains("1073741824"), "{limits}");
}

#[test]
fn store_false_keeps_a_conversation_off_the_disk() {
    let node = node_with_model();
    let is_on_disk = |text: &str| {
        let mut grep = Command::new("grep");
        grep.args(["-rlaF", text]).arg(node.here.path("node-data"));
        // The cached native code of the workload has an alphabet of its own.
        let is_code = |file| std::fs::read(file).is_ok_and(|bytes| bytes.starts_with(b"\x7fELF"));
        let files = Ran::of(grep).stdout;
        !files.lines().all(is_code)
    };
    for (store, stream) in [(false, false), (false, true), (true, false)] {
        let prompt = format!("a private prompt, {store} and {stream}");
        let messages = [json!({ "role": "user", "content": prompt })];
        let more = json!({ "messages": messages, "store": store, "stream": stream });
        assert_eq!(chat(&node, &more).status(), 200);
        assert_eq!([is_on_disk(&prompt), is_on_disk(ALPHABET)], [store; 2]);
    }
}

#[test]
fn the_page_for_a_buyer_has_the_input_of_a_completion() {
    let node = node_with_model();
    let id = chat(&node, &json!({ "temperature": 0.2 })).headers["slice-id"].clone();
    let proof = node.get(&format!("/v1/proofs/{id}")).json();
    let page = node.get(&format!("/runs/{id}/page")).text();
    let (_, element) = page.split_once("data-name=\"input\"").unwrap();
    let input = BASE64.decode(element.split(['>', '<']).nth(1).unwrap().as_bytes()).unwrap();
    assert_eq!(proof["job"]["input"]["blake3"], blake3(input));
}
