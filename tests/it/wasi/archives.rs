//! Archives as people have them: a program finds what tar programs extract. GNU tar makes and
//! extracts the archives, and bsdtar too, if it is installed.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _, symlink};
use std::path::Path;
use std::process::Command;

use compute_sandbox::{ArchiveContent, ArchiveError, TarTree, first_misread, read_archive};

use crate::support::wasi::cat;
use crate::support::{TestNode, Workplace, noise, require};

/// Files, links and directories by their paths.
type Listing = BTreeMap<Vec<u8>, Item>;

#[derive(Debug, PartialEq, Eq)]
enum Item {
    Directory,
    File(Vec<u8>),
    Link(Vec<u8>),
}

/// Lists a directory on disk.
fn on_disk(top: &Path) -> Listing {
    let mut listing = Listing::new();
    let mut waiting = vec![top.to_owned()];
    while let Some(directory) = waiting.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let entry = entry.unwrap();
            let (path, kind) = (entry.path(), entry.file_type().unwrap());
            let item = match () {
                () if kind.is_dir() => {
                    waiting.push(path.clone());
                    Item::Directory
                }
                () if kind.is_symlink() => {
                    Item::Link(fs::read_link(&path).unwrap().as_os_str().as_bytes().to_vec())
                }
                () if kind.is_file() => Item::File(fs::read(&path).unwrap()),
                () => continue,
            };
            let path = path.strip_prefix(top).unwrap().as_os_str().as_bytes().to_vec();
            listing.insert(path, item);
        }
    }
    listing
}

/// Lists an archive as the world of a program unpacks it. No path may occur twice.
fn in_world(archive: &[u8]) -> Listing {
    let name = |path: &[u8]| {
        let names = path.split(|byte| *byte == b'/').filter(|name| !matches!(*name, b"" | b"."));
        names.collect::<Vec<_>>().join(&b'/')
    };
    let mut listing = Listing::new();
    let read = read_archive(archive, |entry| {
        let path = name(&entry.path);
        let item = match entry.content {
            ArchiveContent::Directory => Item::Directory,
            ArchiveContent::File(part) => Item::File(archive[part].to_vec()),
            ArchiveContent::Link(target) => Item::Link(target),
            ArchiveContent::SameFile(first) => match &listing[&name(&first)] {
                Item::File(bytes) => Item::File(bytes.clone()),
                other => panic!("another name of {other:?}"),
            },
        };
        let is_directory = item == Item::Directory;
        let former = if path.is_empty() { None } else { listing.insert(path, item) };
        assert!(former.is_none() || is_directory, "{former:?} is there twice");
        Ok::<(), ArchiveError>(())
    });
    read.unwrap();
    listing
}

/// Writes a tree that depends on the seed: sparse and empty files, long names, links.
fn make_tree(top: &Path, seed: u64) {
    let dice = noise(seed, 64);
    let long = "n".repeat(60 + usize::from(dice[0] % 190));
    let deep = format!("data/{}/{}/{}", "d".repeat(90), "e".repeat(90), "f".repeat(90));
    let names =
        ["plain", "with space", "ünïcode-ß", "line\nbreak", "back\\slash", "._apple", &*long];
    fs::create_dir_all(top.join("empty")).unwrap();
    fs::create_dir_all(top.join(&deep)).unwrap();
    for (index, name) in names.iter().enumerate() {
        let directory = ["", "data", &*deep][usize::from(dice[index] % 3)];
        let path = top.join(directory).join(name);
        let file = fs::File::create(&path).unwrap();
        // Holes begin and end at blocks of the file system.
        for part in 0..dice[index + 10] % 5 {
            let (offset, bytes) = (u64::from(part) * 150_000, usize::from(dice[index + 20]) * 40);
            file.write_all_at(&noise(seed + u64::from(part), bytes), offset).unwrap();
        }
        if dice[index + 30].is_multiple_of(3) {
            file.set_len(900_000).unwrap();
        }
        if dice[index + 40].is_multiple_of(3) {
            fs::hard_link(&path, top.join(format!("other-{index}"))).unwrap();
            symlink(name, top.join(format!("link-{index}"))).unwrap();
        }
    }
    let pipe = top.join("pipe");
    let mode = rustix::fs::Mode::from(0o600);
    rustix::fs::mknodat(rustix::fs::CWD, &pipe, rustix::fs::FileType::Fifo, mode, 0).unwrap();
}

fn tar(program: &str, here: &Workplace, arguments: &str, others: &[&str]) {
    let mut command = Command::new(program);
    command.args(arguments.split(' ')).args(others).current_dir(here.path(""));
    // bsdtar converts names from the encoding of the locale.
    command.env("LC_ALL", "C.UTF-8");
    let ran = command.output().unwrap();
    assert!(ran.status.success(), "{command:?}: {}", String::from_utf8_lossy(&ran.stderr));
}

#[test]
fn a_program_finds_what_tar_extracts() {
    const FORMS: [(&str, &str); 9] = [
        ("tar", "--format=gnu"),
        ("tar", "--format=gnu -S"),
        ("tar", "--format=oldgnu -S"),
        ("tar", "--format=posix"),
        ("tar", "--format=posix -S --sparse-version=0.0"),
        ("tar", "--format=posix -S --sparse-version=0.1"),
        ("tar", "--format=posix -S --sparse-version=1.0"),
        ("bsdtar", "--format=pax"),
        ("bsdtar", "--format=gnutar"),
    ];
    let has_bsdtar = require("bsdtar");
    for (seed, (program, form)) in (0..).zip(FORMS.iter().cycle().take(4 * FORMS.len())) {
        if *program == "bsdtar" && !has_bsdtar {
            continue;
        }
        let here = Workplace::new();
        make_tree(&here.path("tree"), seed);
        tar(program, &here, &format!("{form} -cf tree.tar -C tree"), &["."]);
        if seed % 2 == 0 && *program == "tar" {
            here.file("tree/plain", "a later form of the file");
            tar(program, &here, &format!("{form} -rf tree.tar -C tree"), &["./plain"]);
        }
        for extractor in ["tar", "bsdtar"].iter().take(1 + usize::from(has_bsdtar)) {
            let to = format!("by-{extractor}");
            fs::create_dir(here.path(&to)).unwrap();
            tar(extractor, &here, &format!("-xf tree.tar -C {to}"), &[]);
            let archive = fs::read(here.path("tree.tar")).unwrap();
            let tree = TarTree::read(&archive).unwrap();
            assert_eq!(tree.special(), ["pipe"]);
            let packed = tree.pack(1 << 30).unwrap();
            assert!(
                in_world(&packed) == on_disk(&here.path(&to)),
                "seed {seed}, {program} {form}, extracted by {extractor}"
            );
            assert!(matches!(first_misread(&packed), Ok(None)), "{form}");
        }
    }
}

/// The world of a program knows no sparse files, and would unpack their map as their content.
#[test]
fn an_archive_that_the_world_misreads_is_repacked() {
    let here = Workplace::new();
    here.sparse("tree/holes", 900_000);
    tar("tar", &here, "--format=posix -cSf tree.tar -C tree", &["."]);
    let archive = fs::read(here.path("tree.tar")).unwrap();
    assert!(matches!(first_misread(&archive), Ok(Some(_))));
    let packed = TarTree::read(&archive).unwrap().pack(1 << 30).unwrap();
    assert!(in_world(&packed) == on_disk(&here.path("tree")));
}

/// Proofs name the digest of such an archive.
#[test]
fn a_correctly_read_archive_is_not_repacked() {
    let here = Workplace::new();
    here.file("tree/lib/a", "a");
    here.file("tree/b", noise(1, 70_000));
    symlink("lib/a", here.path("tree/link")).unwrap();
    fs::hard_link(here.path("tree/b"), here.path("tree/c")).unwrap();
    for form in ["gnu", "posix", "ustar"] {
        tar("tar", &here, &format!("--format={form} -cf tree.tar -C tree"), &["."]);
        let archive = fs::read(here.path("tree.tar")).unwrap();
        assert!(TarTree::read(&archive).unwrap().is_plain(), "{form}");
        // `git archive` and others leave out the blocks at the end, or write a comment.
        let end = archive.iter().rposition(|byte| *byte != 0).unwrap();
        let cut = &archive[..(end + 1).next_multiple_of(512)];
        assert!(TarTree::read(cut).unwrap().is_plain(), "{form}");
    }
}

#[test]
fn a_damaged_archive_is_an_error_and_no_panic() {
    let here = Workplace::new();
    make_tree(&here.path("tree"), 3);
    for form in
        ["--format=oldgnu -S", "--format=posix -S --sparse-version=0.1", "--format=posix -S"]
    {
        tar("tar", &here, &format!("{form} -cf tree.tar -C tree"), &["."]);
        let archive = fs::read(here.path("tree.tar")).unwrap();
        let headers = archive.len().min(40_000) as u64;
        for seed in 0..400 {
            let mut damaged = archive.clone();
            let dice = noise(seed, 16);
            let at = u64::from_le_bytes(dice[..8].try_into().unwrap()) % headers;
            damaged[at as usize] = dice[8];
            // With a right checksum, the damage reaches the code behind it.
            let block = at as usize / 512 * 512;
            let header = &mut damaged[block..block + 512];
            header[148..156].fill(b' ');
            let sum: u32 = header.iter().map(|byte| u32::from(*byte)).sum();
            header[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
            let _ = first_misread(&damaged);
            if let Ok(tree) = TarTree::read(&damaged) {
                let _ = tree.pack(64 << 20);
            }
            damaged.truncate(at as usize);
            let _ = TarTree::read(&damaged);
        }
    }
}

/// On the command line: `--root` takes each form, and says what is missing.
#[test]
fn a_compressed_or_sparse_archive_is_a_tree() {
    let here = Workplace::new();
    here.file("cat.wat", cat("model.bin"));
    here.file("data", "a slice");
    here.file("tree/model.bin", "begin\n");
    let file = fs::File::options().write(true).open(here.path("tree/model.bin")).unwrap();
    file.write_all_at(b"end\n", 1 << 20).unwrap();
    assert!(file.metadata().unwrap().blocks() * 512 < 1 << 20, "the file has a hole");
    tar("tar", &here, "--format=posix -cSf sparse.tar -C tree", &["."]);
    tar("tar", &here, "-czf tree.tar.gz -C tree", &["."]);
    for root in ["tree", "sparse.tar", "tree.tar.gz"] {
        here.run(&format!("compute run --module cat.wat --root {root} --out {root}.out data"))
            .output();
        let found = fs::read(here.path(format!("{root}.out/data.output"))).unwrap();
        assert!(found.starts_with(b"begin\n\0"), "{root}");
        let options = format!("--module cat.wat --root {root} --engines wasmi");
        let verify = format!("compute verify {root}.out/data.proof data {options}");
        assert_eq!(here.run(&verify).output(), "agree\n");
    }
    here.file("tree.tar.xz", b"\xfd7zXZ\0and more");
    let refused = here.run("compute run --module cat.wat --root tree.tar.xz data");
    refused.is_error("compressed with xz");
}

/// Over HTTP, the proof names the archive as it was sent, so the node does not change it.
#[test]
fn a_request_with_a_sparse_or_compressed_tree_is_explained() {
    let node = TestNode::start();
    let here = &node.here;
    node.add_module("cat", cat("model.bin"));
    here.file("tree/model.bin", "");
    fs::File::options()
        .write(true)
        .open(here.path("tree/model.bin"))
        .unwrap()
        .write_all_at(b"end\n", 1 << 20)
        .unwrap();
    tar("tar", here, "--format=posix -cSf sparse.tar -C tree", &["."]);
    tar("tar", here, "-czf tree.tar.gz -C tree", &["."]);
    let send = |tree: &str| {
        let part = |name: &str, bytes: &[u8]| {
            let head = format!("--x\r\ncontent-disposition: form-data; name=\"{name}\"\r\n\r\n");
            [head.as_bytes(), bytes, b"\r\n"].concat()
        };
        let tree = fs::read(here.path(tree)).unwrap();
        let body = [part("asset", &tree), part("slice", b"a"), b"--x--\r\n".to_vec()].concat();
        let headers = [("content-type", "multipart/form-data; boundary=x")];
        node.request("POST /v1/slices?module=cat&asset_name=/", &headers, &body)
    };
    send("sparse.tar").is_error(422, "misread_tree");
    let ran = send("tree.tar.gz");
    let log = String::from_utf8_lossy(&ran.body).into_owned();
    assert!(ran.status() == 200 && log.contains("compressed with gzip"), "{log}");
}
