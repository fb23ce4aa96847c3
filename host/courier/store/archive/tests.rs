use std::fs;

use super::check::ArchiveCheck;
use super::*;
use crate::digest::Digest;
use crate::key::NodeKey;
use crate::proof::Blob;
use crate::wire::{Acknowledgement, Delivery};

/// Segment size at which a few entries fill a segment.
const SMALL: u64 = 1_000;

fn entry(n: u32) -> ArchivedAck {
    let (carrier, destination) = (NodeKey::from_secret([1; 32]), NodeKey::from_secret([2; 32]));
    let mut id = [0; 16];
    id[..4].copy_from_slice(&n.wrapping_mul(0x9e37_79b9).to_be_bytes());
    let delivery = Delivery {
        receipt: id.into(),
        bundle: Blob { blake3: Digest::of(&n.to_le_bytes()), bytes: 4 },
        sender: "x".repeat(1 + n as usize % 128).parse().unwrap(),
        destination: destination.public(),
        carrier: carrier.public(),
        hops: 1,
        expires_ms: 2_000_000_000_000,
    };
    let acknowledgement = Acknowledgement::sign(delivery, 1_700_000_000_000, &destination);
    ArchivedAck {
        acknowledgement,
        credit: u64::from(n),
        credited_ms: 1_700_000_000_001,
        details: Default::default(),
    }
}

fn entries(numbers: std::ops::Range<u32>) -> Vec<ArchivedAck> {
    numbers.map(entry).collect()
}

struct Fixture {
    directory: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        Self { directory: tempfile::tempdir().unwrap() }
    }

    fn path(&self) -> PathBuf {
        self.directory.path().join("archive")
    }

    fn open(&self, end: ArchiveOffset) -> Result<Archive, CourierStoreError> {
        Archive::open_in_segments_of(self.path(), end, SMALL)
    }

    /// Returns an archive with the entries from 0 to `count`, and their positions. Each full
    /// segment is sealed.
    fn with(count: u32) -> (Self, Archive, Vec<ArchiveOffset>) {
        let fixture = Self::new();
        let mut archive = fixture.open(ArchiveOffset::default()).unwrap();
        let mut positions = Vec::new();
        for n in 0..count {
            if archive.is_full() {
                archive.seal().unwrap();
            }
            positions.extend(archive.append(&[entry(n)]).unwrap());
        }
        (fixture, archive, positions)
    }

    fn files(&self) -> Vec<(String, Vec<u8>)> {
        let named = |entry: fs::DirEntry| {
            (entry.file_name().into_string().unwrap(), fs::read(entry.path()).unwrap())
        };
        let mut files: Vec<_> =
            fs::read_dir(self.path()).unwrap().map(|entry| named(entry.unwrap())).collect();
        files.sort();
        files
    }
}

fn read(archive: &Archive) -> Vec<ArchivedAck> {
    archive.iter().map(|found| found.unwrap().1).collect()
}

#[test]
fn appended_entries_are_read_by_position_and_in_order() {
    let fixture = Fixture::new();
    let mut archive = fixture.open(ArchiveOffset::default()).unwrap();
    let mut positions = archive.append(&entries(0..2)).unwrap();
    positions.extend(archive.append(&entries(2..5)).unwrap());
    assert_eq!(archive.append(&[]).unwrap(), []);
    let end = archive.end();
    assert!(archive.is_full());
    drop(archive);
    let archive = fixture.open(end).unwrap();
    assert_eq!(archive.end(), end);
    for (n, position) in (0..).zip(&positions) {
        assert_eq!(archive.at(*position).unwrap(), entry(n));
    }
    assert_eq!(archive.iter().map(|found| found.unwrap().0).collect::<Vec<_>>(), positions);
    assert_eq!(read(&archive), entries(0..5));
    for position in [
        end,
        ArchiveOffset { offset: positions[1].offset + 1, ..end },
        ArchiveOffset { segment: 2, ..end },
        ArchiveOffset::default(),
    ] {
        assert!(archive.at(position).is_err(), "{position:?}");
    }
}

#[test]
fn unrecorded_entries_are_truncated() {
    let (fixture, mut archive, positions) = Fixture::with(2);
    let end = archive.end();
    let known = fixture.files();
    archive.append(&entries(7..9)).unwrap();
    let unknown = fs::read(&archive.segment.path).unwrap();
    drop(archive);
    for len in end.offset as usize..=unknown.len() {
        fs::write(fixture.path().join("000001.acks"), &unknown[..len]).unwrap();
        fs::write(fixture.path().join(".tmpabcdef"), b"leftover").unwrap();
        let mut archive = fixture.open(end).unwrap();
        assert_eq!(fixture.files(), known, "{len} bytes");
        if len == unknown.len() {
            archive.append(&[entry(2)]).unwrap();
            assert_eq!(read(&archive), entries(0..3));
        }
    }
    let archive = fixture.open(positions[1]).unwrap();
    assert_eq!(read(&archive), entries(0..1));
}

#[test]
fn truncate_removes_entries_that_were_not_recorded() {
    let (fixture, mut archive, positions) = Fixture::with(1);
    let (end, files) = (archive.end(), fixture.files());
    archive.append(&entries(1..3)).unwrap();
    let later = archive.end();
    archive.truncate(end).unwrap();
    assert_eq!((archive.end(), fixture.files()), (end, files));
    for wrong in [
        later,
        ArchiveOffset { segment: 2, ..end },
        ArchiveOffset { segment: 0, ..end },
        ArchiveOffset { offset: 0, ..end },
    ] {
        assert!(archive.truncate(wrong).is_err(), "{wrong:?}");
    }
    archive.append(&entries(1..2)).unwrap();
    assert_eq!(read(&archive), entries(0..2));
    archive.truncate(positions[0]).unwrap();
    assert_eq!(read(&archive), []);
}

#[test]
fn an_archive_that_has_lost_entries_is_not_opened() {
    let (fixture, archive, _) = Fixture::with(8);
    let (end, path) = (archive.end(), archive.segment.path.clone());
    assert!(end.segment > 1);
    drop(archive);
    let files = fixture.files();
    for wrong in [
        ArchiveOffset { offset: end.offset + 1, ..end },
        ArchiveOffset { offset: u64::MAX, ..end },
        ArchiveOffset { offset: HEAD_BYTES - 1, ..end },
        ArchiveOffset { segment: 0, ..end },
        ArchiveOffset { segment: u32::MAX, ..end },
    ] {
        let error = fixture.open(wrong).err().unwrap();
        assert!(matches!(error, CourierStoreError::ArchiveShort { .. }), "{wrong:?}: {error}");
        assert!(error.to_string().contains("node courier fsck"), "{error}");
    }
    assert_eq!(fixture.files(), files, "the files are unchanged");
    fs::remove_file(&path).unwrap();
    let error = fixture.open(end).err().unwrap();
    assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
}

#[test]
fn more_unrecorded_bytes_than_a_crash_leaves_are_an_error() {
    let (fixture, archive, positions) = Fixture::with(14);
    assert!(archive.end().segment > 2);
    drop(archive);
    let files = fixture.files();
    for end in [ArchiveOffset::default(), positions[1]] {
        let error = fixture.open(end).err().unwrap();
        assert!(matches!(error, CourierStoreError::ArchiveLong { .. }), "{error}");
    }
    assert_eq!(fixture.files(), files);

    let (fixture, archive, positions) = Fixture::with(2);
    archive.segment.file.set_len(positions[1].offset + UNRECORDED_BYTES_MAX + 1).unwrap();
    assert!(matches!(fixture.open(positions[1]), Err(CourierStoreError::ArchiveLong { .. })));
    archive.segment.file.set_len(positions[1].offset + UNRECORDED_BYTES_MAX).unwrap();
    assert_eq!(read(&fixture.open(positions[1]).unwrap()), entries(0..1));
}

#[test]
fn an_empty_database_moves_an_existing_segment_aside() {
    let (fixture, archive, _) = Fixture::with(2);
    let bytes = fs::read(&archive.segment.path).unwrap();
    assert_eq!(Archive::end_of_files(&fixture.path()).unwrap(), archive.end());
    drop(archive);
    for time in 1..3 {
        let mut archive = fixture.open(ArchiveOffset::default()).unwrap();
        assert_eq!(read(&archive), []);
        archive.append(&entries(0..2)).unwrap();
        assert_eq!(
            fs::read(fixture.path().join(format!("000001.unrecorded-{time}"))).unwrap(),
            bytes
        );
    }
}

#[test]
fn end_of_files_is_after_the_last_valid_entry() {
    let (fixture, archive, positions) = Fixture::with(8);
    let path = archive.segment.path.clone();
    let bytes = fs::read(&path).unwrap();
    assert_eq!(Archive::end_of_files(&fixture.path()).unwrap(), archive.end());
    fs::write(&path, &bytes[..bytes.len() - 1]).unwrap();
    assert_eq!(Archive::end_of_files(&fixture.path()).unwrap(), positions[7]);
    assert_eq!(Archive::end_of_files(fixture.directory.path()).unwrap(), ArchiveOffset::default());
}

#[test]
fn a_flipped_bit_damages_only_its_own_entry() {
    let (_fixture, archive, positions) = Fixture::with(3);
    let bytes = fs::read(&archive.segment.path).unwrap();
    for bit in positions[1].offset * 8..positions[2].offset * 8 {
        let mut flipped = bytes[bit as usize / 8];
        flipped ^= 1 << (bit % 8);
        archive.segment.file.write_all_at(&[flipped], bit / 8).unwrap();
        assert!(archive.at(positions[1]).is_err(), "bit {bit}");
        let found: Vec<Result<(ArchiveOffset, ArchivedAck), CourierStoreError>> =
            archive.iter().collect();
        assert_eq!(found.len(), 3, "bit {bit}");
        assert_eq!(found[0].as_ref().unwrap().1, entry(0));
        let Err(CourierStoreError::ArchiveDamaged(damage)) = &found[1] else {
            panic!("the flipped bit {bit} is not detected")
        };
        assert_eq!((&damage.path, damage.offset), (&archive.segment.path, positions[1].offset));
        assert_eq!(found[2].as_ref().unwrap().1, entry(2));
        archive.segment.file.write_all_at(&bytes[bit as usize / 8..][..1], bit / 8).unwrap();
    }
    assert_eq!(read(&archive), entries(0..3));
}

#[test]
fn find_searches_all_sealed_segments_newest_first() {
    let (_fixture, mut archive, positions) = Fixture::with(40);
    archive.append(&[entry(3)]).unwrap();
    archive.seal().unwrap();
    let again = archive.append(&[entry(41)]).unwrap();
    assert!(archive.sealed().len() >= 3, "{:?}", archive.end());
    for (n, position) in (0..40).zip(positions) {
        let (found, found_entry) = archive.find(&entry(n).id()).unwrap().unwrap();
        assert_eq!(found_entry, entry(n));
        assert_eq!(found == position, n != 3, "find returns the newer of two entries");
    }
    assert_eq!(
        archive.find(&entry(41).id()).unwrap(),
        None,
        "the database indexes the last segment"
    );
    assert_eq!(archive.find(&entry(42).id()).unwrap(), None);
    assert_eq!(archive.at(again[0]).unwrap(), entry(41));

    let prefix: IdPrefix = entry(5).id().to_string()[..1].parse().unwrap();
    let (low, high) = prefix.bounds();
    let has_prefix = |entry: &ArchivedAck| (low..=high).contains(entry.id().as_bytes());
    let mut expected: Vec<ReceiptId> =
        entries(0..40).iter().filter(|entry| has_prefix(entry)).map(ArchivedAck::id).collect();
    let found = archive.find_prefix(&prefix, 100).unwrap();
    assert!(
        found.windows(2).all(|pair| pair[0].1.segment >= pair[1].1.segment),
        "the newest segment comes first"
    );
    let mut ids: Vec<ReceiptId> = found.iter().map(|(id, _)| *id).collect();
    ids.sort();
    expected.sort();
    assert!(expected.len() > 1);
    assert_eq!(ids, expected);
    assert_eq!(archive.find_prefix(&prefix, 1).unwrap(), found[..1]);
    assert!(found.iter().all(|(id, position)| archive.at(*position).unwrap().id() == *id));
}

#[test]
fn an_interrupted_seal_is_repeated_with_the_same_result() {
    let (fixture, mut archive, _) = Fixture::with(4);
    assert!(archive.is_full());
    let end = archive.end();
    let before = fixture.files();
    archive.seal().unwrap();
    let sealed = fixture.files();
    assert_eq!(archive.end(), ArchiveOffset { segment: 2, offset: HEAD_BYTES });
    archive.append(&entries(4..6)).unwrap();
    let appended = fixture.files();
    drop(archive);
    let without =
        |name: &str| sealed.iter().filter(|(file, _)| file != name).cloned().collect::<Vec<_>>();
    for left in
        [before.clone(), without("000002.acks"), without("000001.index"), sealed.clone(), appended]
    {
        fs::remove_dir_all(fixture.path()).unwrap();
        fs::create_dir(fixture.path()).unwrap();
        for (name, bytes) in &left {
            fs::write(fixture.path().join(name), bytes).unwrap();
        }
        let mut archive = fixture.open(end).unwrap();
        assert_eq!((fixture.files(), archive.end()), (before.clone(), end));
        archive.seal().unwrap();
        assert_eq!(fixture.files(), sealed);
        assert_eq!(archive.find(&entry(2).id()).unwrap().unwrap().1, entry(2));
    }
}

#[test]
fn a_check_reports_damage_and_rebuilds_indexes() {
    let (fixture, archive, positions) = Fixture::with(14);
    let count =
        |checked: &ArchiveCheck| (checked.entries, checked.damages_count, checked.rebuilt.len());
    assert_eq!(count(&archive.extent().check(|| false).unwrap()), (14, 0, 0));
    let files = fixture.files();
    let index = |segment| ArchiveIndex::path(&fixture.path(), segment);
    fs::remove_file(index(1)).unwrap();
    let mut bytes = fs::read(index(2)).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(index(2), bytes).unwrap();
    assert!(archive.find(&entry(0).id()).is_err(), "a search in a damaged index is an error");
    assert_eq!(archive.extent().check(|| false).unwrap().rebuilt, [index(1), index(2)]);
    assert_eq!(fixture.files(), files);

    // A record with a valid checksum that its destination has not signed.
    let forged = ArchivedAck {
        acknowledgement: Acknowledgement::sign(
            entry(13).acknowledgement.delivery().clone(),
            1,
            &NodeKey::from_secret([3; 32]),
        ),
        ..entry(13)
    };
    let mut bytes = Vec::new();
    forged.write(positions[13], &mut bytes);
    archive.segment.file.write_all_at(&bytes, positions[13].offset).unwrap();
    let first = Segment::path(&fixture.path(), 1);
    let mut bytes = fs::read(&first).unwrap();
    bytes[0] ^= 1;
    bytes[positions[1].offset as usize + 50] ^= 1;
    fs::write(&first, bytes).unwrap();
    let checked = archive.extent().check(|| false).unwrap();
    assert_eq!(count(&checked), (12, 3, 0));
    let found: Vec<_> =
        checked.damages.iter().map(|damage| (damage.path.clone(), damage.offset)).collect();
    let last = archive.segment.path.clone();
    assert_eq!(
        found,
        [(first.clone(), 0), (first.clone(), positions[1].offset), (last, positions[13].offset)]
    );

    fs::remove_file(&first).unwrap();
    let checked = archive.extent().check(|| false).unwrap();
    assert_eq!(
        (checked.damages[0].path.clone(), checked.damages[0].reason.as_str()),
        (first, "it is missing")
    );
    assert_eq!(archive.iter().filter(Result::is_err).count(), 1);
}

#[test]
fn a_newer_segment_and_a_too_long_append_are_errors() {
    let (fixture, mut archive, _) = Fixture::with(1);
    let error = archive.append(&vec![entry(1); ENTRIES_MAX + 1]).unwrap_err();
    assert!(matches!(error, CourierStoreError::TooManyEntries { .. }), "{error}");
    archive.segment.file.write_all_at(&[2], 8).unwrap();
    let error = fixture.open(archive.end()).err().unwrap();
    assert!(matches!(error, CourierStoreError::Format { found: 2, known: 1, .. }), "{error}");
    archive.segment.file.write_all_at(&[0], 0).unwrap();
    assert!(matches!(fixture.open(archive.end()), Err(CourierStoreError::ArchiveDamaged(_))));
}

#[test]
fn a_failed_append_leaves_the_archive_unchanged() {
    let (fixture, mut archive, _) = Fixture::with(2);
    let (end, files) = (archive.end(), fixture.files());
    archive.segment.file = fs::File::open(&archive.segment.path).unwrap();
    let error = archive.append(&[entry(2)]).unwrap_err();
    assert!(error.to_string().contains(archive.segment.path.to_str().unwrap()), "{error}");
    assert_eq!((archive.end(), fixture.files()), (end, files));
    // Bytes after the end do not become part of a sealed segment.
    archive.segment = Segment::open(&fixture.path(), 1).unwrap();
    archive.segment.file.write_all_at(&[7; 5_000], end.offset).unwrap();
    assert_eq!(read(&archive), entries(0..2));
    archive.seal().unwrap();
    assert_eq!(archive.extent().check(|| false).unwrap().damages, []);
}
