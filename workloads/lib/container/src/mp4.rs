//! Indexes MP4 and MOV files (ISO/IEC 14496-12), including fragmented ones.
//!
//! `shiguredo_mp4` decodes single boxes. The tree is walked here, because its demuxers reject a
//! whole file for one unusual track, and cameras write many of those.

mod atoms;
mod tables;
mod fragments;
mod edits;
mod audio;

use crate::movie::{Movie, Sample, VideoTrack, no_video};
use crate::nal;
use crate::segment::{Codec, CodecParams, ColorInfo};
use crate::slice::Slice;
use atoms::{Atom, atoms, find, read_u16, read_u32};
use edits::Edits;
use fragments::Fragments;
use runtime::Failure;
use shiguredo_mp4::boxes::{MdhdBox, MvhdBox, TkhdBox};
use shiguredo_mp4::{BoxHeader, Decode};
use std::io::{Read, Seek};

/// Size limit of the `moov` box.
const INDEX_BYTES_MAX: u64 = 1 << 30;

/// Length of the fixed fields of a `VisualSampleEntry`, which precede its child boxes.
const VISUAL_FIELDS_BYTES: usize = 78;

/// The metadata boxes of a file.
pub struct Index {
    ftyp: Vec<u8>,
    moov: Vec<u8>,
    fragments: Fragments,
}

struct Track<'a> {
    trak: Atom<'a>,
    id: u32,
    is_enabled: bool,
    timescale: u32,
    /// The sample table, `stbl`.
    table: Atom<'a>,
    /// The first sample description. More are rare, and mean that the resolution changes.
    entry: Atom<'a>,
}

pub fn is_mp4(start: &[u8]) -> bool {
    const FIRST: [&[u8; 4]; 7] = [b"ftyp", b"moov", b"mdat", b"wide", b"free", b"skip", b"pnot"];
    start.get(4..8).is_some_and(|kind| FIRST.iter().any(|first| *first == kind))
}

pub fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Movie, Failure> {
    let index = Index::read(slice)?;
    let moov = find(&index.moov, b"moov").ok_or_else(corrupt)?;
    let movie: MvhdBox = moov.find(b"mvhd").and_then(|mvhd| mvhd.decoded()).ok_or_else(corrupt)?;
    let movie_timescale = movie.timescale.get();
    let tracks = |handler: [u8; 4]| {
        let traks = atoms(moov.content).filter(|atom| atom.kind == *b"trak");
        traks.filter_map(move |trak| Track::of(trak, handler)).collect::<Vec<_>>()
    };
    let mut warnings = vec![];
    let video = index.video(tracks(*b"vide"), movie_timescale, slice, &mut warnings)?;
    let audio = index.audio(&tracks(*b"soun"), movie_timescale, slice.length());
    Ok(Movie { video, audio, warnings })
}

fn corrupt() -> Failure {
    Failure::input("the video is corrupt: its index (`moov` box) cannot be read")
}

impl Index {
    fn read<R: Read + Seek>(slice: &mut Slice<R>) -> Result<Self, Failure> {
        let mut index = Self { ftyp: vec![], moov: vec![], fragments: Fragments::default() };
        let mut at = 0;
        while at < slice.length() {
            let start = slice.read(at, BoxHeader::MAX_SIZE as u64)?;
            let Ok((header, _)) = BoxHeader::decode(&start) else { break };
            let length = match header.box_size.get() {
                0 => slice.length() - at,
                length => length,
            };
            let is_complete = at.checked_add(length).is_some_and(|end| end <= slice.length());
            match header.box_type.as_bytes() {
                b"ftyp" if is_complete && length < 1 << 16 => {
                    index.ftyp = slice.read(at, length)?
                }
                b"moov" if !is_complete || length > INDEX_BYTES_MAX => break,
                b"moov" => {
                    index.moov = slice.read(at, length)?;
                    let moov = find(&index.moov, b"moov").ok_or_else(corrupt)?;
                    match moov.find(b"mvex") {
                        Some(defaults) => index.fragments = Fragments::new(&defaults),
                        None => break,
                    }
                }
                // A truncated recording.
                b"moof" if !is_complete => break,
                b"moof" => index.fragments.add(at, slice.read(at, length)?),
                _ => {}
            }
            at = at.saturating_add(length);
        }
        if index.moov.is_empty() {
            return Err(Failure::input(
                "the video is truncated before its index (`moov` box), which cameras write last; \
                 copy it again, or repair it, for example with untrunc",
            ));
        }
        Ok(index)
    }

    /// Selects the video track as ffmpeg does: an enabled one first, and then the largest.
    fn video<R: Read + Seek>(
        &self,
        tracks: Vec<Track<'_>>,
        movie_timescale: u32,
        slice: &mut Slice<R>,
        warnings: &mut Vec<String>,
    ) -> Result<VideoTrack, Failure> {
        let kinds: Vec<String> = tracks.iter().map(|track| track.entry.name()).collect();
        let known = tracks.into_iter().filter_map(|track| Some((codec_params(&track)?, track)));
        let size = |params: &CodecParams| u64::from(params.width) * u64::from(params.height);
        // `max_by_key` returns the last of equal tracks, but ffmpeg selects the first.
        let largest = known.collect::<Vec<_>>().into_iter().rev();
        let largest = largest.max_by_key(|(params, track)| (track.is_enabled, size(params)));
        let (params, track) = largest.ok_or_else(|| no_video(kinds.into_iter().next()))?;
        let mut samples = tables::samples(&track.table).ok_or_else(corrupt)?;
        self.fragments.add_samples(track.id, &mut samples);
        let all = samples.len();
        let end = slice.length();
        let is_there = |sample: &&Sample| sample.offset + u64::from(sample.bytes) <= end;
        samples = samples.iter().take_while(is_there).copied().collect();
        if samples.len() < all {
            let left = all - samples.len();
            warnings.push(format!("the video is truncated: its last {left} frames are missing"));
        }
        nal::classify_keyframes(slice, &params, &mut samples)?;
        let timescale = track.timescale;
        let runs = Edits::of(&track.trak, timescale, movie_timescale).applied(&samples);
        Ok(VideoTrack { params, timescale, prefix: vec![], runs })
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
            timescale: times.timescale.get(),
            table,
            entry: atoms(entries).next()?,
        })
    }
}

/// Returns the codec parameters of a track, if its codec is supported.
fn codec_params(track: &Track<'_>) -> Option<CodecParams> {
    let entry = track.entry.content;
    let (codec, extradata) = match &track.entry.kind {
        b"avc1" | b"avc3" => (Codec::H264, Some(b"avcC")),
        b"hvc1" | b"hev1" | b"dvh1" | b"dvhe" => (Codec::Hevc, Some(b"hvcC")),
        b"av01" => (Codec::Av1, Some(b"av1C")),
        b"vp08" => (Codec::Vp8, None),
        b"vp09" => (Codec::Vp9, None),
        _ => return None,
    };
    let boxes = entry.get(VISUAL_FIELDS_BYTES..)?;
    let extradata = match extradata {
        Some(name) => find(boxes, name)?.content.to_vec(),
        None => vec![],
    };
    let aspect = find(boxes, b"pasp")
        .and_then(|aspect| Some([read_u32(aspect.content, 0)?, read_u32(aspect.content, 4)?]));
    let (width, height) = (read_u16(entry, 24)?.into(), read_u16(entry, 26)?.into());
    let header: TkhdBox = track.trak.find(b"tkhd")?.decoded()?;
    (width > 0 && height > 0).then(|| CodecParams {
        codec,
        extradata,
        width,
        height,
        pixel_aspect: aspect.filter(|aspect| !aspect.contains(&0)).unwrap_or([1, 1]),
        orientation: orientation(header.matrix),
        color: find(boxes, b"colr")
            .and_then(|color| parse_colr(color.content))
            .unwrap_or(ColorInfo::UNSPECIFIED),
    })
}

/// Converts a track's display matrix, which maps (x, y) to (ax + cy, bx + dy), to an EXIF
/// orientation.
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

fn parse_colr(colr: &[u8]) -> Option<ColorInfo> {
    let [primaries, transfer, matrix] = [4, 6, 8].map(|at| read_u16(colr, at));
    let narrow = |number: Option<u16>| u8::try_from(number?).ok();
    let is_full_range = match colr.get(..4)? {
        b"nclx" => Some(colr.get(10)? & 0x80 != 0),
        // QuickTime's variant has no range flag.
        b"nclc" => None,
        _ => return None,
    };
    Some(ColorInfo {
        primaries: narrow(primaries)?,
        transfer: narrow(transfer)?,
        matrix: narrow(matrix)?,
        is_full_range,
    })
}
