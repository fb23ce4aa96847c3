//! Decoders: from the frames of a part to pictures.

mod av1;
mod h264;
mod hevc;

use crate::order::Order;
use crate::vpx::{self, Generation};
use film::failure::Failure;
use film::part::{Codec, Coding, Colours};

pub trait Decode {
    /// Decodes a frame, and adds the pictures that are finished. `number` counts the frames of the
    /// part. A message means that the frame is damaged.
    fn decode(&mut self, number: usize, frame: &[u8], order: &mut Order) -> Result<(), String>;

    /// Adds the pictures that are finished without a next frame.
    fn finish(&mut self, _order: &mut Order) {}

    /// Returns whether the decoder has toned down the light of HDR.
    fn has_toned(&self) -> bool {
        false
    }

    /// Returns the colours that the stream itself names.
    fn colours(&self) -> Colours {
        Colours::UNSPECIFIED
    }
}

/// Returns the decoder of a film.
pub fn open(coding: &Coding) -> Result<Box<dyn Decode>, Failure> {
    let vpx = |generation| {
        let decoder = vpx::Decoder::open(generation).map_err(Failure::film)?;
        Ok(Box::new(decoder) as Box<dyn Decode>)
    };
    match coding.codec {
        Codec::H264 => Ok(Box::new(h264::Decoder::open(coding)?)),
        Codec::Vp8 => vpx(Generation::Vp8),
        Codec::Vp9 => vpx(Generation::Vp9),
        Codec::Hevc => Ok(Box::new(hevc::Decoder::open(coding)?)),
        Codec::Av1 => Ok(Box::new(av1::Decoder::open(coding)?)),
    }
}

impl Decode for vpx::Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], order: &mut Order) -> Result<(), String> {
        let picture = vpx::Decoder::decode(self, frame);
        order.add(number, picture.as_ref().ok().cloned().flatten());
        picture.map(|_| ())
    }
}
