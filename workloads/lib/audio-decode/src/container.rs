//! The supported containers, and the extent of a stream in a file.

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Container {
    Wav,
    /// GSM 06.10 in a WAV file.
    Gsm,
    Flac,
    Ogg,
    Aiff,
    Mp4,
    Aac,
    Mpeg,
    Caf,
    Matroska,
}

impl Container {
    pub fn name(self) -> &'static str {
        match self {
            Self::Wav | Self::Gsm => "WAV",
            Self::Flac => "FLAC",
            Self::Ogg => "Ogg",
            Self::Aiff => "AIFF",
            Self::Mp4 => "MP4",
            Self::Aac => "AAC",
            Self::Mpeg => "MP3",
            Self::Caf => "CAF",
            Self::Matroska => "Matroska",
        }
    }
}

/// The position of a stream, relative to the bytes that were scanned.
pub struct Extent {
    pub stream: Range<usize>,
    /// Offset at which a concatenated file may start.
    pub next: usize,
    /// Whether the last packet is incomplete.
    pub is_truncated: bool,
}
