//! The files of people: no command loses one, and new files have the names that people expect.

mod destinations;

use std::fs;
use std::os::unix::fs::symlink;
use std::process::{Command, Stdio};

use crate::full_disk::with_mounts;
use crate::image::bmp;
use crate::support::wasi::{cat, program};
use crate::support::{Ran, Workplace, require};

/// Returns a program that writes a line to the file `path`, below `/`.
fn writer(path: &str) -> String {
    program(&format!(
        "(data (i32.const 1024) \"{path}\") (data (i32.const 2048) \"a,b\\0a\")
        (func (export \"_start\")
          (drop (call $path_open (i32.const 3) (i32.const 1) (i32.const 1024) (i32.const {})
            (i32.const 1) (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 0)))
          (i32.store (i32.const 8) (i32.const 2048)) (i32.store (i32.const 12) (i32.const 4))
          (drop (call $fd_write (i32.load (i32.const 0)) (i32.const 8) (i32.const 1)
            (i32.const 20))))",
        path.len()
    ))
}

fn convert(here: &Workplace, arguments: &[&str]) -> Ran {
    here.node([&["compute", "convert"], arguments].concat())
}

#[test]
fn no_photograph_is_replaced_below_another_name() {
    if !require("user-namespaces") {
        return;
    }
    let here = Workplace::new();
    let photo = bmp(40, 20);
    let original = here.file("DCIM/a.png", &photo);
    fs::create_dir(here.path("links")).unwrap();
    fs::hard_link(&original, here.path("links/a.png")).unwrap();
    symlink("DCIM", here.path("again")).unwrap();
    let is_whole = |ran: &Ran| {
        assert_eq!(ran.code, 2, "{ran:?}");
        assert!(ran.stderr.contains("--out") && !ran.stderr.contains("remove"), "{ran:?}");
        assert!(fs::read(&original).unwrap() == photo, "the photograph is lost: {ran:?}");
    };
    for to in [&[][..], &["--out", "DCIM"], &["--out", "again"], &["--out", "links"]] {
        is_whole(&convert(&here, &[&["DCIM", "--to", "png 4"], to].concat()));
    }
    // The same directory, mounted at a second place.
    fs::create_dir(here.path("mounted")).unwrap();
    let script = "mount --bind DCIM mounted \
        && exec $NODE compute convert DCIM --to 'png 4' --out mounted";
    is_whole(&Ran::of(with_mounts(&here, script)));
}

/// Mounts exFAT, as cameras use it, where `a.JPG` is `a.jpg`.
#[test]
fn photographs_on_the_card_of_a_camera_stay() {
    if !["mount", "loop-devices", "fuse", "mkfs.exfat", "mount.exfat-fuse"].into_iter().all(require)
    {
        return;
    }
    let here = Workplace::new();
    let photo = bmp(40, 20);
    here.file("photo", &photo);
    here.sparse("image", 16 << 20);
    fs::create_dir(here.path("card")).unwrap();
    let script = "exec 2>&1; set -e; mkfs.exfat image >/dev/null
        loop=$(losetup --find --show image); trap 'umount card; losetup --detach $loop' EXIT
        mount.exfat-fuse $loop card >/dev/null; mkdir card/DCIM; cp photo card/DCIM/A.PNG
        $NODE compute convert card/DCIM --to 'png 4' || echo ended with $?
        $NODE compute convert card/DCIM --to 'png 4' --out card/DCIM || echo ended with $?
        $NODE price offer 1; $NODE backup card/backup || echo ended with $?
        cmp photo card/DCIM/A.PNG && echo whole";
    let mut shell = Command::new("sh");
    shell
        .args(["-c", script])
        .current_dir(here.path(""))
        .env("NODE", crate::support::precompiled_node());
    let ran = Ran::of(shell);
    assert_eq!(ran.stdout.matches("ended with 2\n").count(), 3, "{ran:?}");
    assert!(ran.stdout.contains("copy only an encrypted archive"), "{ran:?}");
    assert!(ran.stdout.ends_with("whole\n") && !ran.stdout.contains("remove"), "{ran:?}");
}

#[test]
fn a_file_of_somebody_else_is_not_replaced() {
    let here = Workplace::new();
    here.file("cat.wat", cat("in/slice"));
    here.file("data", "new");
    let run = "compute run --module cat.wat --out out data";
    for name in ["out/data.output", "out/data.proof"] {
        let mine = here.file(name, "mine");
        let ran = here.run(run);
        assert!(ran.code == 2 && ran.stderr.contains("has not made"), "{name}: {ran:?}");
        assert_eq!(fs::read(&mine).unwrap(), b"mine");
        fs::remove_file(mine).unwrap();
    }
    // The list of what the node has made outlasts the command.
    for content in ["new", "newer"] {
        here.file("data", content);
        here.run(run).output();
        assert_eq!(fs::read_to_string(here.path("out/data.output")).unwrap(), content);
    }
    // A file that the node has made is somebody's data when a command reads it.
    let ran = here.run("compute run --module cat.wat --out out out/data.output data");
    assert!(ran.code == 2 && ran.stderr.contains("that very file"), "{ran:?}");

    let module = here.file("guest.wat", cat("other"));
    let ran = here.run("compute module export --metered guest.wat guest.wat");
    assert!(ran.code == 2 && ran.stderr.contains("name another file"), "{ran:?}");
    assert_eq!(fs::read_to_string(module).unwrap(), cat("other"));
    here.file("index.html", "<!DOCTYPE html>\n<title>mine</title>");
    let ran = here.run("compute proof page index.html");
    assert!(ran.code == 2 && ran.stderr.contains("name another file"), "{ran:?}");
    let page = here.file("man1/node.1", ".Dd $Mdocdate$\n.Dt NODE 1\n");
    let ran = here.run("man man1");
    assert!(ran.code == 2 && ran.stderr.contains("node.1"), "{ran:?}");
    fs::remove_file(page).unwrap();
    here.run("man man1").is(0, "", "");
    here.run("man man1").is(0, "", "");
}

#[test]
fn a_proof_by_another_node_stays_if_it_says_the_same() {
    let here = Workplace::new();
    here.file("transcode.slice", "a slice");
    here.run("compute run --out out transcode.slice").output();
    let proof = fs::read(here.path("out/transcode.slice.proof")).unwrap();
    here.run("--data-dir other compute run --out out transcode.slice").output();
    assert_eq!(fs::read(here.path("out/transcode.slice.proof")).unwrap(), proof);
}

#[test]
fn a_file_and_a_directory_replace_each_other() {
    let here = Workplace::new();
    here.file("cat.wat", cat("in/slice"));
    here.file("tree.wat", writer("out/a.txt"));
    here.file("data", "hi");
    let [file, tree] = ["--module cat.wat", "--module tree.wat --output-from tree"]
        .map(|guest| format!("compute run {guest} --out out data"));
    for _ in 0..2 {
        here.run(&tree).output();
        assert_eq!(fs::read(here.path("out/data.output/a.txt")).unwrap(), b"a,b\n");
        here.run(&file).output();
        assert_eq!(fs::read(here.path("out/data.output")).unwrap(), b"hi");
    }
    here.run(&tree).output();
    let notes = here.file("out/data.output/notes.txt", "mine");
    let ran = here.run(&file);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert_eq!(fs::read(notes).unwrap(), b"mine");
}

#[test]
fn files_outside_of_an_empty_output_are_named() {
    let here = Workplace::new();
    here.file("report.wat", writer("report.csv"));
    here.file("data", "hi");
    let ran = here.run("compute run --module report.wat --output-from tree --out out data");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stderr.contains("`--output-from file:/report.csv` takes this file"), "{ran:?}");
    here.run("compute run --module report.wat --output-from file:/report.csv --out out data")
        .output();
    assert_eq!(fs::read(here.path("out/data.output")).unwrap(), b"a,b\n");
}

#[test]
fn several_new_files_are_made_once() {
    let here = Workplace::new();
    here.file("photos/a.bmp", bmp(40, 20));
    here.file("photos/b.bmp", bmp(20, 20));
    let run = ["photos", "--to", "small.png 8", "--to", "png 16", "--out", "web", "--proof"];
    for done in ["done: 2 converted; ", "done: 0 converted, 2 were there already; "] {
        let ran = convert(&here, &run);
        assert!(ran.code == 0 && ran.stderr.contains(done), "{ran:?}");
        assert_eq!(ran.stdout.lines().count(), 4, "{ran:?}");
        assert!(here.path("web/a.proof").exists());
    }
    fs::remove_file(here.path("web/b-small.png")).unwrap();
    let ran = convert(&here, &run);
    assert!(ran.stderr.contains("done: 1 converted, 1 were there already; "), "{ran:?}");
}

#[test]
fn an_image_goes_through_a_pipe() {
    let here = Workplace::new();
    let photo = here.file("a.bmp", bmp(8, 4));
    fs::create_dir(here.path("empty")).unwrap();
    let piped = |arguments: &[&str], to: Stdio| {
        let mut command = here.command([&["compute", "convert", "-"], arguments].concat());
        command.arg("--data-dir").arg(here.path("node-data")).current_dir(here.path("empty"));
        command.stdin(fs::File::open(&photo).unwrap()).stdout(to).stderr(Stdio::piped());
        command.spawn().unwrap().wait_with_output().unwrap()
    };
    let ran = piped(&["--to", "png", "--out", "-"], Stdio::piped());
    assert!(ran.status.success() && ran.stdout.starts_with(b"\x89PNG"), "{ran:?}");
    assert!(ran.stderr.is_empty(), "{ran:?}");
    // A shell has redirected the output to an image.
    let new = here.path("new.png");
    let ran = piped(&["--to", "png"], fs::File::create(&new).unwrap().into());
    assert!(ran.status.success() && fs::read(new).unwrap().starts_with(b"\x89PNG"), "{ran:?}");
    for more in [&["--to", "webp"][..], &["--proof"], &["--json"]] {
        let ran = piped(&[&["--to", "png", "--out", "-"], more].concat(), Stdio::piped());
        assert_eq!((ran.status.code(), ran.stdout.len()), (Some(2), 0), "{more:?}");
    }
    assert_eq!(fs::read_dir(here.path("empty")).unwrap().count(), 0, "no file is left");
}

#[test]
fn an_image_output_gets_its_extension() {
    let here = Workplace::new();
    here.file("photo.bmp", bmp(8, 4));
    for size in ["4", "2"] {
        let arg = format!("--arg=png {size}");
        let run = ["compute", "run", "--workload", "image", &arg, "--out", "out", "photo.bmp"];
        here.node(run).output();
        let [named, former] = ["png", "output"]
            .map(|extension| fs::read(here.path(format!("out/photo.bmp.{extension}"))).unwrap());
        assert!(named.starts_with(b"\x89PNG") && named == former);
    }
}

#[test]
fn files_of_systems_are_left_out_of_a_folder() {
    let here = Workplace::new();
    here.file("photos/a.slice", "a");
    let junk = [
        "._a.slice",
        ".DS_Store",
        "Thumbs.db",
        "desktop.ini",
        "__MACOSX/b.slice",
        ".Trashes/c.slice",
    ];
    junk.iter().for_each(|name| drop(here.file(format!("photos/{name}"), "no slice")));
    for line in ["compute run --workload transcode photos", "compute courier send photos --to dan"]
    {
        if line.contains("courier") {
            let key = Workplace::new().public_key();
            here.run(&format!("compute courier peer add dan {key}")).output();
        }
        let ran = here.run(line);
        assert!(ran.code == 0 && ran.stdout.lines().count() == 1, "{line}: {ran:?}");
        assert!(!junk.iter().any(|name| ran.stderr.contains(name)), "{line}: {ran:?}");
    }
    let sent = here.run("compute courier list --json").json();
    let bundle = fs::read(here.path(sent[0]["path"].as_str().unwrap_or_default()));
    assert!(bundle.is_err() || !bundle.unwrap().windows(6).any(|part| part == b"._a.sl"));
}
