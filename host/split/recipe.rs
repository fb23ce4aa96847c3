//! Recipes: new files from ranges of another. The workload `mux` returns them for videos
//! (`workloads/lib/container`), so this process only copies bytes.

use std::fs::File;
use std::io::{self, Write};
use std::os::unix::fs::FileExt as _;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use compute_base::digest::{Digest, Hasher};

const RECIPE_MAGIC: [u8; 8] = *b"recipe 1";

/// Longest recipe or plan: that of a day of video has some ten million pieces.
const BYTES_MAX: usize = 128 << 20;

/// Bytes that are copied at once.
const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Piece {
    Literal(Vec<u8>),
    /// Bytes of the source.
    Range {
        offset: u64,
        bytes: u64,
    },
}

/// A new file, piece by piece.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe(pub Vec<Piece>);

impl Recipe {
    /// Reads a recipe for a source of `source_bytes`.
    pub fn read(bytes: &[u8], source_bytes: u64) -> anyhow::Result<Self> {
        let recipe: Self = decode(RECIPE_MAGIC, bytes)?;
        recipe.check(source_bytes)?;
        Ok(recipe)
    }

    /// Returns the length of the new file. It is an error if a piece is not in the source.
    pub fn check(&self, source_bytes: u64) -> anyhow::Result<u64> {
        let mut all = 0_u64;
        for piece in &self.0 {
            let bytes = match piece {
                Piece::Literal(bytes) => bytes.len() as u64,
                Piece::Range { offset, bytes } => {
                    let end = offset.checked_add(*bytes).filter(|end| *end <= source_bytes);
                    end.context("a recipe names bytes that its source does not have")?;
                    *bytes
                }
            };
            all = all.checked_add(bytes).context("a recipe makes an endless file")?;
        }
        Ok(all)
    }

    /// Writes the new file, and returns its digest and length.
    pub fn write(&self, source: &File, to: &mut impl Write) -> io::Result<(Digest, u64)> {
        let (mut hasher, mut length) = (Hasher::default(), 0);
        let mut buffer = vec![0; BUFFER_BYTES];
        let mut add = |bytes: &[u8]| {
            hasher.update(bytes);
            length += bytes.len() as u64;
            to.write_all(bytes)
        };
        for piece in &self.0 {
            match piece {
                Piece::Literal(bytes) => add(bytes)?,
                Piece::Range { offset, bytes } => {
                    let (mut at, end) = (*offset, offset + bytes);
                    while at < end {
                        let count = (end - at).min(BUFFER_BYTES as u64) as usize;
                        source.read_exact_at(&mut buffer[..count], at)?;
                        add(&buffer[..count])?;
                        at += count as u64;
                    }
                }
            }
        }
        Ok((hasher.finish(), length))
    }
}

/// Decodes a recipe or a plan of the workload `mux`.
pub fn decode<'a, T: Deserialize<'a>>(magic: [u8; 8], bytes: &'a [u8]) -> anyhow::Result<T> {
    let content = bytes.strip_prefix(&magic).filter(|content| content.len() <= BYTES_MAX);
    let content = content.context("the workload `mux` returned no recipe of this version")?;
    postcard::from_bytes(content).context("the workload `mux` returned a damaged recipe")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes_of(magic: [u8; 8], value: &impl Serialize) -> Vec<u8> {
        [&magic[..], &postcard::to_vec(value).unwrap()].concat()
    }

    #[test]
    fn a_recipe_copies_bytes_and_nothing_else() {
        // The same bytes are in the tests of the guest.
        let recipe = Recipe::read(b"recipe 1\x03\0\x02ab\x01\x05\x04\x01\x01\x01", 9).unwrap();
        let source = tempfile::tempfile().unwrap();
        source.write_all_at(b"012345678", 0).unwrap();
        let mut made = Vec::new();
        let (digest, length) = recipe.write(&source, &mut made).unwrap();
        assert_eq!((&made[..], length), (&b"ab56781"[..], 7));
        assert_eq!(digest, Digest::of(&made));
        let error = Recipe::read(&bytes_of(RECIPE_MAGIC, &recipe), 8).unwrap_err();
        assert!(error.to_string().contains("does not have"), "{error}");
    }

    #[test]
    fn a_damaged_recipe_is_refused() {
        let endless = Piece::Range { offset: u64::MAX, bytes: 2 };
        let recipe = bytes_of(RECIPE_MAGIC, &Recipe(vec![endless]));
        assert!(Recipe::read(&recipe, u64::MAX).is_err());
        assert!(Recipe::read(b"", 0).is_err() && Recipe::read(b"recipe 1\xff", 0).is_err());
    }
}
