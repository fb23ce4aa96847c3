//! Safe bindings of FFmpeg's demuxers, parsers and decoders. All times are in nanoseconds.

// The C shim, and the values that pass through it.
mod sys;
mod error;
mod packet;
mod track;
// Demuxing.
mod timestamps;
mod demuxer;
mod parser;
pub mod track_file;
// Decoding.
mod decoder;
mod audio;
mod video;
// The choice of tracks.
pub mod select;

pub use audio::{AudioDecoder, AudioFrame};
pub use demuxer::{Damage, Demuxer, Mode};
pub use error::Error;
pub use packet::Packet;
pub use parser::{Field, Parser, PictureHeader};
pub use track::{ColorInfo, Crop, Kind, Parameters, Track};
pub use video::{VideoDecoder, VideoFrame};

pub const NS_PER_SECOND: i64 = 1_000_000_000;
