//! `proof pack`, and `verify` on a stranger's pack. `tests/conformance` has the packs of all kinds.

use std::fs::{self, File};
use std::io::Write as _;
use std::process::Stdio;

use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use crate::interruptions::{send, with_peak_memory};
use crate::support::{Ran, Workplace, fixtures, wait_until};

const PACK: &str = "proof pack out/data.proof data --module echo.wat";

fn after_run(options: &str) -> Workplace {
    let here = Workplace::new();
    here.file("data", "a slice");
    here.file("table", "rates");
    here.file("echo.wat", fixtures::ECHO);
    here.run(&format!("run data --module echo.wat --arg x --out out {options}")).output();
    here
}

/// Verifies on a node that has never seen the job.
fn verify(here: &Workplace, line: &str) -> Ran {
    here.run(&format!("--data-dir stranger verify {line}"))
}

/// Writes `changed.zip`: the pack with its entries renamed or dropped, and with further ones.
fn repack(
    here: &Workplace,
    rename: impl Fn(&str) -> Option<String>,
    add: impl FnOnce(&mut ZipWriter<File>),
) {
    let mut old = ZipArchive::new(File::open(here.path("data.proof.zip")).unwrap()).unwrap();
    let mut new = ZipWriter::new(File::create(here.path("changed.zip")).unwrap());
    for index in 0..old.len() {
        let entry = old.by_index(index).unwrap();
        if let Some(name) = rename(&entry.name().unwrap()) {
            new.raw_copy_file_rename(entry, name).unwrap();
        }
    }
    add(&mut new);
    new.finish().unwrap();
}

fn file<'a>(name: &'a str, content: &'a [u8]) -> impl FnOnce(&mut ZipWriter<File>) + 'a {
    move |zip| {
        zip.start_file(name, SimpleFileOptions::default()).unwrap();
        zip.write_all(content).unwrap();
    }
}

fn verify_with(here: &Workplace, name: &str, content: &[u8]) -> Ran {
    repack(here, |own| (own != name).then(|| own.to_owned()), file(name, content));
    verify(here, "changed.zip")
}

#[test]
fn a_pack_lists_its_files_and_needs_no_option() {
    let here = after_run("--asset rates=table");
    here.run(PACK).is_error("would be incomplete: the proof names 1 assets, and `rates`");
    assert!(!here.path("data.proof.zip").exists());
    let listed = here.run(&format!("{PACK} --asset rates=table")).output();
    let names: Vec<_> = listed.lines().filter_map(|line| Some(line.rsplit_once("  ")?.1)).collect();
    let expected = "input/data job/arguments job/program.wasm job/rates result/data.output \
        result/data.proof";
    assert_eq!(names.join(" "), expected);
    let alone = verify(&here, "data.proof.zip");
    assert!(alone.stderr.contains("not checked: program: it came with the proof"), "{alone:?}");
    alone.is(0, "agree\n", "");
    let pinned = verify(&here, "data.proof.zip data --module echo.wat --output out/data.output");
    assert!(pinned.code == 0 && !pinned.stderr.contains("not checked"), "{pinned:?}");
    for (order, code) in
        [("table", 2), ("--arg y", 2), ("--asset rates=data", 2), ("--output table", 1)]
    {
        assert_eq!(verify(&here, &format!("data.proof.zip {order}")).code, code, "{order}");
    }
}

#[test]
fn the_files_of_a_job_cannot_exchange_their_names() {
    let assets = "--asset main.py=table --asset __main__=data";
    let here = after_run(assets);
    let listed = here.run(&format!("{PACK} {assets}")).output();
    let ran = verify(&here, "data.proof.zip");
    for text in ["given the script `job/main.py` and `x`", "`job/main.py` is the script"] {
        assert!(ran.code == 0 && ran.stderr.contains(text), "{ran:?}");
    }
    let exchange = |one: &str, other: &str| {
        let rename = |name: &str| {
            let pair = [(one, other), (other, one)].into_iter().find(|(old, _)| *old == name);
            Some(pair.map_or(name, |(_, new)| new).to_owned())
        };
        repack(&here, rename, |_| {});
        verify(&here, "changed.zip")
    };
    let ran = exchange("job/main.py", "job/arguments");
    let mut pack = ZipArchive::new(File::open(here.path("changed.zip")).unwrap()).unwrap();
    pack.extract(here.path("extracted")).unwrap();
    let asset = listed.split_whitespace().find(|name| name.matches('/').count() == 2).unwrap();
    for ran in [ran, verify(&here, "extracted"), exchange("job/main.py", asset)] {
        ran.is_error("has the name of");
    }
    let ran = exchange("job/main.py", "job/sum.py");
    assert!(ran.code == 0 && ran.stderr.contains("`job/sum.py` is the script"), "{ran:?}");
}

#[test]
fn the_inputs_of_two_proofs_cannot_exchange_their_names() {
    let here = after_run("");
    here.file("data.old", "another slice");
    here.run("run data.old --module echo.wat --arg x --out out").output();
    assert_eq!(here.run("proof pack out . --module echo.wat --out data.proof.zip").code, 0);
    assert_eq!(verify(&here, "data.proof.zip").code, 0);
    let exchange = |name: &str| match name {
        "input/data" => Some("input/data.old".to_owned()),
        "input/data.old" => Some("input/data".to_owned()),
        _ => Some(name.to_owned()),
    };
    repack(&here, exchange, |_| {});
    let ran = verify(&here, "changed.zip");
    assert!(ran.code == 2 && ran.stdout.contains("under another name"), "{ran:?}");
}

#[test]
fn a_false_or_incomplete_pack_is_not_written() {
    let here = after_run("");
    here.run("proof pack out/data.proof data").is_error("--module");
    here.run("proof pack out/data.proof --module echo.wat").is_error("the input of");
    here.run(&format!("{PACK} --out data")).is_error("name another file");
    fs::rename(here.path("out/data.output"), here.path("moved")).unwrap();
    here.run(PACK).is_error("no output is beside the proof");
    here.run(&format!("{PACK} --output table")).is_error("is not what the program has written");
    assert!(!here.path("data.proof.zip").exists());
    here.run(&format!("{PACK} --output moved")).output();
    verify(&here, "data.proof.zip").is(0, "agree\n", "");
}

#[test]
fn variables_are_packed_only_on_request() {
    let here = after_run("--env KEY=secret");
    here.run(PACK).is_error("--with-env");
    assert!(!here.run(&format!("{PACK} --without-env")).output().contains("job/environment"));
    assert_eq!(verify(&here, "data.proof.zip").code, 2);
    verify(&here, "data.proof.zip --env KEY=secret").is(0, "agree\n", "");
    here.run(&format!("{PACK} --with-env")).output();
    let ran = verify(&here, "data.proof.zip");
    assert!(ran.code == 0 && ran.stderr.contains("Variables: `KEY`."), "{ran:?}");
}

#[test]
fn a_malformed_pack_is_refused() {
    let here = after_run("");
    here.run(PACK).output();
    let outside = here.path("outside");
    for name in ["../outside", "result/../../outside", "./result/data.output"]
        .into_iter()
        .chain(outside.to_str())
    {
        verify_with(&here, name, b"x").is_error("is not a plain path");
    }
    assert!(!outside.exists());
    verify_with(&here, "input/data", &vec![0; 2 << 20]).is_error("the largest is `input/data`");
    verify_with(&here, "pack.json", br#"{"version":2}"#).is_error("update the node");
    let escape = br#"{"version":1,"proof":"result/../../data.proof","inputs":[],"omitted":[]}"#;
    verify_with(&here, "pack.json", escape).is_error("is not a plain path");

    let link = |zip: &mut ZipWriter<File>| {
        zip.add_symlink("link", "input/data", SimpleFileOptions::default()).unwrap();
    };
    repack(&here, |name| Some(name.to_owned()), link);
    verify(&here, "changed.zip").is_error("`link` is a link");

    // The writer refuses a duplicate.
    verify_with(&here, "input/dat_", b"other");
    let mut bytes = fs::read(here.path("changed.zip")).unwrap();
    while let Some(at) = bytes.windows(10).position(|name| name == b"input/dat_") {
        bytes[at + 9] = b'a';
    }
    here.file("changed.zip", &bytes);
    verify(&here, "changed.zip").is_error("the same name");
    here.file("changed.zip", &bytes[..bytes.len() / 2]);
    verify(&here, "changed.zip --module echo.wat").is_error("cut off");
}

#[test]
fn an_entry_without_a_proof_is_never_confirmed() {
    let here = after_run("");
    here.run(PACK).output();
    for name in ["summary.txt", "result/summary.txt", "input/more", "job/main.py"] {
        let line = format!("not comparable: no proof covers `{name}`\n");
        verify_with(&here, name, b"all is well").is(2, &line, "");
    }
    // A file manager has compressed the extracted folder again.
    repack(&here, |name| Some(format!("data/{name}")), file("__MACOSX/data/._pack.json", b"x"));
    let ran = verify(&here, "changed.zip");
    assert!(ran.code == 0 && ran.stderr.contains("no proof covers `__MACOSX"), "{ran:?}");
}

#[test]
fn an_extracted_pack_is_a_pack() {
    let here = after_run("");
    here.run(PACK).output();
    repack(&here, |name| Some(format!("./{name}")), |_| ());
    verify(&here, "changed.zip").is(0, "agree\n", "");
    let mut pack = ZipArchive::new(File::open(here.path("data.proof.zip")).unwrap()).unwrap();
    pack.extract(here.path("sent")).unwrap();
    verify(&here, "sent").is(0, "agree\n", "");
    here.file("sent/job/more", "more");
    verify(&here, "sent").is(2, "not comparable: no proof covers `sent/job/more`\n", "");
    here.file("sent/result/data.output", "forged");
    assert_eq!(verify(&here, "sent").code, 1);
}

#[test]
fn extract_writes_only_confirmed_files_and_replaces_none() {
    let here = after_run("");
    here.run(PACK).output();
    for (name, code) in [("result/data.output", 1), ("result/more", 2), ("result/.DS_Store", 0)] {
        repack(&here, |own| (own != name).then(|| own.to_owned()), file(name, b"forged"));
        assert_eq!(verify(&here, "changed.zip --extract got").code, code);
        assert_eq!(here.path("got").exists(), code == 0);
    }
    assert!(!here.path("got/result/.DS_Store").exists());
    let read = |name| fs::read(here.path(name)).unwrap();
    assert_eq!(read("got/result/data.output"), read("out/data.output"));
    assert_eq!(verify(&here, "data.proof.zip --extract got").code, 0);

    here.file("got/result/data.output", "mine");
    fs::remove_file(here.path("got/input/data")).unwrap();
    let ran = verify(&here, "data.proof.zip --extract got");
    assert!(ran.code == 2 && ran.stderr.contains("name another directory"), "{ran:?}");
    assert!(read("got/result/data.output") == b"mine" && !here.path("got/input/data").exists());
    for other in ["out/data.proof data", "data", "data.proof.zip changed.zip"] {
        verify(&here, &format!("{other} --extract more")).is_error("exactly one pack");
    }
}

#[test]
fn a_program_from_the_pack_does_not_run_the_users_script() {
    let here = after_run("--asset __main__=table");
    here.run(PACK).output();
    let ran = verify(&here, "data.proof.zip --python table");
    assert!(ran.code == 2 && ran.stdout.contains("an unknown program has run"), "{ran:?}");
    verify(&here, "data.proof.zip --python table --module echo.wat").is(0, "agree\n", "");
}

#[test]
fn a_large_pack_needs_little_memory_and_leaves_no_file() {
    let here = Workplace::new();
    here.sparse("data", 300 << 20);
    here.file("zero.wat", fixtures::returning(0));
    here.run("run data --module zero.wat --out out").output();
    for line in ["proof pack out/data.proof data --module zero.wat", "verify data.proof.zip"] {
        let mut command = here.command(line.split(' '));
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        let (ran, peak_kib) = with_peak_memory(child);
        assert!(ran.code == 0 && (1..100 << 10).contains(&peak_kib), "{peak_kib} KiB: {ran:?}");
    }

    fs::create_dir(here.path("tmp")).unwrap();
    let mut command = here.command(["verify", "data.proof.zip"]);
    let mut child = command.env("TMPDIR", here.path("tmp")).spawn().unwrap();
    let left = || here.path("tmp").read_dir().unwrap().flatten();
    wait_until("the extraction", || {
        left().any(|pack| pack.path().join("job/program.wasm").exists())
    });
    send(&child, rustix::process::Signal::INT);
    child.wait().unwrap();
    assert_eq!(left().count(), 0);
}
