//! `CodeMap`: the basic blocks of all searched guests, which are numbered in one sequence.

use std::collections::BTreeSet;
use std::ops::Range;

use compute_rerun::{NamedFunction, PlainModule, named_functions, source_lines};
use compute_sandbox::examine::adapter_memory_end;
use serde::{Deserialize, Serialize};

use crate::branches::BranchCases;
use crate::function_code::{FunctionCode, shared_functions};
use crate::probes::ProbedBlock;
use crate::strings::DataStrings;

/// Limit on the strings of one block.
const STRINGS_MAX: usize = 128;

/// Limit on the words that differ between the guests.
const WORDS_MAX: usize = 16 << 10;

/// Guests are different programs if this share of their functions differs, and at least so many.
const PORT_PERCENT: usize = 80;
const PORT_FUNCTIONS_MIN: usize = 11;

/// The part of the map for one guest, before it is compared with the others.
#[derive(Serialize, Deserialize)]
pub struct GuestMap {
    functions: Vec<NamedFunction>,
    codes: Vec<FunctionCode>,
    blocks: Vec<MappedBlock>,
    words: BTreeSet<u32>,
}

impl GuestMap {
    /// `blocks` are those of `module`, whose first functions are those of `wasm`.
    pub fn of(wasm: &[u8], module: &PlainModule, blocks: Vec<ProbedBlock>) -> anyhow::Result<Self> {
        let lowered = &module.plain;
        let base = adapter_memory_end(wasm).unwrap_or(0);
        let data =
            DataStrings::new(lowered, base, blocks.iter().flat_map(|it| &it.constants).copied())?;
        let mapped = |ProbedBlock { body, constants, cases, .. }| {
            let strings = constants.into_iter().flat_map(|constant| data.at(constant));
            let strings = strings.take(STRINGS_MAX).map(<[u8]>::to_vec).collect();
            MappedBlock { function: body, strings, cases, source: None, is_changed: false }
        };
        let mut functions = named_functions(wasm);
        let codes = FunctionCode::all_of(lowered, base, data.start(), &functions)?;
        let helper = NamedFunction { name: "a helper".to_owned(), ..NamedFunction::default() };
        functions.resize(codes.len(), helper);
        let is_authors =
            |it: &ProbedBlock| functions.get(it.body as usize).is_some_and(|it| it.is_authors);
        let located =
            blocks.iter().enumerate().filter(|(_, it)| module.has_own_offsets && is_authors(it));
        let (indices, offsets): (Vec<_>, Vec<_>) = located.map(|(at, it)| (at, it.offset)).unzip();
        let mut blocks: Vec<_> = blocks.into_iter().map(mapped).collect();
        for (index, source) in indices.into_iter().zip(source_lines(wasm, offsets.into_iter())) {
            blocks[index].source = source;
        }
        Ok(Self { functions, codes, blocks, words: data.words() })
    }

    /// Returns for each function whether it is the author's, and one of `all` lacks it.
    fn changed_functions(&self, all: &[Self]) -> Vec<bool> {
        let others = all.iter().filter(|other| !std::ptr::eq(*other, self));
        let shared: Vec<_> = others.map(|it| shared_functions(&self.codes, &it.codes)).collect();
        let is_lacking = |index| shared.iter().any(|of_other| of_other.get(index) == Some(&false));
        self.functions.iter().enumerate().map(|(at, it)| it.is_authors && is_lacking(at)).collect()
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct CodeMap {
    /// The blocks of each guest.
    pub guests: Vec<Range<u32>>,
    pub functions: Vec<NamedFunction>,
    pub blocks: Vec<MappedBlock>,
    /// Whether nearly all functions of the last guest are changed.
    pub is_port: bool,
    /// The words of data that a guest lacks, unless this is a port.
    pub changed_words: Vec<u32>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct MappedBlock {
    pub function: u32,
    pub strings: Vec<Vec<u8>>,
    pub cases: BranchCases,
    /// The file and line of a block of the author.
    pub source: Option<String>,
    /// Whether it is in a function of the author that another guest lacks.
    pub is_changed: bool,
}

impl CodeMap {
    pub fn new(guests: Vec<GuestMap>) -> Self {
        let changed: Vec<_> = guests.iter().map(|it| it.changed_functions(&guests)).collect();
        let is_lacking = |word: &&u32| !guests.iter().all(|guest| guest.words.contains(word));
        let words = guests.iter().rev().flat_map(|guest| &guest.words).filter(is_lacking);
        let changed_words = words.take(WORDS_MAX).copied().collect();
        let mut map = Self { changed_words, ..Self::default() };
        for (guest, changed) in guests.into_iter().zip(changed) {
            let count = changed.iter().filter(|is_changed| **is_changed).count();
            let all = guest.functions.iter().filter(|function| function.is_authors).count();
            map.is_port = count >= PORT_FUNCTIONS_MIN && 100 * count >= PORT_PERCENT * all;
            let first = map.blocks.len() as u32;
            for block in guest.blocks {
                let Some(&is_changed) = changed.get(block.function as usize) else { break };
                let function = map.functions.len() as u32 + block.function;
                map.blocks.push(MappedBlock { function, is_changed, ..block });
            }
            map.functions.extend(guest.functions);
            map.guests.push(first..map.blocks.len() as u32);
        }
        if map.is_port {
            map.changed_words.clear();
        }
        map
    }

    pub fn function_of(&self, block: u32) -> &NamedFunction {
        &self.functions[self.blocks[block as usize].function as usize]
    }

    pub fn is_authors(&self, block: u32) -> bool {
        self.function_of(block).is_authors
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
