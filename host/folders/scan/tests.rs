//! Tests of the sender: what a change costs, and what its catalog keeps.

use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use tempfile::TempDir;

use super::FolderScan;
use crate::base::node_files::NodeFiles;
use crate::catalog::PathRecord;
use crate::chunk_list::INDEXED_CHUNKS_MAX;
use crate::digest::Digest;
use crate::file_tree::walk;
use crate::stamp::WriteStamp;
use crate::{
    FolderCatalog, FolderHistory, IncrementPacker, IncrementSpan, IncrementState, ScanNote,
    SentFolder,
};

const PAGE: usize = 4 << 10;
const MIB: usize = 1 << 20;

/// The chunks around a change of a file of 1 to 16 MiB, on average.
const MARGIN_BYTES: usize = 6 << 10;

/// Marsaglia's xorshift generator.
struct SeededNoise(u64);

impl SeededNoise {
    const fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0
    }

    const fn below(&mut self, end: usize) -> usize {
        self.next() as usize % end
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count.next_multiple_of(8)];
        bytes.as_chunks_mut().0.iter_mut().for_each(|word| *word = self.next().to_le_bytes());
        bytes.truncate(count);
        bytes
    }

    fn overwrite(&mut self, file: &mut [u8], range: Range<usize>) {
        file[range.clone()].copy_from_slice(&self.bytes(range.len()));
    }

    /// Returns the number of new bytes, and a margin for each seam.
    fn edit(&mut self, file: &mut Vec<u8>) -> usize {
        let length = 1 + self.below(3 * PAGE);
        let at = self.below(file.len() - length);
        match self.below(5) {
            0 => self.overwrite(file, at..at + length),
            1 => drop(file.splice(at..at, self.bytes(length))),
            2 => file.extend(self.bytes(length)),
            3 => {
                file.drain(at..at + length);
                return MARGIN_BYTES;
            }
            _ => {
                let end = at + self.below(file.len() - at);
                file[..end].rotate_left(at);
                return 3 * MARGIN_BYTES;
            }
        }
        length + MARGIN_BYTES
    }
}

struct TestSender {
    root: TempDir,
    spans: Vec<IncrementSpan>,
    increment_bytes_max: u64,
    indexed_chunks_max: usize,
}

impl TestSender {
    fn new() -> Self {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir(root.path().join("field")).unwrap();
        let indexed_chunks_max = INDEXED_CHUNKS_MAX;
        Self { root, spans: Vec::new(), increment_bytes_max: u64::MAX, indexed_chunks_max }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn catalog(&self) -> FolderCatalog {
        FolderCatalog::open(&self.path("catalog")).unwrap()
    }

    fn lists(&self) -> Vec<PathBuf> {
        let entries = self.path("catalog.chunks").read_dir().into_iter().flatten();
        entries.map(|entry| entry.unwrap().path()).collect()
    }

    fn send(&mut self, file: &[u8]) -> usize {
        fs::write(self.path("field/file"), file).unwrap();
        self.scan()
    }

    /// Returns the bytes of the new increments, which the receiver must accept.
    fn scan(&mut self) -> usize {
        let mut sent = SentFolder::default();
        sent.begin(self.spans.clone());
        let path_of = |span: &IncrementSpan| self.root.path().join(span.last.to_string());
        let mut spans = Vec::new();
        let mut bytes = 0;
        let submit = &mut |mut increment: File, span: IncrementSpan| {
            if !span.is_empty() {
                bytes += io::copy(&mut increment, &mut File::create(path_of(&span))?)? as usize;
                spans.push(span);
            }
            Ok(())
        };
        let bytes_max = self.increment_bytes_max;
        let temporary = self.root.path();
        let mut packer =
            IncrementPacker::new("field", self.catalog(), sent, bytes_max, temporary, submit)
                .unwrap();
        packer.indexed_chunks_max = self.indexed_chunks_max;
        let scan = FolderScan {
            root: &self.path("field"),
            excludes: &|_, _| false,
            deletes: false,
            nodes: &NodeFiles::default(),
            is_interrupted: &false.into(),
            packer,
            on_note: &mut |_, note| assert!(!matches!(note, ScanNote::Unsent(_)), "{note:?}"),
        };
        scan.run().unwrap();
        self.spans.extend(&spans);
        let mut history = FolderHistory::new(self.spans.iter().map(|it| (it.last, path_of(it))));
        for span in spans {
            assert_eq!(history.check(span.last).unwrap(), IncrementState::Complete);
        }
        bytes
    }
}

#[test]
fn random_edits_cost_about_their_own_length() {
    for seed in 1..=6 {
        let mut noise = SeededNoise(seed);
        let mut sender = TestSender::new();
        // With every fourth chunk in the index, three may be lost at each seam.
        let (indexed_max, factor) = [(INDEXED_CHUNKS_MAX, 1), (100, 2)][seed as usize % 2];
        sender.indexed_chunks_max = indexed_max;
        sender.increment_bytes_max = [u64::MAX, 300_000, 32 << 10][seed as usize % 3];
        let mut file = noise.bytes(MIB);
        sender.send(&file);
        let mut bytes = 0;
        let mut bytes_max = 0;
        for _ in 0..6 {
            bytes_max += factor * (0..5).map(|_| noise.edit(&mut file)).sum::<usize>();
            bytes += sender.send(&file);
        }
        assert!(bytes <= bytes_max, "seed {seed}: {bytes} of {bytes_max} bytes");
    }
}

#[test]
fn pages_in_place_need_no_index() {
    let mut noise = SeededNoise(1);
    let mut sender = TestSender { indexed_chunks_max: 2, ..TestSender::new() };
    let mut file = noise.bytes(2 * MIB);
    sender.send(&file);
    for page in (15..500).step_by(25) {
        noise.overwrite(&mut file, page * PAGE..(page + 1) * PAGE);
    }
    // The index has a chunk of the middle, which then suggests a wrong shift.
    file.copy_within(MIB - MIB / 16..MIB + MIB / 16, MIB / 8);
    let bytes = sender.send(&file);
    assert!(bytes < 20 * (PAGE + MARGIN_BYTES) + MIB / 8, "{bytes}");
}

#[test]
fn a_write_into_a_sparse_image_costs_no_zeros() {
    let mut noise = SeededNoise(1);
    let mut sender = TestSender { indexed_chunks_max: 1, ..TestSender::new() };
    let mut file = vec![0; 12 * MIB];
    noise.overwrite(&mut file, 0..MIB / 8);
    noise.overwrite(&mut file, 11 * MIB..12 * MIB);
    assert!(sender.send(&file) < MIB + MIB / 4);
    for at in [MIB / 2, 3 * MIB + 512, 7 * MIB] {
        noise.overwrite(&mut file, at..at + PAGE);
        let bytes = sender.send(&file);
        assert!(bytes < PAGE + MARGIN_BYTES, "{at}: {bytes}");
    }
}

#[test]
fn a_fragmented_head_does_not_make_the_tail_travel() {
    let mut noise = SeededNoise(1);
    // A manifest then has room for 790 extents.
    let mut sender = TestSender { increment_bytes_max: 32 << 10, ..TestSender::new() };
    let mut file = noise.bytes(4 * MIB);
    sender.send(&file);
    for day in 0..4 {
        for at in (day * PAGE..3 * MIB).step_by(3 * PAGE) {
            file[at] ^= 1;
        }
        sender.send(&file);
    }
    for at in [0, MIB, 4 * MIB - 1] {
        file[at] ^= 1;
        let bytes = sender.send(&file);
        assert!(bytes < MIB / 8, "{at}: {bytes}");
    }
}

#[test]
fn the_shortest_chunks_stay_within_the_limit_on_extents() {
    let mut noise = SeededNoise(1);
    let mut sender = TestSender { increment_bytes_max: 32 << 10, ..TestSender::new() };
    let mut file = noise.bytes(MIB);
    sender.send(&file);
    let list = fs::read(&sender.lists()[0]).unwrap();
    let mut rest = &file[..];
    let chunks = list[..list.len() - 32].as_chunks::<16>().0.iter().map(|chunk| {
        rest.split_off(..u32::from_le_bytes(*chunk.last_chunk().unwrap()) as usize).unwrap()
    });
    // The byte behind a chunk decides about its end, so all chunks must begin alike.
    let short = chunks.filter(|it| it.len() < 1_200).min_by_key(|it| it.len()).unwrap();
    let end = short.as_ptr() as usize - file.as_ptr() as usize + short.len();
    let start = end - short.len();
    file[start] = file[end];
    sender.send(&file);
    let repeated = file[start..end].repeat(500);
    sender.send(&[repeated, noise.bytes(MIB / 16)].concat());
}

#[test]
fn a_missing_or_damaged_list_costs_only_coarse_chunks() {
    let mut noise = SeededNoise(1);
    let mut sender = TestSender::new();
    let mut file = noise.bytes(MIB);
    sender.send(&file);
    let damages: [fn(&Path) -> io::Result<()>; 4] = [
        // A catalog of 0.6.0 has no lists.
        |list| fs::remove_dir_all(list.parent().unwrap()),
        |list| fs::write(list, ""),
        |list| fs::write(list, &fs::read(list)?[16..]),
        |list| fs::write(list, vec![0xff; list.metadata()?.len() as usize]),
    ];
    for damage in damages {
        damage(&sender.lists()[0]).unwrap();
        for bytes_max in [MIB / 16, 2 * MARGIN_BYTES] {
            file[MIB / 2] ^= 1 + noise.below(255) as u8;
            let bytes = sender.send(&file);
            assert!(bytes < bytes_max, "{bytes}");
        }
    }
}

#[test]
fn a_file_keeps_its_chunks_when_it_changes_its_scale() {
    let file = SeededNoise(1).bytes(17 * MIB);
    let mut sender = TestSender::new();
    let mut former = 0;
    for length in [64, 65, 63, 768, 769, 767, 16_384, 16_385, 16_383].map(|kib| kib << 10) {
        let bytes = sender.send(&file[..length]);
        assert!(bytes < length.saturating_sub(former) + MIB / 32, "{length}: {bytes}");
        assert_eq!(sender.lists().len(), usize::from(length > MIB / 16));
        former = length;
    }
}

#[test]
fn only_present_files_keep_a_list() {
    let mut noise = SeededNoise(1);
    let mut sender = TestSender::new();
    sender.send(&noise.bytes(MIB));
    fs::write(sender.path("catalog.chunks/left-by-a-kill"), "").unwrap();
    let file = noise.bytes(MIB);
    sender.send(&file);
    fs::rename(sender.path("field/file"), sender.path("field/renamed")).unwrap();
    sender.scan();
    assert_eq!(sender.lists(), [sender.path(&format!("catalog.chunks/{}", Digest::of(&file)))]);
    fs::remove_file(sender.path("field/renamed")).unwrap();
    sender.scan();
    assert!(sender.lists().is_empty());
}

#[test]
fn the_catalog_stays_within_a_hundredth_of_a_large_file() {
    let mut noise = SeededNoise(1);
    let mut sender = TestSender::new();
    let mut file = noise.bytes(17 * MIB);
    for day in 0..5 {
        sender.send(&file);
        let mut bytes = 0;
        let mut add = |_: &Path, metadata: &fs::Metadata| {
            bytes += metadata.len() as usize;
            Ok(())
        };
        for name in ["catalog", "catalog.chunks"] {
            walk(&sender.path(name), &mut add).unwrap();
        }
        assert!(bytes < file.len() / 100, "day {day}: {bytes}");
        for _ in 0..50 {
            file[noise.below(17 * MIB)] ^= 1;
        }
    }
}

#[test]
fn a_stamp_of_release_0_6_0_is_not_trusted() {
    let mut sender = TestSender::new();
    sender.send(b"first");
    fs::write(sender.path("field/file"), "later").unwrap();
    let mut catalog = sender.catalog();
    let record = catalog.records_in(Some(Path::new(""))).unwrap().into_values().next().unwrap();
    let stamp = Some(WriteStamp::of(&sender.path("field/file").metadata().unwrap()));
    let stale = PathRecord { stamp, ..record.clone() };
    catalog.replace(Path::new("file"), Some(&record), &stale).unwrap();
    catalog.commit().unwrap();
    drop(catalog);
    assert!(sender.scan() > 0);
}
