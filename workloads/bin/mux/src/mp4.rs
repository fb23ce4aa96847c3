//! Index of MP4 and MOV files (ISO/IEC 14496-12), whole or in fragments.
//!
//! `shiguredo_mp4` decodes the boxes with numbers. The tree is walked here, because its readers
//! refuse a whole file for one odd track, and cameras write many.

mod atoms;
mod tables;
mod fragments;
mod edits;
mod sound;

use crate::failure::Failure;
use crate::film::{Access, Film, Picture, Sample};
use crate::nal;
use crate::part::{Codec, Coding, Colours};
use crate::slice::Slice;
use atoms::{Atom, atoms, find, number, short};
use edits::Edits;
use fragments::Fragments;
use shiguredo_mp4::boxes::{MdhdBox, MvhdBox, TkhdBox};
use shiguredo_mp4::{BoxHeader, Decode};
use std::io::{Read, Seek};

/// Longest index of a film.
const INDEX_BYTES_MAX: u64 = 1 << 30;

/// Bytes of a picture's sample entry before its boxes, without the box header.
const VISUAL_BYTES: usize = 78;

/// Index of a file, and what else its sound needs.
pub struct Index {
    /// The first box, which names the kind of the file.
    kind: Vec<u8>,
    moov: Vec<u8>,
    fragments: Fragments,
}

/// A track of the index.
struct Track<'a> {
    trak: Atom<'a>,
    id: u32,
    is_enabled: bool,
    ticks_per_second: u32,
    /// Table of samples.
    table: Atom<'a>,
    /// Form of the first samples. Others are rare: a film whose size changes.
    entry: Atom<'a>,
}

pub fn is_mp4(start: &[u8]) -> bool {
    const FIRST: [&[u8; 4]; 7] = [b"ftyp", b"moov", b"mdat", b"wide", b"free", b"skip", b"pnot"];
    start.get(4..8).is_some_and(|kind| FIRST.iter().any(|first| *first == kind))
}

pub fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Film, Failure> {
    let index = Index::read(slice)?;
    let moov = find(&index.moov, b"moov").ok_or_else(damaged)?;
    let movie: MvhdBox = moov.find(b"mvhd").and_then(|mvhd| mvhd.decoded()).ok_or_else(damaged)?;
    let per_second = movie.timescale.get();
    let tracks = |handler: [u8; 4]| {
        let traks = atoms(moov.content).filter(|atom| atom.kind == *b"trak");
        traks.filter_map(move |trak| Track::of(trak, handler)).collect::<Vec<_>>()
    };
    let mut notes = vec![];
    let picture = index.picture(tracks(*b"vide"), per_second, slice, &mut notes)?;
    let sound = index.sound(&tracks(*b"soun"), per_second, slice.length());
    Ok(Film { picture, sound, notes })
}

fn damaged() -> Failure {
    Failure::film("the film is damaged: its index, the box `moov`, cannot be read")
}

impl Index {
    fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Self, Failure> {
        let mut index = Self { kind: vec![], moov: vec![], fragments: Fragments::default() };
        let mut at = 0;
        while at < slice.length() {
            let start = slice.read(at, BoxHeader::MAX_SIZE as u64)?;
            let Ok((header, _)) = BoxHeader::decode(&start) else { break };
            let length = match header.box_size.get() {
                0 => slice.length() - at,
                length => length,
            };
            let is_whole = at.checked_add(length).is_some_and(|end| end <= slice.length());
            match header.box_type.as_bytes() {
                b"ftyp" if is_whole && length < 1 << 16 => index.kind = slice.read(at, length)?,
                b"moov" if !is_whole || length > INDEX_BYTES_MAX => break,
                b"moov" => {
                    index.moov = slice.read(at, length)?;
                    let moov = find(&index.moov, b"moov").ok_or_else(damaged)?;
                    match moov.find(b"mvex") {
                        Some(defaults) => index.fragments = Fragments::new(&defaults),
                        None => break,
                    }
                }
                // The end of a recording that was cut off.
                b"moof" if !is_whole => break,
                b"moof" => index.fragments.add(at, slice.read(at, length)?),
                _ => {}
            }
            at = at.saturating_add(length);
        }
        if index.moov.is_empty() {
            return Err(Failure::film(
                "the film ends before its index, which cameras write at the end; copy it again, or \
                repair it with a program for that, such as untrunc",
            ));
        }
        Ok(index)
    }

    /// Selects the picture as ffmpeg does: the largest, but an enabled one first.
    fn picture<R: Read + Seek>(
        &self,
        tracks: Vec<Track<'_>>,
        per_second: u32,
        slice: &mut Slice<R>,
        notes: &mut Vec<String>,
    ) -> Result<Picture, Failure> {
        let kinds: Vec<String> = tracks.iter().map(|track| track.entry.name()).collect();
        let known = tracks.into_iter().filter_map(|track| Some((coding(&track)?, track)));
        let size = |coding: &Coding| u64::from(coding.width) * u64::from(coding.height);
        // `max_by_key` returns the last of several, and ffmpeg selects the first.
        let largest = known.collect::<Vec<_>>().into_iter().rev();
        let largest = largest.max_by_key(|(coding, track)| (track.is_enabled, size(coding)));
        let Some((coding, track)) = largest else {
            return Err(Failure::film(match &kinds[..] {
                [] => {
                    "the file has no picture; for its sound, convert it to opus, flac or wav".into()
                }
                [kind, ..] => format!(
                    "the picture is coded as `{kind}`; H.264, HEVC, VP8, VP9 and AV1 can be read"
                ),
            }));
        };
        let mut samples = tables::samples(&track.table).ok_or_else(damaged)?;
        self.fragments.add_samples(track.id, &mut samples);
        let all = samples.len();
        let end = slice.length();
        let is_there = |sample: &&Sample| sample.offset + u64::from(sample.bytes) <= end;
        samples = samples.iter().take_while(is_there).copied().collect();
        if samples.len() < all {
            let left = all - samples.len();
            notes.push(format!("the film is cut off: its last {left} frames are missing"));
        }
        nal::find_access(slice, &coding, &mut samples)?;
        let ticks_per_second = track.ticks_per_second;
        let runs = Edits::of(&track.trak, ticks_per_second, per_second).applied(&samples);
        Ok(Picture { coding, ticks_per_second, prefix: vec![], runs })
    }
}

impl<'a> Track<'a> {
    fn of(trak: Atom<'a>, handler: [u8; 4]) -> Option<Self> {
        let media = trak.find(b"mdia")?;
        if media.find(b"hdlr")?.content.get(8..12)? != handler {
            return None;
        }
        let header: TkhdBox = trak.find(b"tkhd")?.decoded()?;
        let times: MdhdBox = media.find(b"mdhd")?.decoded()?;
        let table = media.find(b"minf")?.find(b"stbl")?;
        let entries = table.find(b"stsd")?.content.get(8..)?;
        Some(Self {
            trak,
            id: header.track_id,
            is_enabled: header.flag_track_enabled,
            ticks_per_second: times.timescale.get(),
            table,
            entry: atoms(entries).next()?,
        })
    }
}

/// Returns the form of a track's frames, if its codec is known.
fn coding(track: &Track<'_>) -> Option<Coding> {
    let entry = track.entry.content;
    let (codec, parameters) = match &track.entry.kind {
        b"avc1" | b"avc3" => (Codec::H264, Some(b"avcC")),
        b"hvc1" | b"hev1" | b"dvh1" | b"dvhe" => (Codec::Hevc, Some(b"hvcC")),
        b"av01" => (Codec::Av1, Some(b"av1C")),
        b"vp08" => (Codec::Vp8, None),
        b"vp09" => (Codec::Vp9, None),
        _ => return None,
    };
    let boxes = entry.get(VISUAL_BYTES..)?;
    let parameters = match parameters {
        Some(name) => find(boxes, name)?.content.to_vec(),
        None => vec![],
    };
    let aspect = find(boxes, b"pasp")
        .and_then(|aspect| Some([number(aspect.content, 0)?, number(aspect.content, 4)?]));
    let (width, height) = (short(entry, 24)?.into(), short(entry, 26)?.into());
    let header: TkhdBox = track.trak.find(b"tkhd")?.decoded()?;
    (width > 0 && height > 0).then(|| Coding {
        codec,
        parameters,
        width,
        height,
        pixel_aspect: aspect.filter(|aspect| !aspect.contains(&0)).unwrap_or([1, 1]),
        orientation: orientation(header.matrix),
        colours: find(boxes, b"colr")
            .and_then(|colours| colours_of(colours.content))
            .unwrap_or(Colours::UNSPECIFIED),
    })
}

/// Returns the orientation that a matrix of a track means, which moves the point x, y of the
/// picture to ax + cy, bx + dy.
fn orientation([a, b, _, c, d, ..]: [i32; 9]) -> u8 {
    match [a, b, c, d].map(i32::signum) {
        [-1, 0, 0, 1] => 2,
        [-1, 0, 0, -1] => 3,
        [1, 0, 0, -1] => 4,
        [0, 1, 1, 0] => 5,
        [0, 1, -1, 0] => 6,
        [0, -1, -1, 0] => 7,
        [0, -1, 1, 0] => 8,
        _ => 1,
    }
}

fn colours_of(colr: &[u8]) -> Option<Colours> {
    let [primaries, transfer, matrix] = [4, 6, 8].map(|at| short(colr, at));
    let narrow = |number: Option<u16>| u8::try_from(number?).ok();
    let is_full_range = match colr.get(..4)? {
        b"nclx" => Some(colr.get(10)? & 0x80 != 0),
        // QuickTime has no range.
        b"nclc" => None,
        _ => return None,
    };
    Some(Colours {
        primaries: narrow(primaries)?,
        transfer: narrow(transfer)?,
        matrix: narrow(matrix)?,
        is_full_range,
    })
}

/// Returns a frame that needs no other, unless its place in the file says so.
fn sample(offset: u64, bytes: u32, time: i64, duration: u32, is_key: bool) -> Sample {
    let access = if is_key { Access::Closed } else { Access::None };
    Sample { offset, bytes, time, duration, access, is_shown: true }
}
