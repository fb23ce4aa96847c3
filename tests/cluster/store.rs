//! Assets that members read from an S3 bucket.

use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use crate::line::Line;
use crate::server::{Member, NatsServer, status};
use crate::signatures::machine_of;
use crate::support::node::SERVE;
use crate::support::{TestNode, Workplace, blake3, noise, require, reserve_port, wait_until};

const KEY: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "the-key"), ("AWS_SECRET_ACCESS_KEY", "the-secret")];

/// Outputs the last 4 bytes of its first asset.
pub const LAST: &str = r#"(module
    (import "compute" "asset_len" (func $asset_len (param i32) (result i64)))
    (import "compute" "asset_read" (func $asset_read (param i32 i32 i64 i32) (result i32)))
    (import "compute" "output_write" (func $output_write (param i32 i32)))
    (memory (export "memory") 1)
    (func (export "run") (result i32)
        (drop (call $asset_read (i32.const 0) (i32.const 0)
            (i64.sub (call $asset_len (i32.const 0)) (i64.const 4)) (i32.const 4)))
        (call $output_write (i32.const 0) (i32.const 4))
        (i32.const 0)))"#;

/// A running server for S3, with a bucket `cluster`. It checks signatures, and keeps each object as
/// a file. It is killed on drop.
struct S3Server {
    port: u16,
    here: Workplace,
    child: Child,
}

impl S3Server {
    fn start() -> Self {
        let (here, port) = (Workplace::new(), reserve_port());
        std::fs::create_dir(here.path("cluster")).unwrap();
        let mut command = Command::new("nanio");
        command.args(["serve", "--host", "127.0.0.1", "--port", &port.to_string(), "--data-dir"]);
        command.arg(here.path("")).env("NANIO_ACCESS_KEY", KEY[0].1);
        command.env("NANIO_SECRET_KEY", KEY[1].1);
        let child = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        wait_until("the S3 server", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        Self { port, here, child }
    }
}

impl Drop for S3Server {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn members_read_long_assets_from_the_store() {
    if !require("nanio") {
        return;
    }
    let Some(server) = NatsServer::start() else { return };
    let s3 = S3Server::start();
    let line = Line::to(format!("127.0.0.1:{}", s3.port));
    let here = Workplace::new();
    here.config(format!("[cluster]\nstore = \"http://127.0.0.1:{}/cluster\"\n", line.port));
    let mut command = here.command(SERVE.into_iter().chain(["--cluster", &server.url()]));
    command.envs(KEY);
    let node = TestNode::spawn(&here, command);
    node.add_module("last", LAST);
    let asset = here.file("asset", noise(1, 9 << 20));
    let last = &std::fs::read(&asset).unwrap()[(9 << 20) - 4..];
    let run = |owner: &str| {
        wait_until("the member", || {
            let members = status(&node)["members"].clone();
            members.as_array().unwrap().iter().any(|member| member["id"]["owner"] == owner)
        });
        here.file("slice", owner);
        let run =
            format!("compute run --module last --owners {owner} --asset a=asset --out out slice");
        let ran = here.run(&run);
        assert_eq!(
            (ran.code, std::fs::read(here.path("out/slice.output")).unwrap()),
            (0, last.into())
        );
        let proof = here.run("compute proof show --json out/slice.proof").output();
        let proof: serde_json::Value = serde_json::from_str(&proof).unwrap();
        machine_of(&node, &proof).as_str().unwrap().to_owned()
    };
    let anna = Member::of("anna", &server);
    assert_eq!(run("anna"), anna.public_key());
    let stored = s3.here.path("cluster").join(blake3(std::fs::read(&asset).unwrap()));
    wait_until("the upload", || stored.metadata().is_ok_and(|file| file.len() == 9 << 20));

    let before = line.connections();
    let mut others = 0..;
    wait_until("a read from the store", || {
        let owner = format!("bob-{}", others.next().unwrap());
        let member = Member::of(&owner, &server);
        assert_eq!(run(&owner), member.public_key());
        line.connections() > before
    });

    std::fs::write(&stored, noise(2, 9 << 20)).unwrap();
    let carla = Member::of("carla", &server);
    let before = line.connections();
    assert_eq!(run("carla"), carla.public_key(), "the node has the right bytes");
    assert!(line.connections() > before, "the store has other bytes");
}
