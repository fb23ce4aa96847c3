//! Starts that must fail, and directories that change under the node: each fault is named, or
//! repaired.

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use crate::support::fixtures::returning;
use crate::support::node::SERVE;
use crate::support::raw_http::{connect, head};
use crate::support::{Message, Ran, TestNode, Workplace, noise, plain_node, require};

fn pipe(path: &Path) {
    assert!(Command::new("mkfifo").arg(path).status().unwrap().success());
}

/// A pipe, a link or a directory instead of a file in the state makes the start fail at once, and
/// the message names it.
#[test]
fn pipes_and_links_in_the_state_directory_are_named() {
    let here = Workplace::new();
    here.file("transcode.slice", "x");
    let node = TestNode::start_in(&here);
    assert_eq!(node.stop(), 0);
    let state = here.path("node-data/state");
    let places = [
        "lock",
        "cache.key",
        "node.key",
        "odd",
        "courier/queue.end",
        "accepted/queue/log-1",
        "proofs/db",
        "accepted/queue/index/conf",
    ];
    for place in places {
        let (path, aside) = (state.join(place), here.path("aside"));
        let existed = fs::rename(&path, &aside).is_ok();
        for kind in ["a pipe", "a link"] {
            match kind {
                "a pipe" => pipe(&path),
                _ => symlink(&aside, &path).unwrap(),
            }
            let ran = here.run("serve --listen 127.0.0.1:0");
            assert_eq!(ran.code, 2, "{place} as {kind}: {ran:?}");
            assert!(
                ran.stderr.contains(place) && ran.stderr.contains(kind),
                "{place} as {kind}: {ran:?}"
            );
            fs::remove_file(&path).unwrap();
        }
        if existed {
            fs::rename(&aside, &path).unwrap();
        }
    }
    here.run("compute run transcode.slice").output();
}

#[test]
fn an_empty_config_is_replaced_by_the_default_file() {
    let here = Workplace::new();
    here.file("transcode.slice", "x");
    here.run("compute run transcode.slice").output();
    let config = here.path("node-data/config.toml");
    let whole = fs::read(&config).unwrap();
    assert!(whole.starts_with(b"# Settings"));
    fs::write(&config, "").unwrap();
    here.run("compute run transcode.slice").output();
    assert_eq!(fs::read(&config).unwrap(), whole);
}

#[test]
fn a_removed_cache_directory_is_created_again() {
    let here = Workplace::new();
    let node = TestNode::start_in(&here);
    for n in 0..2 {
        let slice = noise(n, 3_000_000);
        assert_eq!(node.post("/v1/slices?workload=transcode", &slice).status(), 200, "{n}");
        assert_eq!(node.post("/v1/modules", returning(n).as_bytes()).status(), 201, "{n}");
        let code = fs::read_dir(here.path("node-data/cache")).unwrap();
        assert!(
            code.flatten()
                .any(|entry| entry.path().extension().is_some_and(|extension| extension == "code"))
        );
        fs::remove_dir_all(here.path("node-data/cache")).unwrap();
    }
    assert_eq!(node.stop(), 0);
}

#[test]
fn connections_leave_file_handles_for_the_stores() {
    let here = Workplace::new();
    let node = TestNode::spawn(&here, here.command_after("ulimit -n 256", SERVE));
    let mut connection = connect(node.address);
    let mut send = |line: &str, headers: &[(&str, &str)], body: &[u8]| {
        connection.write_all(&[&head(line, headers, body.len()), body].concat()).unwrap();
        Message::read(&mut connection).expect("the node responds").status()
    };
    assert_eq!(send("POST /v1/slices?workload=transcode", &[], b"first"), 200);
    let silent: Vec<TcpStream> =
        (0..400).map_while(|_| TcpStream::connect(node.address).ok()).collect();
    assert!(silent.len() > 256, "{}", silent.len());
    assert_eq!(send("POST /v1/slices?workload=transcode", &[], b"second"), 200);
    assert_eq!(send("POST /v1/slices?workload=transcode", &[], &noise(1, 2_000_000)), 200);
    assert_eq!(
        send("POST /v1/slices?workload=transcode", &[("prefer", "respond-async")], b"third"),
        202
    );
    assert_eq!(send("POST /v1/modules", &[], returning(0).as_bytes()), 201);
    drop(silent);
    assert_eq!(node.stop(), 0);
}

#[test]
fn too_few_files_or_threads_are_an_error_with_a_remedy() {
    let here = Workplace::new();
    let ran = Ran::of(here.command_after("ulimit -n 100", SERVE));
    assert!(
        ran.code == 2 && ran.stderr.contains("100 files") && ran.stderr.contains("ulimit -Hn"),
        "{ran:?}"
    );
    if !require("root") {
        return;
    }
    let message = "cannot start enough threads";
    here.file("transcode.slice", "x");
    here.file("guest.wat", returning(0));
    let in_worker = ["compute", "run", "--module", "./guest.wat", "transcode.slice"];
    for threads in [1, 2, 4, 8, 12] {
        // A reference guest needs no worker.
        let in_process = (threads < 8).then_some(&["compute", "run", "transcode.slice"][..]);
        for arguments in [&SERVE[..], &in_worker].into_iter().chain(in_process) {
            // The limit does not apply to root, and a user of its own has no other processes.
            let mut shell = Command::new("unshare");
            let script = format!(
                "chown 54321 . && ulimit -u {threads} && exec setpriv --reuid 54321 --clear-groups \
                \"$@\""
            );
            shell
                .args(["--fork", "bash", "-c", &script, "sh", plain_node()])
                .args(arguments)
                .current_dir(here.path(""));
            shell.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
            let mut child = shell.spawn().unwrap();
            let mut stderr = String::new();
            child.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
            let code = child.wait().unwrap().code();
            assert!(
                code == Some(2) && stderr.contains(message) && stderr.contains("ulimit -u"),
                "{threads}: {stderr}"
            );
        }
    }
}
