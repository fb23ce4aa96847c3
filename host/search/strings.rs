//! `DataStrings`: the strings in a module's data segments, at which its constants point, and the
//! other words there.

use std::collections::{BTreeMap, BTreeSet};

use compute_sandbox::meter::constant::{Constant, evaluate};
use wasmparser::{DataKind, Parser, Payload};

const STRING_BYTES_MAX: usize = 24;

/// The part of a table of keywords that is searched for pointers.
const TABLE_BYTES_MAX: usize = 1 << 10;

/// Limit on the words of data that are compared between guests.
const WORDS_MAX: usize = 4 << 20;

pub struct DataStrings<'a> {
    segments: BTreeMap<u32, &'a [u8]>,
    /// The addresses that code or data name. A string of Rust ends where the next object begins.
    starts: BTreeSet<u32>,
}

impl<'a> DataStrings<'a> {
    /// The guest's addresses count from `base`.
    pub fn new(
        wasm: &'a [u8],
        base: u32,
        constants: impl Iterator<Item = u32>,
    ) -> wasmparser::Result<Self> {
        let mut strings = Self { segments: BTreeMap::new(), starts: BTreeSet::new() };
        for payload in Parser::new(0).parse_all(wasm) {
            let Payload::DataSection(section) = payload? else { continue };
            for segment in section {
                let segment = segment?;
                if let DataKind::Active { offset_expr, .. } = segment.kind
                    && let Some(Constant::I32(start)) = evaluate(&offset_expr)
                    && let Some(start) = start.cast_unsigned().checked_sub(base)
                {
                    strings.segments.insert(start, segment.data);
                }
            }
        }
        let named = constants.chain(strings.segments.values().flat_map(|data| words_of(data)));
        strings.starts = named.filter(|address| strings.object_at(*address).is_some()).collect();
        Ok(strings)
    }

    /// Returns the strings that a table at `address` points at, or else the one that begins there.
    pub fn at(&self, address: u32) -> Vec<&'a [u8]> {
        let Some(object) = self.object_at(address) else { return Vec::new() };
        let pointers = words_of(&object[..object.len().min(TABLE_BYTES_MAX)]);
        let mut objects: Vec<_> = pointers.filter_map(|it| self.object_at(it)).collect();
        if objects.is_empty() {
            objects.push(object);
        }
        let strings = objects.into_iter().filter_map(|object| {
            object[..object.len().min(STRING_BYTES_MAX)].split(|byte| *byte == 0).next()
        });
        strings.filter(|string| string.len() > 1).collect()
    }

    pub fn start(&self) -> u32 {
        self.segments.keys().next().copied().unwrap_or(u32::MAX)
    }

    /// Returns the aligned words that are no pointers.
    pub fn words(&self) -> BTreeSet<u32> {
        let aligned = self.segments.iter().flat_map(|(start, data)| {
            words_of(data.get(start.wrapping_neg() as usize % 4..).unwrap_or_default())
        });
        aligned.take(WORDS_MAX).filter(|word| self.object_at(*word).is_none()).collect()
    }

    fn object_at(&self, address: u32) -> Option<&'a [u8]> {
        let (start, data) = self.segments.range(..=address).next_back()?;
        let rest = data.get((address - start) as usize..)?;
        let end = self.starts.range(address.checked_add(1)?..).next().unwrap_or(&u32::MAX);
        Some(&rest[..rest.len().min((end - address) as usize)])
    }
}

fn words_of(data: &[u8]) -> impl Iterator<Item = u32> {
    data.as_chunks().0.iter().map(|word| u32::from_le_bytes(*word))
}
