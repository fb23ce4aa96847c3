//! JPEGs without their end, as network cameras send them and as old cards have them.
//!
//! 1. If only the end marker is missing, or something else is in its place, all pixels are there.
//! 2. Of a progressive JPEG, the last scan may be missing if it only refines the others.
//! 3. Else a few of the last pixels may be missing, and become grey.

use super::Samples;
use super::segments::{self, END, Segment};
use crate::unreadable::Unreadable;
use jpeg_decoder::{Error, ImageInfo};

/// A picture is refused if it lacks more than one part of this many: nobody should take it for the
/// whole. A row of blocks may always be missing.
const MISSING_PART: usize = 16;
const BLOCK_ROWS: usize = 16;

/// No code of Huffman begins with so many ones, so whoever reads pixels from these bytes fails.
const NO_CODE: [u8; 16] = [0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0, 0xff, 0];

/// Bytes that are read as pixels, but as others than those of a file that ends. Not each table of
/// codes has a meaning for all of them.
const OTHER_PIXELS: [u8; 4] = [0x55, 0x33, 0x24, 0x11];

/// Reads a JPEG whose last scan has no end marker, and says what is missing. Other faults are
/// `None`.
pub fn read(
    jpeg: &[u8],
    info: &ImageInfo,
    read: impl Fn(&[u8]) -> Result<Samples, Error>,
) -> Option<Result<(Samples, String), Unreadable>> {
    let last = segments::segments(jpeg).filter(Segment::is_scan).last()?;
    if jpeg[last.end..].starts_with(&END) {
        return None;
    }
    let end = without_zeros(jpeg, last.end);
    let until = |end: usize, fill: &[u8]| read(&[&jpeg[..end], fill, &END].concat());
    if let Ok(samples) = until(end, &NO_CODE) {
        let note = "the JPEG picture has no end marker; all its pixels are there";
        return Some(Ok((samples, note.into())));
    }
    // The high half of the last byte of a scan's header says whether it refines earlier ones.
    if last.body.last().is_some_and(|bits| bits >> 4 > 0) {
        let note = "the JPEG picture ends too early; its finest details are missing";
        return Some(
            until(last.at, &[]).map(|samples| (samples, note.into())).map_err(super::explained),
        );
    }
    let missing_max = |rows: u16| (usize::from(rows) / MISSING_PART).max(BLOCK_ROWS);
    // Pixels need less than a byte each.
    let bytes = usize::from(info.width) * missing_max(info.height);
    let other = || OTHER_PIXELS.iter().find_map(|byte| until(end, &vec![*byte; bytes]).ok());
    let Some((mut samples, other)) = until(end, &[]).ok().zip(other()) else {
        return Some(Err(too_short("")));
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
        return Some(Err(too_short(&format!(": of its height, {percent} % are missing"))));
    }
    let note = format!("the JPEG picture ends too early; pixels of its last {percent} % are grey");
    Some(Ok((samples, note)))
}

fn too_short(reason: &str) -> Unreadable {
    Unreadable(format!("the JPEG picture ends too early{reason}; send the whole file"))
}

/// Returns the end of the pixels without zeros behind them. A zero after 0xff belongs to it.
fn without_zeros(jpeg: &[u8], end: usize) -> usize {
    let zeros = jpeg[..end].iter().rev().take_while(|byte| **byte == 0).count();
    let end_of_pixels = end - zeros;
    end_of_pixels + usize::from(zeros > 0 && jpeg[end_of_pixels - 1] == 0xff)
}
