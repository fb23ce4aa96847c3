//! Joins animated WebP files, each of a part, to one: its container has all frames in a row.
//! <https://developers.google.com/speed/webp/docs/riff_container>

use crate::failure::Failure;
use crate::recipe::Recipe;
use crate::slice::Slice;
use std::io::{Read, Seek};

/// `RIFF`, the length behind it, `WEBP`, and the chunks `VP8X` and `ANIM`.
const HEAD_BYTES: u64 = 44;
/// `RIFF` and the length.
const START_BYTES: u64 = 8;
/// Place of the flags in `VP8X`, and of the canvas's size.
const FLAGS: usize = 20;
const CANVAS: std::ops::Range<usize> = 24..30;

pub fn recipe<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Recipe, Failure> {
    let (mut joined, mut frames, mut at) = (None::<Vec<u8>>, Recipe::default(), 0);
    while at < slice.length() {
        let head = slice.read(at, HEAD_BYTES)?;
        let is_animation = head.len() as u64 == HEAD_BYTES
            && (&head[..4], &head[8..16], &head[30..34]) == (b"RIFF", b"WEBPVP8X", b"ANIM");
        let length = head.get(4..8).map_or([0; 4], |length| length.try_into().expect("4 bytes"));
        let end = at + START_BYTES + u64::from(u32::from_le_bytes(length));
        if !is_animation || end < at + HEAD_BYTES || end > slice.length() {
            return Err(Failure::film("the slice has other files than animated WebP, or damaged"));
        }
        frames.add_range(at + HEAD_BYTES..end);
        at = end;
        let joined = joined.get_or_insert_with(|| head.clone());
        if joined[CANVAS] != head[CANVAS] {
            return Err(Failure::film("the parts have different sizes; write webm, or a size"));
        }
        // One part with transparent frames is enough for this flag.
        joined[FLAGS] |= head[FLAGS];
    }
    let mut head = joined.ok_or_else(|| Failure::film("the slice has no part of a film"))?;
    let length = u32::try_from(HEAD_BYTES - START_BYTES + frames.len()).map_err(|_| {
        Failure::film("the WebP has more than 4 GiB; write a smaller size, or webm")
    })?;
    head[4..8].copy_from_slice(&length.to_le_bytes());
    let mut file = Recipe::default();
    file.add_literal(&head);
    file.append(&frames);
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipe::Piece;
    use std::io::Cursor;

    fn part(width: u8, flags: u8, frames: &[u8]) -> Vec<u8> {
        let length = (HEAD_BYTES - START_BYTES) as u8 + frames.len() as u8;
        let start = [b"RIFF", &[length, 0, 0, 0][..], b"WEBPVP8X\x0a\0\0\0", &[flags, 0, 0, 0]];
        let canvas = [width, 0, 0, 7, 0, 0];
        [&start.concat()[..], &canvas, b"ANIM\x06\0\0\0\0\0\0\0\0\0", frames].concat()
    }

    fn joined(slice: &[u8]) -> Result<Recipe, Failure> {
        recipe(&mut Slice::new(Cursor::new(slice)).unwrap())
    }

    #[test]
    fn frames_of_all_parts_follow_each_other() {
        let recipe = joined(&[part(9, 2, b"one."), part(9, 18, b"second")].concat()).unwrap();
        let range = |offset, bytes| Piece::Range { offset, bytes };
        let head = part(9, 18, b"one.second")[..44].to_vec();
        assert_eq!(recipe.pieces(), [Piece::Literal(head), range(44, 4), range(92, 6)]);
    }

    #[test]
    fn other_bytes_are_refused() {
        let whole = part(9, 2, b"one.");
        for length in 0..whole.len() {
            assert!(joined(&whole[..length]).is_err(), "{length}");
        }
        assert!(joined(&[part(9, 2, b""), part(8, 2, b"")].concat()).is_err());
    }
}
