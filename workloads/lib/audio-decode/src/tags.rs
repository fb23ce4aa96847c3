//! Tags (title, artist and so on), normalized to Vorbis comment fields whatever the container.

use crate::id3;
use std::io::Cursor;
use symphonia::core::formats::FormatReader;
use symphonia::core::io::MediaSourceStream;
use symphonia::core::meta::{MetadataReader, MetadataRevision, RawValue, StandardTag, Tag};
use symphonia::default::meta::{Id3v1Reader, Id3v2Reader};

/// Chunk IDs in the `INFO` list of a WAV file, and their Vorbis comment fields.
pub const INFO_FIELDS: [(&[u8; 4], &str); 11] = [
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
pub struct Tags(Vec<(String, String)>);

impl Tags {
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(field, value)| (&**field, &**value))
    }

    /// Reads the tags of a container.
    pub fn read(reader: &mut dyn FormatReader) -> Self {
        let mut tags = Self::default();
        let mut metadata = reader.metadata();
        while let Some(revision) = metadata.pop() {
            tags.add(&revision);
        }
        metadata.current().into_iter().for_each(|revision| tags.add(revision));
        tags
    }

    /// Adds the fields that are not set yet.
    pub fn append(&mut self, other: Self) {
        self.extend(other.0);
    }

    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        self.0.retain(|(field, _)| keep(field));
    }

    /// Adds the fields that are not set yet, so the first source takes precedence.
    fn add(&mut self, metadata: &MetadataRevision) {
        let tracks = metadata.per_track.iter().flat_map(|track| &track.metadata.tags);
        let new: Vec<_> = metadata.media.tags.iter().chain(tracks).filter_map(field).collect();
        self.extend(new);
    }

    /// Adds the fields of an ID3v1 or ID3v2 tag.
    pub(crate) fn add_id3(&mut self, tag: &[u8]) {
        let stream =
            MediaSourceStream::new(Box::new(Cursor::new(tag.to_vec())), Default::default());
        let options = Default::default();
        let read = match tag {
            [b'T', ..] => Id3v1Reader::try_new(stream, options).and_then(|mut tag| tag.read_all()),
            _ => Id3v2Reader::try_new(stream, options).and_then(|mut tag| tag.read_all()),
        };
        // A corrupt tag is ignored, because the audio is still intact.
        if let Ok(metadata) = read {
            self.add(&metadata.revision);
        }
    }

    /// Adds the fields of the ID3v2 tag at the start of a file and the ID3v1 tag at its end.
    pub(crate) fn add_outer_id3(&mut self, file: &[u8]) {
        if file.starts_with(b"ID3") {
            self.add_id3(&file[..id3::length(file)]);
        }
        if let Some(last) = file.len().checked_sub(id3::V1_BYTES).map(|start| &file[start..])
            && last.starts_with(b"TAG")
        {
            self.add_id3(last);
        }
    }

    /// Adds the fields of a WAV file's `INFO` list.
    pub(crate) fn add_info(&mut self, mut list: &[u8]) {
        let mut new = vec![];
        while let Some((header, rest)) = list.split_at_checked(8) {
            let length = u32::from_le_bytes([header[4], header[5], header[6], header[7]]) as usize;
            let text = &rest[..length.min(rest.len())];
            let known = INFO_FIELDS.iter().find(|(name, _)| header.starts_with(*name));
            new.extend(known.map(|(_, field)| (field.to_string(), decode_info_text(text))));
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
}

/// Decodes a NUL-terminated string: UTF-8, with Latin-1 as the fallback.
fn decode_info_text(bytes: &[u8]) -> String {
    let text = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
    let text = match std::str::from_utf8(text) {
        Ok(text) => text.to_string(),
        Err(_) => text.iter().map(|byte| char::from(*byte)).collect(),
    };
    text.trim().to_string()
}

/// Converts a text or numeric tag to a field and its value.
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
        // ID3 may store the genre as a number, so the raw value is of no use.
        Some(StandardTag::Genre(name)) => return Some(("GENRE".into(), name.to_string())),
        Some(StandardTag::TrackNumber(number)) => return numbered("TRACKNUMBER", *number),
        Some(StandardTag::TrackTotal(number)) => return numbered("TRACKTOTAL", *number),
        Some(StandardTag::DiscNumber(number)) => return numbered("DISCNUMBER", *number),
        Some(StandardTag::DiscTotal(number)) => return numbered("DISCTOTAL", *number),
        // User-defined fields have a prefix in ID3 and MP4.
        _ => tag.raw.key.rsplit(':').next().unwrap_or_default(),
    };
    let value = match &tag.raw.value {
        RawValue::String(text) => text.to_string(),
        RawValue::StringList(texts) => texts.join("; "),
        RawValue::UnsignedInt(number) => number.to_string(),
        RawValue::SignedInt(number) => number.to_string(),
        _ => return None,
    };
    // The Vorbis comment specification allows only these characters in a field name.
    let is_name =
        !name.is_empty() && name.bytes().all(|byte| matches!(byte, b' '..=b'}') && byte != b'=');
    is_name.then(|| (name.to_ascii_uppercase(), value.trim_matches(['\0', ' ']).to_string()))
}

fn numbered(name: &str, number: u64) -> Option<(String, String)> {
    Some((name.into(), number.to_string()))
}
