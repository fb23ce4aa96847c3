//! The standard streams of a run whose output is `changes`.
//!
//! While the guest runs, its output is a *transcript*: one frame for each piece that it writes. A
//! frame is a header and the bytes. The header is a little-endian `u32`: twice their number, plus 1
//! for standard error. So a listener gets both streams in their order. At the end of the run, the
//! transcript becomes [`SeparateStreams`].

use serde::{Deserialize, Serialize};

use crate::digest::Hasher;

pub const HEADER_BYTES: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StandardStream {
    Output = 0,
    Error = 1,
}

impl StandardStream {
    /// Returns the header for so many bytes; `None` if they are too many for one.
    pub(crate) fn header(self, bytes: usize) -> Option<[u8; HEADER_BYTES]> {
        let doubled = u32::try_from(bytes).ok()?.checked_mul(2)?;
        Some((doubled + self as u32).to_le_bytes())
    }

    const fn of_header(header: [u8; HEADER_BYTES]) -> (Self, usize) {
        let number = u32::from_le_bytes(header);
        let stream = if number.is_multiple_of(2) { Self::Output } else { Self::Error };
        (stream, (number / 2) as usize)
    }
}

/// Removes the first frame from a transcript, if that frame is complete.
pub fn take_frame<'a>(transcript: &mut &'a [u8]) -> Option<(StandardStream, &'a [u8])> {
    let (header, rest) = transcript.split_first_chunk()?;
    let (stream, count) = StandardStream::of_header(*header);
    let (bytes, rest) = rest.split_at_checked(count)?;
    *transcript = rest;
    Some((stream, bytes))
}

/// The digests that stand for streams which are too long to keep.
#[derive(Default)]
pub struct LongStreams(pub [Hasher; 2]);

impl LongStreams {
    pub fn add(&mut self, mut transcript: &[u8]) {
        while let Some((stream, bytes)) = take_frame(&mut transcript) {
            self.0[stream as usize].update(bytes);
        }
    }
}

/// The streams as an output has them. Together they are no longer than their transcript.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SeparateStreams {
    pub output: Vec<u8>,
    pub error: Vec<u8>,
    /// A header for each stretch of one stream. Empty unless both streams have bytes.
    pub order: Vec<u8>,
}

impl SeparateStreams {
    pub fn of_transcript(mut transcript: &[u8]) -> Self {
        let mut streams = Self::default();
        while let Some((stream, bytes)) = take_frame(&mut transcript) {
            match stream {
                StandardStream::Output => streams.output.extend_from_slice(bytes),
                StandardStream::Error => streams.error.extend_from_slice(bytes),
            }
            streams.add_stretch(stream, bytes.len());
        }
        if streams.output.is_empty() || streams.error.is_empty() {
            streams.order.clear();
        }
        streams
    }

    fn add_stretch(&mut self, stream: StandardStream, count: usize) {
        if let Some(last) = self.order.last_chunk_mut()
            && let (last_stream, last_count) = StandardStream::of_header(*last)
            && last_stream == stream
            && let Some(joined) = stream.header(last_count + count)
        {
            *last = joined;
        } else {
            self.order.extend(stream.header(count).into_iter().flatten());
        }
    }

    /// Returns all bytes in the order in which the guest wrote them.
    pub fn stretches(&self) -> Vec<(StandardStream, &[u8])> {
        let mut rests = [&self.output[..], &self.error[..]];
        let mut stretches = Vec::new();
        for header in self.order.as_chunks().0 {
            let (stream, count) = StandardStream::of_header(*header);
            let rest = &mut rests[stream as usize];
            stretches.extend(rest.split_off(..count).map(|bytes| (stream, bytes)));
        }
        stretches.extend([StandardStream::Output, StandardStream::Error].into_iter().zip(rests));
        stretches
    }
}
