//! `CodeMap`: the basic blocks of all searched guests, which are numbered in one sequence.

use std::collections::HashSet;
use std::ops::Range;

use compute_sandbox::digest::Digest;
use serde::{Deserialize, Serialize};

use crate::functions::named_functions;
use crate::probes::ProbedBlock;
use crate::strings::DataStrings;

/// Limit on the strings of one block.
const STRINGS_MAX: usize = 128;

#[derive(Clone, Serialize, Deserialize)]
pub struct MappedFunction {
    pub name: String,
    pub is_authors: bool,
    /// A digest of its operators without their immediates, which linking changes.
    shape: Digest,
    /// For each block, the strings that it names.
    strings: Vec<Vec<Vec<u8>>>,
}

impl MappedFunction {
    /// `blocks` are those of `lowered`, whose first functions are those of `wasm`.
    pub fn all_of(
        wasm: &[u8],
        lowered: &[u8],
        blocks: &[ProbedBlock],
    ) -> anyhow::Result<Vec<Self>> {
        let data = DataStrings::new(lowered, blocks.iter().flat_map(|it| &it.constants).copied())?;
        let strings_of = |block: &ProbedBlock| {
            let strings = block.constants.iter().flat_map(|constant| data.at(*constant));
            strings.take(STRINGS_MAX).map(<[u8]>::to_vec).collect()
        };
        let mut names = named_functions(wasm).into_iter();
        let function = |blocks: &[ProbedBlock]| {
            let (name, is_authors) = names.next().unwrap_or(("a helper".to_owned(), false));
            let opcodes: Vec<u8> = blocks.iter().flat_map(|it| &it.opcodes).copied().collect();
            let strings = blocks.iter().map(strings_of).collect();
            Self { name, is_authors, shape: Digest::of(&opcodes), strings }
        };
        Ok(blocks.chunk_by(|one, next| one.body == next.body).map(function).collect())
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct CodeMap {
    /// The blocks of each guest.
    pub guests: Vec<Range<u32>>,
    pub functions: Vec<MappedFunction>,
    pub blocks: Vec<MappedBlock>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct MappedBlock {
    pub function: u32,
    pub strings: Vec<Vec<u8>>,
    /// Whether it is in a function of the author that another guest lacks.
    pub is_changed: bool,
}

impl CodeMap {
    pub fn new(guests: Vec<Vec<MappedFunction>>) -> Self {
        let shapes_of = |all: &Vec<MappedFunction>| all.iter().map(|it| it.shape).collect();
        let shapes: Vec<HashSet<Digest>> = guests.iter().map(shapes_of).collect();
        let mut map = Self::default();
        for functions in guests {
            let first = map.blocks.len() as u32;
            for mut mapped in functions {
                let function = map.functions.len() as u32;
                let is_changed =
                    mapped.is_authors && !shapes.iter().all(|all| all.contains(&mapped.shape));
                let block = |strings| MappedBlock { function, strings, is_changed };
                map.blocks.extend(std::mem::take(&mut mapped.strings).into_iter().map(block));
                map.functions.push(mapped);
            }
            map.guests.push(first..map.blocks.len() as u32);
        }
        map
    }

    pub fn is_authors(&self, block: u32) -> bool {
        self.functions[self.blocks[block as usize].function as usize].is_authors
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct BlockSet(Vec<u64>);

impl BlockSet {
    pub fn insert(&mut self, block: u32) {
        let word = block as usize / 64;
        self.0.resize(self.0.len().max(word + 1), 0);
        self.0[word] |= 1 << (block % 64);
    }

    pub fn contains(&self, block: u32) -> bool {
        self.0.get(block as usize / 64).is_some_and(|word| word >> (block % 64) & 1 == 1)
    }

    pub fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.count_ones())).sum()
    }
}
