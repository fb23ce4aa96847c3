//! The workloads that convert files, and the files of each.

use std::path::{Path, PathBuf};

use anyhow::bail;

use compute_files::inputs::AUDIO_EXTENSIONS;
use compute_jobs::job::{AUDIO, BuiltInModule, IMAGE, MUX};
use compute_layout::{MediaConverter, format_of};

pub struct MediaKind {
    pub module: &'static BuiltInModule,
    /// The noun for one file, and for several.
    pub noun: &'static str,
    pub plural: &'static str,
    pub converter: MediaConverter,
    /// Key of the new files in `--json`.
    pub json_key: &'static str,
    /// Extensions of its files in a directory.
    pub extensions: &'static [&'static str],
}

static IMAGES: MediaKind = MediaKind {
    module: &IMAGE,
    noun: "image",
    plural: "images",
    converter: MediaConverter::Image,
    json_key: "images",
    extensions: &[
        "jpg", "jpeg", "png", "webp", "gif", "bmp", "qoi", "tif", "tiff", "jfif", "jpe", "heic",
        "heif", "hif", "apng",
    ],
};

static AUDIO_FILES: MediaKind = MediaKind {
    module: &AUDIO,
    noun: "audio file",
    plural: "audio files",
    converter: MediaConverter::Audio,
    json_key: "audio",
    extensions: AUDIO_EXTENSIONS,
};

pub static VIDEOS: MediaKind = MediaKind {
    module: &MUX,
    noun: "video",
    plural: "videos",
    converter: MediaConverter::Video,
    json_key: "videos",
    extensions: &[
        "mp4", "m4v", "mov", "qt", "mkv", "webm", "3gp", "3g2", "ts", "mts", "m2ts", "mpg", "mpeg",
        "vob", "avi", "flv", "wmv", "asf", "ogv", "mxf", "dv", "gif",
    ],
};

/// The largest video that the workload `audio` reads whole. `mux` extracts from larger ones.
const WHOLE_BYTES_MAX: u64 = 1 << 30;

impl MediaKind {
    /// Returns whether the new files are made of videos, which takes several jobs.
    pub fn is_of_videos(&self) -> bool {
        self.module.name == MUX.name
    }

    /// Returns the kind that makes all new files of `paths`.
    pub fn of(to: &[String], paths: &[PathBuf]) -> anyhow::Result<&'static Self> {
        let is_video = |to: &String| MediaConverter::Video.formats().contains(&&*format_of(to));
        // A frame of a video has a time, and an animation has a range.
        let has = |to: &String, key| to.split_whitespace().any(|word| word.starts_with(key));
        let has_range =
            |to| ["from=", "to=", "start=", "length="].into_iter().any(|key| has(to, key));
        let is_frame = |to| has(to, "at=") || format_of(to) == "webp" && has_range(to);
        let is_audio = |to: &&String| MediaConverter::Audio.formats().contains(&&*format_of(to));
        let is_known = |to: &&String| {
            is_audio(to) || MediaConverter::Image.formats().contains(&&*format_of(to))
        };
        if let Some(to) = to.iter().find(|to| !is_known(to) && !is_video(to)) {
            bail!(
                "`{to}` names no output format: images become jpg, png, webp or avif, \
                 audio wav, flac, opus or aac, and videos webm or mp4"
            );
        }
        let (audio, images): (Vec<_>, Vec<_>) = to.iter().partition(is_audio);
        let are_videos = !paths.is_empty() && paths.iter().all(|path| is_video_file(path));
        let is_large = |path: &PathBuf| path.metadata().is_ok_and(|it| it.len() > WHOLE_BYTES_MAX);
        match (audio.first(), images.first()) {
            _ if to.iter().any(|to| is_video(to) || is_frame(to)) => Ok(&VIDEOS),
            (_, Some(_)) if are_videos => Ok(&VIDEOS),
            _ if are_videos && paths.iter().any(is_large) => Ok(&VIDEOS),
            (Some(audio), Some(image)) => bail!(
                "`{audio}` is an audio format and `{image}` is not; convert audio and images with \
                 separate commands"
            ),
            (Some(_), None) => Ok(&AUDIO_FILES),
            _ => Ok(&IMAGES),
        }
    }
}

/// Returns whether a file has an extension that only videos have.
pub fn is_video_file(path: &Path) -> bool {
    let extension = path.extension().unwrap_or_default().to_string_lossy().to_lowercase();
    let has = |kind: &MediaKind| kind.extensions.contains(&&*extension);
    has(&VIDEOS) && !has(&IMAGES) && !has(&AUDIO_FILES) && !path.is_dir()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_selects_the_converter() {
        let noun_of = |to: &[&str]| {
            let to: Vec<String> = to.iter().map(|to| to.to_string()).collect();
            MediaKind::of(&to, &[]).map(|kind| kind.noun).map_err(|error| error.to_string())
        };
        assert_eq!(noun_of(&["webp 800", "small.JPG 40"]), Ok("image"));
        assert_eq!(noun_of(&["OPUS mono 24k", "short.wav length=5"]), Ok("audio file"));
        assert_eq!(noun_of(&["webm 720", "small.MP4 480", "jpg 640 at=3s"]), Ok("video"));
        assert_eq!(noun_of(&["loop.webp 480 to=6s"]), Ok("video"));
        assert_eq!(noun_of(&["webm 720", "jpg 640", "opus"]), Ok("video"));
        let error = noun_of(&["mp3"]).unwrap_err();
        assert!(error.contains("audio wav, flac, opus or aac"), "{error}");
        let error = noun_of(&["opus", "webp"]).unwrap_err();
        assert!(error.starts_with("`opus` is an audio format and `webp` is not"), "{error}");
    }
}
