//! The workloads that convert files, and the files of each.

use anyhow::bail;

use compute_slices::job::{FILM, IncludedModule, MEDIA, SOUND};

pub struct Converter {
    pub module: &'static IncludedModule,
    /// The word for one file. The guest gives this name to a new file if its argument names only a
    /// format.
    pub noun: &'static str,
    pub plural: &'static str,
    /// Endings of its files in a directory.
    pub endings: &'static [&'static str],
}

static PICTURES: Converter = Converter {
    module: &MEDIA,
    noun: "picture",
    plural: "pictures",
    endings: &[
        "jpg", "jpeg", "png", "webp", "gif", "bmp", "qoi", "tif", "tiff", "jfif", "jpe", "heic",
        "heif", "hif", "apng",
    ],
};

pub static SOUNDS: Converter = Converter {
    module: &SOUND,
    noun: "sound",
    plural: "sounds",
    endings: &[
        "wav", "wave", "flac", "mp3", "ogg", "oga", "opus", "m4a", "m4b", "aac", "aif", "aiff",
        "aifc", "caf", "au", "mp2", "mka", "weba",
    ],
};

static FILMS: Converter = Converter {
    module: &FILM,
    noun: "film",
    plural: "films",
    endings: &["mp4", "m4v", "mov", "qt", "mkv", "webm", "3gp", "3g2"],
};

const FILM_FORMATS: [&str; 2] = ["webm", "mp4"];
const SOUND_FORMATS: [&str; 3] = ["wav", "flac", "opus"];
const PICTURE_FORMATS: [&str; 5] = ["jpg", "jpeg", "png", "webp", "avif"];

impl Converter {
    /// Returns whether the new files are made of films, which takes several jobs.
    pub fn is_of_films(&self) -> bool {
        self.module.name == FILM.name
    }

    /// Returns the converter that writes the formats of all new files.
    pub fn of(to: &[String]) -> anyhow::Result<&'static Self> {
        let format = |to: &str| {
            let name = to.split_whitespace().next().unwrap_or_default();
            name.rsplit('.').next().unwrap_or_default().to_lowercase()
        };
        let is_film = |to: &String| FILM_FORMATS.contains(&&*format(to));
        // One picture of a film has a time, and a moving one a range.
        let has = |to: &String, key| to.split_whitespace().any(|word| word.starts_with(key));
        let has_range = |to| has(to, "from=") || has(to, "to=");
        let is_frame = |to| has(to, "at=") || format(to) == "webp" && has_range(to);
        if to.iter().any(|to| is_film(to) || is_frame(to)) {
            return match to.iter().find(|to| !is_film(to) && !is_frame(to)) {
                None => Ok(&FILMS),
                Some(other) => bail!(
                    "`{other}` is no film; for a picture of the film, add its time, as in --to \
                    'jpg 640 at=3s', and convert sounds with another command"
                ),
            };
        }
        let is_sound = |to: &&String| SOUND_FORMATS.contains(&&*format(to));
        let is_known = |to: &&String| is_sound(to) || PICTURE_FORMATS.contains(&&*format(to));
        if let Some(to) = to.iter().find(|to| !is_known(to)) {
            bail!(
                "`{to}` names no format of new files: pictures become jpg, png, webp or avif, \
                sounds wav, flac or opus, and films webm or mp4"
            );
        }
        let (sounds, pictures): (Vec<_>, Vec<_>) = to.iter().partition(is_sound);
        match (sounds.first(), pictures.first()) {
            (Some(sound), Some(picture)) => bail!(
                "`{sound}` is a sound and `{picture}` is none; convert sounds and pictures with a \
                command for each"
            ),
            (Some(_), None) => Ok(&SOUNDS),
            _ => Ok(&PICTURES),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_selects_the_converter() {
        let noun_of = |to: &[&str]| {
            let to: Vec<String> = to.iter().map(|to| to.to_string()).collect();
            Converter::of(&to).map(|converter| converter.noun).map_err(|error| error.to_string())
        };
        assert_eq!(noun_of(&["webp 800", "small.JPG 40"]), Ok("picture"));
        assert_eq!(noun_of(&["OPUS mono 24k", "short.wav length=5"]), Ok("sound"));
        assert_eq!(noun_of(&["webm 720", "small.MP4 480", "jpg 640 at=3s"]), Ok("film"));
        assert_eq!(noun_of(&["loop.webp 480 to=6s"]), Ok("film"));
        let error = noun_of(&["webm 720", "jpg 640"]).unwrap_err();
        assert!(error.contains("'jpg 640 at=3s'"), "{error}");
        let error = noun_of(&["mp3"]).unwrap_err();
        assert!(error.contains("sounds wav, flac or opus"), "{error}");
        let error = noun_of(&["opus", "webp"]).unwrap_err();
        assert!(error.starts_with("`opus` is a sound and `webp` is none"), "{error}");
    }
}
