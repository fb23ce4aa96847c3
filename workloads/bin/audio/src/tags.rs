//! Selects the tags that an output keeps.

use audio_decode::Tags;
use request::audio::{Keep, Output};

/// Fields that are kept by default. Others may reveal where and by whom the audio was recorded.
const BASIC: [&str; 11] = [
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

/// Fields that describe the encoding of the input, and would be wrong in the output.
const OF_ENCODING: [&str; 9] = [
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

/// Prefixes of the fields that loudness normalization invalidates.
const LOUDNESS_PREFIXES: [&str; 3] = ["REPLAYGAIN_", "R128_", "MP3GAIN_"];

pub fn kept(mut tags: Tags, output: &Output) -> Tags {
    tags.retain(|field| match output.keep {
        Keep::None => false,
        Keep::Basic => BASIC.contains(&field),
        Keep::All => {
            let is_loudness = LOUDNESS_PREFIXES.iter().any(|prefix| field.starts_with(prefix));
            !(OF_ENCODING.contains(&field) || is_loudness && output.loudness.is_some())
        }
    });
    tags
}
