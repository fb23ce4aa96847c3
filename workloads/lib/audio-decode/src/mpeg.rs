//! Frame scanner for MPEG audio (MP3) and ADTS (AAC). These streams may start and end anywhere, and
//! may have tags or other streams spliced in.

use crate::container::{Container, Extent};

/// Consecutive valid frames that confirm a sync word, which also occurs by chance in other data.
const SYNC_FRAMES: usize = 4;

/// Bitrates in kbit/s: MPEG-1 layer II, MPEG-1 layer III, and MPEG-2 in both layers.
const BITRATES: [[usize; 15]; 3] = [
    [0, 32, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384],
    [0, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320],
    [0, 8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160],
];

/// Number of valid sampling frequency indexes in ADTS.
const AAC_RATES: usize = 13;

pub struct FrameHeader {
    pub container: Container,
    length: usize,
    /// The fields that are constant within a stream: version, layer, sample rate and channels.
    config: [u8; 4],
    /// Number of frames that follow, if this frame is a Xing, Info or VBRI header.
    frame_count: Option<u32>,
}

impl FrameHeader {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let &[0xff, second, third, fourth, fifth, sixth, ..] = bytes else { return None };
        if second & 0xf6 == 0xf0 {
            let length =
                usize::from(fourth & 3) << 11 | usize::from(fifth) << 3 | usize::from(sixth >> 5);
            let is_known = usize::from(third >> 2 & 15) < AAC_RATES && length > 7;
            let config = [second & 8, third & 0xfd, fourth & 0xc0, 0];
            return is_known.then_some(Self {
                container: Container::Aac,
                length,
                config,
                frame_count: None,
            });
        }
        let (version, layer) = (second >> 3 & 3, second >> 1 & 3);
        let rate = [44_100, 48_000, 32_000].get(usize::from(third >> 2 & 3))?;
        // Version 3 is MPEG-1, 2 is MPEG-2 and 0 is MPEG-2.5. Layer 1 is III and 2 is II.
        let (table, rate, slots) = match (second & 0xe0, version, layer) {
            (0xe0, 3, 2) => (0, *rate, 144_000),
            (0xe0, 3, 1) => (1, *rate, 144_000),
            (0xe0, 2, 2) => (2, rate / 2, 144_000),
            (0xe0, 2, 1) => (2, rate / 2, 72_000),
            (0xe0, 0, 1) => (2, rate / 4, 72_000),
            _ => return None,
        };
        let kbps = *BITRATES[table].get(usize::from(third >> 4)).filter(|rate| **rate > 0)?;
        let is_mono = fourth >> 6 == 3;
        let length = slots * kbps / rate + usize::from(third >> 1 & 1);
        let side_info = match (version == 3, is_mono) {
            (true, false) => 32,
            (true, true) | (false, false) => 17,
            (false, true) => 9,
        };
        let at = |offset: usize, magics: &[&[u8]]| {
            bytes.get(offset..offset + 4).is_some_and(|name| layer == 1 && magics.contains(&name))
        };
        let number = |offset: usize| {
            let number = bytes.get(offset..offset + 4)?;
            Some(u32::from_be_bytes(number.try_into().ok()?))
        };
        let frame_count = if at(4 + side_info, &[b"Xing", b"Info"]) {
            // The first flag says whether the frame count is present.
            let has_count = number(8 + side_info).is_some_and(|flags| flags & 1 != 0);
            number(12 + side_info).filter(|_| has_count).or(Some(u32::MAX))
        } else if at(36, &[b"VBRI"]) {
            number(50)
        } else {
            None
        };
        let config = [second & 0x1e, third & 0x0c, u8::from(is_mono), 1];
        Some(Self { container: Container::Mpeg, length, config, frame_count })
    }
}

/// Returns the offset of the first frame in a stream that may start mid-frame.
pub fn find_sync(bytes: &[u8]) -> Option<usize> {
    (0..bytes.len()).find(|at| is_stream(&bytes[*at..]))
}

/// Returns whether `bytes` starts with consecutive frames of one configuration.
fn is_stream(bytes: &[u8]) -> bool {
    let Some(first) = FrameHeader::parse(bytes) else { return false };
    let mut at = first.length;
    for _ in 1..SYNC_FRAMES {
        match FrameHeader::parse(bytes.get(at..).unwrap_or_default()) {
            Some(frame) if frame.config == first.config => at += frame.length,
            // Fewer frames suffice at the end of the file.
            _ => return at == bytes.len(),
        }
    }
    true
}

/// Compacts the frames of one stream in place, dropping whatever lies between them. The next stream
/// starts at a Xing or VBRI header, after the declared frame count, or where the configuration
/// changes.
pub fn extent(bytes: &mut [u8]) -> Extent {
    let (mut at, mut end, mut is_truncated) = (0, 0, false);
    let mut first: Option<FrameHeader> = None;
    let mut remaining = u32::MAX;
    while at < bytes.len() {
        let rest = &bytes[at..];
        let frame = FrameHeader::parse(rest);
        let is_next = |frame: &FrameHeader| {
            let Some(first) = &first else { return false };
            remaining == 0 || frame.frame_count.is_some() || frame.config != first.config
        };
        match frame {
            Some(frame) if is_next(&frame) && is_stream(rest) => break,
            Some(frame) if first.as_ref().is_none_or(|first| first.config == frame.config) => {
                if frame.length > rest.len() {
                    is_truncated = true;
                    at = bytes.len();
                    break;
                }
                bytes.copy_within(at..at + frame.length, end);
                (at, end) = (at + frame.length, end + frame.length);
                remaining = remaining.saturating_sub(1);
                if first.is_none() {
                    remaining = frame.frame_count.unwrap_or(u32::MAX);
                    first = Some(frame);
                }
            }
            _ => at += junk_length(rest),
        }
    }
    Extent { stream: 0..end, next: at, is_truncated }
}

/// Returns the length of a tag, or of the junk before the next frame.
fn junk_length(bytes: &[u8]) -> usize {
    match crate::id3::length(bytes) {
        0 => find_sync(&bytes[1..]).map_or(bytes.len(), |length| length + 1),
        length => length,
    }
}
