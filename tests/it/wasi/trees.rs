//! Trees of files: the one that a program begins with, and the one that is its output.

use compute_sandbox::{
    ArchiveContent, ArchiveError, ArchiveWriter, Asset, Execution, Outcome, OutputSource,
    ROOT_TREE, WorldSettings, read_archive,
};

use super::{
    CREATE, CallList, DIRECTORY, NOT_DIRECTORY, READ, READ_WRITE, RESULT, ROOT, SECOND, TRUNCATE,
    WRITE, run_with,
};

/// Returns an archive with what `add` writes.
pub fn archive(add: impl FnOnce(&mut ArchiveWriter<Vec<u8>>)) -> Vec<u8> {
    let mut writer = ArchiveWriter::new(Vec::new(), 0);
    add(&mut writer);
    writer.end().unwrap();
    std::mem::take(writer.destination())
}

/// Runs a program in a tree. All of `/out` is its output.
#[track_caller]
fn run_in(tree: Vec<u8>, calls: &CallList) -> Execution {
    let settings = WorldSettings { output: OutputSource::Tree, ..WorldSettings::default() };
    let assets = [Asset::new(*b"asset").named("weights"), Asset::new(tree).named(ROOT_TREE)];
    run_with(&calls.wat(), &settings, b"", &assets)
}

/// Returns the paths and the contents of an output; a directory has no content.
fn unpacked(output: &[u8]) -> Vec<(String, Option<&[u8]>)> {
    let mut entries = Vec::new();
    let read = read_archive(output, |entry| {
        let content = match entry.content {
            ArchiveContent::File(part) => Some(&output[part]),
            _ => None,
        };
        entries.push((String::from_utf8(entry.path).unwrap(), content));
        Ok::<(), ArchiveError>(())
    });
    read.unwrap();
    entries
}

#[test]
fn a_program_changes_its_own_copy_of_a_tree() {
    let tree = archive(|tree| {
        tree.file(b"data/a", b"packed").unwrap();
        tree.file(b"data/b", b"removed").unwrap();
        tree.link(b"link", b"data/a").unwrap();
        tree.file(b"out/kept", b"as it was").unwrap();
    });
    let calls = CallList::new()
        .open("link", 0, READ_WRITE)
        .read(4, 9)
        .write(4, "+more")
        .call("fd_seek", &[4, 0, 0, RESULT])
        .read(4, 20)
        .open("data/b", TRUNCATE, READ_WRITE)
        .read(5, 9)
        .on("path_rename", "data/a", |ptr, len| vec![ROOT, ptr, len, ROOT, SECOND, 5])
        .open("assets/weights", 0, READ)
        .open("assets", DIRECTORY, READ)
        .call("fd_readdir", &[7, SECOND, 500, 2, RESULT])
        .tell_result()
        .on("path_create_directory", "out/new", |ptr, len| vec![ROOT, ptr, len])
        .open("out/new/file", CREATE, WRITE)
        .write(8, "written");
    let told = run_in(tree, &calls);
    assert_eq!(told.outcome, Outcome::Done);
    let log = String::from_utf8_lossy(&told.log).into_owned();
    assert!(log.contains("packed+more"), "{log:?}");
    let expected: [(&str, Option<&[u8]>); 3] =
        [("kept", Some(b"as it was")), ("new/", None), ("new/file", Some(b"written"))];
    assert_eq!(unpacked(&told.output), expected.map(|(path, content)| (path.to_owned(), content)));
}

#[test]
fn a_bad_tree_ends_the_run_with_a_reason() {
    let of = |path: &'static str| archive(|tree| tree.file(path.as_bytes(), b"x").unwrap());
    let twice = archive(|tree| {
        tree.file(b"a", b"x").unwrap();
        tree.file(b"a", b"y").unwrap();
    });
    let below_a_file = archive(|tree| {
        tree.file(b"a", b"x").unwrap();
        tree.file(b"a/b", b"y").unwrap();
    });
    let mut climbing = of("xx/a");
    climbing[..2].copy_from_slice(b"..");
    climbing[148..156].fill(b' ');
    let sum: u32 = climbing[..512].iter().map(|byte| u32::from(*byte)).sum();
    climbing[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    let mut cut = of("a");
    cut.truncate(512);
    for (tree, reason) in [
        (b"this is no archive".repeat(100), "this is no tar archive"),
        (cut, "this is no tar archive"),
        (of("in/a"), "`in/a` is in /in or /assets"),
        (twice, "`a` exists already"),
        (below_a_file, "`a/b` is below something that is no directory"),
        (climbing, "`../a` is no valid path"),
    ] {
        let ended = run_in(tree, &CallList::new());
        assert_eq!(ended.outcome, Outcome::BadRootTree);
        let log = String::from_utf8(ended.log).unwrap();
        assert!(log.contains(reason), "{log}");
    }
}

/// A tree is unpacked in each run, so its files are not free.
#[test]
fn each_entry_of_a_tree_costs_gas() {
    let gas = |files: usize| {
        let tree = archive(|tree| {
            (0..files).for_each(|file| tree.file(format!("a/{file}").as_bytes(), b"x").unwrap());
        });
        run_in(tree, &CallList::new()).usage.gas
    };
    // A new node, two names, and 1,024 bytes of the archive.
    assert_eq!(gas(11) - gas(1), 10 * (256 + 2 * 128 + 1_024 / 64));
}

/// Otherwise a program could make the host copy a long file for the price of one byte.
#[test]
fn the_first_change_of_a_file_pays_for_its_copy() {
    let gas = |bytes: usize| {
        let tree = archive(|tree| tree.file(b"a", &vec![b'x'; bytes]).unwrap());
        let execution = run_in(tree, &CallList::new().open("a", 0, READ_WRITE).write(4, "y"));
        assert_eq!(execution.outcome, Outcome::Done);
        execution.usage.gas
    };
    // Two units for each 8 bytes of the copy, and one for each 64 of the archive.
    assert_eq!(gas(512 * 101) - gas(512), 512 * 100 / 4 + 512 * 100 / 64);
}

#[test]
fn a_tree_can_have_its_own_devices() {
    let read = |tree| {
        let calls = CallList::new().open("dev/urandom", 0, READ).read(4, 5);
        let log = run_in(tree, &calls.open("dev/null", 0, READ).tell_result()).log;
        (log[12..17].to_vec(), u32::from_le_bytes(log[log.len() - 8..][..4].try_into().unwrap()))
    };
    let own = archive(|tree| tree.file(b"dev/urandom", b"fixed").unwrap());
    assert_eq!(read(own), (b"fixed".to_vec(), 0));
    let no_directory = archive(|tree| tree.file(b"dev", b"a file").unwrap());
    assert_eq!(read(no_directory).1, NOT_DIRECTORY);
    let (random, opened) = read(archive(|_| {}));
    assert!(random != b"fixed" && random != [0; 5] && opened == 0, "{random:?} {opened}");
}
