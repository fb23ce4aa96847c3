//! Finds the bytes of a packet in its file. FFmpeg returns a packet's data and its approximate
//! position, but a recipe needs exact byte ranges. Each range is compared with the data, so this
//! works for any container. Bytes that the file does not have become literals.

use crate::recipe::Recipe;
use crate::slice::Slice;
use crate::source::Run;
use ffmpeg::Packet;
use runtime::Failure;
use serde::{Deserialize, Serialize};
use std::io::{Read, Seek};
use std::ops::Range;

/// Bytes that identify a piece of a packet.
const NEEDLE_BYTES: usize = 16;

/// The least and the most bytes of other data that are searched besides the packet's own.
const MARGIN_BYTES_MIN: u64 = 64;
const MARGIN_BYTES_MAX: u64 = 4 << 20;

/// Literal bytes of a track. They are part of the plan, whose size is limited.
const LITERAL_BYTES_MAX: usize = 24 << 20;

/// A packet as a recipe, which includes the gaps of the runs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Location {
    pub recipe: Recipe,
    pub runs: Vec<Run>,
}

impl Location {
    fn add_run(&mut self, gap: usize, bytes: usize) {
        let (gap, bytes) = (gap as u32, bytes as u32);
        match self.runs.last_mut() {
            Some(last) if (last.gap, last.bytes) == (gap, bytes) => last.count += 1,
            _ => self.runs.push(Run { count: 1, gap, bytes }),
        }
    }
}

/// Locates the packets of one track.
#[derive(Default)]
pub struct Locator {
    /// Pieces at most this far apart share one byte range.
    gap_max: usize,
    /// The end of the last piece.
    cursor: u64,
    /// The bytes that were read last, and their offset.
    window: Vec<u8>,
    window_offset: u64,
    literal_bytes: usize,
}

impl Locator {
    pub fn with_gaps(gap_max: usize) -> Self {
        Self { gap_max, ..Self::default() }
    }

    /// Locates the next packet. The demuxer has read the file up to `read_to`.
    pub fn locate<R: Read + Seek>(
        &mut self,
        slice: &mut Slice<R>,
        packet: &Packet,
        read_to: u64,
    ) -> Result<Location, Failure> {
        // Packets that share a page, a block or a PES packet have one position, or none.
        let (start, bytes) = (packet.position.unwrap_or(self.cursor), packet.data.len() as u64);
        let end = read_to
            .clamp(start + bytes + MARGIN_BYTES_MIN, start + 2 * bytes + MARGIN_BYTES_MAX)
            .min(slice.length());
        let start = start.min(end);
        let range = self.fill(slice, start..end)?;
        let window = &self.window[range];
        let mut at =
            if (start..end).contains(&self.cursor) { self.cursor - start } else { 0 } as usize;
        let (mut location, mut rest) = (Location::default(), packet.data);
        let (mut literal, mut follows_range) = (NEEDLE_BYTES, false);
        while !rest.is_empty() {
            let needle = &rest[..rest.len().min(NEEDLE_BYTES)];
            // A match by chance may have moved `at` beyond the true position.
            let found = find(&window[at..], needle).map(|found| at + found);
            let length = match found.or_else(|| find(window, needle)) {
                Some(found) => {
                    let length = common_prefix(&window[found..], rest);
                    let gap =
                        found.checked_sub(at).filter(|it| follows_range && *it <= self.gap_max);
                    let gap = gap.unwrap_or(0);
                    at = found + length;
                    location.recipe.add_range(start + (found - gap) as u64..start + at as u64);
                    location.add_run(gap, length);
                    follows_range = true;
                    length
                }
                None => {
                    // Doubling bounds the searches for data that the demuxer has transformed.
                    let length = literal.min(rest.len());
                    literal *= 2;
                    location.recipe.add_literal(&rest[..length]);
                    location.add_run(0, length);
                    self.literal_bytes += length;
                    follows_range = false;
                    length
                }
            };
            rest = &rest[length..];
        }
        self.cursor = start + at as u64;
        if self.literal_bytes > LITERAL_BYTES_MAX {
            return Err(Failure::input(
                "the container stores a track in shuffled form; remux it first: ffmpeg -i INPUT \
                 -c:v copy -c:a flac new.mkv",
            ));
        }
        Ok(location)
    }

    /// Makes the window cover a range of the file, and returns its place in the window.
    fn fill<R: Read + Seek>(
        &mut self,
        slice: &mut Slice<R>,
        range: Range<u64>,
    ) -> Result<Range<usize>, Failure> {
        let end = self.window_offset + self.window.len() as u64;
        if range.start < self.window_offset || range.end > end {
            self.window = slice.read(range.start, range.end - range.start)?;
            self.window_offset = range.start;
        }
        let place = |offset: u64| ((offset - self.window_offset) as usize).min(self.window.len());
        Ok(place(range.start)..place(range.end))
    }
}

fn find(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    // Most pieces start after a short header, where a searcher costs more than it saves.
    const NEAR_BYTES: usize = 16;
    let is_at = |at: &usize| {
        haystack.get(*at) == needle.first()
            && common_prefix(&haystack[*at..], needle) == needle.len()
    };
    (0..NEAR_BYTES).find(is_at).or_else(|| memchr::memmem::find(haystack, needle))
}

fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    // WASI's `memcmp` compares single bytes.
    let words = one.as_chunks().0.iter().zip(other.as_chunks().0);
    let is_equal = |(one, other): &(&[u8; 16], &[u8; 16])| {
        u128::from_ne_bytes(**one) == u128::from_ne_bytes(**other)
    };
    let at = 16 * words.take_while(is_equal).count();
    at + one[at..].iter().zip(&other[at..]).take_while(|(one, other)| one == other).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipe::Piece;
    use crate::source::Gather;
    use std::io::Cursor;

    /// Locates `data`, and checks that the location yields it.
    fn located(file: &[u8], data: &[u8]) -> Location {
        let mut slice = Slice::new(Cursor::new(file)).unwrap();
        let packet = Packet { data, position: Some(0), ..Packet::default() };
        let location =
            Locator::with_gaps(8).locate(&mut slice, &packet, file.len() as u64).unwrap();
        let bytes = location.recipe.pieces().iter().flat_map(|piece| match piece {
            Piece::Literal(bytes) => bytes.clone(),
            Piece::Range { offset, bytes } => file[*offset as usize..][..*bytes as usize].to_vec(),
        });
        let (bytes, mut gathered) = (bytes.collect::<Vec<u8>>(), vec![]);
        Gather::new(&bytes[..], location.runs.clone()).read_to_end(&mut gathered).unwrap();
        assert_eq!(gathered, data);
        location
    }

    #[test]
    fn evenly_scattered_data_is_one_range() {
        let data: Vec<u8> = (0..200).collect();
        let file: Vec<u8> = data.chunks(40).flat_map(|it| [&[255; 4], it].concat()).collect();
        let location = located(&file, &data);
        assert_eq!(location.recipe.pieces(), [Piece::Range { offset: 4, bytes: 216 }]);
        assert_eq!(location.runs[1..], [Run { count: 4, gap: 4, bytes: 40 }]);
    }

    #[test]
    fn bytes_that_the_file_lacks_become_literals() {
        let data: Vec<u8> = (0..200).collect();
        let location = located(&data[3..], &data);
        let rest = Piece::Range { offset: 13, bytes: 184 };
        assert_eq!(location.recipe.pieces(), [Piece::Literal(data[..16].to_vec()), rest]);
        assert_eq!(located(b"other", &data).recipe.pieces(), [Piece::Literal(data)]);
    }
}
