//! Slices from pipes, and lists of slices.

use std::io::Write as _;
use std::process::Stdio;

use crate::support::{Ran, TestNode, Workplace, blake3};

fn with_stdin(here: &Workplace, line: &str, stdin: &[u8]) -> Ran {
    let mut command = here.command(line.split_whitespace());
    let copies = here.path("copies");
    std::fs::create_dir_all(&copies).unwrap();
    let command = command.env("TMPDIR", &copies);
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    // A command that refuses its input may not read it.
    let _ = child.stdin.take().unwrap().write_all(stdin);
    child.wait_with_output().unwrap().into()
}

#[test]
fn each_command_can_read_a_slice_from_standard_input() {
    let here = Workplace::new();
    let slice = vec![7; 3 << 20];
    let hash = blake3(&slice);
    for with_node in [false, true] {
        let node = with_node.then(|| TestNode::start_in(&here));
        for name in ["-", "/dev/stdin", "/proc/self/fd/0"] {
            let ran = with_stdin(
                &here,
                &format!("compute run --workload transcode --out out {name}"),
                &slice,
            );
            assert_eq!(ran.output(), format!("{hash}  {name}\n"), "{name}");
        }
        assert!(node.is_none_or(|node| node.stop() == 0));
    }
    for proof in ["-", "stdin", "0"] {
        for name in ["-", "/dev/stdin"] {
            let ran = with_stdin(
                &here,
                &format!("compute verify out/{proof}.proof {name} --engines cranelift"),
                &slice,
            );
            ran.is(0, "agree\n", "");
        }
        let ran = with_stdin(
            &here,
            &format!("compute verify out/{proof}.proof - --engines cranelift"),
            b"another",
        );
        assert!(ran.code == 2 && ran.stdout.starts_with("not comparable: "), "{ran:?}");
    }
    assert_eq!(
        std::fs::read_dir(here.path("copies")).unwrap().count(),
        0,
        "no temporary copy is left"
    );
}

#[test]
fn invalid_uses_of_standard_input_are_named() {
    let here = Workplace::new();
    let is_refused = |line: &str, stdin: &[u8], why: &str| {
        let ran = with_stdin(&here, line, stdin);
        ran.is_error(why);
    };
    is_refused("compute run -", b"a slice", "the name of `-` does not begin with a workload");
    is_refused("compute run --workload transcode - -", b"a slice", "is named twice");
    here.config("[compute]\nslice_bytes_max = 3\n");
    is_refused(
        "compute run --workload transcode -",
        b"four",
        "more than the 3 bytes that `compute.slice_bytes_max` allows",
    );
    assert_eq!(with_stdin(&here, "compute run --workload transcode -", b"abc").code, 0);
}

#[test]
fn a_list_of_files_can_come_from_a_file_or_a_pipe() {
    let here = Workplace::new();
    let names = ["transcode-a.slice", "transcode with\na line.slice", "transcode--x.slice"];
    names.iter().for_each(|name| drop(here.file(name, name)));
    let expected = |ran: &Ran| {
        assert_eq!(ran.code, 0, "{ran:?}");
        assert!(names.iter().all(|name| ran.stdout.contains(&blake3(name))), "{ran:?}");
        assert_eq!(ran.stdout.lines().count(), names.len());
    };
    for list in [names.join("\0"), names.join("\0") + "\0"] {
        here.file("list", &list);
        expected(&with_stdin(&here, "compute run --workload transcode --files0-from list", b""));
        expected(&with_stdin(
            &here,
            "compute run --workload transcode --files0-from -",
            list.as_bytes(),
        ));
    }
    for (list, why) in [
        ("", "has an empty name at entry 1"),
        ("transcode-a.slice\0\0", "has an empty name at entry 2"),
        ("transcode-a.slice\0-", "entry 2 is `-`, but standard input contains the list itself"),
        ("none.slice", "cannot open slice `none.slice`"),
    ] {
        let ran =
            with_stdin(&here, "compute run --workload transcode --files0-from -", list.as_bytes());
        assert!(ran.code == 2 && ran.stderr.contains(why), "{list:?}: {ran:?}");
    }
    let ran = here.run("compute run --files0-from missing");
    ran.is_error("cannot read the list of files `missing`");
    assert_eq!(
        here.run("compute run --files0-from list transcode-a.slice").code,
        2,
        "files and a list together"
    );
    assert_eq!(here.run("compute run").code, 2, "neither files nor a list");
}

#[test]
fn a_node_can_listen_on_a_host_name() {
    let here = Workplace::new();
    let node = TestNode::spawn(&here, here.command(["serve", "--listen", "localhost:0"]));
    assert!(node.address.ip().is_loopback());
    assert!(node.metrics().contains("node_"));
    assert_eq!(node.stop(), 0);
    here.config("[serve]\nlisten = \"localhost:0\"\n");
    let node = TestNode::spawn(&here, here.command(["serve"]));
    assert_eq!(node.stop(), 0);
    for wrong in ["7700", ":7700", "localhost", "1.2.3:7700"] {
        let ran = here.run(&format!("serve --listen {wrong}"));
        ran.is_error("such as 127.0.0.1:7700");
    }
    let ran = here.run("serve --listen no-such-host.invalid:7700");
    ran.is_error("cannot resolve the address `no-such-host.invalid:7700`");
}
