//! A common interface of the decoders.

mod av1;
mod h264;
mod hevc;

use crate::reorder::ReorderBuffer;
use crate::vpx::{self, Generation};
use container::segment::{Codec, CodecParams, ColorInfo};
use runtime::Failure;

/// An error means that the frame is corrupt.
type DecodeResult = Result<(), String>;

pub trait Decode {
    /// Decodes frame `number` of the segment, and adds all finished pictures to `out`.
    fn decode(&mut self, number: usize, frame: &[u8], out: &mut ReorderBuffer) -> DecodeResult;

    /// Flushes the pictures that the decoder still holds.
    fn finish(&mut self, _out: &mut ReorderBuffer) {}

    /// Returns whether the decoder tone-maps HDR itself.
    fn is_tone_mapped(&self) -> bool {
        false
    }

    /// Returns the color description of the bitstream.
    fn color(&self) -> ColorInfo {
        ColorInfo::UNSPECIFIED
    }
}

pub fn open(params: &CodecParams) -> Result<Box<dyn Decode>, Failure> {
    let vpx = |generation| {
        let decoder = vpx::Decoder::open(generation).map_err(Failure::input)?;
        Ok(Box::new(decoder) as Box<dyn Decode>)
    };
    match params.codec {
        Codec::H264 => Ok(Box::new(h264::Decoder::open(params)?)),
        Codec::Vp8 => vpx(Generation::Vp8),
        Codec::Vp9 => vpx(Generation::Vp9),
        Codec::Hevc => Ok(Box::new(hevc::Decoder::open(params)?)),
        Codec::Av1 => Ok(Box::new(av1::Decoder::open(params)?)),
    }
}

impl Decode for vpx::Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], out: &mut ReorderBuffer) -> DecodeResult {
        let picture = vpx::Decoder::decode(self, frame);
        out.add(number, picture.as_ref().ok().cloned().flatten());
        picture.map(|_| ())
    }
}
