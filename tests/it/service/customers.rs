//! A node for many customers: their runs, their limits, and the trials of their new builds.

mod limits;
mod neighbours;
mod trials;

use std::process::Command;

use crate::support::seller::new_bearer;
use crate::support::{Message, Ran, TestNode, Workplace};

/// A token of a running node. Its commands run in a place of its own, through a remote.
struct Customer<'a> {
    node: &'a TestNode,
    bearer: String,
    here: Workplace,
}

impl<'a> Customer<'a> {
    /// `arguments` are those of `token new`, apart from the usual permissions.
    fn new(node: &'a TestNode, arguments: &str) -> Self {
        let arguments = format!("{arguments} --permission run --permission upload");
        Self { node, bearer: new_bearer(&node.here, &arguments), here: Workplace::new() }
    }

    fn send(&self, line: &str, body: impl AsRef<[u8]>) -> Message {
        self.node.request(line, &[("authorization", &self.bearer)], body.as_ref())
    }

    /// Returns the digest.
    #[track_caller]
    fn upload(&self, name: &str, module: impl AsRef<[u8]>) -> String {
        let stored = self.send(&format!("POST /v1/modules?name={name}"), module);
        stored.json()["digest"].as_str().unwrap_or_else(|| panic!("{}", stored.text())).to_owned()
    }

    /// Returns the output of a call.
    fn call(&self, query: &str, input: &str) -> String {
        let headers = [("authorization", &*self.bearer), ("accept", "application/octet-stream")];
        let line = format!("POST /v1/slices?module={query}");
        self.node.request(&line, &headers, input.as_bytes()).text()
    }

    fn build_of(&self, name: &str) -> String {
        self.send(&format!("GET /v1/modules/{name}"), "").json()["digest"].as_str().unwrap().into()
    }

    /// Runs `node module ARGUMENTS --on platform`.
    fn module(&self, arguments: &str) -> Ran {
        if !self.here.path("token").exists() {
            self.here.file("token", self.bearer.trim_start_matches("Bearer "));
            let (url, key) = (self.node.url(), self.node.here.public_key());
            self.here
                .run(&format!("remote add platform {url} --key {key} --token-file token"))
                .output();
        }
        self.here.run(&format!("module {arguments} --on platform"))
    }
}

/// Returns a guest that writes its input. It runs `special` first if the input begins with `!`, and
/// wastes gas by `rounds`.
fn discount(special: &str, rounds: u32) -> String {
    format!(
        r#"(module
        (import "compute" "input_read" (func $read (param i32 i64 i32) (result i32)))
        (import "compute" "output_write" (func $write (param i32 i32)))
        (memory (export "memory") 1)
        (func (export "run") (result i32) (local $bytes i32) (local $round i32)
            (loop (local.set $round (i32.add (local.get $round) (i32.const 1)))
                (br_if 0 (i32.lt_u (local.get $round) (i32.const {rounds}))))
            (local.set $bytes (call $read (i32.const 0) (i64.const 0) (i32.const 9999)))
            (if (i32.eq (i32.load8_u (i32.const 0)) (i32.const 33)) (then {special}))
            (call $write (i32.const 0) (local.get $bytes))
            (i32.const 0)))"#
    )
}

/// Replaces the `!` by a `?`.
const ASK: &str = "(i32.store8 (i32.const 0) (i32.const 63))";

pub(super) fn files_with(here: &Workplace, text: &str) -> String {
    let found = Command::new("grep").args(["-rlF", text]).arg(here.path("node-data")).output();
    String::from_utf8(found.unwrap().stdout).unwrap()
}

/// docs/customers.md tells this story.
#[test]
fn a_platform_gets_through_its_week() {
    let node = TestNode::start();
    let acme = Customer::new(&node, "acme --gas 1M --storage 1MiB");
    let other = Customer::new(&node, "other");
    let first = acme.upload("discount", discount("", 1));
    other.upload("discount", discount("", 1));
    acme.upload("greedy", discount("", 1_000_000));
    let outcome = |who: &Customer<'_>| who.send("POST /v1/slices?module=greedy", "").json();
    assert_eq!(outcome(&acme)["outcome"]["code"], "out_of_gas");

    acme.here.file("new.wat", discount(ASK, 1));
    let try_build = || acme.module("upload new.wat --name discount --if-equal");
    let unrecorded = try_build();
    assert!(unrecorded.code == 1 && unrecorded.stderr.contains("module record"), "{unrecorded:?}");
    acme.module("record discount --last 3").output();
    for cart in ["cart-of-acme 1", "cart-of-acme 2", "!cart-of-acme 3", "cart-of-acme 4"] {
        assert_eq!(acme.call("discount", cart), cart);
    }
    other.call("discount", "cart-of-other");
    let regression = try_build();
    assert_eq!((regression.code, acme.build_of("discount")), (1, first.clone()), "{regression:?}");
    for part in
        ["differs in output", "\n  -!cart-of-acme 3\n", "+?cart-of-acme 3", "2 of 3", "gas "]
    {
        assert!(regression.stdout.contains(part), "{part}: {regression:?}");
    }

    acme.here.file("new.wat", discount("", 100));
    let slower = try_build();
    assert!(slower.code == 0 && slower.stderr.contains("3 of 3"), "{slower:?}");
    assert!(slower.stderr.contains("(+"), "{slower:?}");
    let equal = acme.build_of("discount");
    assert!(equal != first && slower.stdout.starts_with(&equal));

    // After an intended change, a build must equal that, and not the recorded results.
    acme.upload("discount", discount(ASK, 1));
    acme.here.file("new.wat", discount(ASK, 2));
    assert_eq!(try_build().code, 0);
    assert_eq!(acme.module(&format!("rollback discount {equal}")).code, 0);
    assert_eq!(acme.call("discount", "!cart-of-acme 3"), "!cart-of-acme 3");

    acme.module("calls discount --out seeds").output();
    let saved = acme.here.path("seeds").read_dir().unwrap();
    let mut saved = Vec::from_iter(saved.map(|it| std::fs::read(it.unwrap().path()).unwrap()));
    saved.sort();
    assert_eq!(saved.concat(), b"!cart-of-acme 3cart-of-acme 2cart-of-acme 4");
    assert_eq!(files_with(&node.here, "cart-of-other"), "");

    assert_ne!(files_with(&node.here, "cart-of-acme"), "");
    let workers = node.children().len();
    assert!(node.here.run("token forget acme").output().contains("1 recording"));
    assert_eq!(files_with(&node.here, "cart-of-acme"), "");
    crate::support::wait_until("the end of its workers", || node.children().len() < workers);
    assert_eq!(other.call("discount", "still"), "still");
}
