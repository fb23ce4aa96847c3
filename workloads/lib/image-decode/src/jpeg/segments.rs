//! The structure of a JPEG: marker segments, and scans with entropy-coded data.

pub const END: [u8; 2] = [0xff, 0xd9];

const START_OF_SCAN: u8 = 0xda;

/// A segment, or a scan with its data.
pub struct Segment<'a> {
    pub marker: u8,
    /// Offset of the marker.
    pub at: usize,
    /// The segment's own bytes, without marker and length.
    pub body: &'a [u8],
    /// Where the next marker is, or the end of the file.
    pub end: usize,
}

impl Segment<'_> {
    pub fn is_scan(&self) -> bool {
        self.marker == START_OF_SCAN
    }
}

/// Iterates over the segments after the start marker, up to the end marker or the first invalid
/// byte.
pub fn segments(jpeg: &[u8]) -> impl Iterator<Item = Segment<'_>> {
    let mut at = 2;
    std::iter::from_fn(move || {
        while jpeg.get(at..at + 2)? == [0xff, 0xff] {
            at += 1;
        }
        let marker = jpeg[at + 1];
        // Markers of tables, frames, scans, applications and comments have a length.
        if jpeg[at] != 0xff || !matches!(marker, 0xc0..=0xcf | 0xda..=0xfe) {
            return None;
        }
        let length = jpeg.get(at + 2..at + 4)?;
        let start = at;
        at += 2 + usize::from(u16::from_be_bytes([length[0], length[1]])).max(2);
        let body = jpeg.get(start + 4..at)?;
        if marker == START_OF_SCAN {
            at = end_of_scan(jpeg, at);
        }
        Some(Segment { marker, at: start, body, end: at })
    })
}

/// Returns the offset of the first marker after the entropy-coded data.
fn end_of_scan(jpeg: &[u8], start: usize) -> usize {
    let is_end = |pair: &[u8]| pair[0] == 0xff && !matches!(pair[1], 0 | 0xd0..=0xd7 | 0xff);
    let rest = jpeg.get(start..).unwrap_or_default();
    rest.windows(2).position(is_end).map_or(jpeg.len(), |at| start + at)
}

/// Returns the length of a JPEG that has a scan, including its end marker.
pub fn end(jpeg: &[u8]) -> Option<usize> {
    let end = segments(jpeg).filter(Segment::is_scan).last()?.end;
    Some(if jpeg[end..].starts_with(&END) { end + 2 } else { end })
}
