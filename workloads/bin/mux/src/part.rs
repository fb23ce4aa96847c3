//! Parts of a film: some seconds of its picture, from a frame that needs no earlier one. One job
//! converts one part, and writes a part with another codec.
//!
//! A part is [`MAGIC`], the length of its head (u32, little-endian), the [`Head`] in the form of
//! [postcard](https://postcard.jamesmunns.com/wire-format), and the bytes of all frames.

use crate::failure::Failure;
use serde::{Deserialize, Serialize};
use std::io::Read;

/// First bytes of a part. The last one is the version of the format.
pub const MAGIC: [u8; 8] = *b"filmpar1";

/// Longest head. A frame takes some ten bytes in it, so this is enough for a day.
const HEAD_BYTES_MAX: u32 = 64 << 20;

/// Longest frame, so that a damaged head does not ask for all memory.
const FRAME_BYTES_MAX: u32 = 256 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    pub coding: Coding,
    /// Units of all times in a second.
    pub ticks_per_second: u32,
    /// Time at which the last shown frame ends: the first time of the next part.
    pub end: i64,
    /// Frames in the order of decoding.
    pub frames: Vec<Frame>,
}

/// Form of a film's frames, which is the same in all its parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coding {
    pub codec: Codec,
    /// Content of the box `avcC`, `hvcC` or `av1C` of an MP4 file, which has the parameter sets.
    /// Others have none.
    pub parameters: Vec<u8>,
    /// Pixels of the coded picture, before it is turned.
    pub width: u32,
    pub height: u32,
    /// Width and height of a pixel, in relation to each other: 1, 1 for square pixels.
    pub pixel_aspect: [u32; 2],
    /// Orientation of the coded picture, with the numbers of EXIF: 1 is upright, and 6 needs a
    /// quarter turn clockwise.
    pub orientation: u8,
    pub colours: Colours,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Codec {
    /// Its frames are NAL units, each behind its length, as MP4 and Matroska have them.
    H264,
    /// As H.264.
    Hevc,
    Vp8,
    Vp9,
    Av1,
}

impl Codec {
    pub fn name(self) -> &'static str {
        match self {
            Self::H264 => "H.264",
            Self::Hevc => "HEVC",
            Self::Vp8 => "VP8",
            Self::Vp9 => "VP9",
            Self::Av1 => "AV1",
        }
    }
}

/// Colours as the file names them, with the numbers of ITU-T H.273; the frames may name others. 2
/// is unspecified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Colours {
    pub primaries: u8,
    pub transfer: u8,
    pub matrix: u8,
    /// Whether black is 0 and white the largest number.
    pub is_full_range: Option<bool>,
}

impl Colours {
    pub const UNSPECIFIED: Self =
        Self { primaries: 2, transfer: 2, matrix: 2, is_full_range: None };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Frame {
    pub bytes: u32,
    /// Time at which it is shown, from the beginning of the film on.
    pub time: i64,
    pub is_key: bool,
    /// Whether it belongs to the part. Others are decoded because shown frames need them.
    pub is_shown: bool,
}

impl Head {
    /// Returns all bytes before the first frame.
    pub fn to_bytes(&self) -> Vec<u8> {
        let head = postcard::to_allocvec(self).expect("memory is the only limit");
        let length = u32::try_from(head.len()).expect("a part has few frames");
        [&MAGIC[..], &length.to_le_bytes(), &head].concat()
    }

    /// Reads a part up to its first frame. Returns `None` if something else begins here.
    pub fn read(part: &mut impl Read) -> Result<Option<Self>, Failure> {
        let mut start = [0; MAGIC.len() + 4];
        let mut filled = 0;
        while filled < start.len() {
            match part.read(&mut start[filled..]).map_err(unreadable)? {
                0 => return Ok(None),
                more => filled += more,
            }
        }
        let (magic, length) = start.split_at(MAGIC.len());
        if magic != MAGIC {
            return Ok(None);
        }
        let length = u32::from_le_bytes(length.try_into().expect("four bytes"));
        if length > HEAD_BYTES_MAX {
            return Err(Failure::film("the part of a film is damaged: its head is too long"));
        }
        let head = bytes_of(part, length)?;
        let head: Self = postcard::from_bytes(&head)
            .map_err(|error| Failure::film(format!("the part of a film is damaged: {error}")))?;
        if head.ticks_per_second == 0 || head.coding.pixel_aspect.contains(&0) {
            return Err(Failure::film("the part of a film is damaged: a number in it is zero"));
        }
        Ok(Some(head))
    }

    /// Returns the length of all frames.
    pub fn frame_bytes(&self) -> u64 {
        self.frames.iter().map(|frame| u64::from(frame.bytes)).sum()
    }
}

/// Reads a part frame by frame, so that a long one needs little memory.
pub struct PartReader<R> {
    head: Head,
    next: usize,
    input: R,
}

impl<R: Read> PartReader<R> {
    pub fn open(mut input: R) -> Result<Self, Failure> {
        let head = Head::read(&mut input)?.ok_or_else(|| {
            Failure::film("this is no part of a film; `node compute convert` makes the parts")
        })?;
        Ok(Self { head, next: 0, input })
    }

    pub fn head(&self) -> &Head {
        &self.head
    }

    /// Returns the next frame in the order of decoding.
    pub fn next_frame(&mut self) -> Result<Option<(Frame, Vec<u8>)>, Failure> {
        let Some(frame) = self.head.frames.get(self.next).copied() else { return Ok(None) };
        self.next += 1;
        Ok(Some((frame, bytes_of(&mut self.input, frame.bytes)?)))
    }
}

/// Writes a part whose frames come one by one.
pub struct PartWriter {
    head: Head,
    data: Vec<u8>,
}

impl PartWriter {
    /// Begins a part with the times of another.
    pub fn new(coding: Coding, times_of: &Head) -> Self {
        let Head { ticks_per_second, end, .. } = *times_of;
        Self { head: Head { coding, ticks_per_second, end, frames: vec![] }, data: vec![] }
    }

    pub fn coding(&mut self) -> &mut Coding {
        &mut self.head.coding
    }

    /// Adds a frame, in the order of decoding.
    pub fn push(&mut self, frame: &[u8], time: i64, is_key: bool) {
        let bytes = u32::try_from(frame.len()).expect("a frame fits into memory");
        self.head.frames.push(Frame { bytes, time, is_key, is_shown: true });
        self.data.extend(frame);
    }

    pub fn finish(self) -> Vec<u8> {
        let mut part = self.head.to_bytes();
        part.extend(self.data);
        part
    }
}

fn bytes_of(part: &mut impl Read, length: u32) -> Result<Vec<u8>, Failure> {
    let mut bytes = vec![];
    part.take(length.min(FRAME_BYTES_MAX).into()).read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 != u64::from(length) {
        return Err(Failure::film("the part of a film is damaged: it ends too early"));
    }
    Ok(bytes)
}

fn unreadable(error: std::io::Error) -> Failure {
    Failure::film(format!("the part of a film cannot be read: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head() -> Head {
        Head {
            coding: Coding {
                codec: Codec::Vp9,
                parameters: vec![],
                width: 1280,
                height: 720,
                pixel_aspect: [1, 1],
                orientation: 1,
                colours: Colours::UNSPECIFIED,
            },
            ticks_per_second: 600,
            end: 60,
            frames: vec![],
        }
    }

    #[test]
    fn a_part_returns_the_frames_that_were_written() {
        let mut writer = PartWriter::new(head().coding, &head());
        writer.push(b"key", 20, true);
        writer.push(b"other", 40, false);
        let part = writer.finish();
        let mut reader = PartReader::open(&part[..]).unwrap();
        let times: Vec<i64> = reader.head().frames.iter().map(|frame| frame.time).collect();
        assert_eq!((times, reader.head().end), (vec![20, 40], 60));
        assert_eq!(reader.next_frame().unwrap().unwrap().1, b"key");
        assert_eq!(reader.next_frame().unwrap().unwrap().1, b"other");
        assert_eq!(reader.next_frame().unwrap(), None);
    }

    #[test]
    fn the_form_of_a_part_stays() {
        let mut writer = PartWriter::new(head().coding, &head());
        writer.push(b"key", -1, true);
        let expected = b"filmpar1\x15\0\0\0\x03\0\x80\x0a\xd0\x05\x01\x01\x01\x02\x02\x02\0\
            \xd8\x04\x78\x01\x03\x01\x01\x01key";
        assert_eq!(writer.finish(), expected);
    }

    #[test]
    fn a_damaged_part_is_refused_without_a_panic() {
        let mut writer = PartWriter::new(head().coding, &head());
        writer.push(b"a frame of some bytes", 20, true);
        let part = writer.finish();
        for length in 0..part.len() {
            let read = PartReader::open(&part[..length]).and_then(|mut part| part.next_frame());
            assert!(read.is_err(), "{length}");
        }
        for index in 0..part.len() {
            let mut part = part.clone();
            part[index] ^= 0xff;
            let _ = PartReader::open(&part[..]).and_then(|mut part| part.next_frame());
        }
    }
}
