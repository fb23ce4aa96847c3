//! Attacks on the courier's HTTP endpoint: the node stores nothing that is invalid, and still
//! serves the next request.

use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

use compute_base::key::NodeKey;
use compute_courier::wire::Delivery;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::Side;
use super::wire::{blob, deliver, delivery, head, headers, request};
use crate::support::raw_http::{connect, exchange};
use crate::support::{Message, TIMEOUT, TestNode, noise, wait_until};

/// A node under attack, and a carrier that it knows.
struct Target {
    destination: Side,
    node: TestNode,
    key: NodeKey,
    good: Delivery,
}

const BUNDLE: &[u8] = b"a bundle";

fn target() -> Target {
    let (destination, key) = (Side::new(), NodeKey::from_secret([5; NodeKey::BYTES]));
    destination.add_peer("alice", &key.public().to_string(), "");
    let good = delivery(BUNDLE, &key, destination.key().parse().unwrap());
    let node = destination.serve();
    Target { destination, node, key, good }
}

impl Target {
    /// Asserts that nothing was stored, and that a valid delivery is accepted.
    #[track_caller]
    fn check_unharmed(self) {
        let Self { destination, node, key, good } = self;
        wait_until("the incomplete bundles to be removed", || destination.staged().is_empty());
        assert_eq!(
            (node.count("courier_received"), destination.files("received", "bundle").len()),
            (0, 0)
        );
        assert_eq!(deliver(node.address, BUNDLE, &good, &key).status(), 201);
        assert_eq!(node.stop(), 0);
    }

    /// Sends the valid request with changed headers.
    fn send_with(&self, change: impl FnOnce(&mut Vec<(&'static str, String)>)) -> Option<Message> {
        let mut headers = headers(&self.good, &self.key);
        change(&mut headers);
        exchange(self.node.address, &[&head(&headers), BUNDLE].concat())
    }
}

const HEADERS: [&str; 8] = [
    "idempotency-key",
    "content-digest",
    "courier-sender",
    "courier-destination",
    "courier-carrier",
    "courier-hops",
    "courier-expires",
    "courier-signature",
];

#[test]
fn a_missing_duplicate_or_wrong_header_is_named() {
    let target = target();
    for name in HEADERS {
        let is_named = |response: Option<Message>, how: &str| {
            let response = response.unwrap();
            assert_eq!(response.status_and_code(), (422, "malformed".to_owned()), "{name} {how}");
            assert!(response.text().contains(name), "{name} {how}");
        };
        is_named(
            target.send_with(|headers| headers.retain(|(found, _)| *found != name)),
            "missing",
        );
        is_named(
            target.send_with(|headers| {
                let twice = headers.iter().find(|(found, _)| *found == name).unwrap().clone();
                headers.push(twice);
            }),
            "twice",
        );
        for wrong in [
            "",
            " ",
            "é",
            "\u{1f4e6}",
            "00",
            "-1",
            "+1",
            "0x1",
            "*",
            "a,b",
            "99999999999999999999999",
            &"f".repeat(5000),
        ] {
            // Any sender name and any time are well formed, so for these the signature is wrong.
            let response = target.send_with(|headers| {
                headers.iter_mut().for_each(|(found, value)| {
                    if *found == name {
                        *value = wrong.to_owned()
                    }
                });
            });
            let response = response.unwrap();
            let refused = match &*response.code() {
                "malformed" => response.status() == 422,
                "wrong_signature" => matches!(name, "courier-sender" | "courier-expires"),
                _ => false,
            };
            assert!(refused, "{name}: {wrong}: {response:?}");
        }
    }
    target.check_unharmed();
}

#[test]
fn a_body_of_unknown_or_wrong_length_is_refused() {
    let target = target();
    let length = |value: &str| {
        target.send_with(|headers| {
            headers.iter_mut().for_each(|(name, found)| {
                if *name == "content-length" {
                    *found = value.to_owned()
                }
            });
        })
    };
    let without = target.send_with(|headers| headers.retain(|(name, _)| *name != "content-length"));
    without.unwrap().is_error(411, "length_required");
    for wrong in ["-8", "8 8", "eight", "0x8", "99999999999999999999999"] {
        assert_eq!(length(wrong).unwrap().status(), 400, "{wrong}");
    }
    for other in ["7", "0", "9", "1000000", "9223372036854775808"] {
        let response = length(other).unwrap();
        assert_eq!(
            (response.status(), &*response.code()),
            (403, "wrong_signature"),
            "{other}: the signature includes the length"
        );
    }
    for beyond in ["18446744073709551614", "18446744073709551615"] {
        assert!((400..500).contains(&length(beyond).unwrap().status()), "{beyond}");
    }
    let chunked = target.send_with(|headers| {
        headers.retain(|(name, _)| *name != "content-length");
        headers.push(("transfer-encoding", "chunked".to_owned()));
    });
    assert_eq!(chunked.unwrap().status(), 411);
    let both =
        target.send_with(|headers| headers.push(("transfer-encoding", "chunked".to_owned())));
    assert!(both.is_none_or(|response| (400..500).contains(&response.status())));
    let twice =
        target.send_with(|headers| headers.push(("content-length", "9".to_owned()))).unwrap();
    assert_eq!(twice.status(), 400, "two lengths");
    // A carrier that signed another bundle than it sends.
    let short = Delivery { bundle: blob(b"a bundle and more"), ..target.good.clone() };
    let mut stream = connect(target.node.address);
    stream.write_all(&[&head(&headers(&short, &target.key)), BUNDLE].concat()).unwrap();
    stream.shutdown(Shutdown::Write).unwrap();
    assert!(Message::read(&mut stream).is_none_or(|response| response.status() >= 400));
    target.check_unharmed();
}

#[test]
fn an_interrupted_body_is_removed() {
    let target = target();
    let bundle = noise(1, 1_000_000);
    let cut = delivery(&bundle, &target.key, target.good.destination);
    let bytes = request(&bundle, &cut, &target.key);
    for part in [bytes.len() - 1, bytes.len() - 500_000, bytes.len() - 1_000_000, 300, 20] {
        let mut stream = TcpStream::connect(target.node.address).unwrap();
        stream.write_all(&bytes[..part]).unwrap();
        if part > 500_000 {
            wait_until("a part to be staged", || !target.destination.staged().is_empty());
        }
        drop(stream);
        wait_until("the part to be removed", || target.destination.staged().is_empty());
    }
    target.check_unharmed();
}

#[test]
fn a_slow_body_is_refused() {
    let target = target();
    let bytes = request(BUNDLE, &target.good, &target.key);
    let mut stream = connect(target.node.address);
    stream.write_all(&bytes[..bytes.len() - 1]).unwrap();
    wait_until("the delivery to begin", || !target.destination.staged().is_empty());
    Message::read(&mut stream).unwrap().is_error(408, "too_slow");
    target.check_unharmed();
}

/// Returns how many connections a test can open beside those of other tests, and a node beside its
/// other files.
fn available_connections(wanted: usize) -> usize {
    const OTHER_FILES: u64 = 2_000;
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, maximum: limit.maximum }).unwrap();
    let most = limit
        .maximum
        .map_or(wanted, |files| usize::try_from(files.saturating_sub(OTHER_FILES)).unwrap());
    wanted.min(most)
}

/// Returns true if the node has closed this silent connection.
fn is_closed(stream: &TcpStream) -> bool {
    stream.set_nonblocking(true).unwrap();
    !matches!(stream.peek(&mut [0]), Err(error) if error.kind() == ErrorKind::WouldBlock)
}

#[test]
fn ten_thousand_idle_connections_block_no_other_client() {
    const BATCH: usize = 500;
    const BYTES_MAX: u64 = 64 << 10;
    let target = target();
    let count = available_connections(10_000);
    let open_files = || target.node.count_in_proc("fd");
    target.node.transcode(b"slice");
    let (files, bytes) = (open_files(), target.node.resident_bytes());
    let mut idle: Vec<TcpStream> = Vec::with_capacity(count);
    while idle.len() < count {
        let mut stream = TcpStream::connect(target.node.address).unwrap();
        if idle.len().is_multiple_of(4) {
            stream.write_all(b"POST /v1/courier/bundles HTTP/1.1\r\nhost: ").unwrap();
        }
        idle.push(stream);
        // Connections beyond the accept queue are dropped and retried seconds later. Each has ten
        // seconds, which a busy machine may exceed.
        if idle.len().is_multiple_of(BATCH) || idle.len() == count {
            let has_accepted = || open_files() >= files + idle.len() || is_closed(&idle[0]);
            wait_until("the node to accept the connections", has_accepted);
        }
    }
    let accepted = open_files().saturating_sub(files);
    println!("{count} of 10000 connections were opened, and the node has accepted {accepted}");
    assert!(count >= 2_000 && accepted >= count / 2);
    target.node.transcode(b"slice");
    let each = target.node.resident_bytes().saturating_sub(bytes) / accepted as u64;
    println!("each uses {each} bytes of memory");
    assert!(each < BYTES_MAX);
    let scraped = target.node.metrics();
    for broken in
        ["status=\"5xx\"", "route=\"/v1/slices\",status=\"4xx\"", "too_many_requests_total{"]
    {
        assert!(!scraped.contains(broken), "{broken} in\n{scraped}");
    }
    drop(idle);
    // The node opens and closes other files meanwhile, such as the pipes of an idle worker.
    wait_until("the connections to be closed", || open_files() < files + count / 100);
    target.check_unharmed();
}

#[test]
fn other_paths_and_methods_are_refused() {
    let target = target();
    let send = |start: &str| {
        exchange(
            target.node.address,
            format!("{start} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n").as_bytes(),
        )
    };
    for method in ["GET", "PUT", "DELETE", "TRACE", "NONSENSE"] {
        let response = send(&format!("{method} /v1/courier/bundles")).unwrap();
        assert_eq!((response.status(), &*response.code()), (405, "method_not_allowed"), "{method}");
    }
    assert_eq!(send("POST /metrics").unwrap().status(), 405);
    let paths = [
        "//",
        "/v1/courier/bundles/",
        "/v1/courier/bundles/x",
        "/v1//courier/bundles",
        "/V1/courier/bundles",
        "/v1/courier/../courier/bundles",
        "/v1/courier/%2e%2e/bundles",
        "/v1/courier/bundles%00",
        "/v1/courier/bundle%73",
        "/../../etc/passwd",
        "/v1/local/courier",
        "/v1/local/node",
        "*",
    ];
    for path in paths {
        for method in ["GET", "POST"] {
            let response = send(&format!("{method} {path}")).unwrap();
            assert!(matches!(response.status(), 404 | 400), "{method} {path}: {response:?}");
        }
    }
    let long = send(&format!("GET /{}", "a".repeat(100_000))).unwrap();
    assert!(matches!(long.status(), 400 | 414 | 431), "{long:?}");
    let many: String = (0..5_000).map(|number| format!("x-{number}: 1\r\n")).collect();
    let many = format!("GET /metrics HTTP/1.1\r\n{many}\r\n");
    assert!(
        exchange(target.node.address, many.as_bytes())
            .is_none_or(|response| response.status() == 431)
    );
    for garbage in [
        &b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03"[..],
        b"\0\0\0\0\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
    ] {
        let mut stream = connect(target.node.address);
        stream.write_all(garbage).unwrap();
        stream.shutdown(Shutdown::Write).unwrap();
        let mut response = Vec::new();
        let _ = stream.read_to_end(&mut response);
        assert!(response.is_empty() || response.starts_with(b"HTTP/1.1 4"), "{response:?}");
    }
    target.check_unharmed();
}

#[test]
fn too_many_concurrent_deliveries_get_retry_after() {
    let target = target();
    let open = |number: u32| {
        let bundle = number.to_le_bytes();
        let delivery = delivery(&bundle, &target.key, target.good.destination);
        let mut stream = connect(target.node.address);
        stream.write_all(&head(&headers(&delivery, &target.key))).unwrap();
        stream
    };
    // A carrier can use nine tenths of 256: a share is at most nine times the free part.
    let stalled: Vec<TcpStream> = (0..230).map(open).collect();
    wait_until("all deliveries to begin", || target.destination.staged().len() == 230);
    let response = Message::read(&mut open(230)).unwrap();
    response.is_error(429, "busy");
    assert!(
        response.headers["retry-after"]
            .parse::<u64>()
            .is_ok_and(|seconds| Duration::from_secs(seconds) < TIMEOUT)
    );
    drop(stalled);
    target.check_unharmed();
}
