//! Requests that reach the node through a proxy, and answers that have to pass one.

use std::io::Write as _;

use super::access::{bearer, token};
use crate::support::fixtures::{ECHO, returning};
use crate::support::raw_http::{connect, exchange, send_head};
use crate::support::{Message, TestNode};

/// Most bytes of a response's head that nginx accepts by default (`proxy_buffer_size`).
const PROXY_HEAD_BYTES_MAX: usize = 4 << 10;

/// Headers that proxies add with the configuration of their manuals.
const PROXIES: [(&str, &[(&str, &str)]); 6] = [
    (
        "apache",
        &[
            ("x-forwarded-for", "203.0.113.9"),
            ("x-forwarded-host", "compute.example.org"),
            ("x-forwarded-server", "www.example.org"),
        ],
    ),
    ("nginx", &[("x-real-ip", "203.0.113.9")]),
    ("haproxy", &[("forwarded", "proto=http;for=203.0.113.9")]),
    ("caddy", &[("x-forwarded-proto", "https"), ("accept-encoding", "gzip")]),
    ("squid", &[("via", "1.1 cache.example.org (squid)")]),
    ("cloudflared", &[("cf-connecting-ip", "203.0.113.9"), ("cdn-loop", "cloudflare")]),
];

#[test]
fn a_forwarded_request_is_not_the_owners() {
    let node = TestNode::start();
    node.add_module("echo", ECHO);
    for (proxy, headers) in PROXIES {
        for line in ["POST /v1/modules?name=theirs", "DELETE /v1/modules/echo", "GET /metrics"] {
            let refused = node.request(line, headers, returning(1).as_bytes());
            refused.is_error(403, "forwarded");
            let detail = refused.json()["detail"].as_str().unwrap().to_owned();
            assert!(detail.contains("--behind-proxy") && detail.contains(headers[0].0), "{proxy}");
        }
        assert_eq!(node.request("GET /readyz", headers, b"").status(), 200, "{proxy}");
        // Carriers sign their requests.
        let delivery = node.request("POST /v1/courier/bundles", headers, b"");
        assert_ne!(delivery.code(), "forwarded", "{proxy}");
    }
    assert_eq!(node.get("/v1/modules").json()["modules"].as_array().unwrap().len(), 1);
}

#[test]
fn a_forwarded_request_may_have_a_token() {
    let (secret, config) = token("alice", "run");
    let node = TestNode::with_config(&config);
    for (proxy, headers) in PROXIES {
        assert_eq!(node.request("GET /v1/modules", headers, b"").status(), 401, "{proxy}");
        let authorization = bearer(&secret);
        let with_token = [headers, &[("authorization", &*authorization)]].concat();
        assert_eq!(node.request("GET /v1/modules", &with_token, b"").status(), 200, "{proxy}");
    }
}

/// nginx sends no header of its own, and HTTP/1.0. So do some programs of the owner.
#[test]
fn a_proxy_without_headers_is_suspected_in_the_log() {
    let node = TestNode::start();
    let old = b"GET /v1/modules HTTP/1.0\r\nhost: 127.0.0.1:7700\r\nconnection: close\r\n\r\n";
    for _ in 0..2 {
        assert_eq!(exchange(node.address, old).unwrap().status(), 200);
    }
    let warnings = || node.log().iter().filter(|line| line.contains("--behind-proxy")).count();
    crate::support::wait_until("the warning", || warnings() > 0);
    assert_eq!(warnings(), 1);
}

#[test]
fn the_host_of_an_absolute_target_counts() {
    let node = TestNode::start();
    let status = |target: &str| {
        let request = format!("GET {target}/v1/modules HTTP/1.1\r\nhost: localhost\r\n\r\n");
        exchange(node.address, request.as_bytes()).unwrap().status()
    };
    assert_eq!(["", "http://127.0.0.1:7700", "http://evil.example"].map(status), [200, 200, 421]);
}

#[test]
fn the_proxy_protocol_is_refused() {
    let node = TestNode::start();
    let request = b"GET /v1/modules HTTP/1.1\r\nhost: localhost\r\n\r\n";
    let binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c\xcb\0\x71\x09\x7f\0\0\x01\x30\x39\x1e\x14";
    for start in [&b"PROXY TCP4 203.0.113.9 127.0.0.1 12345 7700\r\n"[..], binary] {
        let refused = exchange(node.address, &[start, request].concat());
        assert!(refused.is_none_or(|refused| refused.status() == 400));
    }
}

/// An image or a form of a foreign page has no `Origin` in some browsers.
#[test]
fn a_browser_names_the_site_of_a_request() {
    let node = TestNode::start();
    let status = |line: &str, site: &str, mode: &str| {
        let headers = [("sec-fetch-site", site), ("sec-fetch-mode", mode)];
        node.request(line, &headers, b"").status_and_code()
    };
    let refused = (403, "cross_origin".to_owned());
    for site in ["cross-site", "same-site"] {
        assert_eq!(status("GET /metrics", site, "no-cors"), refused);
        assert_eq!(status("POST /v1/slices?workload=transcode", site, "navigate"), refused);
        assert_eq!(status("GET /", site, "navigate").0, 200, "a link to the page");
    }
    for site in ["same-origin", "none"] {
        assert_eq!(status("POST /v1/slices?workload=transcode", site, "cors").0, 200);
    }
}

/// Returns the head of the response with the output of a job with this number of assets, its
/// length, and the response's body.
fn output_of(node: &TestNode, assets: usize) -> (Message, usize, Vec<u8>) {
    let asset = |at: usize| {
        format!("--x\r\ncontent-disposition: form-data; name=\"asset\"\r\n\r\n{at}\r\n")
    };
    let slice = "--x\r\ncontent-disposition: form-data; name=\"slice\"\r\n\r\ndata\r\n--x--\r\n";
    let body = (0..assets).map(asset).collect::<String>() + slice;
    // Each `/` has three characters in a path.
    let id = format!("{assets:/>128}");
    let request_id = "i".repeat(64);
    let headers = [
        ("accept", "application/octet-stream"),
        ("connection", "close"),
        ("content-type", "multipart/form-data; boundary=x"),
        ("x-request-id", &request_id),
    ];
    let line = format!("POST /v1/slices?module=echo&arg=output&id={id}");
    let mut stream = send_head(node.address, &line, &headers, body.len());
    stream.write_all(body.as_bytes()).unwrap();
    let mut bytes = Vec::new();
    std::io::Read::read_to_end(&mut stream, &mut bytes).unwrap();
    let length = bytes.windows(4).position(|end| end == b"\r\n\r\n").unwrap() + 4;
    let head = Message::read_head(&mut &bytes[..]).unwrap();
    (head, length, bytes.split_off(length))
}

#[test]
fn an_output_passes_a_proxy_however_long_its_proof() {
    let node = TestNode::start();
    node.add_module("echo", ECHO);
    let mut has_proof = Vec::new();
    for assets in [0, 10, 20, 24, 28, 32, 40, 1000] {
        let (head, length, body) = output_of(&node, assets);
        assert_eq!((head.status(), &*body), (200, &b"output"[..]), "{assets} assets");
        assert!(length <= PROXY_HEAD_BYTES_MAX, "{assets} assets: {length} bytes");
        has_proof.push(head.headers.contains_key("slice-proof"));
        let link = head.headers["link"].strip_suffix(">; rel=\"describedby\"").unwrap();
        let proof = node.get(link.strip_prefix('<').unwrap()).json();
        assert_eq!(proof["slice_id"], *head.headers["slice-id"]);
        assert_eq!(proof["job"]["assets"].as_array().unwrap().len(), assets);
    }
    assert!(has_proof.is_sorted_by(|fewer, more| fewer >= more));
    assert!(has_proof[2] && !has_proof[7], "{has_proof:?}");
}

/// Answers with the most headers, beside outputs.
#[test]
fn the_head_of_each_page_passes_a_proxy() {
    let node = TestNode::start();
    for path in ["/", "/proofs/none", "/v1/openapi.json", "/metrics", "/v1/slices/none"] {
        let mut stream = connect(node.address);
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
        stream.write_all(request.as_bytes()).unwrap();
        let head = Message::read_head(&mut stream).unwrap();
        assert!(head.to_bytes().len() < PROXY_HEAD_BYTES_MAX, "{path}: {head:?}");
    }
}
