//! Truncated JPEGs, as they come from IP cameras and old memory cards.
//!
//! 1. If only the end marker is missing, or something else is in its place, all pixels are present.
//! 2. A progressive JPEG may lack its last scan if that is a refinement scan.
//! 3. Otherwise a few of the last pixels may be missing, and become gray.

use super::Samples;
use super::segments::{self, END, Segment};
use crate::error;
use jpeg_decoder::{Error, ImageInfo};
use runtime::Failure;

/// An image that lacks more than 1/16 of its rows is rejected, so that nobody takes it for
/// complete. One row of blocks may always be missing.
const MISSING_DIVISOR: usize = 16;
const BLOCK_ROWS: usize = 16;

/// No Huffman code starts with this many ones, so a decoder that needs these bytes fails.
const INVALID_CODE: [u8; 16] =
    [0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0];

/// Filler bytes that decode to other pixels than the decoder's own padding does, which reveals the
/// missing pixels. Not every byte is valid with every Huffman table.
const FILLERS: [u8; 4] = [0x55, 0x33, 0x24, 0x11];

/// Decodes a JPEG whose last scan has no end marker, with a note on what is missing. Returns `None`
/// for other defects.
pub fn read(
    jpeg: &[u8],
    info: &ImageInfo,
    read: impl Fn(&[u8]) -> Result<Samples, Error>,
) -> Option<Result<(Samples, String), Failure>> {
    let last = segments::segments(jpeg).filter(Segment::is_scan).last()?;
    if jpeg[last.end..].starts_with(&END) {
        return None;
    }
    let end = without_zeros(jpeg, last.end);
    let until = |end: usize, fill: &[u8]| read(&[&jpeg[..end], fill, &END].concat());
    if let Ok(samples) = until(end, &INVALID_CODE) {
        let note = "the JPEG image has no end marker; all its pixels are present";
        return Some(Ok((samples, note.into())));
    }
    // The high nibble of the last byte of a scan header is nonzero in a refinement scan.
    if last.body.last().is_some_and(|bits| bits >> 4 > 0) {
        let note = "the JPEG image is truncated; its finest details are missing";
        return Some(
            until(last.at, &[]).map(|samples| (samples, note.into())).map_err(super::failure),
        );
    }
    let missing_max = |rows: u16| (usize::from(rows) / MISSING_DIVISOR).max(BLOCK_ROWS);
    // Pixels need less than a byte each.
    let bytes = usize::from(info.width) * missing_max(info.height);
    let other = || FILLERS.iter().find_map(|byte| until(end, &vec![*byte; bytes]).ok());
    let Some((mut samples, other)) = until(end, &[]).ok().zip(other()) else {
        return Some(Err(error::truncated("JPEG")));
    };
    let channels = samples.info.pixel_format.pixel_bytes();
    let row_bytes = usize::from(samples.info.width) * channels;
    let rows = usize::from(samples.info.height);
    let mut first = rows;
    let pixels = samples.bytes.chunks_exact_mut(channels).zip(other.bytes.chunks_exact(channels));
    for (at, (pixel, other)) in pixels.enumerate() {
        if pixel != other {
            first = first.min(at * channels / row_bytes);
            pixel.fill(128);
        }
    }
    let percent = ((rows - first) * 100).div_ceil(rows);
    if rows - first > missing_max(samples.info.height) {
        return Some(Err(Failure::Input(format!(
            "the JPEG image is truncated: {percent} % of its rows are missing; send the whole file"
        ))));
    }
    let note = format!("the JPEG image is truncated; its last {percent} % is filled with gray");
    Some(Ok((samples, note)))
}

/// Returns the end of the scan data without trailing zeros. A zero after 0xff is byte stuffing.
fn without_zeros(jpeg: &[u8], end: usize) -> usize {
    let zeros = jpeg[..end].iter().rev().take_while(|byte| **byte == 0).count();
    let end_of_data = end - zeros;
    end_of_data + usize::from(zeros > 0 && jpeg[end_of_data - 1] == 0xff)
}
