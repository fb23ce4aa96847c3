//! Tables of samples. Files in which they disagree are read as far as all have numbers.

use super::atoms::Atom;
use super::sample;
use crate::film::Sample;
use shiguredo_mp4::boxes::{Co64Box, CttsBox, StcoBox, StscBox, StssBox, StszBox, SttsBox};
use std::collections::HashSet;
use std::iter::repeat_n;

/// Most frames of a film: a week with 60 a second. A few damaged bytes can name billions.
const FRAMES_MAX: usize = 40_000_000;

/// A stretch of a file with several samples of one track.
pub struct Chunk {
    pub offset: u64,
    pub samples: u32,
}

/// Returns the frames of a picture, in the order of decoding.
pub fn samples(table: &Atom<'_>) -> Option<Vec<Sample>> {
    let deltas: SttsBox = table.find(b"stts")?.decoded()?;
    let shifts: Option<CttsBox> = table.find(b"ctts").and_then(|shifts| shifts.decoded());
    let keys: Option<StssBox> = table.find(b"stss").and_then(|keys| keys.decoded());
    let keys: Option<HashSet<u32>> =
        keys.map(|keys| keys.sample_numbers.iter().map(|number| number.get()).collect());
    let mut deltas = deltas
        .entries
        .into_iter()
        .flat_map(|entry| repeat_n(entry.sample_delta, entry.sample_count as usize));
    let mut shifts = shifts
        .into_iter()
        .flat_map(|shifts| shifts.entries)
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
            let shown = time.saturating_add(shifts.next().unwrap_or(0));
            let number = all.len() as u32 + 1;
            let is_key = keys.as_ref().is_none_or(|keys| keys.contains(&number));
            all.push(sample(offset, bytes, shown, duration, is_key));
            offset = offset.checked_add(bytes.into())?;
            time += i64::from(duration);
        }
    }
    Some(all)
}

/// Lengths of the samples, one after another.
pub struct Sizes {
    table: StszBox,
    next: usize,
}

impl Sizes {
    pub fn of(table: &Atom<'_>) -> Option<Self> {
        Some(Self { table: table.find(b"stsz")?.decoded()?, next: 0 })
    }

    /// Returns the length of all samples, if they have one.
    pub fn each(&self) -> Option<u32> {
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
    let short: Option<StcoBox> = table.find(b"stco").and_then(|offsets| offsets.decoded());
    let offsets: Vec<u64> = match short {
        Some(short) => short.chunk_offsets.into_iter().map(u64::from).collect(),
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
