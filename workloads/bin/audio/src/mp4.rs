//! Boxes of MP4 files (ISO/IEC 14496-12): where a file ends, and which part of its sound is played.

use crate::names::Names;
use crate::recording::Extent;
use std::ops::Range;
use symphonia::core::formats::Track;

/// The comment in which iTunes says how many samples its encoder added at either end.
const GAPLESS: &str = "ITUNSMPB";

/// The part of a track that is played, in units of its time.
#[derive(Clone, Debug, PartialEq)]
pub struct Edit {
    played: Range<u64>,
    units_a_second: u64,
}

impl Edit {
    /// Returns what the edit list says or, without one, the comment of iTunes.
    pub fn of(file: &[u8], track: &Track, names: &Names) -> Option<Self> {
        let base = track.time_base?;
        let units_a_second = u64::from(base.denom.get()) / u64::from(base.numer.get());
        // Of a stream, nobody knew the length.
        let length = track.duration.map_or(0, |length| length.get());
        let length = if length == 0 { u64::MAX } else { length };
        let listed = listed(file, track.id, units_a_second, length);
        let played = match listed.filter(|played| played.start > 0 || played.end < length) {
            Some(played) => played,
            None => gapless(names)?,
        };
        Some(Self { played, units_a_second })
    }

    /// Returns the part in samples.
    pub fn samples(&self, rate: u32) -> Range<u64> {
        let samples = |units: u64| match units {
            u64::MAX => u64::MAX,
            units => {
                let all = u128::from(units) * u128::from(rate);
                let second = u128::from(self.units_a_second.max(1));
                u64::try_from((all + second / 2) / second).unwrap_or(u64::MAX)
            }
        };
        samples(self.played.start)..samples(self.played.end)
    }
}

/// Reads the edit list of a track. Pauses before the sound do not count: they fit it to a picture.
fn listed(file: &[u8], track: u32, units_a_second: u64, length: u64) -> Option<Range<u64>> {
    let movie = find(file, b"moov")?;
    let header = find(movie, b"mvhd")?;
    let movie_second = u64::from(number(header, if header[0] == 0 { 12 } else { 20 })?);
    let is_track = |content: &&[u8]| {
        let header = find(content, b"tkhd").unwrap_or_default();
        let at = if header.first() == Some(&0) { 12 } else { 20 };
        number(header, at) == Some(track)
    };
    let tracks = boxes(movie).filter(|(name, _)| name == b"trak").map(|(_, content)| content);
    let list = find(find(tracks.into_iter().find(is_track)?, b"edts")?, b"elst")?;
    let entry = if list[0] == 0 { 12 } else { 20 };
    let entries = list.get(8..)?.chunks_exact(entry).filter_map(|entry| {
        let [length, start] = match entry.len() {
            12 => [number(entry, 0)?.into(), number(entry, 4)? as i32 as i64 as u64],
            _ => [long(entry, 0)?, long(entry, 8)?],
        };
        // A pause has the time -1.
        (start as i64 >= 0).then_some((start, length))
    });
    let unit = units_a_second.div_ceil(movie_second.max(1));
    let mut played: Option<Range<u64>> = None;
    for (start, movie_length) in entries {
        let seconds = movie_length.checked_mul(units_a_second)?;
        let mut end = start.checked_add(seconds.div_ceil(movie_second.max(1)))?;
        // The list's time is coarser than that of the sound. Of a stream, it has no length.
        if movie_length == 0 || end.saturating_add(unit) >= length {
            end = length;
        }
        played = Some(match played {
            Some(played) => played.start.min(start)..played.end.max(end),
            None => start..end,
        });
    }
    played.filter(|played| played.start < played.end)
}

/// Reads the numbers of iTunes: zero, samples before the sound and after it, and its length.
fn gapless(names: &Names) -> Option<Range<u64>> {
    let (_, text) = names.iter().find(|(field, _)| *field == GAPLESS)?;
    let mut numbers = text.split_whitespace().map(|number| u64::from_str_radix(number, 16).ok());
    let (start, length) = (numbers.nth(1)??, numbers.nth(1)??);
    (length > 0).then_some(start..start.checked_add(length)?)
}

/// Returns the boxes up to the next `ftyp`, which begins another file. A last box that is longer
/// than the file gets the length 0, which means the end of the file. Symphonia would ignore it.
pub fn completed(bytes: &mut [u8]) -> Extent {
    let (mut last, mut at) = (0, 0);
    while let Some(length) = length(&bytes[at..]) {
        (last, at) = (at, at.saturating_add(length));
        if at >= bytes.len() || bytes[at..].get(4..8) == Some(b"ftyp") {
            break;
        }
    }
    let is_cut = at > bytes.len();
    if is_cut {
        bytes[last..last + 4].fill(0);
    }
    let next = at.min(bytes.len());
    Extent { sound: 0..next, next, is_cut }
}

/// Returns the length of the box with which these bytes begin.
fn length(bytes: &[u8]) -> Option<usize> {
    let length = match number(bytes, 0)? {
        0 => bytes.len(),
        1 => usize::try_from(long(bytes, 8)?).unwrap_or(usize::MAX),
        length => length as usize,
    };
    Some(length.max(8))
}

/// Returns names and contents of the boxes in another one.
fn boxes(mut bytes: &[u8]) -> impl Iterator<Item = ([u8; 4], &[u8])> {
    std::iter::from_fn(move || {
        let length = length(bytes)?.min(bytes.len());
        let (this, rest) = bytes.split_at(length);
        bytes = rest;
        let header = if number(this, 0) == Some(1) { 16 } else { 8 };
        Some((this.get(4..8)?.try_into().ok()?, this.get(header..)?))
    })
}

/// Returns the content of the first box with this name, if it has any.
fn find<'a>(bytes: &'a [u8], name: &[u8; 4]) -> Option<&'a [u8]> {
    boxes(bytes)
        .find(|(other, _)| other == name)
        .map(|(_, content)| content)
        .filter(|content| !content.is_empty())
}

fn number(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

fn long(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}
