//! Films without their codecs: where each frame is, how to cut a film into parts that can be
//! converted alone, and how to join the converted parts. README.md has the steps.

pub mod failure;
pub mod recipe;
pub mod part;
pub mod slice;
pub mod film;
pub mod nal;
mod h264_level;
mod ebml;
mod matroska;
mod mp4;
pub mod request;
pub mod cut;
mod coded_sound;
mod ogg;
mod adts;
pub mod joined;
mod webm;
mod webp;
mod mp4_file;

use failure::Failure;
use film::{Film, NS_PER_SECOND};
use joined::Joined;
use recipe::Recipe;
use request::Container;
use slice::Slice;
use std::io::{Read, Seek};

/// Bytes that tell the form of a file.
const START_BYTES: u64 = 16;

/// Reads the index of a film.
pub fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Film, Failure> {
    let start = slice.read(0, START_BYTES)?;
    match () {
        () if start.is_empty() => {
            Err(Failure::film("the file is empty; copy or record the film again"))
        }
        () if matroska::is_matroska(&start) => matroska::read(slice),
        () if mp4::is_mp4(&start) => mp4::read(slice),
        () => Err(Failure::film(
            "this is no film that can be read; MP4, MOV, MKV and WebM can be, and ffmpeg converts \
            others to them: ffmpeg -i FILM film.mp4",
        )),
    }
}

/// Returns the recipe of one film from converted parts and their sound.
pub fn join<R: Read + Seek>(
    slice: &mut Slice<R>,
    container: Container,
    sound_at: f64,
) -> Result<Recipe, Failure> {
    let sound_at = (sound_at * NS_PER_SECOND as f64).round() as i64;
    match container {
        Container::Webm => Ok(webm::recipe(&Joined::read(slice, sound_at)?)),
        Container::Mp4 => mp4_file::recipe(&Joined::read(slice, sound_at)?, slice),
        Container::Webp => webp::recipe(slice),
    }
}
