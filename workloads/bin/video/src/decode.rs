//! Decodes a segment to pictures of one size and color description, in presentation order.

mod raw;
mod normalize;
mod output;
mod av1;
mod libavcodec;
mod h264;

use crate::reorder::{ReorderBuffer, TimedPicture};
use container::movie::ALPHA_WARNING;
use container::segment::{Codec, CodecParams, SegmentHeader, SegmentReader};
use container::source::Source;
use normalize::Normalizer;
use output::{Decode, Decoded};
use raw::RawPicture;
use runtime::Failure;
use std::io::Read;

pub struct Pictures<R> {
    segment: SegmentReader<R>,
    decoder: Box<dyn Decode>,
    normalizer: Normalizer,
    reorder: ReorderBuffer,
    /// The number of the next frame in decode order.
    number: usize,
    has_ended: bool,
    /// The first picture, which `open` has decoded.
    first: Option<TimedPicture>,
    shown: usize,
    first_error: Option<String>,
    is_transparent: bool,
}

impl<R: Read> Pictures<R> {
    /// Returns the pictures, and the segment's header with their size, pixel aspect ratio and
    /// colors.
    pub fn open(segment: R) -> Result<(Self, SegmentHeader), Failure> {
        let mut segment = SegmentReader::open(segment)?;
        let mut header = segment.header().clone();
        let first_frame = segment.next_frame()?.map(|(_, bytes)| bytes).unwrap_or_default();
        let (source, probe_frame) = segment.source();
        let name = match header.params.codec {
            Codec::Other => source.parameters.codec.clone(),
            codec => codec.name().into(),
        };
        let undecodable =
            |reason: String| Failure::Input(format!("cannot decode the {name} video: {reason}"));

        let mut normalizer = Normalizer::new(source, header.params.color);
        let probe_frame = if probe_frame.is_empty() { &first_frame } else { probe_frame };
        let probe_params =
            CodecParams { extradata: source.parameters.extradata.clone(), ..header.params.clone() };
        let probe = probe(source, &probe_params, probe_frame);
        let mut decoder = general_decoder(source, &header).map_err(undecodable)?;
        if let Some(probe) = probe {
            if header.params.codec == Codec::H264 && probe.is_8_bit_420() {
                let sps = h264::sps(&probe_params, probe_frame);
                decoder = Box::new(h264::Decoder::new(&header.params, sps, &probe, decoder));
            }
            normalizer.apply(probe);
        }

        let mut pictures = Self {
            reorder: ReorderBuffer::new(&header),
            segment,
            decoder,
            normalizer,
            number: 0,
            has_ended: false,
            first: None,
            shown: 0,
            first_error: None,
            is_transparent: false,
        };
        if !header.frames.is_empty() {
            pictures.decode(Some(&first_frame));
        }
        pictures.first = pictures.next()?;
        let Some(format) = pictures.normalizer.format().filter(|_| pictures.first.is_some()) else {
            return Err(undecodable(pictures.first_error.unwrap_or("it has no picture".into())));
        };
        (header.params.width, header.params.height) = format.size;
        (header.params.pixel_aspect, header.params.color) = (format.pixel_aspect, format.color);
        Ok((pictures, header))
    }

    /// Returns the next picture, or `None` at the end.
    pub fn next(&mut self) -> Result<Option<TimedPicture>, Failure> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        loop {
            let picture = if self.has_ended { self.reorder.flush() } else { self.reorder.next() };
            if picture.is_some() || self.has_ended {
                self.shown += usize::from(picture.is_some());
                return Ok(picture);
            }
            let frame = self.segment.next_frame()?;
            self.decode(frame.as_ref().map(|(_, bytes)| &bytes[..]));
        }
    }

    /// Returns the notes about all that was lost, once all pictures are read.
    pub fn warnings(&self) -> Vec<String> {
        let (lost, all) = (self.reorder.len() - self.shown, self.reorder.len());
        // Other codecs have frames that are only references, or repeat the previous picture.
        let shows_all = matches!(self.segment.header().params.codec, Codec::H264 | Codec::Hevc);
        let damage = match &self.first_error {
            Some(_) if lost == 0 => Some("some frames are corrupt; the damage is concealed".into()),
            Some(error) => {
                Some(format!("{lost} of {all} frames are corrupt and were dropped: {error}"))
            }
            None if lost > 0 && shows_all => {
                Some(format!("{lost} of {all} frames cannot be decoded"))
            }
            None => None,
        };
        damage.into_iter().chain(self.is_transparent.then(|| ALPHA_WARNING.into())).collect()
    }

    /// Decodes the next frame, or flushes the decoder at the end.
    fn decode(&mut self, frame: Option<&[u8]>) {
        let frames = &self.segment.header().frames;
        let mut add = |number: usize, decoded| {
            if !frames.get(number).is_some_and(|frame| frame.is_shown) {
                return;
            }
            match decoded {
                Decoded::Picture(raw) => {
                    self.is_transparent |= raw.is_transparent;
                    self.reorder.add(number, Some(self.normalizer.apply(raw)));
                }
                Decoded::Hidden => self.reorder.add(number, None),
                Decoded::Corrupt(error) => drop(self.first_error.get_or_insert(error)),
            }
        };
        match frame {
            Some(frame) => self.decoder.decode(self.number, frame, &mut add),
            None => self.decoder.finish(&mut add),
        }
        self.number += 1;
        self.has_ended = frame.is_none();
    }
}

/// Opens the decoder that supports all profiles of the codec.
fn general_decoder(source: &Source, header: &SegmentHeader) -> Result<Box<dyn Decode>, String> {
    Ok(match header.params.codec {
        Codec::Av1 => Box::new(av1::Decoder::open(&header.params)?),
        _ => Box::new(libavcodec::Decoder::open(source, header)?),
    })
}

/// Decodes a keyframe by itself.
fn probe(source: &Source, params: &CodecParams, frame: &[u8]) -> Option<RawPicture> {
    let header = SegmentHeader { params: params.clone(), timescale: 1, end: 0, frames: vec![] };
    let (mut decoder, mut found) = (general_decoder(source, &header).ok()?, None);
    let mut add = |_, decoded| {
        if let Decoded::Picture(raw) = decoded {
            found = Some(raw);
        }
    };
    decoder.decode(0, frame, &mut add);
    decoder.finish(&mut add);
    found
}
