//! Access to the page: each token sees the parts that its permissions allow, and only its own data
//! in them.

use std::fmt::Write as _;

use compute_interface::access::Secret;
use compute_jobs::job::{IMAGE, Workload};

use super::markup::Html;
use super::{PARTS, UNUSED_PAGES, add_unnamed, navigation, parse, run_slice};
use crate::support::fixtures::ENDLESS;
use crate::support::{Message, TestNode, wait_until};

/// Returns the config of a token for each of these names, with these permissions. The secret is the
/// name.
pub fn tokens(tokens: &[(&str, &str)]) -> String {
    let mut config = String::new();
    for (name, permissions) in tokens {
        let hash = Secret::hash(name);
        let _ = writeln!(config, "[tokens.{name}]\nhash = \"{hash}\"\nrights = [{permissions}]");
    }
    config
}

fn node_with_tokens(names: &[(&str, &str)]) -> TestNode {
    TestNode::with_config(&tokens(names))
}

pub fn request_as(node: &TestNode, token: &str, line: &str, body: &[u8]) -> Message {
    node.request(line, &[("authorization", &format!("Bearer {token}"))], body)
}

pub fn get_as(node: &TestNode, token: &str, path: &str) -> Message {
    request_as(node, token, &format!("GET {path}"), b"")
}

#[track_caller]
pub fn page_as(node: &TestNode, token: &str, path: &str) -> Html {
    parse(&get_as(node, token, path))
}

/// The page that checks proofs is for strangers. It has the modules that come with the program, and
/// no stored one.
#[test]
fn anybody_can_check_a_proof() {
    let node = node_with_tokens(&[("alice", "\"upload\"")]);
    let page = node.get("/verify");
    assert_eq!(page.status(), 200);
    assert!(page.text().contains("<title>Check a proof</title>"));
    let module = node.get(&format!("/verify?module={}", IMAGE.digest()));
    assert_eq!((module.status(), &*module.body), (200, &*IMAGE.wasm()));
    let stored = Workload::named("transcode").unwrap().digest();
    assert_eq!(node.get(&format!("/verify?module={stored}")).status(), 404);
    assert_eq!(node.get("/verify?module=x").status(), 422);
}

#[test]
fn each_token_sees_the_pages_of_its_permissions() {
    let node = node_with_tokens(&[
        ("alice", "\"run\""),
        ("bob", "\"run\", \"upload\""),
        ("carol", "\"courier\""),
        ("dave", "\"admin\""),
        ("erin", "\"upload\""),
        ("frank", "\"price\""),
    ]);
    let refused = node.get("/");
    assert_eq!(refused.status(), 401);
    // The header with `Basic` comes last: browsers do not understand one header with both schemes.
    assert_eq!(refused.headers["www-authenticate"], "Basic realm=\"node\", charset=\"UTF-8\"");
    assert_eq!(node.get("/page/slices").status(), 401);
    let basic = [("authorization", "Basic d2hvZXZlcjphbGljZQ==")];
    assert_eq!(node.request("GET /", &basic, b"").status(), 200);
    let all = navigation(&page_as(&node, "dave", "/"));
    for (token, pages, offers) in [
        ("alice", "runs sessions modules prices status", "proof script image audio video onnx run"),
        (
            "bob",
            "runs sessions modules prices status",
            "proof upload script image audio video onnx run",
        ),
        ("carol", "courier status", "proof"),
        ("erin", "modules status", "proof upload"),
        ("frank", "prices status", "proof"),
    ] {
        let start = page_as(&node, token, "/");
        let links = navigation(&start);
        assert_eq!(links.join(" ").replace("./", "").trim(), pages, "{token}");
        for link in &all {
            let status = get_as(&node, token, &link[1..]).status();
            assert_eq!(status, if links.contains(link) { 200 } else { 403 }, "{token}: {link}");
        }
        let statuses = UNUSED_PAGES.map(|page| get_as(&node, token, page).status());
        assert_eq!(statuses, [if pages.contains("runs") { 200 } else { 403 }, 403, 403], "{token}");
        for part in PARTS {
            let page = part.replace("overview", "status").replace("slices", "runs");
            let status = get_as(&node, token, &format!("/page/{part}")).status();
            assert_eq!(status, if pages.contains(&page) { 200 } else { 404 }, "{token}: {part}");
        }
        let offered = start.elements.iter().filter_map(|element| element.attribute("data-offer"));
        assert_eq!(offered.collect::<Vec<_>>().join(" "), offers, "{token}");
    }
    assert_eq!(get_as(&node, "carol", "/proofs/any").status(), 403);
}

#[test]
fn module_pages_and_backtraces_need_their_permissions() {
    let author = "\"run\", \"upload\"";
    let node = node_with_tokens(&[
        ("alice", author),
        ("bob", author),
        ("carol", "\"run\""),
        ("eve", "\"price\""),
    ]);
    let post = |token: &str, path: &str, body: &str| {
        let token = format!("Bearer {token}");
        node.request(&format!("POST {path}"), &[("authorization", &token)], body.as_bytes())
    };
    let traps = r#"(module (memory (export "memory") 1)
        (func $culprit (result i32) unreachable)
        (func (export "run") (result i32) (call $culprit)))"#;
    assert_eq!(post("alice", "/v1/modules?name=traps", traps).status(), 201);
    assert!(page_as(&node, "alice", "/modules/traps").text.contains("1 pages of 64 KiB"));
    assert_eq!(get_as(&node, "alice", "/modules/none").status(), 404);
    for token in ["bob", "carol", "eve"] {
        let status = |path| get_as(&node, token, path).status();
        assert_eq!(status("/modules/traps"), status("/v1/modules/traps"), "{token}");
    }
    assert_eq!(get_as(&node, "carol", "/page/module-name?file=a.wat").status(), 403);

    post("alice", "/v1/slices?module=traps&id=hers&arg=a&arg=b", "slice");
    let backtrace = |token, input| post(token, "/page/backtrace/hers?arg=a&arg=b", input);
    assert!(backtrace("alice", "slice").text().contains("culprit"));
    assert!(backtrace("alice", "other").text().contains("No backtrace"));
    assert_eq!(backtrace("bob", "slice").status(), 404);
    assert_eq!(backtrace("carol", "slice").status(), 403);
}

#[test]
fn a_token_gets_only_complete_packs_of_its_own_runs() {
    let node = node_with_tokens(&[("alice", "\"run\""), ("bob", "\"run\""), ("eve", "\"price\"")]);
    run_slice(&node, &[("authorization", "Bearer alice")], "workload=transcode&id=hers", b"slice");
    let pack = |token: &str, input: &str| {
        let token = format!("Bearer {token}");
        let headers =
            [("authorization", &*token), ("content-type", "multipart/form-data; boundary=b")];
        let part = "content-disposition: form-data; name=\"file\"; filename=\"../outside\"";
        let form = format!("--b\r\n{part}\r\n\r\n{input}\r\n--b--\r\n");
        node.request("POST /runs/hers/pack", &headers, form.as_bytes())
    };
    assert_eq!(["alice", "bob", "eve"].map(|token| pack(token, "slice").status()), [200, 404, 403]);
    assert!(!String::from_utf8_lossy(&pack("alice", "slice").body).contains("../outside"));
    let refused = pack("alice", "other");
    assert_eq!(refused.status(), 410);
    assert!(refused.text().contains("lack the input (5 bytes)"), "{}", refused.text());
}

#[test]
fn a_token_sees_only_its_own_data() {
    let node = node_with_tokens(&[
        ("alice", "\"run\", \"upload\""),
        ("bob", "\"run\", \"upload\""),
        ("dave", "\"admin\""),
    ]);
    let alice = [("authorization", "Bearer alice")];
    run_slice(&node, &alice, "workload=transcode&id=hers", b"slice");
    let digest = add_unnamed(&node, &alice, ENDLESS);
    assert!(page_as(&node, "alice", "/page/runs").text.contains("runs/hers"));
    for other in ["bob", "dave"] {
        assert!(!page_as(&node, other, "/").text.contains("hers"), "{other}");
        assert_eq!(get_as(&node, other, "/proofs/hers").status(), 404);
    }
    for (token, can_remove) in [("alice", true), ("bob", false), ("dave", true)] {
        let page = page_as(&node, token, "/page/modules");
        assert_eq!(
            page.elements.iter().any(|element| element.is("data-method", "DELETE")),
            can_remove,
            "{token}"
        );
    }

    let submit = |at: u8| node.submit(&alice, &format!("module={digest}&id=running-{at}"), &[at]);
    let tasks: Vec<String> = (0..4).map(submit).collect();
    let has = |token: &str, text: &str| page_as(&node, token, "/page/slices").text.contains(text);
    wait_until("a task to run", || has("alice", "<code>running-"));
    assert!(!has("bob", "running-") && !has("bob", "alice"), "bob sees no task of alice");
    assert!(
        has("dave", "running-") && has("dave", "<td data-label=\"Token\">alice</td>"),
        "an administrator sees all tasks"
    );
    assert!(!has("alice", "data-label=\"Token\""));
    for path in tasks {
        let cancelled = request_as(&node, "alice", &format!("POST {path}/cancel"), b"");
        assert_eq!(cancelled.status(), 200);
    }
    wait_until("the tasks to end", || {
        has("alice", "No slice runs now.") && has("alice", "No slice of yours is waiting.")
    });
}
