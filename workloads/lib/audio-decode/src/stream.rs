//! Decodes one stream, packet by packet.

use crate::block::{Block, frames};
use crate::channels::DEFAULT_LAYOUTS;
use crate::container::Container;
use crate::convert::Spec;
use crate::input::{Input, Stream};
use crate::packets::Packets;
use crate::tags::Tags;
use crate::timeline::{TOLERANCE_NS, Timeline};
use ffmpeg::{AudioDecoder, AudioFrame, Error, NS_PER_SECOND};
use runtime::Failure;
use std::ops::RangeInclusive;

/// Supported sample rates, in Hz. Only corrupt headers have others.
pub const SAMPLE_RATES: RangeInclusive<u32> = 1_000..=768_000;

/// The most frames of padding that an encoder appends. They are held back until the end.
const PADDING_FRAMES_MAX: usize = 4_096;

/// The tolerance for WMA, whose timestamps are off by up to two frames.
const WMA_TOLERANCE_NS: i64 = NS_PER_SECOND / 4;

/// A shorter overlap is the encoder delay at a joint, and needs no warning.
const OVERLAP_NS_MAX: i64 = NS_PER_SECOND / 10;

/// The sample format of a file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum BitDepth {
    /// 8, 16, 24 or 32 bits.
    Integer(u32),
    /// 32 bits.
    Float,
}

impl BitDepth {
    /// Lossy codecs have no bit depth, and count as 16 bits.
    const LOSSY: Self = Self::Integer(16);
}

/// The decoder of one stream.
pub struct StreamDecoder<'a> {
    input: &'a Input,
    container: Container,
    packets: Packets<'a>,
    decoder: AudioDecoder,
    timeline: Timeline,
    has_ended: bool,
    /// Whether corruption is an error, as in a finalized lossless file. Otherwise corrupt packets
    /// become silence with a warning, as in players.
    is_strict: bool,
    packets_read: u64,
    packets_corrupt: u64,
    first_error: Option<Error>,
    decoded: u64,
    /// The format of the first block.
    pub spec: Spec,
    pub depth: BitDepth,
}

impl<'a> StreamDecoder<'a> {
    pub fn open(
        input: &'a Input,
        stream: &'a Stream,
        track: Option<&str>,
    ) -> Result<Self, Failure> {
        let (packets, container) = (Packets::open(input, stream, track)?, stream.container);
        let parameters = &packets.parameters;
        let decoder = AudioDecoder::open(parameters).map_err(|error| corrupt(container, &error))?;
        let is_wma = parameters.codec.starts_with("wma");
        let tolerance = if is_wma { WMA_TOLERANCE_NS } else { TOLERANCE_NS };
        // An interrupted recorder leaves the length unset. The audio of a video is never rejected.
        let is_strict =
            ["flac", "alac"].contains(&&*parameters.codec) && packets.duration.is_some();
        let layout = DEFAULT_LAYOUTS[(parameters.channels as usize).clamp(1, 8) - 1];
        let mut stream = Self {
            input,
            container,
            decoder,
            timeline: Timeline::new(packets.start, tolerance),
            has_ended: false,
            is_strict,
            packets_read: 0,
            packets_corrupt: 0,
            first_error: None,
            decoded: 0,
            spec: Spec { rate: parameters.rate, layout },
            depth: BitDepth::LOSSY,
            packets,
        };
        // The first frame overrides the container's header, which may be wrong about AAC.
        while stream.decoded == 0 && !stream.has_ended {
            stream.decode_packet()?;
        }
        if stream.decoded == 0 {
            return Err(Failure::input("the audio has no samples"));
        }
        Ok(stream)
    }

    pub fn tags(&self) -> Tags {
        self.packets.tags.clone()
    }

    /// Decodes the next block. Returns `None` at the end.
    pub fn next(&mut self) -> Result<Option<(Spec, Block)>, Failure> {
        while !self.has_ended {
            match self.timeline.pop(PADDING_FRAMES_MAX) {
                Some(block) => return Ok(Some(block)),
                None => self.decode_packet()?,
            }
        }
        Ok(self.timeline.pop(0))
    }

    /// Adds the frames of the next packet to the timeline.
    fn decode_packet(&mut self) -> Result<(), Failure> {
        let packet = self.packets.next()?;
        self.has_ended = packet.is_none();
        let mut error = self.decoder.send(packet).err();
        while error.is_none() {
            match self.decoder.receive() {
                Ok(Some(frame)) => self.add(frame)?,
                Ok(None) => break,
                Err(found) => error = Some(found),
            }
        }
        if self.has_ended {
            return self.finish();
        }
        // Only the last packet of a strict stream may fail, because that means truncation.
        if let Some(error) = self.first_error.as_ref().filter(|_| self.is_strict) {
            return Err(corrupt(self.container, error));
        }
        self.packets_read += 1;
        self.packets_corrupt += u64::from(error.is_some());
        self.first_error = self.first_error.take().or(error);
        Ok(())
    }

    fn add(&mut self, frame: AudioFrame) -> Result<(), Failure> {
        let (name, parameters) = (self.container.name(), &self.packets.parameters);
        let AudioFrame { pts, rate, channels, speakers, bits } = frame;
        if !SAMPLE_RATES.contains(&rate) {
            let (min, max) = SAMPLE_RATES.into_inner();
            return Err(Failure::Input(format!(
                "the {name} file has a sample rate of {rate} Hz; {min} to {max} Hz are supported"
            )));
        }
        // PCM has no layout of its own, and the container overrides that of FLAC.
        let is_declared = parameters.speakers.len() == channels.len()
            && (speakers.is_empty() || parameters.codec == "flac");
        let speakers = if is_declared { &parameters.speakers } else { &speakers };
        let (layout, block) = in_wav_order(speakers, channels).ok_or_else(|| {
            Failure::Input(format!(
                "the {name} file has no channels or more than eight; downmix it first"
            ))
        })?;
        let spec = Spec { rate, layout };
        if self.decoded == 0 {
            self.spec = spec;
            self.depth = match bits {
                _ if !parameters.is_lossless => BitDepth::LOSSY,
                Some(bits) => BitDepth::Integer(bits.next_multiple_of(8)),
                None => BitDepth::Float,
            };
        }
        self.decoded += frames(&block) as u64;
        self.timeline.push(pts, spec, block);
        Ok(())
    }

    /// Checks that a lossless stream was complete, and that most of any other stream was decoded.
    /// Removes the padding.
    fn finish(&mut self) -> Result<(), Failure> {
        let (name, seconds) = (self.container.name(), self.spec.seconds(self.decoded));
        let is_truncated = self.packets.report_damage();
        let declared = self.packets.duration.unwrap_or(0) as f64 / NS_PER_SECOND as f64;
        let is_short =
            self.container == Container::Flac && declared > seconds + self.spec.seconds(1) / 2.0;
        if self.is_strict && (is_short || is_truncated || self.packets_corrupt > 0) {
            return Err(Failure::Input(format!(
                "the {name} file is truncated or corrupt: it has {seconds:.3} of {declared:.3} \
                 seconds; send the whole file"
            )));
        }
        let (all, skipped) = (self.packets_read, self.packets_corrupt);
        match &self.first_error {
            Some(error) if skipped * 2 > all => return Err(corrupt(self.container, error)),
            Some(_) => self.input.warn(format!(
                "the {name} file is corrupt: {skipped} of {all} packets were skipped"
            )),
            None => {}
        }
        if self.timeline.overlap_ns > OVERLAP_NS_MAX {
            self.input.warn(format!("packets of the {name} file overlap; the overlap is dropped"));
        }
        let played = self.packets.played_frames(self.spec.rate).unwrap_or(u64::MAX);
        let padding = self.timeline.position().saturating_sub(played);
        if padding <= PADDING_FRAMES_MAX as u64 {
            self.timeline.drop_last(padding as usize);
        }
        Ok(())
    }
}

/// Returns the layout of channels at these speaker positions, and sorts the channels by position.
fn in_wav_order(speakers: &[u8], channels: Block) -> Option<(u32, Block)> {
    let default = *DEFAULT_LAYOUTS.get(channels.len().checked_sub(1)?)?;
    let layout = speakers.iter().fold(0_u32, |all, bit| all | 1_u32.unbounded_shl((*bit).into()));
    if channels.len() <= 2 || layout.count_ones() as usize != channels.len() {
        return Some((default, channels));
    }
    let mut positioned: Vec<_> = speakers.iter().zip(channels).collect();
    positioned.sort_by_key(|(speaker, _)| **speaker);
    Some((layout, positioned.into_iter().map(|(_, channel)| channel).collect()))
}

fn corrupt(container: Container, error: &Error) -> Failure {
    Failure::Input(format!("the {} file is corrupt: {error}", container.name()))
}
