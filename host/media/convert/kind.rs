//! The workloads that convert files, and the files of each.

use anyhow::bail;
use compute_batch::files::AUDIO_EXTENSIONS;

use compute_slices::job::{AUDIO, IMAGE, IncludedModule, MUX};

pub struct MediaKind {
    pub module: &'static IncludedModule,
    /// The noun for one file, and for several.
    pub noun: &'static str,
    pub plural: &'static str,
    /// Name that the guest gives to a new file if its argument names only a format.
    pub stem: &'static str,
    /// Keys of the new files in `--json`: the standard one, and its released alias.
    pub json_keys: [&'static str; 2],
    /// Extensions of its files in a directory.
    pub extensions: &'static [&'static str],
}

static IMAGES: MediaKind = MediaKind {
    module: &IMAGE,
    noun: "image",
    plural: "images",
    stem: "picture",
    json_keys: ["images", "pictures"],
    extensions: &[
        "jpg", "jpeg", "png", "webp", "gif", "bmp", "qoi", "tif", "tiff", "jfif", "jpe", "heic",
        "heif", "hif", "apng",
    ],
};

static AUDIO_FILES: MediaKind = MediaKind {
    module: &AUDIO,
    noun: "audio file",
    plural: "audio files",
    stem: "sound",
    json_keys: ["audio", "sounds"],
    extensions: AUDIO_EXTENSIONS,
};

static VIDEOS: MediaKind = MediaKind {
    module: &MUX,
    noun: "video",
    plural: "videos",
    stem: "film",
    json_keys: ["videos", "films"],
    extensions: &["mp4", "m4v", "mov", "qt", "mkv", "webm", "3gp", "3g2"],
};

const VIDEO_FORMATS: [&str; 2] = ["webm", "mp4"];
const AUDIO_FORMATS: [&str; 3] = ["wav", "flac", "opus"];
const IMAGE_FORMATS: [&str; 5] = ["jpg", "jpeg", "png", "webp", "avif"];

impl MediaKind {
    /// Returns whether the new files are made of videos, which takes several jobs.
    pub fn is_of_videos(&self) -> bool {
        self.module.name == MUX.name
    }

    /// Returns the kind that writes the formats of all new files.
    pub fn of(to: &[String]) -> anyhow::Result<&'static Self> {
        let is_video = |to: &String| VIDEO_FORMATS.contains(&&*format_of(to));
        // A frame of a video has a time, and an animation has a range.
        let has = |to: &String, key| to.split_whitespace().any(|word| word.starts_with(key));
        let has_range =
            |to| ["from=", "to=", "start=", "length="].into_iter().any(|key| has(to, key));
        let is_frame = |to| has(to, "at=") || format_of(to) == "webp" && has_range(to);
        if to.iter().any(|to| is_video(to) || is_frame(to)) {
            return match to.iter().find(|to| !is_video(to) && !is_frame(to)) {
                None => Ok(&VIDEOS),
                Some(other) => bail!(
                    "`{other}` is not a video format; to extract a frame, add its time, as in \
                     --to 'jpg 640 at=3s', and convert audio with a separate command"
                ),
            };
        }
        let is_audio = |to: &&String| AUDIO_FORMATS.contains(&&*format_of(to));
        let is_known = |to: &&String| is_audio(to) || IMAGE_FORMATS.contains(&&*format_of(to));
        if let Some(to) = to.iter().find(|to| !is_known(to)) {
            bail!(
                "`{to}` names no output format: images become jpg, png, webp or avif, \
                 audio wav, flac or opus, and videos webm or mp4"
            );
        }
        let (audio, images): (Vec<_>, Vec<_>) = to.iter().partition(is_audio);
        match (audio.first(), images.first()) {
            (Some(audio), Some(image)) => bail!(
                "`{audio}` is an audio format and `{image}` is not; convert audio and images with \
                 separate commands"
            ),
            (Some(_), None) => Ok(&AUDIO_FILES),
            _ => Ok(&IMAGES),
        }
    }
}

/// Returns the format of the output that `to` describes, which is also its extension.
pub fn format_of(to: &str) -> String {
    let name = to.split_whitespace().next().unwrap_or_default();
    name.rsplit('.').next().unwrap_or_default().to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_selects_the_converter() {
        let noun_of = |to: &[&str]| {
            let to: Vec<String> = to.iter().map(|to| to.to_string()).collect();
            MediaKind::of(&to).map(|kind| kind.noun).map_err(|error| error.to_string())
        };
        assert_eq!(noun_of(&["webp 800", "small.JPG 40"]), Ok("image"));
        assert_eq!(noun_of(&["OPUS mono 24k", "short.wav length=5"]), Ok("audio file"));
        assert_eq!(noun_of(&["webm 720", "small.MP4 480", "jpg 640 at=3s"]), Ok("video"));
        assert_eq!(noun_of(&["loop.webp 480 to=6s"]), Ok("video"));
        let error = noun_of(&["webm 720", "jpg 640"]).unwrap_err();
        assert!(error.contains("'jpg 640 at=3s'"), "{error}");
        let error = noun_of(&["mp3"]).unwrap_err();
        assert!(error.contains("audio wav, flac or opus"), "{error}");
        let error = noun_of(&["opus", "webp"]).unwrap_err();
        assert!(error.starts_with("`opus` is an audio format and `webp` is not"), "{error}");
    }
}
