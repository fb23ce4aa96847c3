//! `InputMutator`: derives new inputs from one that the corpus has kept. It knows no format.

use std::ops::Range;

use fastrand::Rng;

use crate::operands::OperandHints;

const STACKED_MAX: usize = 8;

/// Limit on the copies of an inserted piece.
const RUN_MAX: usize = 16;

pub struct InputMutator<'a> {
    pub rng: Rng,
    pub parent: &'a [u8],
    /// Other inputs of the corpus.
    pub donors: &'a [Vec<u8>],
    pub hints: OperandHints,
    /// The strings that the parent's blocks name.
    pub strings: Vec<&'a [u8]>,
    /// The encodings of the data that differ between the guests, by form.
    pub changed_data: &'a [Vec<Vec<u8>>],
    pub bytes_max: usize,
}

impl InputMutator<'_> {
    pub fn next_input(&mut self) -> Vec<u8> {
        if (2..=self.bytes_max).contains(&self.parent.len()) && self.rng.u8(..10) == 0 {
            return self.shorter_input();
        }
        let mut input = self.parent.to_vec();
        for _ in 0..STACKED_MAX {
            self.mutate(&mut input);
            input.truncate(self.bytes_max);
            if input != self.parent && self.rng.bool() {
                break;
            }
        }
        input
    }

    /// Returns the parent without a part, which is often long.
    fn shorter_input(&mut self) -> Vec<u8> {
        let start = self.rng.usize(..self.parent.len());
        let end = self.rng.usize(start + 1..=self.parent.len());
        [&self.parent[..start], &self.parent[end..]].concat()
    }

    /// Returns `None` if the chosen mutation does not apply.
    pub fn mutate(&mut self, input: &mut Vec<u8>) -> Option<()> {
        let part = self.part_of(input);
        let at = self.position_in(input);
        let (place, new) = match self.rng.u8(..32) {
            0..5 => self.hints.replacement(input, &mut self.rng)?,
            5..9 => (part, Vec::new()),
            9..17 => (at..at, self.piece(input)?),
            17 => (at..at, self.piece(input)?.repeat(1 + self.small(RUN_MAX))),
            18..21 => (part, self.piece(input)?),
            21..25 => {
                let piece = self.piece(input)?;
                (at..input.len().min(at + piece.len()), piece)
            }
            25 => (at..at + 1, vec![input.get(at)? ^ 1 << self.rng.u8(..8)]),
            26 => (at..at + 1, vec![input.get(at)?.wrapping_add_signed(self.rng.i8(-4..=4))]),
            27 => (part.clone(), input[part].repeat(2)),
            28 => (part.clone(), self.repeated(&input[part])),
            29 | 30 => (digits_from(input, at)?, self.number().to_string().into_bytes()),
            _ => {
                let donor = self.rng.choice(self.donors)?;
                (at..input.len(), donor[self.position_in(donor)..].to_vec())
            }
        };
        input.splice(place, new);
        Some(())
    }

    fn piece(&mut self, input: &[u8]) -> Option<Vec<u8>> {
        Some(match self.rng.u8(..if self.changed_data.is_empty() { 24 } else { 27 }) {
            0 => vec![self.rng.u8(..)],
            1..5 => vec![self.rng.u8(..0x80)],
            5 | 6 => vec![*self.rng.choice(b" \t\n\r")?],
            7 => char::from_u32(0x7f + self.small(0x2_0000) as u32)?.to_string().into_bytes(),
            8 => {
                let mut bytes = self.number().to_le_bytes()[..1 << self.rng.u8(..4)].to_vec();
                if self.rng.bool() {
                    bytes.reverse();
                }
                bytes
            }
            9..13 => self.hints.any_value(&mut self.rng)?.to_vec(),
            13..16 => {
                // The end of a string is not always known.
                let string = self.rng.choice(&self.strings)?;
                string[..string.len().min(self.rng.usize(1..4 * string.len() + 2))].to_vec()
            }
            16..19 => input[self.part_of(input)].to_vec(),
            19..24 => {
                let donor = self.rng.choice(self.donors)?;
                donor[self.part_of(donor)].to_vec()
            }
            _ => {
                let form = self.rng.choice(self.changed_data)?;
                self.rng.choice(form)?.clone()
            }
        })
    }

    fn repeated(&mut self, part: &[u8]) -> Vec<u8> {
        part.repeat(1 + self.small(self.bytes_max / part.len().max(1)))
    }

    /// Returns an integer near a power of 2 or 10, most often near 0 or the limit of a type.
    pub fn number(&mut self) -> i128 {
        let round = match self.rng.u8(..9) {
            0 => 1 << self.rng.u32(..=64),
            1 => 10_i128.pow(self.rng.u32(..=20)),
            2 => self.small(1 << 10) as i128,
            3 | 4 => 1,
            _ => 1 << ((8 << self.rng.u32(..4)) - self.rng.u32(..2)),
        };
        let number = round + [-2, -1, -1, -1, 0, 1][self.rng.usize(..6)];
        if self.rng.u8(..4) == 0 { -number } else { number }
    }

    /// Returns a number from 1 to `max`, whose logarithm is about uniform.
    fn small(&mut self, max: usize) -> usize {
        let bits = self.rng.u32(..=max.next_power_of_two().ilog2());
        self.rng.usize(1..=max.clamp(1, 1 << bits))
    }

    /// Prefers both ends.
    fn position_in(&mut self, bytes: &[u8]) -> usize {
        match self.rng.u8(..12) {
            0 => 0,
            1 => bytes.len(),
            _ => self.rng.usize(..=bytes.len()),
        }
    }

    /// Returns a range that is short, or has whole lines.
    fn part_of(&mut self, bytes: &[u8]) -> Range<usize> {
        let length = self.small(bytes.len()).min(bytes.len());
        let start = self.position_in(&bytes[length..]);
        let end = start + length;
        if self.rng.u8(..6) > 0 {
            return start..end;
        }
        let line_start = memchr::memrchr(b'\n', &bytes[..start]).map_or(0, |at| at + 1);
        line_start..memchr::memchr(b'\n', &bytes[end..]).map_or(bytes.len(), |at| end + at + 1)
    }
}

/// Finds the digits around `at`, or else the next ones.
fn digits_from(bytes: &[u8], at: usize) -> Option<Range<usize>> {
    let digit = at + bytes[at..].iter().position(u8::is_ascii_digit)?;
    let before = bytes[..digit].iter().rev().take_while(|byte| byte.is_ascii_digit()).count();
    let rest = bytes[digit..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    Some(digit - before..digit + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_input_is_mutated_within_the_limit() {
        let mut parent = Vec::new();
        let mut unchanged = 0;
        for seed in 0..20_000 {
            let bytes_max = 1 + seed as usize % 40;
            let mut mutator = InputMutator {
                rng: Rng::with_seed(seed),
                parent: &parent,
                donors: &[Vec::new(), b"a 1\n\nb".to_vec()],
                hints: OperandHints::new(
                    &parent,
                    &[[0x0a0a, u64::MAX], [1, 0x61]],
                    &[[0x2061, 0]],
                    &[b"\x01b"],
                ),
                strings: vec![b"", b"key"],
                changed_data: &[vec![b"\xc3\xa4".to_vec()]],
                bytes_max,
            };
            let input = mutator.next_input();
            assert!(input.len() <= bytes_max);
            unchanged += u32::from(input == parent);
            parent = input;
        }
        assert!(unchanged < 400, "over 2% are wasted: {unchanged}");
    }
}
