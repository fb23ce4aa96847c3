//! The file that was sent: one sound, or several that were joined byte by byte, and what is amiss.

use crate::failure::Failure;
use crate::names::Names;
use crate::riff::{self, Wav};
use crate::{au, id3, mp4, mpeg, other};
use std::cell::RefCell;
use std::ops::Range;

/// The container of a sound.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Form {
    Wav,
    /// The speech of telephones, in a WAV file.
    Gsm,
    Flac,
    Ogg,
    Aiff,
    Mp4,
    Aac,
    Mpeg,
    Caf,
    Matroska,
}

impl Form {
    fn of(bytes: &[u8]) -> Option<Self> {
        let at = |offset: usize, name: &[u8]| {
            bytes.get(offset..).is_some_and(|rest| rest.starts_with(name))
        };
        let boxes: [&[u8]; 4] = [b"ftyp", b"moov", b"mdat", b"wide"];
        Some(match () {
            () if Wav::is_wav(bytes) => Self::Wav,
            () if at(0, b"fLaC") => Self::Flac,
            () if at(0, b"OggS") => Self::Ogg,
            () if at(0, b"FORM") && at(8, b"AIF") => Self::Aiff,
            () if boxes.iter().any(|name| at(4, name)) => Self::Mp4,
            () if at(0, b"caff") => Self::Caf,
            () if at(0, b"\x1a\x45\xdf\xa3") => Self::Matroska,
            () => mpeg::Packet::of(bytes)?.form,
        })
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Wav | Self::Gsm => "WAV",
            Self::Flac => "FLAC",
            Self::Ogg => "Ogg",
            Self::Aiff => "AIFF",
            Self::Mp4 => "MP4",
            Self::Aac => "AAC",
            Self::Mpeg => "MP3",
            Self::Caf => "CAF",
            Self::Matroska => "Matroska",
        }
    }
}

/// Where a sound is in the bytes that follow, and where the next one may begin.
pub struct Extent {
    pub sound: Range<usize>,
    pub next: usize,
    /// Whether the bytes end within a packet.
    pub is_cut: bool,
}

#[derive(Debug)]
pub struct Part {
    pub form: Form,
    pub bytes: Range<usize>,
    /// Samples a second of speech in a WAV file.
    pub rate: u32,
    /// Whether it may name its speakers, so that they are not the usual ones.
    pub has_speakers: bool,
}

pub struct Recording {
    bytes: Vec<u8>,
    pub parts: Vec<Part>,
    pub names: Names,
    notes: RefCell<Vec<String>>,
}

impl Recording {
    /// Finds the sounds, whose first bytes decide their form, whatever the file was called.
    pub fn of(mut bytes: Vec<u8>) -> Result<Self, Failure> {
        au::to_caf(&mut bytes);
        let mut names = Names::default();
        names.add_tags(&bytes);
        let (mut parts, mut notes) = (vec![], vec![]);
        let mut at = beginning(&bytes);
        while let Some(form) = Form::of(&bytes[at..]) {
            let rest = &mut bytes[at..];
            let has_speakers = ![Form::Aiff, Form::Caf].contains(&form);
            let mut part = Part { form, bytes: at..at, rate: 0, has_speakers };
            let mut extent = match form {
                Form::Wav => {
                    let wav = Wav::complete(rest);
                    if let Some((there, promised)) = wav.missing() {
                        notes.push(format!(
                            "the WAV file ends early: {there:.3} of {promised:.3} seconds are there"
                        ));
                    }
                    (part.rate, part.has_speakers) = (wav.rate, wav.has_speakers);
                    let mut sound = 0..wav.length;
                    if let Some(failure) = other::in_wav(wav.format) {
                        return Err(failure);
                    }
                    if wav.format == riff::GSM {
                        (part.form, sound) = (Form::Gsm, wav.data);
                    } else if wav.is_mpeg() {
                        part.form = Form::Mpeg;
                        let packets = mpeg::extent(&mut rest[wav.data.clone()]).sound;
                        sound = wav.data.start..wav.data.start + packets.end;
                    }
                    names.append(wav.names);
                    Extent { sound, next: wav.length, is_cut: false }
                }
                Form::Aac | Form::Mpeg => mpeg::extent(rest),
                Form::Ogg => ogg(rest),
                Form::Flac => flac(rest),
                Form::Mp4 => mp4::completed(rest),
                _ => Extent { sound: 0..rest.len(), next: rest.len(), is_cut: false },
            };
            if extent.is_cut {
                notes.push(format!(
                    "the {} file ends within a packet; what is before it is there",
                    form.name()
                ));
            }
            part.bytes = at + extent.sound.start..at + extent.sound.end;
            parts.push(part);
            extent.next = extent.next.max(1);
            at += extent.next.min(rest.len());
            at += id3::length(&bytes[at..]);
        }
        if parts.is_empty() {
            return Err(other::explained(&bytes[at..]));
        }
        Ok(Self { bytes, parts, names, notes: RefCell::new(notes) })
    }

    pub fn part(&self, part: &Part) -> &[u8] {
        &self.bytes[part.bytes.clone()]
    }

    /// Remembers what a listener would miss. Each output reads the recording again, so the same
    /// note comes several times.
    pub fn note(&self, note: String) {
        let mut notes = self.notes.borrow_mut();
        if !notes.contains(&note) {
            notes.push(note);
        }
    }

    pub fn notes(&self) -> Vec<String> {
        self.notes.take()
    }
}

/// Returns where the first sound begins: behind tags and zeros or, in a stream that was cut
/// anywhere, at its first whole packet.
fn beginning(bytes: &[u8]) -> usize {
    let mut at = 0;
    while bytes[at..].starts_with(b"ID3") {
        at += id3::length(&bytes[at..]);
    }
    if at > 0 {
        at += bytes[at..].iter().take_while(|byte| **byte == 0).count();
    }
    let rest = &bytes[at..];
    if Form::of(rest).is_some() || other::is_known(rest) {
        return at;
    }
    at + mpeg::search(&rest[..rest.len().min(SEARCHED)]).unwrap_or(0)
}

/// Bytes in which the first packet is searched: a second of the largest MP3.
const SEARCHED: usize = 40_000;

/// Returns the pages up to those that begin other streams, as web radio does with each song.
fn ogg(bytes: &[u8]) -> Extent {
    /// Length of a page's header without the lengths of its segments.
    const HEADER: usize = 27;
    const IS_FIRST: u8 = 2;
    let (mut at, mut has_sound) = (0, false);
    while let Some(header) = bytes.get(at..at + HEADER) {
        if !header.starts_with(b"OggS") {
            // Bytes are missing here or were changed. The decoder goes on with the next page too.
            let next = bytes[at..].windows(4).position(|name| name == b"OggS");
            at = next.map_or(bytes.len(), |next| at + next);
            continue;
        }
        let is_first = header[5] & IS_FIRST != 0;
        if is_first && has_sound {
            return Extent { sound: 0..at, next: at, is_cut: false };
        }
        has_sound |= !is_first;
        let segments = at + HEADER..at + HEADER + usize::from(header[26]);
        let length = bytes
            .get(segments.clone())
            .map(|lengths| lengths.iter().map(|length| usize::from(*length)).sum::<usize>());
        match length.map(|length| segments.end + length).filter(|end| *end <= bytes.len()) {
            Some(end) => at = end,
            None => return Extent { sound: 0..at, next: bytes.len(), is_cut: true },
        }
    }
    Extent { sound: 0..at, next: bytes.len(), is_cut: at < bytes.len() }
}

/// Returns the bytes up to the next header.
fn flac(bytes: &[u8]) -> Extent {
    // The name, the type of the first block, and its length, which is always the same.
    let is_header = |bytes: &[u8]| bytes.starts_with(b"fLaC") && bytes[5..] == [0, 0, 34];
    let next = bytes[1..].windows(8).position(is_header).map_or(bytes.len(), |next| next + 1);
    Extent { sound: 0..next, next, is_cut: false }
}
