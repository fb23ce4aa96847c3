//! Tags (title, artist and so on), normalized to Vorbis comment fields whatever the container.

use ffmpeg::{Demuxer, Kind};

/// Keys of FFmpeg and of WAV files that differ from their Vorbis comment fields.
const RENAMED: [(&str, &str); 3] =
    [("ALBUM_ARTIST", "ALBUMARTIST"), ("ENCODED_BY", "ENCODER"), ("IMUS", "COMPOSER")];

/// Keys whose value is a number, or a number and a total, such as `3/12`.
const COUNTED: [&str; 2] = ["TRACK", "DISC"];

/// Prefixes of the keys under which FFmpeg reports headers and binary data.
const NO_TAGS: [&str; 5] =
    ["MAJOR_BRAND", "MINOR_VERSION", "COMPATIBLE_BRANDS", "CREATION_TIME", "ID3V2_PRIV"];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tags(Vec<(String, String)>);

impl Tags {
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(field, value)| (&**field, &**value))
    }

    pub(crate) fn read(demuxer: &Demuxer) -> Self {
        // In Ogg, the tags belong to a track.
        let track = demuxer.tracks().iter().find(|track| track.kind == Kind::Audio);
        let found = demuxer.tags(track.filter(|_| demuxer.format() == "ogg"));
        Self(found.iter().flat_map(|(key, value)| fields(key, value.trim())).collect())
    }

    /// Adds the fields that are not set yet.
    pub(crate) fn append(&mut self, mut other: Self) {
        other.retain(|field| self.iter().all(|(known, _)| known != field));
        self.0.extend(other.0);
    }

    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.0.retain(|(field, _)| keep(field));
    }
}

/// Converts a tag of FFmpeg to fields and their values.
fn fields(key: &str, value: &str) -> Vec<(String, String)> {
    let key = key.to_ascii_uppercase();
    let mut fields = match RENAMED.iter().find(|(name, _)| *name == key) {
        Some((_, field)) => vec![(field.to_string(), value)],
        None if COUNTED.contains(&&*key) => {
            let (number, total) = value.split_once('/').unwrap_or((value, ""));
            vec![(format!("{key}NUMBER"), number), (format!("{key}TOTAL"), total)]
        }
        // ID3 appends the language.
        None if key.starts_with("LYRICS-") => vec![("LYRICS".into(), value)],
        None if NO_TAGS.iter().any(|prefix| key.starts_with(prefix)) => vec![],
        None => vec![(key, value)],
    };
    // The Vorbis comment specification allows only these characters in a field name.
    let is_name = |name: &str| name.bytes().all(|byte| matches!(byte, b' '..=b'}') && byte != b'=');
    fields.retain(|(name, value)| !name.is_empty() && is_name(name) && !value.is_empty());
    fields.into_iter().map(|(name, value)| (name, value.into())).collect()
}
