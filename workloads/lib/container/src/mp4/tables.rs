//! Sample tables. Inconsistent tables are read as far as all of them have entries.

use super::atoms::Atom;
use crate::movie::Sample;
use shiguredo_mp4::boxes::{Co64Box, CttsBox, StcoBox, StscBox, StssBox, StszBox, SttsBox};
use std::collections::HashSet;
use std::iter::repeat_n;

/// Limit of frames: a week at 60 frames per second. A few corrupt bytes can declare billions.
const FRAMES_MAX: usize = 40_000_000;

/// Consecutive samples of one track in the file.
pub struct Chunk {
    pub offset: u64,
    pub samples: u32,
}

/// Returns the samples of a track, in decode order.
pub fn samples(table: &Atom<'_>) -> Option<Vec<Sample>> {
    let deltas: SttsBox = table.find(b"stts")?.decoded()?;
    let offsets: Option<CttsBox> = table.find(b"ctts").and_then(|offsets| offsets.decoded());
    let sync: Option<StssBox> = table.find(b"stss").and_then(|sync| sync.decoded());
    let sync: Option<HashSet<u32>> =
        sync.map(|sync| sync.sample_numbers.iter().map(|number| number.get()).collect());
    let mut deltas = deltas
        .entries
        .into_iter()
        .flat_map(|entry| repeat_n(entry.sample_delta, entry.sample_count as usize));
    let mut offsets = offsets
        .into_iter()
        .flat_map(|offsets| offsets.entries)
        .flat_map(|entry| repeat_n(entry.sample_offset, entry.sample_count as usize));
    let mut sizes = Sizes::of(table)?;
    let (mut all, mut time, mut duration) = (vec![], 0_i64, 0);
    for chunk in chunks(table)? {
        let mut offset = chunk.offset;
        for _ in 0..chunk.samples {
            let Some(bytes) = sizes.next().filter(|_| all.len() < FRAMES_MAX) else {
                return Some(all);
            };
            duration = deltas.next().unwrap_or(duration);
            let pts = time.saturating_add(offsets.next().unwrap_or(0));
            let number = all.len() as u32 + 1;
            let is_keyframe = sync.as_ref().is_none_or(|sync| sync.contains(&number));
            all.push(Sample::new(offset, bytes, pts, duration, is_keyframe));
            offset = offset.checked_add(bytes.into())?;
            time += i64::from(duration);
        }
    }
    Some(all)
}

/// An iterator over the sample sizes.
pub struct Sizes {
    table: StszBox,
    next: usize,
}

impl Sizes {
    pub fn of(table: &Atom<'_>) -> Option<Self> {
        Some(Self { table: table.find(b"stsz")?.decoded()?, next: 0 })
    }

    /// Returns the sample size, if all samples have the same.
    pub fn fixed_size(&self) -> Option<u32> {
        match &self.table {
            StszBox::Fixed { sample_size, .. } => Some(sample_size.get()),
            StszBox::Variable { .. } => None,
        }
    }
}

impl Iterator for Sizes {
    type Item = u32;

    fn next(&mut self) -> Option<u32> {
        let index = self.next;
        self.next += 1;
        match &self.table {
            StszBox::Fixed { sample_size, sample_count } => {
                (index < *sample_count as usize).then_some(sample_size.get())
            }
            StszBox::Variable { entry_sizes } => entry_sizes.get(index).copied(),
        }
    }
}

pub fn chunks(table: &Atom<'_>) -> Option<Vec<Chunk>> {
    let counts: StscBox = table.find(b"stsc")?.decoded()?;
    let stco: Option<StcoBox> = table.find(b"stco").and_then(|offsets| offsets.decoded());
    let offsets: Vec<u64> = match stco {
        Some(stco) => stco.chunk_offsets.into_iter().map(u64::from).collect(),
        None => table.find(b"co64")?.decoded::<Co64Box>()?.chunk_offsets,
    };
    let mut counts = counts.entries.into_iter().peekable();
    let mut samples = 0;
    let chunk = |(index, offset)| {
        while let Some(next) = counts.next_if(|next| next.first_chunk.get() as usize <= index + 1) {
            samples = next.sample_per_chunk;
        }
        Chunk { offset, samples }
    };
    Some(offsets.into_iter().enumerate().map(chunk).collect())
}
