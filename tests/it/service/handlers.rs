//! `/handlers/MODULE`: stored modules as web services.

use compute_base::time::system_clock;
use data_encoding::BASE64;

use super::access::{bearer, token};
use crate::exec::tool;
use crate::support::fixtures::{COPY, FAILING};
use crate::support::wasi::cat;
use crate::support::{Message, TestNode, Workplace, blake3, root, wait_until};

/// Returns a guest whose output is `head` and then its slice.
fn answering(head: &str) -> String {
    let (bytes, text) = (head.len(), head.escape_default());
    format!(
        r#"(module
        (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
        (import "compute" "output_write" (func $write (param i32 i32)))
        (memory (export "memory") 1) (data (i32.const 0) "{text}")
        (func (export "run") (result i32)
            (call $write (i32.const 0) (i32.add (i32.const {bytes})
                (call $read (i32.const {bytes}) (i64.const 0) (i32.const 9999))))
            (i32.const 0)))"#
    )
}

#[test]
fn a_client_calls_a_handler_and_verifies_the_response() {
    let (node, buyer) = (TestNode::start(), Workplace::new());
    let component = std::fs::read(root().join("tests/vectors/link-v1-handler.wasm")).unwrap();
    node.add_module("shout", &component);
    let response = node.post("/handlers/shout/a%20b/c?d=1", b"hello");
    assert_eq!((response.status(), &*response.text()), (201, "/a%20b/c?d=1 HELLO"));
    assert_eq!(response.headers["content-type"], "text/plain");
    assert_eq!(node.get("/handlers/shout?e").text(), "/?e ");
    assert_eq!(node.get("/handlers/shout/").text(), "/ ");

    let proof = node.get(&format!("/v1/proofs/{}", response.headers["slice-id"])).json();
    assert_eq!(proof["observed"]["engine"], "wasmtime 48 winch", "the baseline tier comes first");
    let decoded = |name: &str| BASE64.decode(response.headers[name].as_bytes()).unwrap();
    buyer.file("proof", decoded("slice-proof"));
    buyer.file("slice", [&decoded("slice-head")[..], b"hello"].concat());
    buyer.file("shout.wasm", component);
    buyer.run("compute verify proof slice --module shout.wasm").is(0, "agree\n", "");
}

#[test]
fn a_handler_needs_the_permission_and_sees_no_credentials() {
    let ((runner, first), (uploader, second)) = (token("runner", "run"), token("author", "upload"));
    let node =
        TestNode::with_config(&format!("[serve]\nisolate_tenants = false\n{first}\n{second}"));
    let (runner, uploader) = (bearer(&runner), bearer(&uploader));
    let (module, upload) = (answering("HTTP/1.1 200 \r\n\r\n"), [("authorization", &*uploader)]);
    node.request("POST /v1/modules?name=echo", &upload, module.as_bytes());
    node.get("/handlers/echo").is_error(401, "unauthorized");
    node.request("GET /handlers/echo", &upload, b"").is_error(403, "forbidden");
    let headers = [
        ("x-own", "1"),
        ("authorization", &runner),
        ("proxy-authorization", "secret"),
        ("cookie", "secret"),
        ("x-forwarded-for", "192.0.2.1"),
        ("x-forwarded-prefix", "/forged"),
        ("accept", "text/html"),
    ];
    assert_eq!(
        node.request("PATCH /handlers/echo/a", &headers, b"body").text(),
        "PATCH /a HTTP/1.1\r\naccept: text/html\r\nhost: localhost\r\n\
        x-forwarded-prefix: /handlers/echo\r\nx-own: 1\r\ncontent-length: 4\r\n\r\nbody"
    );
    node.request("GET /handlers/none", &headers, b"").is_error(404, "no_such_module");
}

#[test]
fn a_handler_cannot_act_on_the_origin_of_the_node() {
    let node = TestNode::start();
    let dropped = [
        "set-cookie",
        "clear-site-data",
        "access-control-allow-origin",
        "service-worker-allowed",
        "refresh",
        "x-accel-redirect",
        "www-authenticate",
    ];
    let forged = ["content-security-policy", "slice-id", "link", "x-content-type-options"];
    let lines =
        dropped.iter().chain(&forged).chain(&["x-own"]).map(|name| format!("{name}: 1\r\n"));
    let lines: String = lines.collect();
    node.add_module("page", answering(&format!("HTTP/1.1 200 OK\r\n{lines}\r\n")));
    let headers = node.get("/handlers/page").headers;
    assert!(dropped.iter().all(|name| !headers.contains_key(*name)), "{headers:?}");
    assert!(forged.iter().all(|name| headers[*name] != "1"), "{headers:?}");
    assert!(headers["content-security-policy"].starts_with("sandbox; default-src 'none'"));
    assert_eq!(headers["x-own"], "1");
}

#[test]
fn a_redirect_repeats_an_unsafe_method_only_in_the_handler() {
    let node = TestNode::start();
    for (method, status, target, expected) in [
        ("DELETE", 307, "/v1/modules/a", Some("/handlers/moved/v1/modules/a")),
        ("GET", 302, "https://example.org/", Some("https://example.org/")),
        ("POST", 303, "next", Some("next")),
        ("DELETE", 302, "HTTP://localhost/v1/a", Some("/handlers/moved/v1/a")),
        ("GET", 308, "https://localhost?a", Some("/handlers/moved/?a")),
        ("POST", 307, "//localhost//example.org", Some("/handlers/moved/example.org")),
        ("POST", 307, "/handlers/moved/b", Some("/handlers/moved/b")),
        ("POST", 307, "/handlers/moved2", Some("/handlers/moved/handlers/moved2")),
        ("DELETE", 302, "http://localhost:80/v1/modules/a", None),
        ("PUT", 307, "http://localhost/handlers/moved/../../v1/modules", None),
        ("POST", 308, "/%2E./.%2e/v1/modules", None),
        ("POST", 307, "//localhost.example.org/v1/modules", None),
        ("PUT", 307, "../../v1/modules", None),
    ] {
        node.add_module(
            "moved",
            answering(&format!("HTTP/1.1 {status} \r\nlocation: {target}\r\n\r\n")),
        );
        let response = node.request(&format!("{method} /handlers/moved/a"), &[], b"");
        assert_eq!(response.headers.get("location").map(|it| &**it), expected, "{target}");
        assert_eq!(response.status(), if expected.is_some() { status } else { 502 }, "{target}");
    }
}

#[test]
fn a_module_without_a_response_is_a_bad_gateway() {
    let node = TestNode::start();
    for (module, code) in [
        (COPY.to_owned(), "bad_response"),
        (answering("HTTP/1.1 101 \r\n\r\n"), "bad_response"),
        (FAILING.to_owned(), "guest_failed"),
    ] {
        node.add_module("broken", module);
        let response = node.get("/handlers/broken");
        response.is_error(502, code);
        assert!(response.headers.contains_key("slice-id"));
    }
}

/// Returns a response as `curl -i` saves it.
fn saved(response: &Message) -> String {
    let headers = response.headers.iter().map(|(name, value)| format!("{name}: {value}\r\n"));
    format!(
        "HTTP/2 {} \r\n{}\r\n{}",
        response.status(),
        headers.collect::<String>(),
        response.text()
    )
}

#[test]
fn a_third_party_verifies_a_saved_response() {
    let (node, other) = (TestNode::start(), Workplace::new());
    let module = answering("HTTP/1.1 201 \r\nset-cookie: a\r\nlocation: /new\r\n\r\nprice: 5\n");
    node.add_module("shop", &module);
    other.file("shop.wat", module);
    other.file("body", "order");
    let response = saved(&node.post("/handlers/shop", b"order"));
    let verify = |response: String, body: &str| {
        other.file("response", response);
        other.run(&format!("verify response {body} --module shop.wat"))
    };
    verify(format!("HTTP/1.1 100 Continue\r\n\r\n{response}"), "body").is(0, "agree\n", "");
    for (old, new, what) in [
        ("price: 5", "price: 9", "the body"),
        ("HTTP/2 201", "HTTP/2 200", "the status"),
        ("shop/new", "shop/old", "the header `location`"),
        ("slice-id:", "content-type: text/html\r\nslice-id:", "the header `content-type`"),
    ] {
        let expected = format!("disagree: {what} is not the proven one\n");
        verify(response.replace(old, new), "body").is(1, &expected, "");
    }
    other.file("saved/response", &response);
    other.file("sent/a", "other");
    other.file("sent/b", "order");
    other.run("proof pack saved sent --module shop.wat").output();
    assert_eq!(other.run("verify saved.proof.zip").stdout, "result/saved/response: agree\n");
    other.file("saved/response", response.replace("price: 5", "price: 9"));
    assert_eq!(other.run("verify saved sent --module shop.wat").code, 1);
    assert!(verify(response, "").stdout.starts_with("not comparable: the proof is of another"));
}

/// Returns a guest that writes `response` and then traps.
fn trapping(response: &str) -> String {
    let module = answering(response).replace("9999", "0");
    module.strip_suffix("(i32.const 0)))").unwrap().to_owned() + "unreachable))"
}

#[test]
fn head_has_the_length_of_get_or_none() {
    let node = TestNode::start();
    for (written, length) in
        [("content-length: 26\r\n\r\n", Some("26")), ("\r\nabc", Some("3")), ("\r\n", None)]
    {
        node.add_module(
            "file",
            answering(&format!("HTTP/1.1 200 \r\n{written}")).replace("9999", "0"),
        );
        let response = node.request("HEAD /handlers/file", &[], b"");
        assert_eq!(response.headers.get("content-length").map(|it| &**it), length, "{written}");
    }
}

#[test]
fn a_complete_response_is_delivered_after_a_trap() {
    let node = TestNode::start();
    for (written, status) in [
        ("200 \r\ncontent-length: 3\r\n\r\nabc", 200),
        ("204 \r\n\r\n", 204),
        ("200 \r\ncontent-length: 4\r\n\r\nabc", 502),
        ("200 \r\n\r\nabc", 502),
    ] {
        node.add_module("late", trapping(&format!("HTTP/1.1 {written}")));
        let response = node.get("/handlers/late");
        assert_eq!(
            (response.status(), &*response.headers["slice-outcome"]),
            (status, "trap_unreachable")
        );
    }
}

#[test]
fn a_handler_has_a_fresh_seed_and_the_real_time_unless_pinned() {
    let node = TestNode::start();
    for (steps, pins, is_replayed) in [
        ("out text", "", true),
        ("random", "", false),
        ("clock", "", false),
        ("random", "--seed 5", true),
        ("clock", "--seed 5", false),
        ("random; clock", "--reproducible", true),
        ("clock", "--reproducible --request-time", false),
    ] {
        node.here.file("site.wat", tool(&format!("head; {steps}")));
        assert_eq!(node.here.run("module add site.wat --name site").code, 0);
        assert_eq!(node.here.run(format!("module configure site {pins}").trim()).code, 0);
        let first = node.get("/handlers/site");
        // Two calls in one millisecond have the same time.
        let now_ms = system_clock();
        wait_until("the next millisecond", || system_clock() > now_ms);
        let second = node.get("/handlers/site");
        let is_same_run = first.headers["slice-id"] == second.headers["slice-id"];
        assert_eq!([first.body == second.body, is_same_run], [is_replayed; 2], "{steps} {pins}");
        let head = saved(&Message { body: Vec::new(), ..second.clone() });
        node.here.file("response", [head.as_bytes(), &second.body].concat());
        node.here.run("verify response").is(0, "agree\n", "");
    }
}

#[test]
fn the_owner_gives_a_handler_files_variables_and_the_time() {
    let node = TestNode::start();
    node.add_module("site", cat("page"));
    let proof_of = |response: &Message| {
        node.get(&format!("/v1/proofs/{}", response.headers["slice-id"])).json()["job"]["world"]
            .clone()
    };
    for text in ["first", "second"] {
        node.here.file("public/page", format!("HTTP/1.1 200 \r\n\r\n{text}"));
        let ran = node.here.run("module configure site --root public --env A=b --request-time");
        assert!(ran.code == 0 && ran.stderr.contains("only to a handler"), "{ran:?}");
        let response = node.get("/handlers/site");
        let world = proof_of(&response);
        assert_eq!((&*response.text(), &world["environment"]), (text, &blake3("A=b").into()));
        assert!(world["time_unix_ms"].as_u64().unwrap() > 1_700_000_000_000, "{world}");
        node.here.file("response", saved(&response));
        node.here.run("verify response").is_error("name them by --root");
        node.here.run("verify response --root public --env A=b").is(0, "agree\n", "");
    }
    node.here.run("module configure site").output();
    node.get("/handlers/site").is_error(502, "guest_failed");
    assert_eq!(node.here.path("node-data/state/handlers/owner").read_dir().unwrap().count(), 0);
}
