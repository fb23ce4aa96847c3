//! The preamble of a segment that was split from a file. It has what only the decoder needs.
//!
//! A preamble is [`MAGIC`], the length of the rest (u32, little-endian), and a [`Source`] and the
//! field order of its parameters in the postcard format. Version 1 lacks the field order.

use ffmpeg::{Crop, Parameters};
use serde::{Deserialize, Serialize};
use std::io::{self, Read};

/// Magic bytes of a preamble. The last byte is the version of the format.
pub const MAGIC: [u8; 8] = *b"videosr2";
pub(crate) const MAGIC_1: [u8; 8] = *b"videosr1";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The parameters of the track, with the extradata of the probe frame.
    pub parameters: Parameters,
    pub crop: Crop,
    /// The container's pixel aspect ratio, which overrides that of the bitstream.
    pub pixel_aspect: Option<[u32; 2]>,
    /// Size of the probe frame, a keyframe that precedes the frames of each segment of a video. All
    /// frames are converted to its size and colors, so that the outputs can be concatenated.
    pub probe_bytes: u32,
    /// The layout of all bytes after the segment's header.
    pub runs: Vec<Run>,
}

/// A pattern that repeats `count` times: `gap` bytes of the container, then `bytes` of a frame. One
/// run describes many packets of a transport stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub count: u32,
    pub gap: u32,
    pub bytes: u32,
}

/// Skips the gaps of runs. Bytes after the last run have no gaps.
pub(crate) struct Gather<R> {
    input: R,
    runs: std::vec::IntoIter<Run>,
    run: Run,
    /// Bytes before the next gap.
    left: u64,
}

impl<R> Gather<R> {
    pub fn new(input: R, runs: Vec<Run>) -> Self {
        Self { input, runs: runs.into_iter(), run: Run::default(), left: 0 }
    }
}

impl<R: Read> Read for Gather<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.left == 0 {
            if self.run.count == 0 || self.run.bytes == 0 {
                let Some(run) = self.runs.next() else { return self.input.read(buffer) };
                self.run = run;
                continue;
            }
            io::copy(&mut (&mut self.input).take(self.run.gap.into()), &mut io::sink())?;
            self.run.count -= 1;
            self.left = self.run.bytes.into();
        }
        let count = (&mut self.input).take(self.left).read(buffer)?;
        self.left -= count as u64;
        Ok(count)
    }
}
