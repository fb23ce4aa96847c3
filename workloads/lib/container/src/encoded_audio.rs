//! The packet index of an audio file that the workload `audio` has encoded.

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AudioCodec {
    Opus,
    Aac,
}

pub struct EncodedAudio {
    pub codec: AudioCodec,
    /// The decoder configuration: `OpusHead`, or the `AudioSpecificConfig` of AAC.
    pub config: Vec<u8>,
    pub channels: u8,
    /// Sample rate, in Hz.
    pub rate: u32,
    /// Encoder delay, in samples.
    pub delay: u16,
    pub packets: Vec<Packet>,
    /// Total samples, including the delay but not the padding.
    pub samples: u64,
}

pub struct Packet {
    /// Byte ranges in the file: several if the packet spans Ogg pages.
    pub ranges: Vec<Range<usize>>,
    pub samples: u32,
}
