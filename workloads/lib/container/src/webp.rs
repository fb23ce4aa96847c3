//! Concatenates animated WebP files, one per segment, by appending their frame chunks.
//! <https://developers.google.com/speed/webp/docs/riff_container>

use crate::recipe::Recipe;
use crate::slice::Slice;
use runtime::Failure;
use std::io::{Read, Seek};

/// Length of the RIFF header and the chunks `VP8X` and `ANIM`.
const HEADER_BYTES: u64 = 44;
/// Length of `RIFF` and the size field.
const START_BYTES: u64 = 8;
/// Offsets of the flags and the canvas size in `VP8X`.
const FLAGS: usize = 20;
const CANVAS: std::ops::Range<usize> = 24..30;

pub fn recipe<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Recipe, Failure> {
    let (mut merged, mut frames, mut at) = (None::<Vec<u8>>, Recipe::default(), 0);
    while at < slice.length() {
        let header = slice.read(at, HEADER_BYTES)?;
        let is_animation = header.len() as u64 == HEADER_BYTES
            && (&header[..4], &header[8..16], &header[30..34]) == (b"RIFF", b"WEBPVP8X", b"ANIM");
        let length = header.get(4..8).map_or([0; 4], |length| length.try_into().expect("4 bytes"));
        let end = at + START_BYTES + u64::from(u32::from_le_bytes(length));
        if !is_animation || end < at + HEADER_BYTES || end > slice.length() {
            return Err(Failure::input("the slice has a file that is not a valid animated WebP"));
        }
        frames.add_range(at + HEADER_BYTES..end);
        at = end;
        let merged = merged.get_or_insert_with(|| header.clone());
        if merged[CANVAS] != header[CANVAS] {
            return Err(Failure::input(
                "the segments have different dimensions; write a size, or use webm",
            ));
        }
        // The alpha flag is set if any segment has transparent frames.
        merged[FLAGS] |= header[FLAGS];
    }
    let mut header = merged.ok_or_else(|| Failure::input("the slice has no video segment"))?;
    let length = u32::try_from(HEADER_BYTES - START_BYTES + frames.len()).map_err(|_| {
        Failure::input("a WebP file is limited to 4 GiB; write a smaller size, or use webm")
    })?;
    header[4..8].copy_from_slice(&length.to_le_bytes());
    let mut file = Recipe::default();
    file.add_literal(&header);
    file.append(&frames);
    Ok(file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recipe::Piece;
    use std::io::Cursor;

    fn segment(width: u8, flags: u8, frames: &[u8]) -> Vec<u8> {
        let length = (HEADER_BYTES - START_BYTES) as u8 + frames.len() as u8;
        let start = [b"RIFF", &[length, 0, 0, 0][..], b"WEBPVP8X\x0a\0\0\0", &[flags, 0, 0, 0]];
        let canvas = [width, 0, 0, 7, 0, 0];
        [&start.concat()[..], &canvas, b"ANIM\x06\0\0\0\0\0\0\0\0\0", frames].concat()
    }

    fn merged(slice: &[u8]) -> Result<Recipe, Failure> {
        recipe(&mut Slice::new(Cursor::new(slice)).unwrap())
    }

    #[test]
    fn frames_of_all_segments_are_concatenated() {
        let recipe = merged(&[segment(9, 2, b"one."), segment(9, 18, b"second")].concat()).unwrap();
        let range = |offset, bytes| Piece::Range { offset, bytes };
        let header = segment(9, 18, b"one.second")[..44].to_vec();
        assert_eq!(recipe.pieces(), [Piece::Literal(header), range(44, 4), range(92, 6)]);
    }

    #[test]
    fn truncated_or_mismatched_segments_are_rejected() {
        let whole = segment(9, 2, b"one.");
        for length in 0..whole.len() {
            assert!(merged(&whole[..length]).is_err(), "{length}");
        }
        assert!(merged(&[segment(9, 2, b""), segment(8, 2, b"")].concat()).is_err());
    }
}
