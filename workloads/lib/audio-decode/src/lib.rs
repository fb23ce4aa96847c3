//! Audio decoding: demuxers, decoders, downmixing and resampling. The crate has no encoder.

// Samples and their conversion.
pub mod block;
pub mod channels;
mod resample;
mod convert;
// Containers and tags.
mod id3;
mod tags;
mod unsupported;
mod container;
mod mpeg;
mod riff;
mod au;
mod mp4;
mod input;
// Codecs that Symphonia lacks.
mod aac;
mod gsm;
mod opus;
// Decoding of one stream, and of a whole input.
mod stream;
mod decoder;

pub use convert::{Converter, Spec};
pub use decoder::{Decoder, decode_mono};
pub use input::Input;
pub use opus::RATE as OPUS_RATE;
pub use stream::{BitDepth, SAMPLE_RATES};
pub use tags::{INFO_FIELDS, Tags};
