//! `OutputCache`: the newest outputs of the node's owner, by their digests, in the file `outputs`.
//!
//! The file is a ring buffer, so new outputs overwrite the oldest, and nothing is ever listed or
//! deleted. An output counts only if it has the digest that a proof names. So the file needs no
//! sync, and readers need no lock. Numbers are little-endian `u64`:
//!
//! | part  | content                                                                        |
//! |-------|--------------------------------------------------------------------------------|
//! | head  | the limit of the file, and the *position* of the next output: all bytes so far |
//! | table | buckets of slots: the first bytes of a digest, and the end of its output       |
//! | ring  | each output at its position, modulo the length of the ring                     |

use std::fs::{self, File};
use std::io::{self, BufWriter, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use compute_base::digest::Digest;
use compute_base::storage::{Reserve, if_exists};
use compute_base::{file_lock, private_file, process};
use compute_proof::Blob;

/// The bytes of the head, and of a slot.
const PAIR_BYTES: u64 = 16;
const BUCKET_SLOTS: usize = 16;
const BUCKET_BYTES: u64 = BUCKET_SLOTS as u64 * PAIR_BYTES;

/// The table gets a sixteenth of the file, up to this many buckets. Their 262,144 slots exceed the
/// default of `store.proofs_max`, and an output without a proof is of no use.
const BUCKETS_MAX: u64 = 1 << 14;

#[derive(Clone)]
pub struct OutputCache {
    path: PathBuf,
    bytes_max: u64,
    buckets: u64,
}

impl OutputCache {
    /// Creates a handle for a file of at most `bytes_max` bytes in the directory `cache`.
    pub fn new(cache: &Path, bytes_max: u64) -> Self {
        let buckets = (bytes_max / 16 / BUCKET_BYTES).clamp(1, BUCKETS_MAX);
        Self { path: cache.join("outputs"), bytes_max, buckets }
    }

    /// Returns the output, unless it is evicted or damaged.
    pub fn read(&self, output: &Blob) -> Option<Vec<u8>> {
        let file = private_file::open_regular(&self.path).ok().filter(|_| self.takes(output))?;
        let (bucket, tag) = self.place_of(&output.blake3);
        let slots = read_pairs::<BUCKET_SLOTS>(&file, bucket);
        let [_, end] = slots.into_iter().find(|[own, _]| *own == tag)?;
        let (offset, before_wrap) = self.span(end.wrapping_sub(output.bytes), output.bytes);
        let mut bytes = vec![0; output.bytes as usize];
        file.read_exact_at(&mut bytes[..before_wrap], offset).ok()?;
        file.read_exact_at(&mut bytes[before_wrap..], self.ring_start()).ok()?;
        (Digest::of(&bytes) == output.blake3).then_some(bytes)
    }

    /// Keeps the outputs that fit. A failure costs only another run of their guests.
    pub fn keep(&self, mut outputs: Vec<(Blob, &[u8])>, reserve: &Reserve) {
        outputs.retain(|(output, _)| self.takes(output));
        let bytes = outputs.iter().map(|(output, _)| output.bytes).sum();
        // A write beyond `ulimit -f` would end the process.
        if bytes > 0 && self.bytes_max <= process::file_bytes_max() && reserve.check(bytes).is_ok()
        {
            let _ = self.write(&outputs, bytes);
        }
    }

    /// Returns the bytes of the outputs.
    pub fn bytes(&self) -> u64 {
        let Ok(file) = private_file::open_regular(&self.path) else { return 0 };
        let [[_, position]] = read_pairs(&file, 0);
        position.min(file.metadata().map_or(0, |metadata| metadata.len()))
    }

    /// Removes all outputs, and returns their bytes.
    pub fn clean(&self) -> io::Result<u64> {
        let bytes = self.bytes();
        if_exists(fs::remove_file(&self.path)).map(|_| bytes)
    }

    /// Removes all outputs if the limit has changed, or if others can read them. Returns their
    /// bytes.
    pub fn prune(&self) -> io::Result<u64> {
        let Some(file) = if_exists(private_file::open_regular(&self.path))? else { return Ok(0) };
        // A file that another process has just created has no head yet.
        let [[bytes_max, _]] = read_pairs(&file, 0);
        let is_usable =
            [0, self.bytes_max].contains(&bytes_max) && private_file::check(&self.path).is_ok();
        if is_usable { Ok(0) } else { self.clean() }
    }

    /// Writes outputs of `bytes` bytes in all.
    fn write(&self, outputs: &[(Blob, &[u8])], bytes: u64) -> io::Result<()> {
        let file = file_lock::open(&self.path)?;
        private_file::check(&self.path)?;
        // The lock covers only the claim of the places.
        file.lock()?;
        let [[_, start]] = read_pairs(&file, 0);
        write_pair(&file, 0, [self.bytes_max, start.wrapping_add(bytes)])?;
        let mut end = start;
        for (output, _) in outputs {
            end = end.wrapping_add(output.bytes);
            self.claim_slot(&file, &output.blake3, end)?;
        }
        file.unlock()?;

        let mut ring = BufWriter::new(&file);
        let mut position = start;
        for (output, bytes) in outputs {
            let (offset, before_wrap) = self.span(position, output.bytes);
            if position == start || offset == self.ring_start() {
                ring.seek(SeekFrom::Start(offset))?;
            }
            ring.write_all(&bytes[..before_wrap])?;
            if before_wrap < bytes.len() {
                ring.seek(SeekFrom::Start(self.ring_start()))?;
                ring.write_all(&bytes[before_wrap..])?;
            }
            position = position.wrapping_add(output.bytes);
        }
        ring.flush()
    }

    /// Gives the output that ends at the position `end` its former slot, or else the oldest.
    fn claim_slot(&self, file: &File, output: &Digest, end: u64) -> io::Result<()> {
        let (bucket, tag) = self.place_of(output);
        let slots = (0..).zip(read_pairs::<BUCKET_SLOTS>(file, bucket));
        let (slot, _) = slots.min_by_key(|(_, [own, end])| (*own != tag, *end)).unwrap_or_default();
        write_pair(file, bucket + slot * PAIR_BYTES, [tag, end])
    }

    fn takes(&self, output: &Blob) -> bool {
        (1..=self.bytes_max.saturating_sub(self.ring_start())).contains(&output.bytes)
    }

    /// Returns the offset of a digest's bucket, and the tag of its slot.
    fn place_of(&self, digest: &Digest) -> (u64, u64) {
        let tag = u64::from_le_bytes(*digest.as_bytes().first_chunk().expect("32 bytes"));
        (PAIR_BYTES + tag % self.buckets * BUCKET_BYTES, tag)
    }

    const fn ring_start(&self) -> u64 {
        PAIR_BYTES + self.buckets * BUCKET_BYTES
    }

    /// Returns the offset of a position, and how many of `bytes` fit before the end of the ring.
    fn span(&self, position: u64, bytes: u64) -> (u64, usize) {
        let offset = self.ring_start() + position % (self.bytes_max - self.ring_start());
        (offset, bytes.min(self.bytes_max - offset) as usize)
    }
}

/// A part that cannot be read counts as zeros, like a part that was never written.
fn read_pairs<const COUNT: usize>(file: &File, offset: u64) -> [[u64; 2]; COUNT] {
    let mut pairs = [[[0; 8]; 2]; COUNT];
    let _ = file.read_at(pairs.as_flattened_mut().as_flattened_mut(), offset);
    pairs.map(|pair| pair.map(u64::from_le_bytes))
}

fn write_pair(file: &File, offset: u64, pair: [u64; 2]) -> io::Result<()> {
    file.write_all_at(pair.map(u64::to_le_bytes).as_flattened(), offset)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn blob(bytes: &[u8]) -> Blob {
        Blob { blake3: Digest::of(bytes), bytes: bytes.len() as u64 }
    }

    proptest! {
        #[test]
        fn the_newest_outputs_stay_within_the_limit_and_none_is_false(
            bytes_max in 0..20_000_u64,
            lengths in prop::collection::vec(1..6_000_usize, 1..=BUCKET_SLOTS),
            group in 1..5_usize,
            damaged: prop::sample::Index,
        ) {
            let directory = tempfile::tempdir().unwrap();
            let cache = OutputCache::new(directory.path(), bytes_max);
            let keep = |outputs: &[Vec<u8>]| {
                let outputs = outputs.iter().map(|output| (blob(output), &output[..]));
                cache.keep(outputs.collect(), &Reserve::new(vec![], 0));
            };
            let mut outputs = Vec::from_iter((1..).zip(lengths).map(|(byte, it)| vec![byte; it]));
            outputs.chunks(group).for_each(keep);
            let mut file = fs::read(&cache.path).unwrap_or_default();
            prop_assert!(file.len() as u64 <= bytes_max);

            outputs.retain(|output| cache.takes(&blob(output)));
            let mut needed = cache.ring_start();
            for output in outputs.iter().rev() {
                needed += output.len() as u64;
                let expected = (needed <= bytes_max).then_some(output);
                prop_assert!(cache.read(&blob(output)).as_ref() == expected);
            }
            if !file.is_empty() {
                *damaged.get_mut(&mut file) ^= 0x80;
                fs::write(&cache.path, file).unwrap();
            }
            for output in outputs.iter().rev() {
                prop_assert!(cache.read(&blob(output)).is_none_or(|found| found == *output));
                keep(std::slice::from_ref(output));
                prop_assert!(cache.read(&blob(output)).is_some());
            }
        }
    }
}
