//! Tests of the format. The courier's model test has the protocol.

mod databases;

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::{FileExt as _, MetadataExt as _, symlink};
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use crate::attributes::FileAttributes;
use crate::blocks::{BLOCK_BYTES, BlockWriter};
use crate::digest::Digest;
use crate::file_tree::PinnedDirectory;
use crate::manifest::*;
use crate::span::SpanSet;
use crate::stamp::WriteStamp;
use crate::survey::{FileSurvey, FormerFile, PrefixReader};
use crate::*;

const ID: u64 = 7;
const HELLO: ContentExtent = ContentExtent { increment: ID, offset: 0, bytes: 5 };

fn entry(path: &str, item: FolderItem, extents: &[ContentExtent]) -> FolderEntry {
    let (path, change, extents) = (path.into(), EntryChange::Put(item), extents.into());
    FolderEntry { path, private_above: 0, change, extents, former: None }
}

fn file(path: &str, extents: &[ContentExtent]) -> FolderEntry {
    let (digest, attributes) = (Digest::of(b"hello"), FileAttributes::default());
    entry(path, FolderItem::File { digest, attributes }, extents)
}

fn link(path: &str, target: &str) -> FolderEntry {
    entry(path, FolderItem::Link { target: target.into() }, &[])
}

/// Writes an increment whose content is `hello`, after a torn file was taken back.
fn increment(entries: &[FolderEntry]) -> (TempDir, FolderHistory) {
    let root = tempfile::tempdir().unwrap();
    let path = root.path().join("increment");
    let mut blocks = BlockWriter::new(File::create_new(&path).unwrap()).unwrap();
    blocks.append(&b"hell".repeat(BLOCK_BYTES)).unwrap();
    blocks.truncate(4).and_then(|()| blocks.append(b"o")).unwrap();
    let (span, sum) = (IncrementSpan::of_id(ID), FolderSum::default());
    let head = encoded(&ManifestHead { name: "field".into(), span, ends_scan: true, sum });
    blocks.finish(head.into_iter().chain(entries.iter().flat_map(encoded)).collect()).unwrap();
    (root, FolderHistory::new([(ID, path)]))
}

impl MergeSite for PathBuf {
    fn reserve(&mut self, _: u64) -> anyhow::Result<()> {
        Ok(())
    }

    fn create_kept(&mut self) -> anyhow::Result<PinnedDirectory> {
        Ok(PinnedDirectory::create_all(&tempfile::tempdir_in(self)?.keep())?)
    }
}

/// Merges the increment into `peer/field`, and returns whether a file was kept.
fn merge_into(root: &Path, history: &mut FolderHistory) -> bool {
    merge_before(root, history, None);
    root.join("kept").read_dir().unwrap().next().is_some()
}

/// Merges an increment that a `later` one may have overtaken.
fn merge_before(
    root: &Path,
    history: &mut FolderHistory,
    later: Option<&IncrementManifest>,
) -> MergedEntries {
    let create = |name| PinnedDirectory::create_all(&root.join(name)).unwrap();
    let [above, staging, _] = ["peer", "staging", "kept"].map(create);
    let (manifest, mut site) = (history.manifest(ID).unwrap(), root.join("kept"));
    let mut merge = FolderMerge::new(history, &above, "field", &staging, &mut site);
    let mut merged = MergedEntries::default();
    let mut waiting = WaitingEntries::new(&manifest, &mut merged);
    later.inspect(|later| waiting.yield_to(later, None));
    assert!(waiting.merge(&mut merge).unwrap().is_empty());
    merged
}

#[test]
fn version_1_keeps_its_bytes() {
    let former = Some(FormerVersion { digest: Digest::of(b"hell"), increment: 5 });
    let (root, _) = increment(&[
        entry("", FolderItem::Directory { is_private: true }, &[]),
        FolderEntry { private_above: 1, ..file("a/b", &[HELLO]) },
        link("c", "a/b"),
        FolderEntry { change: EntryChange::Gone, ..file("d", &[]) },
        FolderEntry { change: EntryChange::Delete, former, ..file("e", &[]) },
    ]);
    let (new, vector) =
        (root.path().join("increment"), Path::new("../../tests/vectors/increment-v1.bundle"));
    let manifest = blocks::BlockReader::open(&new).unwrap().manifest(BLOCK_BYTES).unwrap();
    if std::env::var_os("BLESS").is_some() {
        fs::copy(&new, vector).unwrap();
        fs::write(vector.with_extension("manifest"), &manifest).unwrap();
    }
    assert_eq!(manifest, fs::read(vector.with_extension("manifest")).unwrap());
    let state = FolderHistory::new([(ID, vector.into())]).check(ID);
    assert_eq!(state.unwrap(), IncrementState::Complete);
}

#[test]
fn hostile_entries_are_refused() {
    let paths = ["", "/a", "../a", "a/../../b", "a//b", "a/.", "a\0"];
    let paths = paths.map(|path| (file(path, &[HELLO]), "not below"));
    let others = [
        (file(&["a"; 101].join("/"), &[HELLO]), "at most 100 folders"),
        (link("a/b", "../.."), "outside"),
        (link("a", "/etc"), "outside"),
        (file("a", &[ContentExtent { increment: ID + 1, ..HELLO }]), "later increment"),
        (file("a", &[ContentExtent { offset: u32::MAX, ..HELLO }]), "beyond"),
        (file("a", &[ContentExtent { bytes: u32::MAX, ..HELLO }]), "beyond"),
        (file("a", &[HELLO; 2]), "its digest"),
        (file("a", &[HELLO; 3]), "too many extents"),
        (file(&"a".repeat(MANIFEST_BYTES_MAX), &[]), "too long"),
    ];
    for (entry, reason) in paths.into_iter().chain(others) {
        let error = increment(&[entry]).1.check(ID).unwrap_err();
        assert!(error.to_string().contains(reason), "{reason}: {error}");
    }
    assert!(increment(&vec![link("a", "b"); ENTRIES_MAX + 1]).1.check(ID).is_err());
    let foreign = file("a", &[ContentExtent { increment: 1, ..HELLO }]);
    assert_eq!(increment(&[foreign]).1.check(ID).unwrap(), IncrementState::Lacks(1));
}

#[test]
fn a_merge_follows_no_link() {
    let (root, mut history) = increment(&[
        FolderEntry { change: EntryChange::Delete, ..file("out/secret", &[]) },
        file("out/secret", &[HELLO]),
        link("a/up", ".."),
        link("a/up/escape", "../.."),
    ]);
    let path = |path: &str| root.path().join(path);
    fs::create_dir_all(path("peer/field")).unwrap();
    fs::write(path("secret"), "mine").unwrap();
    symlink(root.path(), path("peer/field/out")).unwrap();
    merge_into(root.path(), &mut history);
    let texts = ["secret", "peer/field/out/secret"].map(|it| fs::read_to_string(path(it)).unwrap());
    assert_eq!(texts, ["mine", "hello"]);
    assert!(path("peer/field/a/up/escape").canonicalize().unwrap().ends_with("peer/field"));
}

#[test]
fn a_replaced_file_is_kept_unless_the_new_one_extends_it() {
    for (found, former, is_kept) in [("he", "he", false), ("he", "x", true), ("x", "x", true)] {
        let former = Some(FormerVersion { digest: Digest::of(former.as_bytes()), increment: 5 });
        let (root, mut history) = increment(&[FolderEntry { former, ..file("a", &[HELLO]) }]);
        fs::create_dir_all(root.path().join("peer/field")).unwrap();
        fs::write(root.path().join("peer/field/a"), found).unwrap();
        assert_eq!(merge_into(root.path(), &mut history), is_kept, "{found}");
    }
}

#[test]
fn a_deleted_directory_stays_while_it_has_files_of_the_receiver() {
    let deleted = |path| FolderEntry { change: EntryChange::Delete, ..file(path, &[]) };
    let (root, mut history) = increment(&["empty", "used"].map(deleted));
    let paths = ["empty", "used/mine"].map(|path| root.path().join("peer/field").join(path));
    paths.iter().for_each(|path| fs::create_dir_all(path).unwrap());
    merge_into(root.path(), &mut history);
    assert_eq!(paths.map(|path| path.exists()), [false, true]);
}

#[test]
fn private_directories_stay_private() {
    let (root, mut history) = increment(&[
        entry("empty", FolderItem::Directory { is_private: true }, &[]),
        FolderEntry { private_above: 0b10, ..file("above/a", &[HELLO]) },
    ]);
    merge_into(root.path(), &mut history);
    for name in ["empty", "above"] {
        let mode = root.path().join("peer/field").join(name).metadata().unwrap().mode();
        assert_eq!(mode & 0o077, 0, "{name}");
    }
}

#[test]
fn a_part_of_the_content_is_needed_until_it_has_a_copy() {
    let digest = Digest::of(b"el");
    let item = FolderItem::File { digest, attributes: FileAttributes::default() };
    let part = ContentExtent { offset: 1, bytes: 2, ..HELLO };
    let (_root, mut history) = increment(&[entry("a", item, &[part])]);
    assert_eq!(history.check(ID).unwrap(), IncrementState::Complete);
    assert_eq!(history.manifest(ID).unwrap().sources(), [ID].into());
    assert_eq!(history.retention(&[].into(), false).unwrap().needed, [ID].into());
    assert_eq!(history.retention(&[digest].into(), false).unwrap().needed, [].into());
}

/// Otherwise a peer could test guesses of the receiver's own files.
#[test]
fn a_file_is_a_copy_only_if_a_merge_has_read_its_entry() {
    let former = Some(FormerVersion { digest: Digest::of(b"hello"), increment: ID });
    let deletion = FolderEntry { change: EntryChange::Delete, former, ..file("a", &[]) };
    let later = increment(&[deletion]).1.manifest(ID).unwrap();
    for (place, is_guess) in ["field/a", "moved"].map(|it| [(it, false), (it, true)]).concat() {
        let (root, mut history) = increment(&[file("a", &[HELLO])]);
        let merged = merge_before(root.path(), &mut history, is_guess.then_some(&later));
        let peer = root.path().join("peer");
        fs::remove_dir_all(&peer).unwrap();
        fs::create_dir_all(peer.join("field")).unwrap();
        fs::write(peer.join(place), "hello").unwrap();

        let mut pruned = FolderHistory::default();
        pruned.add(ID, root.path().join("increment"), IncrementContent::InInbox);
        pruned.set_state(ID, IncrementState::Unchecked, &merged);
        let inbox = PinnedDirectory::create_all(root.path()).unwrap();
        pruned.use_inbox(Some(InboxCopies::new(inbox, "peer", "field")));
        let expected = if is_guess { IncrementState::Lacks(ID) } else { IncrementState::Complete };
        assert_eq!(pruned.check(ID).unwrap(), expected, "{place}");
        let missing = pruned.missing_files(InboxComparison::Content, &|| false);
        assert!(missing.paths.is_empty(), "{place}");
    }
}

#[test]
fn a_difference_has_each_missing_byte_once() {
    let bytes_of = |extents: &[ContentExtent]| -> Vec<(u64, u32)> {
        let of = |it: &ContentExtent| (it.offset..it.offset + it.bytes).zip([it.increment; 99]);
        extents.iter().flat_map(of).map(|(offset, id)| (id, offset)).collect()
    };
    for seed in 0..200 {
        let random = Digest::of(&[seed]);
        let extents = random.as_bytes().chunks(2).map(|pair| ContentExtent {
            increment: (pair[0] % 2).into(),
            offset: (pair[0] / 2).into(),
            bytes: (1 + pair[1] % 40).into(),
        });
        let extents: Vec<_> = extents.collect();
        let (wanted, others) = extents.split_at(8);
        let mut found = bytes_of(&versions::difference(wanted.iter(), others));
        found.sort_unstable();
        let [wanted, others] = [wanted, others].map(|it| BTreeSet::from_iter(bytes_of(it)));
        assert!(found.iter().eq(wanted.difference(&others)), "{seed}");
    }
}

#[test]
fn a_sum_depends_only_on_its_items() {
    let sum = |paths: &[&str]| {
        let (mut sum, item) = (FolderSum::default(), FolderItem::Directory { is_private: false });
        paths.iter().for_each(|path| sum.toggle(Path::new(path), &item));
        sum
    };
    assert!(sum(&["a", "b", "a"]) == sum(&["b"]) && sum(&["a"]) != sum(&["b"]));
}

#[test]
fn only_a_related_file_continues_another() {
    let survey = |text: &str, former: Option<FormerFile<'_>>| {
        let file = &tempfile::tempfile().unwrap();
        file.write_all_at(text.as_bytes(), 0).unwrap();
        let (stamp, is_interrupted) = (WriteStamp::of(&file.metadata().unwrap()), &false.into());
        PrefixReader { file, stamp, offset: 0, is_interrupted }.survey(former).unwrap().0
    };
    let readings = |seed: u32, count: u32| -> String {
        let value = |number: u32| Digest::of(&(seed << 16 | number).to_le_bytes()).to_string();
        let markup = "<reading><sensor>north</sensor><unit>degrees Celsius</unit><value>";
        (0..count).map(|it| format!("{markup}{:.12}</value></reading>\n", value(it))).collect()
    };
    for count in [0, 20, 500, 5_000] {
        let old = readings(1, count);
        let FileSurvey { digest, samples, .. } = survey(&old, None);
        let former = Some(FormerFile { digest, bytes: old.len() as u64, samples: &samples });
        let texts = [readings(1, count + 1), old.replacen("north", "up", 3), readings(2, count)];
        assert_eq!(
            texts.map(|it| survey(&it, former).continues),
            [true, true, count == 0],
            "{count}"
        );
    }
    let zeros = "\0".repeat(1 << 20);
    let image =
        |first: u32, second: &str| [&zeros, &*readings(first, 500), &zeros, second].concat();
    let old = image(1, "");
    let FileSurvey { digest, samples, .. } = survey(&format!("{old}{zeros}"), None);
    let former =
        Some(FormerFile { digest, bytes: (old.len() + zeros.len()) as u64, samples: &samples });
    let images = [image(1, &readings(2, 500)), image(2, "")];
    assert_eq!(images.map(|it| survey(&it, former).continues), [true, false]);
}

#[test]
fn a_set_of_spans_errs_only_to_the_chosen_side() {
    let ids = |set: &SpanSet| (0..300).filter(|id| set.contains(*id)).collect::<BTreeSet<_>>();
    for seed in 0..200 {
        let (mut set, mut model) = (SpanSet::default(), BTreeSet::new());
        for pair in Digest::of(&[seed]).as_bytes().chunks(2) {
            let first = u64::from(pair[0]) + 1;
            let last = first + u64::from(pair[1] % 20) - 1;
            set.insert(IncrementSpan { first, last });
            model.extend(first..=last);
        }
        assert_eq!(ids(&set), model);
        assert!(set.ranges().windows(2).all(|pair| pair[0].last + 1 < pair[1].first));
        let mut wide = set.clone();
        wide.widen_to(2);
        set.shrink_to(2);
        assert!(ids(&set).is_subset(&model) && model.is_subset(&ids(&wide)));
        assert_eq!([set.ranges().len(), wide.ranges().len()], [2, 2]);
    }
}
