//! MP4 boxes (ISO/IEC 14496-12) that Symphonia does not handle: edit lists and the end of a file.

use crate::container::Extent;
use crate::tags::Tags;
use std::ops::Range;
use symphonia::core::formats::Track;

/// The iTunes tag with the encoder delay and padding.
const GAPLESS_TAG: &str = "ITUNSMPB";

/// The played range of a track, in ticks of its timescale.
#[derive(Clone, Debug, PartialEq)]
pub struct Edit {
    played: Range<u64>,
    timescale: u64,
}

impl Edit {
    /// Reads the edit list, or else the iTunes gapless tag.
    pub fn read(file: &[u8], track: &Track, tags: &Tags) -> Option<Self> {
        let base = track.time_base?;
        let timescale = u64::from(base.denom.get()) / u64::from(base.numer.get());
        // A live stream has no duration.
        let length = track.duration.map_or(0, |length| length.get());
        let length = if length == 0 { u64::MAX } else { length };
        let edit_list = edit_list(file, track.id, timescale, length);
        let played = match edit_list.filter(|played| played.start > 0 || played.end < length) {
            Some(played) => played,
            None => gapless(tags)?,
        };
        Some(Self { played, timescale })
    }

    /// Returns the played range in samples.
    pub fn samples(&self, rate: u32) -> Range<u64> {
        let samples = |ticks: u64| match ticks {
            u64::MAX => u64::MAX,
            ticks => {
                let all = u128::from(ticks) * u128::from(rate);
                let second = u128::from(self.timescale.max(1));
                u64::try_from((all + second / 2) / second).unwrap_or(u64::MAX)
            }
        };
        samples(self.played.start)..samples(self.played.end)
    }
}

/// Reads the edit list of a track. Empty edits are ignored: they only synchronize it with video.
fn edit_list(file: &[u8], track: u32, timescale: u64, length: u64) -> Option<Range<u64>> {
    let movie = find(file, b"moov")?;
    let header = find(movie, b"mvhd")?;
    let movie_timescale = u64::from(read_u32(header, if header[0] == 0 { 12 } else { 20 })?);
    let is_track = |content: &&[u8]| {
        let header = find(content, b"tkhd").unwrap_or_default();
        let at = if header.first() == Some(&0) { 12 } else { 20 };
        read_u32(header, at) == Some(track)
    };
    let tracks = boxes(movie).filter(|(name, _)| name == b"trak").map(|(_, content)| content);
    let list = find(find(tracks.into_iter().find(is_track)?, b"edts")?, b"elst")?;
    let entry = if list[0] == 0 { 12 } else { 20 };
    let entries = list.get(8..)?.chunks_exact(entry).filter_map(|entry| {
        let [length, start] = match entry.len() {
            12 => [read_u32(entry, 0)?.into(), read_u32(entry, 4)? as i32 as i64 as u64],
            _ => [read_u64(entry, 0)?, read_u64(entry, 8)?],
        };
        // An empty edit has the media time -1.
        (start as i64 >= 0).then_some((start, length))
    });
    let unit = timescale.div_ceil(movie_timescale.max(1));
    let mut played: Option<Range<u64>> = None;
    for (start, movie_length) in entries {
        let scaled = movie_length.checked_mul(timescale)?;
        let mut end = start.checked_add(scaled.div_ceil(movie_timescale.max(1)))?;
        // The movie timescale is coarser than the track's, and a live stream's edit has no length.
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

/// Parses `iTunSMPB`: zero, encoder delay, padding and length, in hexadecimal.
fn gapless(tags: &Tags) -> Option<Range<u64>> {
    let (_, text) = tags.iter().find(|(field, _)| *field == GAPLESS_TAG)?;
    let mut numbers =
        text.split_whitespace().map(|read_u32| u64::from_str_radix(read_u32, 16).ok());
    let (start, length) = (numbers.nth(1)??, numbers.nth(1)??);
    (length > 0).then_some(start..start.checked_add(length)?)
}

/// Returns the boxes up to the next `ftyp`, which starts a concatenated file. Symphonia would
/// ignore a truncated last box, so its size is set to 0, which means "to the end of the file".
pub fn extent(bytes: &mut [u8]) -> Extent {
    let (mut last, mut at) = (0, 0);
    while let Some(length) = length(&bytes[at..]) {
        (last, at) = (at, at.saturating_add(length));
        if at >= bytes.len() || bytes[at..].get(4..8) == Some(b"ftyp") {
            break;
        }
    }
    let is_truncated = at > bytes.len();
    if is_truncated {
        bytes[last..last + 4].fill(0);
    }
    let next = at.min(bytes.len());
    Extent { stream: 0..next, next, is_truncated }
}

/// Returns the size of the box at the start of `bytes`.
fn length(bytes: &[u8]) -> Option<usize> {
    let length = match read_u32(bytes, 0)? {
        0 => bytes.len(),
        1 => usize::try_from(read_u64(bytes, 8)?).unwrap_or(usize::MAX),
        length => length as usize,
    };
    Some(length.max(8))
}

/// Returns the type and payload of each box.
fn boxes(mut bytes: &[u8]) -> impl Iterator<Item = ([u8; 4], &[u8])> {
    std::iter::from_fn(move || {
        let length = length(bytes)?.min(bytes.len());
        let (this, rest) = bytes.split_at(length);
        bytes = rest;
        let header = if read_u32(this, 0) == Some(1) { 16 } else { 8 };
        Some((this.get(4..8)?.try_into().ok()?, this.get(header..)?))
    })
}

/// Returns the payload of the first box of a type, unless it is empty.
fn find<'a>(bytes: &'a [u8], name: &[u8; 4]) -> Option<&'a [u8]> {
    boxes(bytes)
        .find(|(other, _)| other == name)
        .map(|(_, content)| content)
        .filter(|content| !content.is_empty())
}

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}
