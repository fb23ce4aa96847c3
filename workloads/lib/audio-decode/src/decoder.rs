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
    /// The number or the language of the track.
    track: Option<String>,
    /// The format of the last block, and its conversion to `spec`.
    converter: (Spec, Converter),
    /// A block in a new format, which waits until the converter is flushed.
    waiting: Option<(Spec, Block)>,
    has_ended: bool,
    has_samples: bool,
    pub spec: Spec,
    pub depth: BitDepth,
    /// The tags of the file and of its first stream.
    pub tags: Tags,
}

impl<'a> Decoder<'a> {
    /// Opens the track with a number or a language, or else the best one.
    pub fn open(input: &'a Input, track: Option<&str>) -> Result<Self, Failure> {
        let streams = &input.streams;
        let longest = (0..streams.len()).rev().max_by_key(|index| streams[*index].bytes.len());
        let stream = StreamDecoder::open(input, &streams[0], track)?;
        let longest = match longest {
            Some(index @ 1..) => StreamDecoder::open(input, &streams[index], track).ok(),
            _ => None,
        };
        let &StreamDecoder { spec, depth, .. } = longest.as_ref().unwrap_or(&stream);
        let mut tags = input.tags.clone();
        tags.append(stream.tags());
        Ok(Self {
            input,
            next_index: 1,
            track: track.map(str::to_string),
            converter: (stream.spec, Converter::new(stream.spec, spec)?),
            stream,
            waiting: None,
            has_ended: false,
            has_samples: false,
            spec,
            depth,
            tags,
        })
    }

    /// Returns the next block, or `None` at the end. An input without any samples is an error.
    pub fn next_block(&mut self) -> Result<Option<Block>, Failure> {
        while !self.has_ended {
            let block = match self.next_unconverted()? {
                Some((spec, block)) if spec == self.converter.0 => {
                    self.converter.1.apply(Some(block))?
                }
                Some((spec, block)) => {
                    let rest = self.converter.1.apply(None)?;
                    self.converter = (spec, Converter::new(spec, self.spec)?);
                    self.waiting = Some((spec, block));
                    rest
                }
                None => {
                    self.has_ended = true;
                    self.converter.1.apply(None)?
                }
            };
            if frames(&block) > 0 {
                self.has_samples = true;
                return Ok(Some(block));
            }
        }
        if self.has_samples { Ok(None) } else { Err(Failure::input("the audio has no samples")) }
    }

    fn next_unconverted(&mut self) -> Result<Option<(Spec, Block)>, Failure> {
        while self.waiting.is_none() {
            self.waiting = self.stream.next()?;
            if self.waiting.is_none() && !self.open_next() {
                break;
            }
        }
        Ok(self.waiting.take())
    }

    /// Opens the next decodable stream. Returns whether there is one.
    fn open_next(&mut self) -> bool {
        while let Some(stream) = self.input.streams.get(self.next_index) {
            self.next_index += 1;
            match StreamDecoder::open(self.input, stream, self.track.as_deref()) {
                Ok(stream) => {
                    self.stream = stream;
                    return true;
                }
                Err(failure) => {
                    self.input.warn(format!("stream {} was skipped: {failure}", self.next_index));
                }
            }
        }
        false
    }
}

/// Decodes a file to mono at a sample rate, as speech models take it. Returns the samples, with
/// full scale at -1 and 1, and the warnings.
pub fn decode_mono(file: Vec<u8>, rate: u32) -> Result<(Vec<f32>, Vec<String>), Failure> {
    let input = Input::scan(file)?;
    let mut decoder = Decoder::open(&input, None)?;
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
