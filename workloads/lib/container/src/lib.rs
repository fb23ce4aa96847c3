//! Video containers without codecs: demuxers that index the frames of a file, the segment format,
//! and muxers that concatenate segments. Files are described by recipes, and never held in memory.

// Formats that the workloads exchange with each other and with the node.
pub mod recipe;
pub mod segment;
// Demuxers.
pub mod slice;
pub mod movie;
pub mod nal;
mod ebml;
mod matroska;
mod mp4;
// The input of the muxers.
mod encoded_audio;
mod ogg;
mod adts;
mod h264_level;
mod concat;
// Muxers.
mod webm;
mod webp;
mod mp4_muxer;

use concat::Concatenation;
use movie::{Movie, NS_PER_SECOND};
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
/// Bytes that identify the container of a file.
const START_BYTES: u64 = 16;

/// Indexes a video file.
pub fn demux<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Movie, Failure> {
    let start = slice.read(0, START_BYTES)?;
    match () {
        () if start.is_empty() => {
            Err(Failure::input("the file is empty; copy or record the video again"))
        }
        () if matroska::is_matroska(&start) => matroska::read(slice),
        () if mp4::is_mp4(&start) => mp4::read(slice),
        () => Err(Failure::input(
            "unknown video format; MP4, MOV, MKV and WebM are supported, and ffmpeg converts \
             other formats: ffmpeg -i INPUT video.mp4",
        )),
    }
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
