//! Finds the end of an MP4 file by its top-level boxes (ISO/IEC 14496-12).

use crate::container::Extent;

/// Returns the boxes up to the next `ftyp`, which starts a concatenated file.
pub fn extent(bytes: &[u8]) -> Extent {
    let mut at = 0_usize;
    while let Some(length) = length(&bytes[at..]) {
        at = at.saturating_add(length);
        if at >= bytes.len() || bytes[at..].get(4..8) == Some(b"ftyp") {
            break;
        }
    }
    let next = at.min(bytes.len());
    Extent { stream: 0..next, next, is_truncated: at > bytes.len() }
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

fn read_u32(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(bytes.get(at..at + 4)?.try_into().ok()?))
}

fn read_u64(bytes: &[u8], at: usize) -> Option<u64> {
    Some(u64::from_be_bytes(bytes.get(at..at + 8)?.try_into().ok()?))
}
