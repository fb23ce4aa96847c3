//! The segment format: a few seconds of a video track, starting at a keyframe. One job transcodes
//! one segment into another.
//!
//! A segment is [`MAGIC`], the length of its header (u32, little-endian), the [`SegmentHeader`] in
//! the [postcard](https://postcard.jamesmunns.com/wire-format) format, and the bytes of all frames.
//! A segment that was split from a file starts with a [preamble](crate::source).

use crate::source::{self, Gather, Source};
use runtime::Failure;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::Read;

pub use ffmpeg::ColorInfo;

/// Magic bytes of a segment. The last byte is the version of the format.
pub const MAGIC: [u8; 8] = *b"filmpar1";

/// A frame takes about ten bytes of the header, so this is enough for a day of video.
const HEADER_BYTES_MAX: u32 = 64 << 20;

/// Bounds the allocation that a corrupt header can cause.
const FRAME_BYTES_MAX: u32 = 256 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentHeader {
    pub params: CodecParams,
    /// Ticks per second, the unit of all timestamps.
    pub timescale: u32,
    /// End time of the last shown frame, which is the start time of the next segment.
    pub end: i64,
    /// Frames in decode order.
    pub frames: Vec<Frame>,
}

/// The codec parameters of a video track, which are the same in all its segments.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CodecParams {
    pub codec: Codec,
    /// Payload of the MP4 box `avcC`, `hvcC` or `av1C`, with the parameter sets, or FFmpeg's
    /// extradata for a segment with a preamble.
    pub extradata: Vec<u8>,
    /// Coded size in pixels, before rotation.
    pub width: u32,
    pub height: u32,
    /// Pixel aspect ratio, as width and height.
    pub pixel_aspect: [u32; 2],
    /// EXIF orientation: 1 needs no rotation, and 6 needs 90 degrees clockwise.
    pub orientation: u8,
    pub color: ColorInfo,
}

impl CodecParams {
    /// Returns parameters with square pixels, and without extradata, rotation or color information.
    pub fn new(codec: Codec, (width, height): (u32, u32)) -> Self {
        let (extradata, color) = (vec![], ColorInfo::UNSPECIFIED);
        Self { codec, extradata, width, height, pixel_aspect: [1, 1], orientation: 1, color }
    }

    /// Returns the preamble of a segment that has none.
    fn source(&self) -> Source {
        let parameters = ffmpeg::Parameters {
            codec: self.codec.ffmpeg_name().into(),
            extradata: self.extradata.clone(),
            size: [self.width, self.height],
            ..Default::default()
        };
        Source { parameters, pixel_aspect: Some(self.pixel_aspect), ..Source::default() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Codec {
    /// Frames consist of NAL units, which are length-prefixed if the extradata is a configuration
    /// record.
    H264,
    /// Frames are stored like those of H.264.
    Hevc,
    Vp8,
    Vp9,
    Av1,
    /// A codec that is only decoded. The preamble names it.
    Other,
}

impl Codec {
    /// FFmpeg's names, in the order of the variants.
    const FFMPEG_NAMES: [(&str, Self); 5] = [
        ("h264", Self::H264),
        ("hevc", Self::Hevc),
        ("vp8", Self::Vp8),
        ("vp9", Self::Vp9),
        ("av1", Self::Av1),
    ];

    /// Returns the codec with FFmpeg's name.
    pub fn named(name: &str) -> Self {
        runtime::value::choice(name, &Self::FFMPEG_NAMES).unwrap_or(Self::Other)
    }

    pub fn ffmpeg_name(self) -> &'static str {
        Self::FFMPEG_NAMES.get(self as usize).map_or("unknown", |(name, _)| name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::H264 => "H.264",
            Self::Hevc => "HEVC",
            Self::Vp8 => "VP8",
            Self::Vp9 => "VP9",
            Self::Av1 => "AV1",
            Self::Other => "this codec",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    pub bytes: u32,
    /// Presentation time, from the start of the video.
    pub time: i64,
    pub is_keyframe: bool,
    /// Whether the frame is part of the output. Other frames are decoded only as references.
    pub is_shown: bool,
}

impl SegmentHeader {
    /// Serializes all bytes before the first frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        block(MAGIC, self)
    }

    /// Serializes a preamble and the header.
    pub(crate) fn to_bytes_after(&self, source: &Source) -> Vec<u8> {
        let preamble = block(source::MAGIC, &(source, source.parameters.field_order));
        [preamble, self.to_bytes()].concat()
    }

    /// Reads a segment up to its first frame. Returns `None` if the magic bytes are missing.
    pub fn read(segment: &mut impl Read) -> Result<Option<Self>, Failure> {
        if read_magic(segment)? != MAGIC {
            return Ok(None);
        }
        let header: Self = read_block(segment)?;
        if header.timescale == 0 || header.params.pixel_aspect.contains(&0) {
            return Err(Failure::input(
                "the segment is corrupt: its timescale or pixel aspect ratio is zero",
            ));
        }
        Ok(Some(header))
    }

    /// Returns the total size of the frames.
    pub fn frame_bytes(&self) -> u64 {
        self.frames.iter().map(|frame| u64::from(frame.bytes)).sum()
    }
}

/// Reads a segment frame by frame, so that a long one needs little memory.
pub struct SegmentReader<R> {
    header: SegmentHeader,
    next: usize,
    input: Gather<R>,
    source: Source,
    probe: Vec<u8>,
}

impl<R: Read> SegmentReader<R> {
    pub fn open(mut input: R) -> Result<Self, Failure> {
        let mut magic = read_magic(&mut input)?;
        let source = read_preamble(&magic, &mut input)?;
        if source.is_some() {
            magic = read_magic(&mut input)?;
        }
        let header =
            SegmentHeader::read(&mut (&magic[..]).chain(&mut input))?.ok_or_else(|| {
                Failure::input(
                    "this is not a video segment; `node compute convert` splits a video into them",
                )
            })?;
        let mut source = source.unwrap_or_else(|| header.params.source());
        let mut input = Gather::new(input, std::mem::take(&mut source.runs));
        let probe = read_bytes(&mut input, source.probe_bytes)?;
        Ok(Self { header, next: 0, input, source, probe })
    }

    /// Returns the preamble, or what the header implies, and the probe frame, which may be empty.
    pub fn source(&self) -> (&Source, &[u8]) {
        (&self.source, &self.probe)
    }

    pub fn header(&self) -> &SegmentHeader {
        &self.header
    }

    /// Returns the next frame in decode order.
    pub fn next_frame(&mut self) -> Result<Option<(Frame, Vec<u8>)>, Failure> {
        let Some(frame) = self.header.frames.get(self.next).copied() else { return Ok(None) };
        self.next += 1;
        Ok(Some((frame, read_bytes(&mut self.input, frame.bytes)?)))
    }
}

/// Writes a segment frame by frame.
pub struct SegmentWriter {
    header: SegmentHeader,
    data: Vec<u8>,
}

impl SegmentWriter {
    /// Starts a segment with the timescale and end time of `source`.
    pub fn new(params: CodecParams, source: &SegmentHeader) -> Self {
        let SegmentHeader { timescale, end, .. } = *source;
        Self { header: SegmentHeader { params, timescale, end, frames: vec![] }, data: vec![] }
    }

    pub fn params(&mut self) -> &mut CodecParams {
        &mut self.header.params
    }

    /// Appends a frame, in decode order.
    pub fn push(&mut self, frame: &[u8], time: i64, is_keyframe: bool) {
        let bytes = u32::try_from(frame.len()).expect("a frame fits into memory");
        self.header.frames.push(Frame { bytes, time, is_keyframe, is_shown: true });
        self.data.extend(frame);
    }

    pub fn finish(self) -> Vec<u8> {
        let mut segment = self.header.to_bytes();
        segment.extend(self.data);
        segment
    }
}

/// Serializes magic bytes, the length of a value, and the value.
fn block(magic: [u8; 8], value: &impl Serialize) -> Vec<u8> {
    let value = postcard::to_allocvec(value).expect("memory is the only limit");
    let length = u32::try_from(value.len()).expect("a segment has few frames");
    [&magic[..], &length.to_le_bytes(), &value].concat()
}

/// Reads the magic bytes of a block, or fewer at the end.
fn read_magic(segment: &mut impl Read) -> Result<Vec<u8>, Failure> {
    let mut magic = vec![];
    segment.take(MAGIC.len() as u64).read_to_end(&mut magic).map_err(unreadable)?;
    Ok(magic)
}

/// Reads a preamble, if the magic bytes are those of one.
fn read_preamble(magic: &[u8], segment: &mut impl Read) -> Result<Option<Source>, Failure> {
    if magic != source::MAGIC {
        return (magic == source::MAGIC_1).then(|| read_block(segment)).transpose();
    }
    let (mut source, field_order): (Source, u32) = read_block(segment)?;
    source.parameters.field_order = field_order;
    Ok(Some(source))
}

/// Reads a block after its magic bytes.
fn read_block<T: DeserializeOwned>(segment: &mut impl Read) -> Result<T, Failure> {
    let length = u32::from_le_bytes(read_bytes(segment, 4)?.try_into().expect("four bytes"));
    if length > HEADER_BYTES_MAX {
        return Err(Failure::input("the segment is corrupt: its header is too long"));
    }
    postcard::from_bytes(&read_bytes(segment, length)?)
        .map_err(|error| Failure::input(format!("the segment is corrupt: {error}")))
}

fn read_bytes(segment: &mut impl Read, length: u32) -> Result<Vec<u8>, Failure> {
    let mut bytes = vec![];
    segment.take(length.min(FRAME_BYTES_MAX).into()).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 != u64::from(length) {
        return Err(Failure::input("the segment is truncated"));
    }
    Ok(bytes)
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::input(format!("cannot read the segment: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> SegmentHeader {
        SegmentHeader {
            params: CodecParams::new(Codec::Vp9, (1280, 720)),
            timescale: 600,
            end: 60,
            frames: vec![],
        }
    }

    #[test]
    fn a_segment_returns_the_frames_that_were_written() {
        let mut writer = SegmentWriter::new(header().params, &header());
        writer.push(b"key", 20, true);
        writer.push(b"other", 40, false);
        let segment = writer.finish();
        let mut reader = SegmentReader::open(&segment[..]).unwrap();
        let times: Vec<i64> = reader.header().frames.iter().map(|frame| frame.time).collect();
        assert_eq!((times, reader.header().end), (vec![20, 40], 60));
        assert_eq!(reader.next_frame().unwrap().unwrap().1, b"key");
        assert_eq!(reader.next_frame().unwrap().unwrap().1, b"other");
        assert_eq!(reader.next_frame().unwrap(), None);
    }

    #[test]
    fn the_segment_format_is_stable() {
        let mut writer = SegmentWriter::new(header().params, &header());
        writer.push(b"key", -1, true);
        let expected = b"filmpar1\x15\0\0\0\x03\0\x80\x0a\xd0\x05\x01\x01\x01\x02\x02\x02\0\
            \xd8\x04\x78\x01\x03\x01\x01\x01key";
        assert_eq!(writer.finish(), expected);
    }

    #[test]
    fn a_corrupt_segment_is_rejected_without_a_panic() {
        let mut writer = SegmentWriter::new(header().params, &header());
        writer.push(b"a frame of some bytes", 20, true);
        let segment = writer.finish();
        for length in 0..segment.len() {
            let read = SegmentReader::open(&segment[..length])
                .and_then(|mut segment| segment.next_frame());
            assert!(read.is_err(), "{length}");
        }
        for index in 0..segment.len() {
            let mut segment = segment.clone();
            segment[index] ^= 0xff;
            let _ = SegmentReader::open(&segment[..]).and_then(|mut segment| segment.next_frame());
        }
    }
}
