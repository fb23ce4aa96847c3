//! Decisions from the head of a request.

use std::io::Write as _;

use super::access::{bearer, token};
use crate::support::fixtures::{COPY, ECHO};
use crate::support::raw_http::connect;
use crate::support::{Message, TestNode, blake3, file_of_run, noise};

/// Sends these bytes unchanged, and reads the head of the first response.
fn send(node: &TestNode, bytes: &str) -> Message {
    let mut stream = connect(node.address);
    stream.write_all(bytes.as_bytes()).unwrap();
    Message::read_head(&mut stream).expect("the node responds")
}

/// A sender that waits for `100 Continue` gets it only if the node wants its body.
#[test]
fn a_request_is_refused_by_its_head_before_its_body() {
    let [run, price] =
        [("run", "run"), ("price", "price")].map(|(name, permissions)| token(name, permissions));
    let config = format!(
        "[serve]\nslice_bytes_max = 1000000000\nspool_bytes_max = 2000000\n[queue]\nbytes_max = \
        2000000\n{}\n{}",
        run.1, price.1
    );
    let node = TestNode::with_config(&config);
    let first = node.request(
        "POST /v1/slices?workload=transcode&id=one",
        &[("authorization", &bearer(&run.0))],
        b"a",
    );
    assert_eq!(first.status(), 200);
    let later = "prefer: respond-async\r\n";
    for (line, length, headers, status) in [
        ("POST /v1/slices?workload=transcode", 1_000_000, "", 100),
        ("POST /v1/slices?workload=transcode", 1_000_000, later, 100),
        ("POST /v1/slices?module=none", 1_000_000, "", 404),
        ("POST /v1/slices?module=none", 1_000_000, later, 404),
        ("POST /v1/slices?workload=none", 1_000_000, "", 422),
        ("POST /v1/slices?workload=none", 1_000_000, later, 422),
        ("POST /v1/slices?workload=transcode&gas=9000000000000000000", 1_000_000, "", 422),
        ("POST /v1/slices?workload=transcode&id=one", 1_000_000, "", 409),
        ("POST /v1/slices?workload=transcode&id=one&gas=5", 1_000_000, "", 409),
        ("POST /v1/slices?workload=transcode", 1_000_000_001, "", 413),
        ("POST /v1/slices?workload=transcode", 1_000_000_001, later, 413),
        ("POST /v1/slices?workload=transcode", 1_900_000, "", 413),
        ("POST /v1/slices?workload=transcode", 1_900_000, later, 429),
        ("POST /v1/slices?workload=transcode", 1_000_000, "accept: text/html\r\n", 406),
        ("POST /v1/slices?workload=transcode", 1_000_000, "content-encoding: gzip\r\n", 415),
        ("POST /v1/slices?workload=transcode", 1_000_000, "authorization: Bearer other\r\n", 400),
        ("POST /v1/modules", 1_000_000, "", 403),
        ("POST /v1/prices", 1_000, "", 403),
        ("POST /v1/none", 1_000_000, "", 404),
        ("DELETE /v1/slices", 1_000_000, "", 405),
    ] {
        let authorization = bearer(&run.0);
        let response = send(
            &node,
            &format!(
                "{line} HTTP/1.1\r\nhost: localhost\r\nauthorization: \
            {authorization}\r\n{headers}content-length: {length}\r\n\
             expect: 100-continue\r\n\r\n"
            ),
        );
        assert_eq!(response.status(), status, "{line} {length} {headers}");
    }
    let authorization = bearer(&price.0);
    let long = send(
        &node,
        &format!(
            "POST /v1/prices HTTP/1.1\r\nhost: localhost\r\nauthorization: \
        {authorization}\r\ncontent-length: 10000000\r\n\
         expect: 100-continue\r\n\r\n"
        ),
    );
    assert_eq!(long.status(), 413);
    let unknown = send(
        &node,
        "POST /v1/slices HTTP/1.1\r\nhost: localhost\r\ncontent-length: 9\r\nexpect: \
        100-continue\r\n\r\n",
    );
    assert_eq!(unknown.status(), 401);
}

#[test]
fn the_configured_limits_apply_without_tokens() {
    let node = TestNode::start();
    let above = node.post("/v1/slices?workload=transcode&gas=9000000000000000000", b"a");
    above.is_error(422, "limit_too_high");
}

#[test]
fn unknown_transfer_and_content_codings_are_refused() {
    let node = TestNode::start();
    let line = "POST /v1/slices?workload=transcode HTTP/1.1\r\nhost: localhost\r\n";
    let coded =
        send(&node, &format!("{line}transfer-encoding: gzip, chunked\r\n\r\n1\r\na\r\n0\r\n\r\n"));
    assert_eq!(coded.status(), 501);
    let chunked =
        send(&node, &format!("{line}transfer-encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n"));
    assert_eq!(chunked.status(), 200);
    let encoded =
        node.request("POST /v1/slices?workload=transcode", &[("content-encoding", "gzip")], b"a");
    assert_eq!(
        (encoded.status_and_code(), &*encoded.headers["accept-encoding"]),
        ((415, "unsupported_media_type".to_owned()), "identity")
    );
    let plain = node.request(
        "POST /v1/slices?workload=transcode",
        &[("content-encoding", "identity")],
        b"a",
    );
    assert_eq!(plain.status(), 200);
}

#[test]
fn only_health_probes_may_use_http_1_0() {
    let node = TestNode::with_config(&token("alice", "run").1);
    for probe in ["GET /healthz", "HEAD /healthz", "GET /readyz", "HEAD /readyz"] {
        for rest in [
            "HTTP/1.0\r\n\r\n",
            "HTTP/1.0\r\nhost: localhost\r\n\r\n",
            "HTTP/1.1\r\nhost: localhost\r\n\r\n",
        ] {
            assert_eq!(send(&node, &format!("{probe} {rest}")).status(), 200, "{probe} {rest}");
        }
        assert_eq!(send(&node, &format!("{probe} HTTP/1.1\r\n\r\n")).status(), 400, "{probe}");
        let from_a_page = format!("{probe} HTTP/1.0\r\norigin: http://elsewhere\r\n\r\n");
        assert_eq!(send(&node, &from_a_page).status(), 400, "{probe}");
    }
    for other in ["GET /v1/modules", "HEAD /v1/modules", "POST /readyz", "GET /metrics"] {
        assert_eq!(send(&node, &format!("{other} HTTP/1.0\r\n\r\n")).status(), 400, "{other}");
        let response = send(&node, &format!("{other} HTTP/1.0\r\nhost: localhost\r\n\r\n"));
        assert_eq!(response.status(), 401, "{other}");
    }
}

#[test]
fn a_head_request_has_the_headers_of_get() {
    let node = TestNode::start();
    node.add_module("echo", ECHO);
    let id = node.transcode(b"a")["slice_id"].as_str().unwrap().to_owned();
    for path in [
        "/healthz",
        "/v1/modules",
        "/v1/modules/echo",
        &format!("/v1/proofs/{id}"),
        "/v1/openapi.json",
        "/none",
    ] {
        let (get, head) = (node.get(path), node.request(&format!("HEAD {path}"), &[], b""));
        let headers = |response: &Message| {
            ["content-length", "content-type"].map(|name| response.headers.get(name).cloned())
        };
        assert_eq!((head.status(), headers(&head)), (get.status(), headers(&get)), "{path}");
    }
}

/// Outputs from memory, and from disk after a restart, short and long.
#[test]
fn a_download_of_an_output_can_be_resumed() {
    let node = TestNode::start();
    node.add_module("copy", COPY);
    let slices = [1_000, 100_000, 500_000].map(|bytes| noise(1, bytes));
    let paths = slices.each_ref().map(|slice| {
        let path = node.submit(&[], "module=copy", slice);
        assert_eq!(node.finished_task(&[], &path)["state"], "done");
        path
    });
    let resume = |node: &TestNode| {
        for (path, slice) in paths.iter().zip(&slices) {
            let line = format!("GET {}", file_of_run(path, "output"));
            let request = |headers: &[(&str, &str)]| node.request(&line, headers, b"");
            let whole = request(&[]);
            assert_eq!((whole.status(), &*whole.headers["accept-ranges"]), (200, "bytes"));
            assert!(whole.body == *slice);
            let tag = &*whole.headers["etag"];
            assert_eq!(tag, format!("\"{}\"", blake3(slice)));
            let half = slice.len() / 2;
            let range = format!("bytes={half}-");
            let rest = request(&[("range", &range), ("if-range", tag)]);
            assert_eq!(
                rest.headers["content-range"],
                format!("bytes {half}-{}/{}", slice.len() - 1, slice.len())
            );
            assert!(rest.status() == 206 && rest.body == slice[half..]);
            assert!(request(&[("range", "bytes=-5")]).body == slice[slice.len() - 5..]);
            request(&[("range", "bytes=99999999-")]).is_error(416, "range_not_satisfiable");
            assert_eq!(request(&[("range", &range), ("if-range", "\"other\"")]).status(), 200);
            assert_eq!(request(&[("if-none-match", tag)]).status(), 304);
        }
    };
    resume(&node);
    resume(&node.restart());
}
