//! CCITT fax compression, ITU-T T.4 (Group 3) and T.6 (Group 4), with the code tables of the crate
//! `fax`.

use fax::maps::{Mode, black, mode, white};
use fax::{BitReader, ByteReader};
use std::convert::Infallible;

/// Appended to the input, because a table lookup reads more bits than a code has.
const PADDING: [u8; 4] = [0; 4];

/// The coding scheme.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Coding {
    /// One-dimensional coding with byte-aligned lines (TIFF compression 2).
    ModifiedHuffman,
    /// Lines are separated by EOL codes, and may use two-dimensional coding.
    Group3 { allows_2d: bool },
    /// All lines use two-dimensional coding.
    Group4,
}

/// Decodes `height` lines of one bit a pixel, in which black is 1. Missing lines are white, as some
/// writers leave them out.
pub fn decode(input: &[u8], width: usize, height: usize, coding: Coding) -> Vec<u8> {
    let bytes = input.iter().copied().chain(PADDING).map(Ok::<u8, Infallible>);
    let Ok(mut reader) = ByteReader::new(bytes);
    let row_bytes = width.div_ceil(8);
    let mut pixels = vec![0; row_bytes * height];
    let mut previous = vec![];
    for row in pixels.chunks_exact_mut(row_bytes) {
        let line = match coding {
            Coding::ModifiedHuffman => {
                let line = line_1d(&mut reader, width);
                let _ = reader.consume(reader.bits_to_byte_boundary());
                line
            }
            Coding::Group3 { allows_2d } => {
                let has_eol = skip_eol(&mut reader);
                // The bit after the EOL code selects the coding of the line.
                match allows_2d && has_eol && take(&mut reader, 1) == Some(0) {
                    true => line_2d(&mut reader, &previous, width),
                    false => line_1d(&mut reader, width),
                }
            }
            Coding::Group4 => line_2d(&mut reader, &previous, width),
        };
        let Some(line) = line else { break };
        paint(row, &line, width);
        previous = line;
    }
    pixels
}

fn take(reader: &mut impl BitReader, bits: u8) -> Option<u16> {
    let value = reader.peek(bits)?;
    reader.consume(bits).ok()?;
    Some(value)
}

/// Skips fill bits and an EOL code, if they are next: no other code starts with nine zeros.
fn skip_eol(reader: &mut impl BitReader) -> bool {
    if reader.peek(9) != Some(0) {
        return false;
    }
    while take(reader, 1) == Some(0) {}
    true
}

/// Reads a run length: any number of make-up codes, then a terminating code.
fn run(reader: &mut impl BitReader, is_black: bool) -> Option<usize> {
    let mut length = 0;
    loop {
        let part = if is_black { black::decode(reader) } else { white::decode(reader) }?;
        length += usize::from(part);
        if part < 64 {
            return Some(length);
        }
    }
}

/// Decodes a one-dimensional line, which starts with white. Returns the positions of its color
/// changes.
fn line_1d(reader: &mut impl BitReader, width: usize) -> Option<Vec<usize>> {
    let mut changes = vec![];
    let mut at = 0;
    while at < width {
        let Some(length) = run(reader, changes.len() % 2 == 1) else {
            // A corrupt line ends here. The next EOL code resynchronizes the decoder.
            return (!changes.is_empty()).then_some(changes);
        };
        at = (at + length).min(width);
        changes.push(at);
    }
    Some(changes)
}

/// Decodes a two-dimensional line, relative to the previous one. Returns the positions of its color
/// changes.
fn line_2d(reader: &mut impl BitReader, previous: &[usize], width: usize) -> Option<Vec<usize>> {
    let mut changes: Vec<usize> = vec![];
    // Before the first pixel, a change at position 0 of the previous line counts.
    let (mut at, mut is_start) = (0, true);
    let mut index = 0;
    while at < width {
        let is_black = changes.len() % 2 == 1;
        // Find the previous line's next change to the opposite color (b1); b2 follows it.
        while index > 0 && previous[index - 1] > at {
            index -= 1;
        }
        while previous.get(index).is_some_and(|change| *change < at || *change == at && !is_start) {
            index += 1;
        }
        if index % 2 != usize::from(is_black) {
            index += 1;
        }
        let change = |index: usize| previous.get(index).copied().unwrap_or(width);
        match mode::decode(reader)? {
            Mode::Pass => at = change(index + 1),
            Mode::Horizontal => {
                for is_black in [is_black, !is_black] {
                    at = (at + run(reader, is_black)?).min(width);
                    changes.push(at);
                }
            }
            Mode::Vertical(delta) => {
                at = change(index).checked_add_signed(delta.into())?.min(width);
                changes.push(at);
            }
            Mode::Extension | Mode::EOF => return None,
        }
        is_start = false;
        index = index.min(previous.len());
    }
    Some(changes)
}

/// Sets the black pixels of a row.
fn paint(row: &mut [u8], changes: &[usize], width: usize) {
    for run in changes.chunks(2).filter(|run| run[0] < width) {
        let end = run.get(1).copied().unwrap_or(width);
        (run[0]..end).for_each(|at| row[at / 8] |= 0x80 >> (at % 8));
    }
}
