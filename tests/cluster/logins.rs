//! Logins that expire, that are refused, and that are renewed.

use std::fs::Permissions;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use compute_cluster::{ClusterAccess, invite};

use crate::server::{Member, NatsServer, serve, wait_for_members};
use crate::signatures::machine_of;
use crate::support::{Workplace, reserve_port, wait_until};

/// Starts a server with credentials, and writes its files to `lab`.
fn start(here: &Workplace) -> Option<NatsServer> {
    let port = reserve_port();
    here.run(&format!("cluster init lab --server nats://127.0.0.1:{port}")).output();
    NatsServer::with_config(port, &here.path("lab/server.conf"))
}

/// Writes an access that expired a minute ago.
fn expired(here: &Workplace) -> PathBuf {
    let issuer = ClusterAccess::read(&here.path("lab/node.access").display().to_string()).unwrap();
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap();
    let access = invite(&issuer, "anna".parse().unwrap(), now - Duration::from_secs(60)).unwrap();
    let file = here.file("lab/anna.access", access.to_line());
    std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    file
}

#[test]
fn a_new_server_listens_where_it_was_told() {
    let Some(server) = start(&Workplace::new()) else { return };
    let connects = |address: String| TcpStream::connect(address).is_ok();
    assert!(connects(server.address()));
    assert!(!connects(server.address().replace("127.0.0.1", "127.0.0.2")), "another address");
}

#[test]
fn an_expired_access_is_named_and_renewed_without_a_restart() {
    let here = Workplace::new();
    let Some(_server) = start(&here) else { return };
    let node = serve(&here, "lab/node.access");
    let file = expired(&here);
    let member = Member::join(&file.display().to_string());
    wait_until("the refusal", || member.has_logged("trying again: the access expired at "));
    here.run("cluster invite lab anna").output();
    wait_for_members(&node, 1);
    assert_eq!(machine_of(&node, &node.transcode(b"a slice")), member.public_key());
}

#[test]
fn an_access_of_another_cluster_is_named() {
    let (here, other) = (Workplace::new(), Workplace::new());
    let Some(server) = start(&here) else { return };
    let Some(_other) = start(&other) else { return };
    let theirs = std::fs::read_to_string(other.path("lab/node.access")).unwrap();
    let theirs: serde_json::Value = serde_json::from_str(&theirs).unwrap();
    let own = std::fs::read_to_string(here.path("lab/node.access")).unwrap();
    let own: serde_json::Value = serde_json::from_str(&own).unwrap();
    let join = |authority: &serde_json::Value| {
        let mut access = theirs.clone();
        access["servers"] = server.url().into();
        access["login"]["authority"] = authority["login"]["authority"].clone();
        let file = here.file("mixed.access", access.to_string());
        std::fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        Member::join(&file.display().to_string())
    };
    let member = join(&theirs);
    wait_until("the certificate", || member.has_logged("is not one of this cluster"));
    let member = join(&own);
    wait_until("the login", || member.has_logged("the server refuses this access"));
}

#[test]
fn a_server_that_wants_a_login_says_so() {
    let here = Workplace::new();
    let port = reserve_port();
    let config = "host: 127.0.0.1\nauthorization { user: a, password: b }\n";
    let config = here.file("server.conf", format!("port: {port}\n{config}"));
    let Some(server) = NatsServer::with_config(port, &config) else { return };
    let member = Member::join(&server.url());
    wait_until("the refusal", || member.has_logged("the server asks for a login"));
}

/// The certificate of the cluster is in the access, so damaged ones of the system do not matter.
#[test]
fn a_member_needs_no_certificates_of_the_system() {
    let here = Workplace::new();
    let Some(_server) = start(&here) else { return };
    here.run("cluster invite lab anna").output();
    let node = serve(&here, "lab/node.access");
    let access = here.path("lab/anna.access").display().to_string();
    let nowhere = [("SSL_CERT_FILE", "/nowhere/a.pem")];
    let _member = Member::start_with(Workplace::new(), &access, &nowhere);
    wait_for_members(&node, 1);
}

#[test]
fn an_invitation_expires_after_its_time() {
    let here = Workplace::new();
    here.run("cluster init lab --server nats://127.0.0.1:4222").output();
    let hours_left = |options: &str| {
        here.run(&format!("cluster invite lab anna {options}")).output();
        let access = std::fs::read(here.path("lab/anna.access")).unwrap();
        let access: serde_json::Value = serde_json::from_slice(&access).unwrap();
        let claims = access["login"]["jwt"].as_str().unwrap().split('.').nth(1).unwrap();
        let claims = data_encoding::BASE64URL_NOPAD.decode(claims.as_bytes()).unwrap();
        let claims: serde_json::Value = serde_json::from_slice(&claims).unwrap();
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        (claims["exp"].as_u64().unwrap() - now).div_ceil(3600)
    };
    assert_eq!(["", "--expires 12h"].map(hours_left), [90 * 24, 12]);
    for time in ["0s", "3651d"] {
        here.run(&format!("cluster invite lab anna --expires {time}")).is_error("from 1s to 3650d");
    }
}
