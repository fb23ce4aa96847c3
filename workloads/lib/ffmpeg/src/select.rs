//! The choice of one track among several, and the notes about the others.

use crate::NS_PER_SECOND;
use crate::audio::AudioDecoder;
use crate::demuxer::Demuxer;
use crate::track::{Kind, Track};
use runtime::Failure;
use std::cmp::Reverse;

/// The start of an audio track that is decoded to test it. The packets bound a track without
/// timestamps; TrueHD has 1,200 in a second.
const PROBE_NS: i64 = 10 * NS_PER_SECOND;
const PROBE_PACKETS_MAX: u32 = 12_000;

/// The most audio tracks that are tested. Each test opens the file again.
const PROBES_MAX: usize = 8;

/// The description of a wanted track.
#[derive(Clone, Copy)]
pub struct Wanted<'a> {
    /// The track's number, from 1, or its language.
    pub choice: Option<&'a str>,
    /// A selected track of another kind, whose program takes precedence.
    pub partner: Option<&'a Track>,
    /// The advice for a codec without a decoder.
    pub remedy: &'a str,
}

/// The selected audio track, and the notes about the others.
#[derive(Default)]
pub struct Audio<'a> {
    pub track: Option<&'a Track>,
    pub notes: Vec<String>,
}

/// Returns the best video track.
pub fn video<'a>(tracks: &'a [Track], wanted: Wanted) -> Result<Option<&'a Track>, Failure> {
    let best = ranked(tracks, Kind::Video, wanted)?.first().copied();
    best.map(|(_, track)| usable(track, wanted.remedy)).transpose()
}

/// Returns the best audio track. Without a choice, that is a track of the partner's program, and
/// one that cannot be decoded gives way to the next. `reopen` opens the file again.
pub fn audio<'a, 'file>(
    tracks: &'a [Track],
    wanted: Wanted,
    reopen: impl Fn() -> Option<Demuxer<'file>>,
) -> Result<Audio<'a>, Failure> {
    let mut candidates = ranked(tracks, Kind::Audio, wanted)?;
    if let (None, Some(partner)) = (wanted.choice, wanted.partner) {
        candidates.retain(|(_, track)| track.belongs_with(partner));
    }
    let best = candidates.first().map(|(_, track)| usable(track, wanted.remedy)).transpose()?;
    let mut audio = Audio { track: best, notes: vec![] };
    if wanted.choice.is_some() {
        return Ok(audio);
    }
    candidates.retain(|(_, track)| usable(track, "").is_ok());
    let is_intact = |(_, track): &(usize, &Track)| reopen().is_some_and(|it| decodes(it, track));
    if candidates.len() > 1
        && let Some(at @ 1..) = candidates.iter().take(PROBES_MAX).position(is_intact)
    {
        let (number, track) = candidates[at];
        let skipped = listed(candidates[..at].iter().copied()).unwrap_or_default();
        audio.track = Some(track);
        audio.notes.push(format!("cannot decode audio track {skipped}, so track {number} is used"));
    }
    audio.notes.extend(omitted(tracks, Kind::Audio, audio.track));
    Ok(audio)
}

/// Returns the numbered tracks that match the choice, the best one first. The partner's program
/// takes precedence, then supported tracks, default ones, and those with more pixels or channels.
fn ranked<'a>(
    tracks: &'a [Track],
    kind: Kind,
    wanted: Wanted,
) -> Result<Vec<(usize, &'a Track)>, Failure> {
    let is_chosen = |(number, track): &(usize, &Track)| {
        wanted.choice.is_none_or(|choice| {
            choice.parse() == Ok(*number) || choice.eq_ignore_ascii_case(&track.language)
        })
    };
    let mut ranked: Vec<_> = numbered(tracks, kind).filter(is_chosen).collect();
    ranked.sort_by_key(|(_, track)| {
        let [width, height] = track.parameters.size.map(u64::from);
        let size = width * height + u64::from(track.parameters.channels);
        let is_related = wanted.partner.is_none_or(|partner| track.belongs_with(partner));
        Reverse((is_related, track.is_supported, track.is_default, size))
    });
    match wanted.choice {
        Some(choice) if ranked.is_empty() => Err(Failure::Usage(format!(
            "the file has no {noun} track `{choice}`; its {noun} tracks are: {}",
            listed(numbered(tracks, kind)).unwrap_or("none".into()),
            noun = noun(kind),
        ))),
        _ => Ok(ranked),
    }
}

fn usable<'a>(track: &'a Track, remedy: &str) -> Result<&'a Track, Failure> {
    if track.is_encrypted {
        return Err(encrypted());
    }
    if !track.is_supported {
        return Err(Failure::Input(format!(
            "the {} codec `{}` is not supported; {remedy}",
            noun(track.kind),
            track.parameters.codec
        )));
    }
    Ok(track)
}

/// Returns whether the start of an audio track has samples, and at most half of it is corrupt.
fn decodes(mut demuxer: Demuxer, track: &Track) -> bool {
    let Ok(mut decoder) = AudioDecoder::open(&track.parameters) else { return false };
    demuxer.select(vec![track.index]);
    let mut start = None;
    let mut packets = 0;
    let mut corrupt = 0;
    let mut has_samples = false;
    while let Some((packet, _)) = demuxer.next_packet() {
        let is_late = packet.pts.is_some_and(|time| time - *start.get_or_insert(time) > PROBE_NS);
        if is_late || packets == PROBE_PACKETS_MAX {
            break;
        }
        let mut result = decoder.send(Some(packet)).map(|()| true);
        while result == Ok(true) {
            result = decoder.receive().map(|frame| frame.is_some());
            has_samples |= result == Ok(true);
        }
        packets += 1;
        corrupt += u32::from(result.is_err());
    }
    has_samples && corrupt * 2 <= packets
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
