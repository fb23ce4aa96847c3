//! Servers that must not be used, and addresses that a server only announces.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use rustix::process::Signal;

use crate::server::{Member, NatsServer, cluster, serve, status, wait_for_members};
use crate::signatures::machine_of;
use crate::support::{Workplace, reserve_port, wait_until};

/// A server on loopback that speaks as much of the protocol of NATS as a client needs to connect.
struct MockServer {
    port: u16,
    /// The lines that clients have sent.
    got: Arc<Mutex<Vec<String>>>,
}

impl MockServer {
    /// Starts a server whose first message is `info`. It ends each connection after so many lines.
    fn start(info: serde_json::Value, lines_max: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let got = Arc::<Mutex<Vec<String>>>::default();
        let lines = got.clone();
        std::thread::spawn(move || {
            for client in listener.incoming() {
                let (info, lines) = (info.clone(), lines.clone());
                // The client may leave at any time.
                std::thread::spawn(move || talk(client?, &info, &lines, lines_max));
            }
        });
        Self { port, got }
    }

    fn url(&self) -> String {
        format!("nats://127.0.0.1:{}", self.port)
    }

    /// Returns how many lines begin with a command.
    fn count(&self, command: &str) -> usize {
        self.got.lock().unwrap().iter().filter(|line| line.starts_with(command)).count()
    }
}

fn talk(
    mut client: TcpStream,
    info: &serde_json::Value,
    got: &Mutex<Vec<String>>,
    lines_max: usize,
) -> std::io::Result<()> {
    write!(client, "INFO {info}\r\n")?;
    for line in BufReader::new(client.try_clone()?).lines().take(lines_max) {
        let line = line?;
        if line == "PING" {
            client.write_all(b"PONG\r\n")?;
        }
        got.lock().unwrap().push(line);
    }
    client.shutdown(std::net::Shutdown::Both)
}

/// The first message of a server that `nats-server` without options starts.
fn info(host: &str) -> serde_json::Value {
    serde_json::json!({
        "server_id": "X", "version": "2.15.1", "proto": 1, "host": host, "port": 4222,
        "headers": true, "max_payload": 1_048_576, "client_ip": "127.0.0.1",
    })
}

#[test]
fn a_server_that_lets_the_network_in_gets_no_work() {
    let open = MockServer::start(info("0.0.0.0"), usize::MAX);
    let mut member = Member::join(&open.url());
    assert_eq!(member.exit_code(), Some(2));
    assert!(member.has_logged("`nats-server -a 127.0.0.1`"));
    let node = serve(&Workplace::new(), &open.url());
    wait_until("the refusal", || node.has_logged("`nats-server -a 127.0.0.1`"));
    let status = node.here.run("cluster status").output();
    assert!(status.contains("not used") && status.contains("`0.0.0.0`"), "{status}");
    assert_eq!(machine_of(&node, &node.transcode(b"a slice")), node.here.public_key());
    assert_eq!((open.count("PUB"), open.count("CONNECT")), (0, 2), "it gets no message at all");
}

/// The control is in most of the other tests: a server at 127.0.0.1.
#[test]
fn the_real_server_says_where_it_listens() {
    let Some(server) = NatsServer::announcing("0.0.0.0") else { return };
    let mut member = Member::join(&server.url());
    assert_eq!(member.exit_code(), Some(2));
    assert!(member.has_logged("it listens at `0.0.0.0`"));
}

#[test]
fn addresses_that_a_server_announces_are_not_used() {
    let other = MockServer::start(info("127.0.0.1"), usize::MAX);
    let mut info = info("127.0.0.1");
    info["connect_urls"] = serde_json::json!([format!("127.0.0.1:{}", other.port)]);
    let first = MockServer::start(info, 3);
    let member = Member::join(&first.url());
    wait_until("many connections", || first.count("CONNECT") > 10);
    drop(member);
    assert_eq!(other.count("CONNECT"), 0);
}

#[test]
fn a_member_ends_although_its_server_is_away() {
    let mut member = Member::join(&format!("nats://127.0.0.1:{}", reserve_port()));
    wait_until("the log", || member.has_logged("trying again"));
    member.signal(Signal::TERM);
    assert_eq!(member.exit_code(), Some(0));
}

#[test]
fn a_server_that_comes_back_finds_all_members_at_once() {
    let Some(server) = NatsServer::start() else { return };
    let (node, _members) = cluster::<2>(&server, "");
    let _server = server.kill_and_restart();
    wait_until("the connection", || !status(&node)["server_version"].is_null());
    wait_for_members(&node, 2);
}
