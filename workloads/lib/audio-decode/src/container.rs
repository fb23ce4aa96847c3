//! The containers whose files can be concatenated, and the extent of a stream in a file.

use std::ffi::CStr;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Container {
    Wav,
    Flac,
    Ogg,
    Mp4,
    Aac,
    Mpeg,
    /// A track file of the workload `mux`.
    Track,
    /// Any other container of FFmpeg.
    Other,
}

impl Container {
    /// Returns the name in messages, before the word "file".
    pub fn name(self) -> &'static str {
        match self {
            Self::Wav => "WAV",
            Self::Flac => "FLAC",
            Self::Ogg => "Ogg",
            Self::Mp4 => "MP4",
            Self::Aac => "AAC",
            Self::Mpeg => "MP3",
            Self::Track | Self::Other => "audio",
        }
    }

    /// Returns the name of FFmpeg's demuxer, or nothing if FFmpeg detects it.
    pub fn demuxer(self) -> &'static CStr {
        match self {
            Self::Wav => c"wav",
            Self::Flac => c"flac",
            Self::Ogg => c"ogg",
            Self::Mp4 => c"mp4",
            Self::Aac => c"aac",
            Self::Mpeg => c"mp3",
            Self::Track | Self::Other => c"",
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
