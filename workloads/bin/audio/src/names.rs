//! Names of songs: title, artist and the like. Inside they are fields of a Vorbis comment, whatever
//! the file has.

use crate::id3;
use crate::request::{Keep, Output};
use std::io::Cursor;
use symphonia::core::formats::FormatReader;
use symphonia::core::io::MediaSourceStream;
use symphonia::core::meta::{MetadataReader, MetadataRevision, RawValue, StandardTag, Tag};
use symphonia::default::meta::{Id3v1Reader, Id3v2Reader};

/// Fields that stay unless `keep=none` drops them. The others may say where and by whom a sound was
/// recorded.
const OF_A_SONG: [&str; 11] = [
    "TITLE",
    "ARTIST",
    "ALBUM",
    "ALBUMARTIST",
    "COMPOSER",
    "TRACKNUMBER",
    "TRACKTOTAL",
    "DISCNUMBER",
    "DISCTOTAL",
    "DATE",
    "GENRE",
];

/// Fields that describe the old file, not the sound.
const OF_THE_FILE: [&str; 9] = [
    "ENCODER",
    "ISFT",
    "ENCODED_BY",
    "ENCODEDBY",
    "ENCODER_OPTIONS",
    "ITUNSMPB",
    "ITUNNORM",
    "METADATA_BLOCK_PICTURE",
    "WAVEFORMATEXTENSIBLE_CHANNEL_MASK",
];

/// Beginnings of fields that say how loud the old file is.
const OF_ITS_LOUDNESS: [&str; 3] = ["REPLAYGAIN_", "R128_", "MP3GAIN_"];

/// The same fields in the list `INFO` of a WAV file.
const IN_WAV: [(&[u8; 4], &str); 11] = [
    (b"INAM", "TITLE"),
    (b"IART", "ARTIST"),
    (b"IPRD", "ALBUM"),
    (b"IPRT", "TRACKNUMBER"),
    (b"ITRK", "TRACKNUMBER"),
    (b"ICRD", "DATE"),
    (b"IGNR", "GENRE"),
    (b"ICMT", "COMMENT"),
    (b"ICOP", "COPYRIGHT"),
    (b"IMUS", "COMPOSER"),
    (b"ILNG", "LANGUAGE"),
];

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Names(Vec<(String, String)>);

impl Names {
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(field, value)| (&**field, &**value))
    }

    /// Returns those that a container has beside its sound.
    pub fn of(reader: &mut dyn FormatReader) -> Self {
        let mut names = Self::default();
        let mut metadata = reader.metadata();
        while let Some(revision) = metadata.pop() {
            names.add(&revision);
        }
        metadata.current().into_iter().for_each(|revision| names.add(revision));
        names
    }

    /// Adds fields that are not there yet.
    pub fn append(&mut self, other: Self) {
        self.extend(other.0);
    }

    /// Returns those that the output keeps.
    pub fn kept(&self, output: &Output) -> Self {
        let is_kept = |field: &str| match output.keep {
            Keep::Nothing => false,
            Keep::Names => OF_A_SONG.contains(&field),
            Keep::Metadata => {
                let is_loudness = OF_ITS_LOUDNESS.iter().any(|start| field.starts_with(start));
                !(OF_THE_FILE.contains(&field) || is_loudness && output.loudness.is_some())
            }
        };
        Self(self.0.iter().filter(|(field, _)| is_kept(field)).cloned().collect())
    }

    /// Adds fields that are not there yet: the best tag of a file is read first.
    pub fn add(&mut self, metadata: &MetadataRevision) {
        let tracks = metadata.per_track.iter().flat_map(|track| &track.metadata.tags);
        let new: Vec<_> = metadata.media.tags.iter().chain(tracks).filter_map(field).collect();
        self.extend(new);
    }

    /// Adds what an ID3 tag of either version has.
    pub fn add_id3(&mut self, tag: &[u8]) {
        let stream =
            MediaSourceStream::new(Box::new(Cursor::new(tag.to_vec())), Default::default());
        let options = Default::default();
        let read = match tag {
            [b'T', ..] => Id3v1Reader::try_new(stream, options).and_then(|mut tag| tag.read_all()),
            _ => Id3v2Reader::try_new(stream, options).and_then(|mut tag| tag.read_all()),
        };
        // A damaged tag has no names, and the sound is still whole.
        if let Ok(metadata) = read {
            self.add(&metadata.revision);
        }
    }

    /// Adds what the tags at the beginning and the end of a stream have.
    pub fn add_tags(&mut self, file: &[u8]) {
        if file.starts_with(b"ID3") {
            self.add_id3(&file[..id3::length(file)]);
        }
        if let Some(last) = file.len().checked_sub(id3::OLD).map(|start| &file[start..])
            && last.starts_with(b"TAG")
        {
            self.add_id3(last);
        }
    }

    /// Adds what the list `INFO` of a WAV file has.
    pub fn add_info(&mut self, mut list: &[u8]) {
        let mut new = vec![];
        while let Some((header, rest)) = list.split_at_checked(8) {
            let length = u32::from_le_bytes([header[4], header[5], header[6], header[7]]) as usize;
            let text = &rest[..length.min(rest.len())];
            let known = IN_WAV.iter().find(|(name, _)| header.starts_with(*name));
            new.extend(known.map(|(_, field)| (field.to_string(), text_of(text))));
            list = rest.get(length.saturating_add(length % 2)..).unwrap_or_default();
        }
        self.extend(new);
    }

    fn extend(&mut self, new: Vec<(String, String)>) {
        let known: Vec<String> = self.0.iter().map(|(field, _)| field.clone()).collect();
        let is_new =
            |(field, value): &(String, String)| !value.is_empty() && !known.contains(field);
        self.0.extend(new.into_iter().filter(is_new));
    }

    /// Returns a list `INFO`, or nothing if there are no names for it.
    pub fn info(&self) -> Vec<u8> {
        let mut list = b"LIST\0\0\0\0INFO".to_vec();
        for (field, value) in self.iter() {
            let Some((name, _)) = IN_WAV.iter().find(|(_, known)| *known == field) else {
                continue;
            };
            list.extend(*name);
            list.extend((value.len() as u32 + 1).to_le_bytes());
            list.extend(value.as_bytes());
            // Texts end with a zero, and chunks have an even length.
            list.resize(list.len() + 2 - value.len() % 2, 0);
        }
        let length = list.len() as u32 - 8;
        list[4..8].copy_from_slice(&length.to_le_bytes());
        if length > 4 { list } else { vec![] }
    }
}

/// Reads a text of a WAV file: UTF-8 or, in old ones, Latin-1.
fn text_of(bytes: &[u8]) -> String {
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = match std::str::from_utf8(text) {
        Ok(text) => text.to_string(),
        Err(_) => text.iter().map(|byte| char::from(*byte)).collect(),
    };
    text.trim().to_string()
}

/// Returns a tag as a field and its value, if it is a text or a number.
fn field(tag: &Tag) -> Option<(String, String)> {
    let name = match &tag.std {
        Some(StandardTag::TrackTitle(_)) => "TITLE",
        Some(StandardTag::Artist(_)) => "ARTIST",
        Some(StandardTag::Album(_)) => "ALBUM",
        Some(StandardTag::AlbumArtist(_)) => "ALBUMARTIST",
        Some(StandardTag::Composer(_)) => "COMPOSER",
        Some(StandardTag::Comment(_)) => "COMMENT",
        Some(StandardTag::Description(_)) => "DESCRIPTION",
        Some(StandardTag::Copyright(_)) => "COPYRIGHT",
        Some(StandardTag::Lyrics(_)) => "LYRICS",
        Some(StandardTag::RecordingLocation(_)) => "LOCATION",
        Some(StandardTag::Encoder(_) | StandardTag::EncodedBy(_)) => "ENCODER",
        Some(
            StandardTag::RecordingDate(_)
            | StandardTag::RecordingYear(_)
            | StandardTag::ReleaseDate(_)
            | StandardTag::ReleaseYear(_),
        ) => "DATE",
        // ID3 has numbers for genres.
        Some(StandardTag::Genre(name)) => return Some(("GENRE".into(), name.to_string())),
        Some(StandardTag::TrackNumber(number)) => return numbered("TRACKNUMBER", *number),
        Some(StandardTag::TrackTotal(number)) => return numbered("TRACKTOTAL", *number),
        Some(StandardTag::DiscNumber(number)) => return numbered("DISCNUMBER", *number),
        Some(StandardTag::DiscTotal(number)) => return numbered("DISCTOTAL", *number),
        // Fields that people name themselves have a prefix in ID3 and MP4.
        _ => tag.raw.key.rsplit(':').next().unwrap_or_default(),
    };
    let value = match &tag.raw.value {
        RawValue::String(text) => text.to_string(),
        RawValue::StringList(texts) => texts.join("; "),
        RawValue::UnsignedInt(number) => number.to_string(),
        RawValue::SignedInt(number) => number.to_string(),
        _ => return None,
    };
    // What a field may be called: the Vorbis comment's specification.
    let is_name =
        !name.is_empty() && name.bytes().all(|byte| matches!(byte, b' '..=b'}') && byte != b'=');
    is_name.then(|| (name.to_ascii_uppercase(), value.trim_matches(['\0', ' ']).to_string()))
}

fn numbered(name: &str, number: u64) -> Option<(String, String)> {
    Some((name.into(), number.to_string()))
}
