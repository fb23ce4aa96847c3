//! The choice of one track among several, and the notes about the others.

use crate::track::{Kind, Track};
use runtime::Failure;

/// Returns the track of a kind that `choice` names by its number, from 1, or by its language.
/// Without a choice, supported tracks take precedence, then default ones, then those with more
/// pixels or channels. `remedy` is the advice for a codec without a decoder.
pub fn track<'a>(
    tracks: &'a [Track],
    kind: Kind,
    choice: Option<&str>,
    remedy: &str,
) -> Result<Option<&'a Track>, Failure> {
    let is_chosen = |(number, track): &(usize, &Track)| {
        choice.is_none_or(|choice| {
            choice.parse() == Ok(*number) || choice.eq_ignore_ascii_case(&track.language)
        })
    };
    let best = numbered(tracks, kind).filter(is_chosen).max_by_key(|(number, track)| {
        let [width, height] = track.parameters.size.map(u64::from);
        let size = width * height + u64::from(track.parameters.channels);
        (track.is_supported, track.is_default, size, std::cmp::Reverse(*number))
    });
    let noun = noun(kind);
    match (best, choice) {
        (None, None) => Ok(None),
        (None, Some(choice)) => Err(Failure::Usage(format!(
            "the file has no {noun} track `{choice}`; its {noun} tracks are: {}",
            listed(numbered(tracks, kind)).unwrap_or("none".into())
        ))),
        (Some((_, track)), _) if track.is_encrypted => Err(encrypted()),
        (Some((_, track)), _) if !track.is_supported => Err(Failure::Input(format!(
            "the {noun} codec `{}` is not supported; {remedy}",
            track.parameters.codec
        ))),
        (Some((_, track)), _) => Ok(Some(track)),
    }
}

/// Returns a note about the tracks of a kind other than `kept`, if there are any.
pub fn omitted(tracks: &[Track], kind: Kind, kept: Option<&Track>) -> Option<String> {
    let is_other = |(_, track): &(usize, &Track)| kept.is_none_or(|it| it.index != track.index);
    let others = listed(numbered(tracks, kind).filter(is_other))?;
    let remedy = match kind {
        Kind::Audio => "; `track=NUMBER` selects another",
        Kind::Video => "; `video-track=NUMBER` selects another",
        Kind::Subtitles | Kind::Other => "",
    };
    Some(format!("{} tracks are left out: {others}{remedy}", noun(kind)))
}

/// Returns the error for a track with encrypted packets.
pub fn encrypted() -> Failure {
    Failure::input("the file is encrypted; decrypt it first")
}

fn numbered(tracks: &[Track], kind: Kind) -> impl Iterator<Item = (usize, &Track)> {
    (1..).zip(tracks.iter().filter(move |track| track.kind == kind))
}

/// Describes tracks as `1 (aac, eng), 2 (ac3)`.
fn listed<'a>(tracks: impl Iterator<Item = (usize, &'a Track)>) -> Option<String> {
    let describe = |(number, track): (usize, &Track)| {
        // The language is the file's text, and the note is one line.
        let language = track.language.chars().filter(char::is_ascii_alphanumeric).take(8);
        let details = format!("{}, {}", track.parameters.codec, language.collect::<String>());
        format!("{number} ({})", details.trim_end_matches(", "))
    };
    tracks.map(describe).reduce(|all, one| format!("{all}, {one}"))
}

fn noun(kind: Kind) -> &'static str {
    match kind {
        Kind::Video => "video",
        Kind::Audio => "audio",
        Kind::Subtitles => "subtitle",
        Kind::Other => "data",
    }
}
