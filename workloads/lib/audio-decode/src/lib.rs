//! Audio decoding: demuxers, decoders, downmixing and resampling. The crate has no encoder.

// Samples and their conversion.
pub mod block;
pub mod channels;
mod resample;
mod convert;
// Finding the files within an input.
mod id3;
mod tags;
mod unsupported;
mod container;
mod mpeg;
mod riff;
mod mp4;
mod input;
// Decoding of one stream, and of a whole input.
mod timeline;
mod packets;
mod stream;
mod decoder;

pub use convert::{Converter, Spec};
pub use decoder::{Decoder, decode_mono};
pub use input::Input;
pub use stream::{BitDepth, SAMPLE_RATES};
pub use tags::Tags;

/// The sample rate of Opus, whatever its bandwidth.
pub const OPUS_RATE: u32 = 48_000;
