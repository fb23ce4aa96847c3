//! Lines of faxes, by ITU-T T.4 (Group 3) and T.6 (Group 4), with the codes of the crate `fax`.

use fax::maps::{Mode, black, mode, white};
use fax::{BitReader, ByteReader};
use std::convert::Infallible;

/// Zeros behind the input: the tables of codes look at more bits than a code has.
const PADDING: [u8; 4] = [0; 4];

/// How the lines of a fax are written.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Coding {
    /// Runs alone, and each line begins with a byte (TIFF's compression 2).
    Runs,
    /// Group 3: a mark between the lines. Some lines may name their differences from the last one.
    Marked { has_differences: bool },
    /// Group 4: all lines name their differences.
    Differences,
}

/// Decodes `height` lines of one bit a pixel, in which black is 1. Missing lines are white, as some
/// writers leave them out.
pub fn decode(input: &[u8], width: usize, height: usize, coding: Coding) -> Vec<u8> {
    let bytes = input.iter().copied().chain(PADDING).map(Ok::<u8, Infallible>);
    let Ok(mut reader) = ByteReader::new(bytes);
    let row_bytes = width.div_ceil(8);
    let mut pixels = vec![0; row_bytes * height];
    let mut last = vec![];
    for row in pixels.chunks_exact_mut(row_bytes) {
        let line = match coding {
            Coding::Runs => {
                let line = runs(&mut reader, width);
                let _ = reader.consume(reader.bits_to_byte_boundary());
                line
            }
            Coding::Marked { has_differences } => {
                let is_marked = next_line(&mut reader);
                // The bit behind the mark says how the line is written.
                match has_differences && is_marked && take(&mut reader, 1) == Some(0) {
                    true => differences(&mut reader, &last, width),
                    false => runs(&mut reader, width),
                }
            }
            Coding::Differences => differences(&mut reader, &last, width),
        };
        let Some(line) = line else { break };
        paint(row, &line, width);
        last = line;
    }
    pixels
}

fn take(reader: &mut impl BitReader, bits: u8) -> Option<u16> {
    let value = reader.peek(bits)?;
    reader.consume(bits).ok()?;
    Some(value)
}

/// Skips zeros and the mark between lines, if they are next: no code begins with nine zeros.
fn next_line(reader: &mut impl BitReader) -> bool {
    if reader.peek(9) != Some(0) {
        return false;
    }
    while take(reader, 1) == Some(0) {}
    true
}

/// Reads the length of a run: any number of long codes, and a short one.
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

/// Returns where the colour changes in a line that is written as runs, beginning with white.
fn runs(reader: &mut impl BitReader, width: usize) -> Option<Vec<usize>> {
    let mut changes = vec![];
    let mut at = 0;
    while at < width {
        let Some(length) = run(reader, changes.len() % 2 == 1) else {
            // A damaged line ends here. The next one has its own mark.
            return (!changes.is_empty()).then_some(changes);
        };
        at = (at + length).min(width);
        changes.push(at);
    }
    Some(changes)
}

/// Returns where the colour changes in a line that names its differences from the last one.
fn differences(reader: &mut impl BitReader, last: &[usize], width: usize) -> Option<Vec<usize>> {
    let mut changes: Vec<usize> = vec![];
    // The position in the line. Before the first pixel, the last line may change at the first one.
    let (mut at, mut is_begin) = (0, true);
    let mut index = 0;
    while at < width {
        let is_black = changes.len() % 2 == 1;
        // The next change of the last line to the other colour, and the one behind it.
        while index > 0 && last[index - 1] > at {
            index -= 1;
        }
        while last.get(index).is_some_and(|change| *change < at || *change == at && !is_begin) {
            index += 1;
        }
        if index % 2 != usize::from(is_black) {
            index += 1;
        }
        let change = |index: usize| last.get(index).copied().unwrap_or(width);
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
        is_begin = false;
        index = index.min(last.len());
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
