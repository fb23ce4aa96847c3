//! Recipes describe a file as literal bytes and byte ranges of the slice. A job returns a recipe
//! instead of a large file, and the node copies the bytes. A video of gigabytes thus needs little
//! memory, and the proof of the recipe covers the whole file.
//!
//! A serialized recipe or [`Plan`] is its magic bytes, the last of which is the version, followed
//! by the value in the [postcard](https://postcard.jamesmunns.com/wire-format) format.

use serde::{Deserialize, Serialize};
use std::ops::Range;

pub const RECIPE_MAGIC: [u8; 8] = *b"recipe 1";
pub const PLAN_MAGIC: [u8; 8] = *b"filmpln1";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Piece {
    Literal(Vec<u8>),
    /// A byte range of the slice.
    Range {
        offset: u64,
        bytes: u64,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recipe(Vec<Piece>);

impl Recipe {
    pub fn add_literal(&mut self, bytes: &[u8]) {
        match self.0.last_mut() {
            _ if bytes.is_empty() => {}
            Some(Piece::Literal(last)) => last.extend(bytes),
            _ => self.0.push(Piece::Literal(bytes.to_vec())),
        }
    }

    pub fn add_range(&mut self, range: Range<u64>) {
        let new = range.end.saturating_sub(range.start);
        match self.0.last_mut() {
            _ if new == 0 => {}
            Some(Piece::Range { offset, bytes }) if *offset + *bytes == range.start => {
                *bytes += new
            }
            _ => self.0.push(Piece::Range { offset: range.start, bytes: new }),
        }
    }

    pub fn append(&mut self, other: &Self) {
        for piece in &other.0 {
            match piece {
                Piece::Literal(bytes) => self.add_literal(bytes),
                Piece::Range { offset, bytes } => self.add_range(*offset..offset + bytes),
            }
        }
    }

    /// Returns the length of the file.
    pub fn len(&self) -> u64 {
        let bytes = |piece: &Piece| match piece {
            Piece::Literal(bytes) => bytes.len() as u64,
            Piece::Range { bytes, .. } => *bytes,
        };
        self.0.iter().map(bytes).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn pieces(&self) -> &[Piece] {
        &self.0
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        with_magic(RECIPE_MAGIC, self)
    }
}

/// The work for one output file: jobs that run in parallel, and a last step on their outputs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub jobs: Vec<PlannedJob>,
    /// The slice of this step is the concatenated outputs of all jobs. The workload `mux` returns
    /// the recipe of the output file, and any other workload the file itself.
    pub last: Step,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedJob {
    pub step: Step,
    /// Video frames that the job transcodes; 0 for the audio job.
    pub frames: u32,
    pub slice: Recipe,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Step {
    pub workload: String,
    pub arguments: Vec<String>,
}

impl Step {
    pub fn new(workload: &str, arguments: impl IntoIterator<Item = String>) -> Self {
        Self { workload: workload.into(), arguments: arguments.into_iter().collect() }
    }
}

impl Plan {
    pub fn to_bytes(&self) -> Vec<u8> {
        with_magic(PLAN_MAGIC, self)
    }
}

fn with_magic(magic: [u8; 8], value: &impl Serialize) -> Vec<u8> {
    let bytes = postcard::to_allocvec(value).expect("memory is the only limit");
    [&magic[..], &bytes].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_pieces_are_merged() {
        let mut recipe = Recipe::default();
        recipe.add_literal(b"a");
        recipe.add_literal(b"b");
        recipe.add_range(5..7);
        recipe.add_range(7..9);
        recipe.add_range(9..9);
        recipe.add_range(1..2);
        let range = |offset, bytes| Piece::Range { offset, bytes };
        assert_eq!(recipe.pieces(), [Piece::Literal(b"ab".into()), range(5, 4), range(1, 1)]);
        assert_eq!(recipe.len(), 7);
        assert_eq!(recipe.to_bytes(), b"recipe 1\x03\0\x02ab\x01\x05\x04\x01\x01\x01");
    }
}
