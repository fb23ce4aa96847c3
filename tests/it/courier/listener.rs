//! The courier's own listener: its routes, its limits, and TLS that pins the node's key.

use std::collections::BTreeSet;
use std::io::{Read as _, Write as _};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use compute_courier::tls::client_config;
use rustix::process::Signal;
use rustls::{ClientConnection, StreamOwned};

use super::Side;
use crate::support::node::SERVE;
use crate::support::seller::new_bearer;
use crate::support::{Message, Ran, TestNode, noise, raw_http, reserve_port, root, wait_until};

/// Returns a receiver whose config has the listener, and the address of that.
fn receiver() -> (Side, SocketAddr) {
    let address = SocketAddr::from(([127, 0, 0, 1], reserve_port()));
    (Side::with(&format!("listen = '{address}'")), address)
}

fn invited_by(bob: &Side, options: &str) -> Side {
    let anna = Side::new();
    let link = bob.run(&format!("invite anna {options}")).stdout;
    assert!(link.starts_with("courier://"), "{link}");
    anna.run(&format!("peer add bob {link} --default")).output();
    anna
}

#[track_caller]
fn assert_flush_fails(side: &Side, cause: &str) {
    let ran = side.run("flush --retry-for 0s");
    assert!(ran.code == 1 && ran.stderr.contains(cause), "{ran:?}");
}

/// Rotates the key, and returns the command by which a peer follows.
fn rotate(side: &Side) -> String {
    let former = side.key();
    assert_eq!(side.here.run("key rotate").code, 0);
    format!("peer follow {}/keys/retired/{former}.rotation", side.state().display())
}

/// Adds requests for all strings in the sources that look like a path. OpenAPI omits many routes.
fn add_requests_in(path: &Path, requests: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(path).into_iter().flatten() {
        add_requests_in(&entry.unwrap().path(), requests);
    }
    if path.extension().is_some_and(|extension| extension == "rs") {
        let fits = |c: char| c.is_ascii_alphanumeric() || "/{}*-_.".contains(c);
        for text in std::fs::read_to_string(path).unwrap().split('"') {
            if text.starts_with('/') && text.chars().all(fits) {
                requests.extend([format!("GET {text}"), format!("POST {text}")]);
            }
        }
    }
}

#[test]
fn the_listener_has_no_other_route_whatever_the_tokens() {
    let (bob, address) = receiver();
    let node = bob.serve();
    let mut requests = BTreeSet::new();
    for (path, methods) in node.get("/v1/openapi.json").json()["paths"].as_object().unwrap() {
        let methods = methods.as_object().unwrap().keys();
        requests.extend(methods.map(|method| format!("{} {path}", method.to_uppercase())));
    }
    add_requests_in(&root().join("host"), &mut requests);
    requests
        .retain(|it| !it.ends_with("/v1/courier/bundles") && !it.ends_with("/v1/courier/peers"));
    for known in ["GET /", "GET /metrics", "POST /mcp", "POST /v1/local/key/rotate"] {
        assert!(requests.contains(known), "{known}");
    }
    let config = Arc::new(client_config(bob.key().parse().unwrap()).unwrap());
    let check = |headers: &[(&str, &str)]| {
        let tls = ClientConnection::new(config.clone(), address.ip().into()).unwrap();
        let mut stream = StreamOwned::new(tls, raw_http::connect(address));
        let mut send = |line: &str| {
            stream.write_all(&raw_http::head(&line.replace(['{', '}'], ""), headers, 0)).unwrap();
            Message::read(&mut stream).unwrap()
        };
        for line in &requests {
            let response = send(line);
            let is_fallback = response.text().contains("the courier's listener");
            assert_eq!((response.status(), is_fallback), (404, true), "{line}");
        }
        assert_eq!(send("OPTIONS /v1/courier/bundles").status(), 204);
        send("GET /v1/courier/bundles").is_error(405, "method_not_allowed");
    };
    check(&[]);

    let admin = new_bearer(&bob.here, "me --permission admin");
    let admin = [("authorization", &*admin)];
    assert_eq!(node.get("/metrics").status(), 401);
    assert_eq!(node.request("GET /metrics", &admin, b"").status(), 200);
    check(&admin);
    let anna = invited_by(&bob, "");

    bob.configure(&format!("listen = '{address}'"));
    bob.here.run("fsck --forget config").output();
    node.signal(Signal::HUP);
    wait_until("the removal of the last token", || node.get("/metrics").status() == 200);
    check(&[]);
    anna.send(b"bundle", "");
    anna.run("flush").output();
}

#[test]
fn a_peer_delivers_after_a_restart_and_after_rotations() {
    let (bob, address) = receiver();
    let node = bob.serve();
    let anna = invited_by(&bob, &format!("--url courier://localhost:{}", address.port()));
    let _node = node.restart();
    anna.send(&noise(1, 600_000), "--seal");
    anna.run("flush").output();

    let rotations = [rotate(&bob), rotate(&bob)];
    anna.send(&noise(2, 600_000), "");
    for follow in rotations {
        assert_flush_fails(&anna, "`node courier peer follow FILE`");
        anna.run(&follow).output();
    }
    anna.run("flush").output();

    let follow = rotate(&anna);
    anna.send(b"third", "");
    assert_flush_fails(&anna, "`node courier peer follow FILE`");
    bob.run(&follow).output();
    anna.run("flush").output();
    assert_eq!((anna.credit().1, bob.received().len()), (3, 3));
}

#[test]
fn a_connection_serves_only_the_peer_whose_key_it_proved() {
    let (bob, address) = receiver();
    let anna = Side::new();
    let _nodes = [bob.serve(), anna.serve()];
    bob.add_peer("anna", &anna.key(), "");
    anna.add_peer("bob", &bob.key(), &format!("courier://{address}"));
    anna.add_peer("carol", &Side::new().key(), &format!("courier://{address}"));
    anna.send(b"for bob", "--to bob");
    wait_until("the delivery", || anna.credit().1 == 1);
    anna.send(b"for carol", "--to carol");
    assert_flush_fails(&anna, "pinned key does not vouch");
}

#[test]
fn an_authority_cannot_replace_the_pinned_key() {
    let (bob, address) = receiver();
    let certificate = root().join("tests/vectors/tls/certificate.pem");
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, std::fs::read(certificate.with_file_name("key.pem")).unwrap()).unwrap();
    let tls = format!("tls_certificate = {certificate:?}\ntls_key = {:?}", key.path());
    bob.configure(&format!("listen = '{address}'\n[serve]\n{tls}"));
    let node = bob.serve();
    let link = bob.run("invite anna").stdout;
    let anna = Side::new();
    let add = |url: String| {
        let mut add = anna.here.command(["courier", "peer", "add", "bob", link.trim(), &url]);
        add.env("SSL_CERT_FILE", &certificate);
        Ran::of(add)
    };
    add(format!("courier://localhost:{}", node.address.port())).is_error("does not vouch");
    add(format!("https://{address}")).is_error("needs `courier://`");
    add(format!("https://localhost:{}", node.address.port())).output();
}

#[test]
fn connections_to_the_listener_leave_the_main_one_free() {
    let (bob, address) = receiver();
    bob.configure(&format!("listen = '{address}'\n[serve]\nconnections_max = 2"));
    let node = TestNode::spawn(&bob.here, bob.here.command_after("ulimit -n 200", SERVE));
    let mut idle: Vec<_> = (0..200).map(|_| raw_http::connect(address)).collect();
    wait_until("a refusal", || node.has_logged("refused a connection"));
    assert_eq!(node.get("/healthz").status(), 200);
    idle[0].set_nonblocking(true).unwrap();
    assert!(idle[0].read(&mut [0]).is_err(), "the first connection is still open");
}

#[test]
fn a_wrong_listener_or_address_is_explained() {
    let (bob, address) = receiver();
    let node = bob.serve();
    let anna = Side::new();
    let link = bob.run("invite anna").stdout;
    for (line, error) in [
        ("serve --listen 0.0.0.0:0".to_owned(), "use --courier-listen"),
        ("serve --courier-listen 7701".to_owned(), "not a listen address"),
        (format!("serve --listen 127.0.0.1:0 --courier-listen {address}"), "courier's listener"),
        (format!("courier peer add bob {link} courier://{}", node.address), "has no TLS"),
    ] {
        anna.here.run(&line).is_error(error);
    }
}
