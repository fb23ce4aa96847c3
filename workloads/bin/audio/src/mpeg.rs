//! MPEG audio (MP3) and ADTS (AAC): streams of packets that begin and end anywhere, with tags,
//! adverts and other files between them.

use crate::recording::{Extent, Form};

/// Packets in a row that are no accident: other bytes look like the beginning of one now and then.
const SURE: usize = 4;

/// Bits a second of MPEG 1 in layer II and III, and of MPEG 2 in both, in kbit/s.
const BITRATES: [[usize; 15]; 3] = [
    [0, 32, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320, 384],
    [0, 32, 40, 48, 56, 64, 80, 96, 112, 128, 160, 192, 224, 256, 320],
    [0, 8, 16, 24, 32, 40, 48, 56, 64, 80, 96, 112, 128, 144, 160],
];

/// Samples a second of AAC, by their index.
const AAC_RATES: usize = 13;

/// The header of a packet.
pub struct Packet {
    pub form: Form,
    length: usize,
    /// What a decoder cannot change: version, layer, rate, and channels.
    shape: [u8; 4],
    /// How many packets follow, if this one has no sound but describes a file: the header of Xing,
    /// LAME or Fraunhofer.
    counted: Option<u32>,
}

impl Packet {
    pub fn of(bytes: &[u8]) -> Option<Self> {
        let &[0xff, second, third, fourth, fifth, sixth, ..] = bytes else { return None };
        if second & 0xf6 == 0xf0 {
            let length =
                usize::from(fourth & 3) << 11 | usize::from(fifth) << 3 | usize::from(sixth >> 5);
            let is_known = usize::from(third >> 2 & 15) < AAC_RATES && length > 7;
            let shape = [second & 8, third & 0xfd, fourth & 0xc0, 0];
            return is_known.then_some(Self { form: Form::Aac, length, shape, counted: None });
        }
        let (version, layer) = (second >> 3 & 3, second >> 1 & 3);
        let rate = [44_100, 48_000, 32_000].get(usize::from(third >> 2 & 3))?;
        // Of versions, 3 is MPEG 1, 2 is MPEG 2, and 0 has half the rates of that. Of layers, 1 is
        // III and 2 is II.
        let (table, rate, slots) = match (second & 0xe0, version, layer) {
            (0xe0, 3, 2) => (0, *rate, 144_000),
            (0xe0, 3, 1) => (1, *rate, 144_000),
            (0xe0, 2, 2) => (2, rate / 2, 144_000),
            (0xe0, 2, 1) => (2, rate / 2, 72_000),
            (0xe0, 0, 1) => (2, rate / 4, 72_000),
            _ => return None,
        };
        let kilobits = *BITRATES[table].get(usize::from(third >> 4)).filter(|rate| **rate > 0)?;
        let is_mono = fourth >> 6 == 3;
        let length = slots * kilobits / rate + usize::from(third >> 1 & 1);
        let side = match (version == 3, is_mono) {
            (true, false) => 32,
            (true, true) | (false, false) => 17,
            (false, true) => 9,
        };
        let at = |offset: usize, names: &[&[u8]]| {
            bytes.get(offset..offset + 4).is_some_and(|name| layer == 1 && names.contains(&name))
        };
        let number = |offset: usize| {
            let number = bytes.get(offset..offset + 4)?;
            Some(u32::from_be_bytes(number.try_into().ok()?))
        };
        let counted = if at(4 + side, &[b"Xing", b"Info"]) {
            // The count is there if the first flag is set.
            let has_count = number(8 + side).is_some_and(|flags| flags & 1 != 0);
            number(12 + side).filter(|_| has_count).or(Some(u32::MAX))
        } else if at(36, &[b"VBRI"]) {
            number(50)
        } else {
            None
        };
        let shape = [second & 0x1e, third & 0x0c, u8::from(is_mono), 1];
        Some(Self { form: Form::Mpeg, length, shape, counted })
    }
}

/// Returns where packets begin in a stream that was cut anywhere.
pub fn search(bytes: &[u8]) -> Option<usize> {
    (0..bytes.len()).find(|at| is_stream(&bytes[*at..]))
}

/// Returns whether several packets of one shape follow each other here.
fn is_stream(bytes: &[u8]) -> bool {
    let Some(first) = Packet::of(bytes) else { return false };
    let mut at = first.length;
    for _ in 1..SURE {
        match Packet::of(bytes.get(at..).unwrap_or_default()) {
            Some(packet) if packet.shape == first.shape => at += packet.length,
            // The last packets of a file have fewer after them.
            _ => return at == bytes.len(),
        }
    }
    true
}

/// Returns the packets up to the next sound, which begins with a header that counts its packets,
/// where such a count ends, or with another rate or other channels. What is between packets is
/// taken out.
pub fn extent(bytes: &mut [u8]) -> Extent {
    let (mut at, mut end, mut is_cut) = (0, 0, false);
    let mut first: Option<Packet> = None;
    let mut left = u32::MAX;
    while at < bytes.len() {
        let rest = &bytes[at..];
        let packet = Packet::of(rest);
        let is_next = |packet: &Packet| {
            let Some(first) = &first else { return false };
            left == 0 || packet.counted.is_some() || packet.shape != first.shape
        };
        match packet {
            Some(packet) if is_next(&packet) && is_stream(rest) => break,
            Some(packet) if first.as_ref().is_none_or(|first| first.shape == packet.shape) => {
                if packet.length > rest.len() {
                    is_cut = true;
                    at = bytes.len();
                    break;
                }
                bytes.copy_within(at..at + packet.length, end);
                (at, end) = (at + packet.length, end + packet.length);
                left = left.saturating_sub(1);
                if first.is_none() {
                    left = packet.counted.unwrap_or(u32::MAX);
                    first = Some(packet);
                }
            }
            _ => at += skipped(rest),
        }
    }
    Extent { sound: 0..end, next: at, is_cut }
}

/// Returns the length of what is no packet: tags, or bytes up to the next packets.
fn skipped(bytes: &[u8]) -> usize {
    match crate::id3::length(bytes) {
        0 => search(&bytes[1..]).map_or(bytes.len(), |length| length + 1),
        length => length,
    }
}
