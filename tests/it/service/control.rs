//! Command line beside a running node on the same directory: the node executes the commands, with
//! the same output.

use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixListener, UnixStream};

use crate::support::fixtures::ECHO;
use crate::support::workplace::BY_THE_NODE;
use crate::support::{Ran, TestNode, Workplace, blake3, noise};

/// Asserts that the running node executed the command, and removes that note.
#[track_caller]
fn by_node(ran: Ran) -> Ran {
    let stderr = ran.stderr.strip_prefix(BY_THE_NODE).unwrap_or_else(|| panic!("{ran:?}"));
    Ran { stderr: stderr.to_owned(), ..ran }
}

#[test]
fn the_running_node_executes_run() {
    let node = TestNode::start();
    let (small, large) = (noise(1, 100), noise(2, 3_000_000));
    let here = &node.here;
    here.file("transcode-a.slice", &small);
    here.file("deep/transcode-b.slice", &large);
    here.file("what.slice", "?");
    let ran = by_node(
        here.run("compute run --out proofs transcode-a.slice what.slice deep missing.slice"),
    );
    let lines = format!(
        "{}  transcode-a.slice\n{}  deep/transcode-b.slice\n",
        blake3(&small),
        blake3(&large)
    );
    assert_eq!((ran.code, &*ran.stdout), (2, &*lines), "{ran:?}");
    assert!(
        ran.stderr.contains("does not begin with a workload")
            && ran.stderr.contains("missing.slice"),
        "{ran:?}"
    );
    for proof in ["proofs/transcode-a.slice.proof", "proofs/transcode-b.slice.proof"] {
        assert_eq!(here.run(&format!("compute proof validate {proof}")).code, 0);
    }
    // One store exists, and the node answers from it.
    let again = by_node(here.run("compute run --json transcode-a.slice")).json();
    assert_eq!(
        (&again[0]["source"], &again[0]["file"]),
        (&"memory".into(), &"transcode-a.slice".into())
    );
    let id = again[0]["slice_id"].as_str().unwrap();
    assert_eq!(node.get(&format!("/v1/proofs/{id}")).json()["proof"], blake3(&small));
}

#[test]
fn the_running_node_executes_module_commands() {
    let node = TestNode::start();
    let here = &node.here;
    here.file("echo.wat", ECHO);
    here.file("data", "data");
    here.file("weights", "weights");
    let digest = blake3(wat::parse_str(ECHO).unwrap());
    by_node(here.run("compute module add echo.wat --name echo")).is(
        0,
        &format!("{digest}  echo\n"),
        "",
    );
    assert_eq!(node.get("/v1/modules/echo").json()["digest"], digest);
    // Commands that only read need no running node.
    assert!(here.run("compute module list").output().starts_with(&digest));
    here.run("compute module export echo copy.wasm").output();
    assert_eq!(here.run("compute verify --module echo data --runs 1 --arg x").code, 0);

    for module in ["echo", "echo.wat", "copy.wasm"] {
        let line = format!(
            "compute run --module {module} --arg a --arg b --asset w=weights --out out data"
        );
        let ran = by_node(here.run(&line));
        assert_eq!(ran.code, 0, "{ran:?}");
        assert_eq!(std::fs::read(here.path("out/data.output")).unwrap(), b"a\0b");
    }
    let failed = by_node(here.run("compute run --module echo data"));
    assert_eq!((failed.code, &*failed.stdout), (1, "failed  data\n"));
    let unknown = here.run("compute run --module nothing data");
    unknown.is_error("neither a stored module nor a file");

    by_node(here.run("compute module remove echo")).is(0, &format!("removed {digest}\n"), "");
    assert_eq!(node.get("/v1/modules/echo").status(), 404);
    let unknown = by_node(here.run("compute module remove nothing"));
    unknown.is_error("no module `nothing` is stored");
}

#[test]
fn the_running_node_executes_price_commands() {
    let node = TestNode::start();
    for (price, provider) in [(10, "a"), (20, "b"), (30, "c"), (40, "d"), (50, "e")] {
        by_node(node.here.run(&format!("compute price offer {price} --provider {provider}")))
            .output();
    }
    let bands = by_node(node.here.run("compute price bands --json")).json();
    assert_eq!(node.get("/v1/prices/bands").json()["median"], bands[0]["median"]);
    let here = node.here.clone();
    assert_eq!(node.stop(), 0);
    let stored = here.run("compute price bands --json").json();
    assert_eq!((&stored[0]["samples"], &stored[0]["median"]), (&5.into(), &bands[0]["median"]));
}

#[test]
fn the_running_node_signs_with_a_rotated_key_at_once() {
    let node = TestNode::start();
    let here = &node.here;
    let run = |name: &str| {
        here.file(format!("transcode-{name}.slice"), name);
        let ran =
            by_node(here.run(&format!("compute run --json --out proofs transcode-{name}.slice")));
        ran.json()[0]["signer"].as_str().unwrap().to_owned()
    };
    let former = run("a");
    here.run("key export backup.key").output();
    let rotated = by_node(here.run("key rotate --json")).json().remove(0);
    let shown = here.run("key show --json").json().remove(0);
    assert_eq!(
        (&rotated["public_key"], &rotated["former"]),
        (&shown["public_key"], &former.clone().into())
    );
    assert_eq!(
        (&rotated["statement"], &shown["former"][0]["public_key"]),
        (&shown["former"][0]["statement"], &former.into())
    );
    assert_eq!(
        (run("b").into(), node.get("/v1/openapi.json").status()),
        (shown["public_key"].clone(), 200)
    );
    for proof in ["a", "b"] {
        let line =
            format!("compute proof validate --signer self proofs/transcode-{proof}.slice.proof");
        assert_eq!(here.run(&line).code, 0, "{proof}");
    }
    // The courier uses the same key: a peer with that key would be the node itself.
    let own = shown["public_key"].as_str().unwrap();
    let ran = by_node(here.run(&format!("compute courier peer add me {own}")));
    ran.is_error("is this node's own");

    let refused = by_node(here.run("key import backup.key"));
    refused.is_error("this node already has the key");
    // The running node signs only with the key in its file; if they differ, it refuses to rotate.
    std::fs::rename(here.path("node-data/state/node.key"), here.path("moved.key")).unwrap();
    by_node(here.run("key rotate")).is_error("this node had a key");
    std::fs::copy(here.path("backup.key"), here.path("node-data/state/node.key")).unwrap();
    let replaced = by_node(here.run("key rotate"));
    assert!(
        replaced.code == 2
            && replaced.stderr.contains(&format!("the running node signs with the key {own}")),
        "{replaced:?}"
    );
    std::fs::rename(here.path("moved.key"), here.path("node-data/state/node.key")).unwrap();
    here.run("key export own.key").output();
    by_node(here.run("key import own.key")).is(0, &format!("{own}\n"), "");
    assert_eq!(run("c"), own);
}

#[test]
fn the_running_node_checks_the_couriers_store() {
    let node = TestNode::start();
    let here = &node.here;
    here.file("bundle.bin", "a bundle");
    let id =
        by_node(here.run("compute courier send bundle.bin alice")).output().trim_end().to_owned();
    here.file("bundle.bin", "another bundle");
    by_node(here.run("compute courier send bundle.bin alice")).output();
    let intact = "2 receipts, 0 received, 0 acknowledgements\nintact\n";
    by_node(here.run("compute courier fsck")).is(0, intact, "");
    let name = blake3("a bundle");
    let bundle = here.path(format!("node-data/state/courier/bundles/{}/{name}.bundle", &name[..2]));
    std::fs::write(&bundle, "a bundlf").unwrap();
    let ran = by_node(here.run("compute courier fsck --json"));
    let report = &ran.json()[0];
    assert_eq!(
        (ran.code, &report["receipts"], &report["problems_count"]),
        (1, &2.into(), &1.into()),
        "{report}"
    );
    assert!(report["problems"][0].as_str().unwrap().contains(&id) && !bundle.exists(), "{report}");
    let dead = by_node(here.run("compute courier list --dead --json")).json();
    assert_eq!((dead.len(), &dead[0]["id"]), (1, &id.clone().into()));
    // This is the remedy that the error names.
    by_node(here.run(&format!("compute courier drop {id}"))).output();
    here.file("bundle.bin", "a bundle");
    by_node(here.run("compute courier send bundle.bin alice")).output();
    by_node(here.run("compute courier fsck")).is(0, intact, "");
}

/// The list is longer than one response. It is in the order of the digests, from the files and
/// from the node.
#[test]
fn a_long_list_of_modules_is_complete() {
    let here = Workplace::new();
    let digests: Vec<String> = {
        let mut digests: Vec<String> =
            (0..250_u32).map(|number| blake3(number.to_le_bytes())).collect();
        digests.sort_unstable();
        digests
    };
    let record = r#"{"version":2,"bytes":4,"kind":"compute","added_unix_ms":7,"added_by":"owner"}"#;
    for (number, digest) in digests.iter().enumerate() {
        here.file(format!("node-data/state/modules/{digest}.json"), record);
        here.file(format!("node-data/state/modules/{digest}.wasm"), (number as u32).to_le_bytes());
    }
    let name =
        here.file("node-data/state/modules/names/named", format!("{}\nowner\n", digests[120]));
    std::fs::set_permissions(here.path("node-data/state"), std::fs::Permissions::from_mode(0o700))
        .unwrap();
    let is_complete = |listed: &str| {
        let lines: Vec<Vec<&str>> =
            listed.lines().map(|line| line.split_whitespace().collect()).collect();
        let listed: Vec<&str> = lines.iter().map(|line| line[0]).collect();
        assert_eq!(listed, digests);
        assert_eq!(lines[120].get(2), Some(&"named"), "{:?}", lines[120]);
    };
    is_complete(&here.run("compute module list").output());
    let node = TestNode::start_in(&here);
    // A reader of the files would now find no name. The node has the name in its index.
    std::fs::remove_file(name).unwrap();
    is_complete(&node.here.run("compute module list").output());
    assert_eq!(node.stop(), 0);
}

#[test]
fn the_health_command_creates_no_data_directory() {
    let node = TestNode::start();
    node.here.run("health").is(0, "ready\n", "");
    node.here.run("health --data-dir missing").is(1, "no node serves `missing`\n", "");
    assert!(!node.here.path("missing").exists());
    let here = node.here.clone();
    assert_eq!(node.stop(), 0);
    here.run("health").is(1, "no node serves `node-data`\n", "");
}

#[test]
fn a_node_of_another_version_executes_no_command() {
    let node = TestNode::start();
    let socket = node.here.path("node-data/state/node.sock");
    let status_of = |line: &str| {
        let mut stream = UnixStream::connect(&socket).unwrap();
        write!(stream, "{line} HTTP/1.1\r\nhost: localhost\r\n\r\n").unwrap();
        BufReader::new(stream).lines().next().unwrap().unwrap()[9..12].to_owned()
    };
    let own = concat!("POST /", env!("CARGO_PKG_VERSION"), "/v1/local/courier/listener");
    let lines = [own, "GET /v1/runs", "POST /v1/local/courier/listener", "GET /9.9.9/v1/runs"];
    assert_eq!(lines.map(status_of), ["200", "200", "404", "404"]);

    // This node has only paths without a version.
    let here = Workplace::new();
    here.run("key show").output();
    let listener = UnixListener::bind(here.path("node-data/state/node.sock")).unwrap();
    std::thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let mut head = BufReader::new(&stream).lines().map_while(Result::ok);
            let status = if head.next().is_some_and(|it| it.contains(" /v1/")) { 200 } else { 404 };
            head.find(String::is_empty);
            let body = r#"{"runs":[]}"#;
            let _ = write!(&stream, "HTTP/1.1 {status} \r\ncontent-length: 11\r\n\r\n{body}");
        }
    });
    here.run("list").is_error("different versions; restart the node");
}
