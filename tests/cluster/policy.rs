//! A job's policy covers all its runs, or else its client is warned.

use compute_interface::access::Secret;
use serde_json::json;

use crate::server::{NatsServer, cluster, serve};
use crate::support::{TestNode, Workplace, root};

const SLICES: &str = "/v1/slices?workload=transcode";

fn runs_on_members(node: &TestNode) -> u64 {
    let metrics = node.metrics();
    let runs = metrics.lines().filter(|line| line.starts_with("node_cluster_runs_total"));
    runs.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

#[test]
fn no_run_of_a_command_leaves_against_its_flags() {
    let Some(server) = NatsServer::start() else { return };
    let (node, [_member]) = cluster(&server, "");
    let here = &node.here;
    here.file("lines.txt", "a line\n".repeat(2_000));
    here.file("guest.wat", crate::support::fixtures::writing(1));
    let split = "run guest.wat --split 4KiB lines.txt --out out --no-cache";
    for flag in ["--here", "--owners dora"] {
        assert_eq!(here.run(&format!("{split} {flag}")).code, 0);
        assert_eq!(runs_on_members(&node), 0, "{flag}");
    }
    assert_eq!(here.run(split).code, 0);
    assert!(runs_on_members(&node) > 0);
}

#[test]
fn no_parameter_drops_a_quorum_silently() {
    let Some(server) = NatsServer::start() else { return };
    let config = format!(
        "[cluster]\nquorum = 2\n[tokens.a]\nhash = '{}'\npermissions = ['run']\n\
         policy = {{ here = true }}\n[tokens.b]\nhash = '{}'\npermissions = ['run']\n\
         policy = {{ quorum = 3 }}",
        Secret::hash("a"),
        Secret::hash("b")
    );
    let (node, [_member]) = cluster(&server, &config);
    let post = |token: &str, path: &str| {
        let bearer = format!("Bearer {token}");
        node.request(&format!("POST {path}"), &[("authorization", &bearer)], b"x")
    };
    for (token, query, expected) in [
        ("a", "", ""),
        ("a", "&owners=anna", "without `owners`"),
        ("b", "&here=true", "without `quorum`"),
        ("b", "&quorum=1", "relaxes `quorum`"),
    ] {
        let response = post(token, &format!("{SLICES}{query}"));
        assert_eq!(response.status(), 200, "{query}");
        let warning = response.headers.get("policy-warning").cloned().unwrap_or_default();
        assert!(warning.contains(expected), "{query}: {warning}");
        assert_eq!(warning.is_empty(), expected.is_empty());
    }
    // The result is cached by now, but without the quorum.
    for token in ["a", "b"] {
        assert_eq!(post(token, &format!("{SLICES}&here=false")).code(), "too_few_owners");
    }
    post("b", &format!("{SLICES}&owners=anna")).is_error(422, "malformed");
    assert!(post("b", "/v1/chat/completions").headers.contains_key("policy-warning"));
    assert!(!post("a", "/v1/chat/completions").headers.contains_key("policy-warning"));
}

#[test]
fn a_video_keeps_its_policy_in_a_restart_into_a_cluster() {
    let Some(server) = NatsServer::start() else { return };
    let here = Workplace::sharing_code();
    let node = TestNode::start_in(&here);
    let task = node.post("/v1/videos?to=webm&here=true", b"not a video").json();
    assert_eq!(node.stop(), 0);
    here.config("[cluster]\nquorum = 2");
    let node = serve(&here, &server.url());
    // Without `here`, the probe would wait for a quorum.
    let ended = node.finished_task(&[], task["status"].as_str().unwrap());
    assert!(ended.to_string().contains("guest_failed"), "{ended}");
}

#[test]
fn a_policy_without_a_cluster_is_refused_or_warned_of() {
    let here = Workplace::new();
    here.file("transcode.slice", "x");
    let check_commands = || {
        let ran = here.run("run transcode.slice --owners anna");
        assert_eq!(ran.stderr.matches("without `owners`: the node is in no cluster").count(), 1);
        assert!(!here.run("run transcode.slice --here").stderr.contains("warning"));
    };
    check_commands();
    here.file("a.png", "x");
    here.file("a.mp4", std::fs::read(root().join("tests/releases/37d1d10b/clip.mp4")).unwrap());
    for job in ["a.png --to webp", "a.mp4 --to webm"] {
        let ran = here.run(&format!("convert {job} --quorum 2"));
        assert!(ran.code != 0 && ran.stderr.contains("in no cluster"), "{}", ran.stderr);
    }
    let node = TestNode::start_in(&here);
    check_commands();
    for path in ["/v1/videos?to=webm&quorum=2", "/mcp?quorum=2"] {
        node.post(path, b"x").is_error(422, "no_cluster");
    }
    let params = json!({ "name": "run_python", "arguments": { "code": "1" } });
    let call = json!({ "jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": params });
    let headers =
        [("content-type", "application/json"), ("accept", "application/json, text/event-stream")];
    let called = node.request("POST /mcp?owners=anna", &headers, call.to_string().as_bytes());
    assert!(called.text().contains("Warning: the job runs on this node"), "{}", called.text());
}
