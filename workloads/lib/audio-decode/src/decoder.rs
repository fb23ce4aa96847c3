//! Decodes all streams of an input in order, converted to the format of the longest one.

use crate::block::{Block, frames};
use crate::channels::MONO;
use crate::convert::{Converter, Spec};
use crate::input::Input;
use crate::stream::{BitDepth, StreamDecoder};
use crate::tags::Tags;
use runtime::Failure;

pub struct Decoder<'a> {
    input: &'a Input,
    stream: StreamDecoder<'a>,
    /// Index of the stream after `stream`.
    next_index: usize,
    /// Converts `stream` to `spec`.
    converter: Converter,
    has_samples: bool,
    pub spec: Spec,
    pub depth: BitDepth,
    /// The tags of the file and of its first stream.
    pub tags: Tags,
}

impl<'a> Decoder<'a> {
    pub fn open(input: &'a Input) -> Result<Self, Failure> {
        let streams = &input.streams;
        let longest = (0..streams.len()).rev().max_by_key(|index| streams[*index].bytes.len());
        let stream = StreamDecoder::open(input, &streams[0])?;
        let longest = match longest {
            Some(index @ 1..) => StreamDecoder::open(input, &streams[index]).ok(),
            _ => None,
        };
        let &StreamDecoder { spec, depth, .. } = longest.as_ref().unwrap_or(&stream);
        let converter = Converter::new(stream.spec, spec)?;
        let mut tags = input.tags.clone();
        tags.append(stream.tags.clone());
        Ok(Self { input, stream, next_index: 1, converter, has_samples: false, spec, depth, tags })
    }

    /// Returns the next block, or `None` at the end. An input without any samples is an error.
    pub fn next_block(&mut self) -> Result<Option<Block>, Failure> {
        loop {
            let block = self.stream.next()?;
            let is_stream_end = block.is_none();
            let block = self.converter.apply(block)?;
            let is_end = is_stream_end && !self.open_next()?;
            if frames(&block) > 0 {
                self.has_samples = true;
                return Ok(Some(block));
            }
            match (is_end, self.has_samples) {
                (true, true) => return Ok(None),
                (true, false) => return Err(Failure::Input("the audio has no samples".into())),
                (false, _) => {}
            }
        }
    }

    /// Opens the next decodable stream. Returns whether there is one.
    fn open_next(&mut self) -> Result<bool, Failure> {
        while let Some(stream) = self.input.streams.get(self.next_index) {
            self.next_index += 1;
            match StreamDecoder::open(self.input, stream) {
                Ok(stream) => {
                    self.converter = Converter::new(stream.spec, self.spec)?;
                    self.stream = stream;
                    return Ok(true);
                }
                Err(failure) => {
                    self.input.warn(format!("stream {} was skipped: {failure}", self.next_index));
                }
            }
        }
        Ok(false)
    }
}

/// Decodes a file to mono at a sample rate, as speech models take it. Returns the samples, with
/// full scale at -1 and 1, and the warnings.
pub fn decode_mono(file: Vec<u8>, rate: u32) -> Result<(Vec<f32>, Vec<String>), Failure> {
    let input = Input::scan(file)?;
    let mut decoder = Decoder::open(&input)?;
    let mut converter = Converter::new(decoder.spec, Spec { rate, layout: MONO })?;
    let mut samples = vec![];
    loop {
        let block = decoder.next_block()?;
        let is_end = block.is_none();
        samples.extend(converter.apply(block)?.iter().flatten().map(|sample| *sample as f32));
        if is_end {
            return Ok((samples, input.warnings()));
        }
    }
}
