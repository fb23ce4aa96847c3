//! BLAKE3 digests, and trees over long inputs.
//!
//! BLAKE3 is a tree over 1 KiB chunks (specification:
//! <https://github.com/BLAKE3-team/BLAKE3-specs>). `Tree` uses this: it hashes a long input on
//! several threads and stores the chaining value of each group. So a later read of any part can be
//! checked against the digest in the proof.

use std::sync::OnceLock;

use blake3::hazmat::{self, ChainingValue, HasherExt as _};
use rayon::prelude::*;

pub use compute_world::digest::{Digest, Hasher, MacKey, NotADigest};
pub use compute_world::limits::GROUP_BYTES;

/// Thread pool that hashes long inputs. It starts with the first long input.
pub struct HashThreads {
    count: usize,
    pool: OnceLock<Option<rayon::ThreadPool>>,
}

impl HashThreads {
    /// Creates a pool of `count` threads. With one, the calling thread hashes.
    pub const fn new(count: usize) -> Self {
        Self { count, pool: OnceLock::new() }
    }

    /// Creates a pool with a thread for each core.
    pub fn for_each_core() -> Self {
        Self::new(compute_primitives::cores::cores())
    }

    /// Runs `work` in the pool, so that rayon's iterators use its threads. With only one thread, or
    /// if the system refuses more, `work` runs on the caller's thread.
    fn install<R: Send>(&self, work: impl FnOnce(bool) -> R + Send) -> R {
        let pool = self.pool.get_or_init(|| {
            let threads = rayon::ThreadPoolBuilder::new().num_threads(self.count);
            (self.count > 1)
                .then(|| threads.thread_name(|n| format!("hash-{n}")).build().ok())
                .flatten()
        });
        match pool {
            Some(pool) => pool.install(|| work(true)),
            None => work(false),
        }
    }
}

/// The digest of a long input, with the chaining value of each group.
pub struct Tree {
    bytes: u64,
    groups: Vec<ChainingValue>,
    root: Digest,
}

impl Tree {
    /// Hashes an input of `bytes` bytes, which must be more than one group. `read(offset, buffer)`
    /// fills the buffer; it is called in any order and from several threads.
    ///
    /// # Errors
    ///
    /// The first error of `read` ends the hashing.
    ///
    /// # Panics
    ///
    /// If the input has at most [`GROUP_BYTES`] bytes.
    pub fn build<E: Send>(
        bytes: u64,
        threads: &HashThreads,
        read: impl Fn(u64, &mut [u8]) -> Result<(), E> + Sync,
    ) -> Result<Self, E> {
        assert!(bytes > GROUP_BYTES as u64, "an input of one group needs no tree");
        let group = |buffer: &mut Vec<u8>, index: u64| {
            let offset = index * GROUP_BYTES as u64;
            let part = &mut buffer[..group_len(bytes, index)];
            read(offset, part)?;
            Ok(chaining_value(offset, part))
        };
        let buffer = || vec![0; GROUP_BYTES];
        let count = bytes.div_ceil(GROUP_BYTES as u64);
        let groups: Vec<ChainingValue> = threads.install(|parallel| {
            if parallel {
                (0..count).into_par_iter().map_init(buffer, group).collect::<Result<_, E>>()
            } else {
                let mut buffer = buffer();
                (0..count).map(|index| group(&mut buffer, index)).collect()
            }
        })?;
        let root = merge_root(&groups);
        Ok(Self { bytes, groups, root })
    }

    /// Returns the digest of the whole input, the same as [`Digest::of`].
    pub const fn root(&self) -> Digest {
        self.root
    }

    /// Returns the length of the group at `index`, in bytes. Only the last group can be short.
    pub fn group_len(&self, index: u64) -> usize {
        group_len(self.bytes, index)
    }

    /// Returns whether `bytes` are the content of the group at `index`.
    pub fn holds(&self, index: u64, bytes: &[u8]) -> bool {
        self.groups[index as usize] == chaining_value(index * GROUP_BYTES as u64, bytes)
    }
}

fn group_len(bytes: u64, index: u64) -> usize {
    (bytes - index * GROUP_BYTES as u64).min(GROUP_BYTES as u64) as usize
}

fn chaining_value(offset: u64, bytes: &[u8]) -> ChainingValue {
    blake3::Hasher::new().set_input_offset(offset).update(bytes).finalize_non_root()
}

/// Splits into subtrees. In a BLAKE3 tree, the left subtree is the largest power of two that leaves
/// something for the right one.
fn split(groups: &[ChainingValue]) -> (&[ChainingValue], &[ChainingValue]) {
    groups.split_at(groups.len().div_ceil(2).next_power_of_two())
}

fn merge_root(groups: &[ChainingValue]) -> Digest {
    let (left, right) = split(groups);
    hazmat::merge_subtrees_root(&merge(left), &merge(right), hazmat::Mode::Hash).into()
}

fn merge(groups: &[ChainingValue]) -> ChainingValue {
    if let [only] = groups {
        return *only;
    }
    let (left, right) = split(groups);
    hazmat::merge_subtrees_non_root(&merge(left), &merge(right), hazmat::Mode::Hash)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tree_has_the_digest_of_its_bytes() {
        let bytes: Vec<u8> = (0..9 * GROUP_BYTES as u32 + 77)
            .map(|i| (i.wrapping_mul(0x9e37_79b9) >> 24) as u8)
            .collect();
        let g = GROUP_BYTES;
        for len in
            [g + 1, 2 * g - 1, 2 * g, 2 * g + 1, 3 * g, 4 * g + 1023, 5 * g, 8 * g, 9 * g + 77]
        {
            for threads in [1, 2, 3] {
                let tree = Tree::build(len as u64, &HashThreads::new(threads), |offset, part| {
                    part.copy_from_slice(&bytes[offset as usize..][..part.len()]);
                    Ok::<(), ()>(())
                });
                assert_eq!(
                    tree.unwrap().root(),
                    Digest::of(&bytes[..len]),
                    "{len} bytes, {threads} threads"
                );
            }
        }
    }

    #[test]
    fn a_tree_notices_one_changed_bit() {
        let bytes = vec![7; GROUP_BYTES + 5];
        let copy = |offset: u64, part: &mut [u8]| -> Result<(), ()> {
            part.copy_from_slice(&bytes[offset as usize..][..part.len()]);
            Ok(())
        };
        let tree = Tree::build(bytes.len() as u64, &HashThreads::new(1), copy).unwrap();
        let mut last = bytes[GROUP_BYTES..].to_vec();
        assert!(tree.holds(1, &last));
        last[4] ^= 1;
        assert!(!tree.holds(1, &last));
    }
}
