//! Authentication and permissions of requests.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, TcpStream};
use std::sync::Arc;

use data_encoding::BASE64;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::support::fixtures::ECHO;
use crate::support::raw_http::{connect, head};
use crate::support::{Message, TestNode, Workplace, root, wait_until};

/// Creates a token with the owner's command. Returns the secret, and the lines for the config.
pub fn token(name: &str, permissions: &str) -> (String, String) {
    let options = permissions.split(' ').map(|permission| format!(" --permission {permission}"));
    let created = format!("token new {name}{}", options.collect::<String>());
    let created = Workplace::new().run(&created).output();
    let (secret, lines) = created.split_once("\n\n").unwrap();
    (secret.to_owned(), lines.to_owned())
}

pub fn bearer(secret: &str) -> String {
    format!("Bearer {secret}")
}

#[test]
fn a_node_with_tokens_refuses_requests_without_one() {
    let (secret, config) = token("alice", "run");
    let node = TestNode::with_config(&config);
    for path in ["/v1/modules", "/v1/slices/x", "/v1/proofs/x", "/metrics", "/nothing"] {
        let response = node.get(path);
        assert_eq!(response.status_and_code(), (401, "unauthorized".to_owned()), "{path}");
        assert!(response.headers.contains_key("www-authenticate"));
    }
    let basic =
        |secret: &str| format!("Basic {}", BASE64.encode(format!("alice:{secret}").as_bytes()));
    let longer = format!("{secret}x");
    let wrong = [
        "Bearer",
        "Bearer x",
        "Basic x",
        &bearer(&longer),
        &basic("x"),
        &secret,
        &bearer(&"x".repeat(9000)),
    ];
    for authorization in wrong {
        let response = node.request("GET /v1/modules", &[("authorization", authorization)], b"");
        assert_eq!(response.status(), 401, "{authorization}");
    }
    for authorization in [bearer(&secret), basic(&secret), format!("bearer {secret}")] {
        assert_eq!(
            node.request("GET /v1/modules", &[("authorization", &authorization)], b"").status(),
            200
        );
    }
    let large = node.post("/v1/slices?workload=transcode", &vec![0; 8 << 20]);
    assert_eq!(large.status(), 401, "a response to a large upload");
    assert_eq!((node.get("/healthz").status(), node.get("/readyz").status()), (200, 200));
}

#[test]
fn a_token_is_limited_to_its_permissions_and_its_data() {
    let tokens =
        [("alice", "run upload"), ("bob", "run upload"), ("carol", "price"), ("dora", "admin")]
            .map(|(name, permissions)| token(name, permissions));
    let config = tokens.each_ref().map(|(_, config)| &**config).join("\n");
    let node = TestNode::with_config(&format!("[serve]\nisolate_tenants = false\n{config}"));
    let [alice, bob, carol, dora] = tokens.map(|(secret, _)| bearer(&secret));
    let request =
        |who: &str, line: &str, body: &[u8]| node.request(line, &[("authorization", who)], body);

    request(&carol, "POST /v1/modules", ECHO.as_bytes()).is_error(403, "forbidden");
    request(&carol, "POST /v1/slices?workload=transcode", b"").is_error(403, "forbidden");
    assert_eq!(request(&alice, "POST /v1/modules?name=echo", ECHO.as_bytes()).status(), 201);
    assert_eq!(request(&alice, "GET /v1/modules/echo", b"").json()["added_by"], "token alice");
    let other = ECHO.replace("i32.const 7", "i32.const 8");
    assert_eq!(
        request(&bob, "POST /v1/modules?name=echo", other.as_bytes()).status(),
        403,
        "the name belongs to alice"
    );
    request(&bob, "DELETE /v1/modules/echo", b"").is_error(403, "forbidden");

    // Two tokens use the same id for different slices.
    for (who, bytes) in [(&alice, b"one"), (&bob, b"two")] {
        let response = request(who, "POST /v1/slices?workload=transcode&id=x", bytes);
        assert_eq!((response.status(), &response.json()["source"]), (200, &"run".into()));
    }
    let proof = |who: &str, path: &str| {
        request(who, &format!("GET /v1/proofs/{path}"), b"").json()["proof"].clone()
    };
    assert_ne!(proof(&alice, "x"), proof(&bob, "x"));
    assert_eq!(
        request(&dora, "GET /v1/proofs/x", b"").status(),
        404,
        "she has no proof `x` of her own"
    );
    assert_eq!(proof(&dora, "x?token=bob"), proof(&bob, "x"));
    assert_eq!(request(&alice, "GET /v1/proofs/x?token=bob", b"").status(), 403);

    let later = [("authorization", &*alice), ("prefer", "respond-async")];
    let path = node.request("POST /v1/slices?workload=transcode", &later, b"three").task_path();
    request(&bob, &format!("GET {path}"), b"").is_error(404, "no_such_task");
    request(&bob, &format!("POST {path}/cancel"), b"").is_error(404, "no_such_task");
    assert_eq!(request(&alice, &format!("GET {path}"), b"").status(), 200);
    assert_eq!(request(&dora, "DELETE /v1/modules/echo", b"").status(), 200);

    request(&alice, "GET /v1/courier", b"").is_error(403, "forbidden");
    assert_eq!(request(&dora, "GET /v1/courier", b"").json()["pending"], 0);
    let above = request(&alice, "POST /v1/slices?workload=transcode&gas=100000000001", b"");
    above.is_error(422, "limit_too_high");
}

#[test]
fn too_many_requests_of_a_token_get_retry_after() {
    let (secret, config) = token("alice", "run");
    let node = TestNode::with_config(&format!("{config}requests_per_second = 5\n"));
    let request = || node.request("GET /v1/modules", &[("authorization", &bearer(&secret))], b"");
    assert!((0..10).all(|_| request().status() == 200), "sequential requests wait for their turn");
    let answers: Vec<Message> = std::thread::scope(|scope| {
        let asking: Vec<_> = (0..100).map(|_| scope.spawn(request)).collect();
        asking.into_iter().map(|asking| asking.join().unwrap()).collect()
    });
    let late = answers
        .iter()
        .find(|response| response.status() != 200)
        .expect("a hundred concurrent requests are more than five");
    late.is_error(429, "too_many_requests");
    assert_eq!(late.headers["retry-after"], "1");
    assert_eq!(node.get("/healthz").status(), 200);
}

#[test]
fn a_page_of_another_origin_cannot_send_requests() {
    let node = TestNode::with_config("[serve]\nhosts = [\"node.example\"]\n");
    let with = |name, value| node.request("GET /v1/modules", &[(name, value)], b"");
    for host in ["localhost", "127.0.0.1:7700", "[::1]:80", "LocalHost:1", "node.example"] {
        assert_eq!(with("host", host).status(), 200, "{host}");
    }
    for host in ["evil.example", "localhost.evil.example", "127.0.0.1.evil.example", "192.0.2.1"] {
        assert_eq!(with("host", host).status_and_code(), (421, "misdirected".to_owned()), "{host}");
    }
    for host in ["", "a b", "local host", "localhost/x"] {
        assert_eq!(with("host", host).status(), 400, "{host}");
    }
    let twice = [("host", "localhost"), ("host", "localhost")];
    assert_eq!(node.request("GET /v1/modules", &twice, b"").status(), 400);
    for origin in ["http://evil.example", "null", "http://localhost:1", "file://"] {
        assert_eq!(
            with("origin", origin).status_and_code(),
            (403, "cross_origin".to_owned()),
            "{origin}"
        );
    }
    assert_eq!(with("origin", "http://localhost").status(), 200);
}

#[test]
fn a_public_address_needs_tokens_and_tls() {
    let here = Workplace::new();
    let refused = |here: &Workplace, line: &str, why: &str| {
        let ran = here.run(line);
        ran.is_error(why);
    };
    refused(&here, "serve --listen 0.0.0.0:0", "no token is configured");
    refused(&here, "serve --listen 127.0.0.1:0 --behind-proxy", "no token is configured");
    let (secret, config) = token("alice", "run");
    here.config(&config);
    refused(&here, "serve --listen 0.0.0.0:0", "`serve.tls_certificate`");

    let tls = "[serve]\ntls_certificate = \"certificate.pem\"\ntls_key = \"key.pem\"\n";
    here.config(format!("{tls}{config}"));
    refused(
        &here,
        "serve --listen 0.0.0.0:0",
        "certificate.pem`, which `serve.tls_certificate` names",
    );
    add_certificate(&here);
    let key = here.path("node-data/key.pem");
    set_mode(&key, 0o644);
    refused(&here, "serve --listen 0.0.0.0:0", "is not private");
    set_mode(&key, 0o600);

    let node = TestNode::spawn(&here, here.command(["serve", "--listen", "0.0.0.0:0"]));
    let with_token =
        head("GET /v1/modules", &[("authorization", &bearer(&secret)), ("connection", "close")], 0);
    assert!(over_tls(connect_to(&node), &with_token).starts_with("HTTP/1.1 200 "));
    let unknown = head("GET /v1/modules", &[("connection", "close")], 0);
    assert!(over_tls(connect_to(&node), &unknown).starts_with("HTTP/1.1 401 "));
    let mut plain = connect_to(&node);
    plain.write_all(&with_token).unwrap();
    let mut response = Vec::new();
    let _ = plain.read_to_end(&mut response);
    assert!(!response.starts_with(b"HTTP"), "the node sends nothing without encryption");
    assert_eq!(node.stop(), 0);
}

#[test]
fn one_address_cannot_use_all_connections() {
    let here = Workplace::new();
    let (secret, config) = token("alice", "metrics");
    let tls = "[serve]\ntls_certificate = \"certificate.pem\"\ntls_key = \
    \"key.pem\"\nconnections_max = 8\n";
    here.config(format!("{tls}{config}"));
    add_certificate(&here);
    let node = TestNode::spawn(&here, here.command(["serve", "--listen", "0.0.0.0:0"]));
    let with_token =
        head("GET /metrics", &[("authorization", &bearer(&secret)), ("connection", "close")], 0);

    let silent = [connect_to(&node), connect_to(&node)];
    for _ in 0..2 {
        let mut more = connect_to(&node);
        match more.read(&mut [0]) {
            Ok(bytes) => assert_eq!(bytes, 0),
            Err(error) => assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset),
        }
    }
    let scraped = over_tls(connect_from("127.0.0.2", &node), &with_token);
    assert!(scraped.contains("\nnode_connections_refused_total 2\n"), "{scraped}");
    // 2126-10-30, as `openssl x509 -enddate` shows it.
    assert!(scraped.contains("\nnode_certificate_end_time_seconds 4949064933\n"), "{scraped}");
    drop(silent);
    wait_until("the address to connect again", || {
        over_tls(connect_to(&node), &with_token).starts_with("HTTP/1.1 200 ")
    });
    let lines = node.log().iter().filter(|line| line.contains("refused a connection")).count();
    assert_eq!(lines, 1, "one line a minute");
    assert_eq!(node.stop(), 0);
}

/// Copies the test's certificate and its key into the data directory.
fn add_certificate(here: &Workplace) {
    for file in ["certificate.pem", "key.pem"] {
        let content = std::fs::read(root().join("tests/vectors/tls").join(file)).unwrap();
        here.file(format!("node-data/{file}"), content);
    }
    set_mode(&here.path("node-data/key.pem"), 0o600);
}

fn set_mode(path: &std::path::Path, mode: u32) {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode)).unwrap();
}

/// Connects to a node that listens on all addresses of this machine.
fn connect_to(node: &TestNode) -> TcpStream {
    connect((Ipv4Addr::LOCALHOST, node.address.port()).into())
}

/// Connects from another address of this machine.
fn connect_from(address: &str, node: &TestNode) -> TcpStream {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let stream = runtime.block_on(async {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind((address.parse::<Ipv4Addr>().unwrap(), 0).into()).unwrap();
        socket
            .connect((Ipv4Addr::LOCALHOST, node.address.port()).into())
            .await
            .unwrap()
            .into_std()
            .unwrap()
    });
    stream.set_nonblocking(false).unwrap();
    stream
}

/// Returns the response, or nothing if the node closed the connection.
fn over_tls(stream: TcpStream, request: &[u8]) -> String {
    let certificate =
        CertificateDer::from_pem_file(root().join("tests/vectors/tls/certificate.pem")).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(certificate).unwrap();
    let provider = compute_base::tls::crypto_provider();
    let config = rustls::ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let client =
        rustls::ClientConnection::new(Arc::new(config), "localhost".try_into().unwrap()).unwrap();
    let mut stream = rustls::StreamOwned::new(client, stream);
    let mut response = Vec::new();
    if stream.write_all(request).is_ok() {
        // A server may close a connection without a TLS alert.
        let _ = stream.read_to_end(&mut response);
    }
    String::from_utf8(response).unwrap()
}
