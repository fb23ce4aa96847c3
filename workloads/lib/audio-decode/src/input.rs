//! The input file: one audio stream, or several files that were concatenated byte by byte.

use crate::container::{Container, Extent};
use crate::riff::Wav;
use crate::tags::Tags;
use crate::{id3, mp4, mpeg, unsupported};
use ffmpeg::{Demuxer, Mode, track_file};
use runtime::Failure;
use std::cell::RefCell;
use std::ops::Range;

#[derive(Debug)]
pub(crate) struct Stream {
    pub container: Container,
    pub bytes: Range<usize>,
}

pub struct Input {
    bytes: Vec<u8>,
    pub(crate) streams: Vec<Stream>,
    pub(crate) tags: Tags,
    warnings: RefCell<Vec<String>>,
}

impl Input {
    /// Finds the streams of a file, and repairs truncated ones in place.
    pub fn scan(mut bytes: Vec<u8>) -> Result<Self, Failure> {
        if unsupported::is_known(&bytes) {
            return Err(unsupported::file_type(&bytes));
        }
        // The streams below lack the ID3 tags around them.
        let (tags, is_other) = match Demuxer::of_bytes(&bytes, c"", Mode::Header) {
            Ok(Some(whole)) => (Tags::read(&whole), !["mp3", "aac"].contains(&&*whole.format())),
            whole => (Tags::default(), whole.is_err()),
        };
        let (mut streams, mut warnings) = (vec![], vec![]);
        let mut at = after_id3(&bytes);
        if !is_other && detect(&bytes[at..]).is_none() {
            // A captured stream starts within a frame.
            let start = &bytes[at..bytes.len().min(at + SYNC_SEARCH_BYTES)];
            at += mpeg::find_sync(start).unwrap_or(0);
        }
        while let Some(container) = detect(&bytes[at..]) {
            let (container, extent) = extent(container, &mut bytes[at..], &mut warnings);
            if extent.is_truncated {
                warnings.push(truncation_warning(container));
            }
            streams.push(Stream {
                container,
                bytes: at + extent.stream.start..at + extent.stream.end,
            });
            at = bytes.len().min(at + extent.next.max(1));
            at += id3::length(&bytes[at..]);
        }
        if streams.is_empty() {
            streams.push(Stream { container: Container::Other, bytes: 0..bytes.len() });
        }
        Ok(Self { bytes, streams, tags, warnings: RefCell::new(warnings) })
    }

    pub(crate) fn bytes(&self, stream: &Stream) -> &[u8] {
        &self.bytes[stream.bytes.clone()]
    }

    /// Records a warning once, although each output decodes the input again.
    pub(crate) fn warn(&self, warning: String) {
        let mut warnings = self.warnings.borrow_mut();
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }

    /// Takes the warnings about audio that was missing or skipped.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.take()
    }
}

pub(crate) fn truncation_warning(container: Container) -> String {
    format!("the {} file is truncated; its last packet is dropped", container.name())
}

/// Returns the container and the extent of the stream in the file at the start of `bytes`.
fn extent(
    container: Container,
    bytes: &mut [u8],
    warnings: &mut Vec<String>,
) -> (Container, Extent) {
    let up_to = |next| Extent { stream: 0..next, next, is_truncated: false };
    let extent = match container {
        Container::Wav => {
            let wav = Wav::repair(bytes);
            warnings.extend(wav.truncation().map(|(actual, declared)| {
                format!("the WAV file is truncated: it has {actual:.3} of {declared:.3} seconds")
            }));
            if wav.is_mpeg() {
                let frames = mpeg::extent(&mut bytes[wav.data.clone()]).stream;
                let stream = wav.data.start..wav.data.start + frames.end;
                return (Container::Mpeg, Extent { stream, ..up_to(wav.length) });
            }
            up_to(wav.length)
        }
        Container::Aac | Container::Mpeg => mpeg::extent(bytes),
        Container::Ogg => ogg_extent(bytes),
        Container::Flac => up_to(flac_length(bytes)),
        Container::Mp4 => mp4::extent(bytes),
        Container::Track | Container::Other => up_to(bytes.len()),
    };
    (container, extent)
}

/// Detects the container by its magic bytes.
fn detect(bytes: &[u8]) -> Option<Container> {
    let at = |offset: usize, magic: &[u8]| {
        bytes.get(offset..).is_some_and(|rest| rest.starts_with(magic))
    };
    let boxes: [&[u8]; 4] = [b"ftyp", b"moov", b"mdat", b"wide"];
    Some(match () {
        () if Wav::is_wav(bytes) => Container::Wav,
        () if at(0, b"fLaC") => Container::Flac,
        () if at(0, b"OggS") => Container::Ogg,
        () if boxes.iter().any(|name| at(4, name)) => Container::Mp4,
        () if at(0, &track_file::MAGIC) => Container::Track,
        () => mpeg::FrameHeader::parse(bytes)?.container,
    })
}

/// Returns the offset after the ID3 tags at the start of a file, and after their padding.
fn after_id3(bytes: &[u8]) -> usize {
    let mut at = 0;
    while bytes[at..].starts_with(b"ID3") {
        at += id3::length(&bytes[at..]);
    }
    if at > 0 {
        at += bytes[at..].iter().take_while(|byte| **byte == 0).count();
    }
    at
}

/// Bytes that are searched for the first frame: one second at the highest MP3 bitrate.
const SYNC_SEARCH_BYTES: usize = 40_000;

/// Returns the pages of one link of a chained Ogg file. Web radio starts a link with each song.
fn ogg_extent(bytes: &[u8]) -> Extent {
    /// Length of a page header without its segment table.
    const HEADER_BYTES: usize = 27;
    const BEGINNING_OF_STREAM: u8 = 2;
    let (mut at, mut has_data) = (0, false);
    while let Some(header) = bytes.get(at..at + HEADER_BYTES) {
        if !header.starts_with(b"OggS") {
            // Resynchronize at the next page, as the demuxer does.
            let next = bytes[at..].windows(4).position(|name| name == b"OggS");
            at = next.map_or(bytes.len(), |next| at + next);
            continue;
        }
        let is_first = header[5] & BEGINNING_OF_STREAM != 0;
        if is_first && has_data {
            return Extent { stream: 0..at, next: at, is_truncated: false };
        }
        has_data |= !is_first;
        let segments = at + HEADER_BYTES..at + HEADER_BYTES + usize::from(header[26]);
        let length = bytes
            .get(segments.clone())
            .map(|lengths| lengths.iter().map(|length| usize::from(*length)).sum::<usize>());
        match length.map(|length| segments.end + length).filter(|end| *end <= bytes.len()) {
            Some(end) => at = end,
            None => return Extent { stream: 0..at, next: bytes.len(), is_truncated: true },
        }
    }
    Extent { stream: 0..at, next: bytes.len(), is_truncated: at < bytes.len() }
}

/// Returns the number of bytes before the next FLAC header.
fn flac_length(bytes: &[u8]) -> usize {
    // The magic, the type of the STREAMINFO block, and its fixed length.
    let is_header = |bytes: &[u8]| bytes.starts_with(b"fLaC") && bytes[5..] == [0, 0, 34];
    bytes[1..].windows(8).position(is_header).map_or(bytes.len(), |next| next + 1)
}
