//! `DataStrings`: the strings in a module's data segments, at which its constants point.

use std::collections::{BTreeMap, BTreeSet};

use compute_sandbox::meter::constant::{Constant, evaluate};
use wasmparser::{DataKind, Parser, Payload};

const STRING_BYTES_MAX: usize = 24;

/// The part of a table of keywords that is searched for pointers.
const TABLE_BYTES_MAX: usize = 1 << 10;

pub struct DataStrings<'a> {
    segments: BTreeMap<u32, &'a [u8]>,
    /// The addresses that code or data name. A string of Rust ends where the next object begins.
    starts: BTreeSet<u32>,
}

impl<'a> DataStrings<'a> {
    pub fn new(wasm: &'a [u8], constants: impl Iterator<Item = u32>) -> wasmparser::Result<Self> {
        let mut strings = Self { segments: BTreeMap::new(), starts: BTreeSet::new() };
        for payload in Parser::new(0).parse_all(wasm) {
            let Payload::DataSection(section) = payload? else { continue };
            for segment in section {
                let segment = segment?;
                if let DataKind::Active { offset_expr, .. } = segment.kind
                    && let Some(Constant::I32(start)) = evaluate(&offset_expr)
                {
                    strings.segments.insert(start.cast_unsigned(), segment.data);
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
