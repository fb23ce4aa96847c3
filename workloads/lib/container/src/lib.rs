//! Video containers without codecs: an index of the frames of a file, the segment format, and
//! muxers that concatenate segments. Files are described by recipes, and never held in memory.

// Formats that the workloads exchange with each other and with the node.
pub mod recipe;
pub mod source;
pub mod segment;
// Demuxing.
pub mod slice;
mod locate;
pub mod store;
pub mod movie;
pub mod nal;
mod demux;
// The input of the muxers.
mod encoded_audio;
mod ogg;
mod adts;
mod h264_level;
mod concat;
// Muxers.
mod ebml;
mod webm;
mod webp;
mod mp4_muxer;

pub use demux::{Selection, demux};

use concat::Concatenation;
use movie::NS_PER_SECOND;
use recipe::Recipe;
use runtime::Failure;
use slice::Slice;
use std::io::{Read, Seek};

/// The containers that can be written.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Container {
    Webm,
    Mp4,
    /// An animation without audio.
    Webp,
}

/// Returns the recipe of one file from transcoded segments and their audio, which starts at
/// `audio_start` seconds.
pub fn mux<R: Read + Seek>(
    slice: &mut Slice<R>,
    container: Container,
    audio_start: f64,
) -> Result<Recipe, Failure> {
    let start_ns = (audio_start * NS_PER_SECOND as f64).round() as i64;
    match container {
        Container::Webm => Ok(webm::recipe(&Concatenation::read(slice, start_ns)?)),
        Container::Mp4 => mp4_muxer::recipe(&Concatenation::read(slice, start_ns)?, slice),
        Container::Webp => webp::recipe(slice),
    }
}
