//! Sound of the new film, as its converter writes it: where each packet is, and how long.

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SoundCodec {
    Opus,
    Aac,
}

pub struct CodedSound {
    pub codec: SoundCodec,
    /// What a decoder needs first: the header of Opus, or the `AudioSpecificConfig` of AAC.
    pub head: Vec<u8>,
    pub channels: u8,
    /// Samples a second.
    pub rate: u32,
    /// Samples at the beginning that are not played.
    pub delay: u16,
    pub packets: Vec<Packet>,
    /// Samples that are played, with the delay at the beginning.
    pub samples: u64,
}

pub struct Packet {
    /// Places in the file: several, if it is on several pages.
    pub ranges: Vec<Range<usize>>,
    pub samples: u32,
}
