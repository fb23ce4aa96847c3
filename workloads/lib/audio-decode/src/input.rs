//! The input file: one audio stream, or several files that were concatenated byte by byte.

use crate::container::{Container, Extent};
use crate::riff::{self, Wav};
use crate::tags::Tags;
use crate::{au, id3, mp4, mpeg, unsupported};
use runtime::Failure;
use std::cell::RefCell;
use std::ops::Range;

#[derive(Debug)]
pub(crate) struct Stream {
    pub container: Container,
    pub bytes: Range<usize>,
    /// Sample rate of a GSM stream.
    pub rate: u32,
    /// Whether the channel layout that the demuxer reports can be trusted.
    pub has_layout: bool,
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
        au::to_caf(&mut bytes);
        let mut tags = Tags::default();
        tags.add_outer_id3(&bytes);
        let (mut streams, mut warnings) = (vec![], vec![]);
        let mut at = first_offset(&bytes);
        while let Some(container) = detect(&bytes[at..]) {
            let rest = &mut bytes[at..];
            let has_layout = ![Container::Aiff, Container::Caf].contains(&container);
            let mut stream = Stream { container, bytes: at..at, rate: 0, has_layout };
            let mut extent = match container {
                Container::Wav => {
                    let wav = Wav::repair(rest);
                    if let Some((actual, declared)) = wav.truncation() {
                        warnings.push(format!(
                            "the WAV file is truncated: it has {actual:.3} of {declared:.3} seconds"
                        ));
                    }
                    (stream.rate, stream.has_layout) = (wav.rate, wav.has_layout);
                    let mut range = 0..wav.length;
                    if let Some(failure) = unsupported::wav_codec(wav.format) {
                        return Err(failure);
                    }
                    if wav.format == riff::GSM {
                        (stream.container, range) = (Container::Gsm, wav.data);
                    } else if wav.is_mpeg() {
                        stream.container = Container::Mpeg;
                        let frames = mpeg::extent(&mut rest[wav.data.clone()]).stream;
                        range = wav.data.start..wav.data.start + frames.end;
                    }
                    tags.append(wav.tags);
                    Extent { stream: range, next: wav.length, is_truncated: false }
                }
                Container::Aac | Container::Mpeg => mpeg::extent(rest),
                Container::Ogg => ogg_extent(rest),
                Container::Flac => flac_extent(rest),
                Container::Mp4 => mp4::extent(rest),
                _ => Extent { stream: 0..rest.len(), next: rest.len(), is_truncated: false },
            };
            if extent.is_truncated {
                warnings.push(format!(
                    "the {} file is truncated; its last packet is dropped",
                    container.name()
                ));
            }
            stream.bytes = at + extent.stream.start..at + extent.stream.end;
            streams.push(stream);
            extent.next = extent.next.max(1);
            at += extent.next.min(rest.len());
            at += id3::length(&bytes[at..]);
        }
        if streams.is_empty() {
            return Err(unsupported::file_type(&bytes[at..]));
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
        () if at(0, b"FORM") && at(8, b"AIF") => Container::Aiff,
        () if boxes.iter().any(|name| at(4, name)) => Container::Mp4,
        () if at(0, b"caff") => Container::Caf,
        () if at(0, b"\x1a\x45\xdf\xa3") => Container::Matroska,
        () => mpeg::FrameHeader::parse(bytes)?.container,
    })
}

/// Returns the offset of the first stream: after ID3 tags and padding, or at the first whole frame
/// of a stream that starts mid-frame.
fn first_offset(bytes: &[u8]) -> usize {
    let mut at = 0;
    while bytes[at..].starts_with(b"ID3") {
        at += id3::length(&bytes[at..]);
    }
    if at > 0 {
        at += bytes[at..].iter().take_while(|byte| **byte == 0).count();
    }
    let rest = &bytes[at..];
    if detect(rest).is_some() || unsupported::is_known(rest) {
        return at;
    }
    at + mpeg::find_sync(&rest[..rest.len().min(SYNC_SEARCH_BYTES)]).unwrap_or(0)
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

/// Returns the bytes up to the next FLAC header.
fn flac_extent(bytes: &[u8]) -> Extent {
    // The magic, the type of the STREAMINFO block, and its fixed length.
    let is_header = |bytes: &[u8]| bytes.starts_with(b"fLaC") && bytes[5..] == [0, 0, 34];
    let next = bytes[1..].windows(8).position(is_header).map_or(bytes.len(), |next| next + 1);
    Extent { stream: 0..next, next, is_truncated: false }
}
