//! No increment makes its reader panic, or its merge write outside of the folder or its quota.

#![no_main]

use std::fs;
use std::path::Path;

use compute_folders::file_tree::{PinnedDirectory, walk};
use compute_folders::{
    FolderHistory, FolderMerge, FolderReport, IncrementManifest, MergeSite, MergedEntries,
    WaitingEntries,
};

const EXPANDED_BYTES_MAX: u64 = 1 << 20;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    drop(FolderReport::from_bytes(bytes));
    drop(merge(bytes));
    drop(merge(&with_manifest(bytes)));
});

/// Returns an increment whose content is `hello`.
fn with_manifest(manifest: &[u8]) -> Vec<u8> {
    let table = [10, 16, 17 + manifest.len() as u32, 2].map(u32::to_le_bytes).concat();
    [b"COURINCR\x01\0\0hello\0", manifest, &table].concat()
}

struct CountingSite<'a> {
    root: &'a Path,
    entries: u64,
    bytes: u64,
}

impl MergeSite for CountingSite<'_> {
    fn reserve(&mut self, bytes: u64) -> anyhow::Result<()> {
        self.entries += 1;
        self.bytes += bytes;
        Ok(())
    }

    fn create_kept(&mut self) -> anyhow::Result<PinnedDirectory> {
        Ok(PinnedDirectory::create_all(&tempfile::tempdir_in(self.root.join("kept"))?.keep())?)
    }
}

fn merge(increment: &[u8]) -> anyhow::Result<()> {
    let root = tempfile::tempdir()?;
    let root = root.path();
    let file = root.join("increment");
    fs::write(&file, increment)?;
    let manifest = IncrementManifest::read(&file)?;
    anyhow::ensure!(manifest.expanded_bytes() <= EXPANDED_BYTES_MAX);
    let mut history = FolderHistory::new([(manifest.head.span.last, file)]);
    drop(history.check(manifest.head.span.last));
    drop(history.retention(&Default::default(), false));

    let create = |name| PinnedDirectory::create_all(&root.join(name)).unwrap();
    let [above, staging, _] = ["peer", "staging", "kept"].map(create);
    let mut site = CountingSite { root, entries: 0, bytes: 0 };
    let mut merge = FolderMerge::new(&mut history, &above, "folder", &staging, &mut site);
    merge.trusts_history = true;
    for is_late in [false, true] {
        let merged = &mut MergedEntries::default();
        let mut waiting = WaitingEntries::new(&manifest, merged);
        if is_late {
            waiting.yield_to(&manifest, None);
        }
        waiting.merge(&mut merge).unwrap();
    }

    let count = |name| fs::read_dir(root.join(name)).unwrap().count();
    let folder = root.canonicalize()?.join("peer/folder");
    assert_eq!([count(""), count("staging"), count("peer")], [4, 0, folder.exists().into()]);
    Ok(walk(&folder, &mut |path, metadata| {
        assert!(path.canonicalize().ok().is_none_or(|target| target.starts_with(&folder)));
        site.entries = site.entries.strict_sub(1);
        site.bytes = site.bytes.strict_sub(if metadata.is_file() { metadata.len() } else { 0 });
        Ok(())
    })?)
}
