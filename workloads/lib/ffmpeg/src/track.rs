//! The description of a track in its container.

use crate::sys;
use serde::{Deserialize, Serialize};
use std::ffi::CString;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Video,
    Audio,
    Subtitles,
    /// Cover art, timecodes, fonts and other data.
    Other,
}

#[derive(Clone, Debug)]
pub struct Track {
    /// Index among all tracks of the file.
    pub index: usize,
    pub kind: Kind,
    pub parameters: Parameters,
    /// An ISO 639 code, or empty.
    pub language: String,
    pub is_default: bool,
    /// A bit for each program of a transport stream that has the track.
    programs: u64,
    /// Whether the workloads have a decoder.
    pub is_supported: bool,
    pub is_encrypted: bool,
    /// Ticks per second of the container's timestamps.
    pub timescale: u32,
    pub start: Option<i64>,
    pub duration: Option<i64>,
    /// Audio: samples of encoder delay.
    pub delay: u32,
    /// Video: the average duration of a frame, or 0.
    pub frame_duration: i64,
    pub is_intra_only: bool,
    pub pixel_aspect: Option<[u32; 2]>,
    pub crop: Crop,
    /// EXIF orientation.
    pub orientation: u8,
    pub color: ColorInfo,
    /// Whether an alpha channel is stored beside the frames, as in WebM.
    pub has_alpha: bool,
    /// Whether the colors are right only with a Dolby Vision decoder.
    pub needs_dolby_vision: bool,
}

/// All that a decoder needs besides the packets. The fields are those of `AVCodecParameters`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Parameters {
    /// FFmpeg's name of the codec, such as `h264`.
    pub codec: String,
    pub extradata: Vec<u8>,
    pub tag: u32,
    pub bitrate: i64,
    pub coded_bits: u32,
    pub raw_bits: u32,
    pub size: [u32; 2],
    /// Stored only in the preamble of a segment, after its other fields.
    #[serde(skip)]
    pub field_order: u32,
    pub rate: u32,
    pub channels: u32,
    pub block_align: u32,
    /// Each channel's bit number in a WAV channel mask. Empty if the layout is unknown.
    pub speakers: Vec<u8>,
    pub is_lossless: bool,
}

/// Pixels to remove at each edge, before rotation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crop {
    pub top: u32,
    pub bottom: u32,
    pub left: u32,
    pub right: u32,
}

/// Color description in the code points of ITU-T H.273, where 2 means unspecified.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColorInfo {
    pub primaries: u8,
    pub transfer: u8,
    pub matrix: u8,
    /// Full range or limited range, if it is known.
    pub is_full_range: Option<bool>,
}

impl ColorInfo {
    pub const UNSPECIFIED: Self =
        Self { primaries: 2, transfer: 2, matrix: 2, is_full_range: None };

    /// Maps reserved code points to unspecified. So is the matrix 0, because only a frame's pixel
    /// format tells reliably whether it is RGB.
    pub(crate) fn from_raw([primaries, transfer, matrix, range]: [u32; 4]) -> Self {
        let known = |code| u8::try_from(code).ok().filter(|code| ![0, 3].contains(code));
        let [primaries, transfer, matrix] =
            [primaries, transfer, matrix].map(|code| known(code).unwrap_or(2));
        Self { primaries, transfer, matrix, is_full_range: (range != 0).then_some(range == 2) }
    }
}

impl Track {
    /// Returns false if the tracks are in different programs, such as two channels of a broadcast.
    pub fn belongs_with(&self, other: &Self) -> bool {
        self.programs == 0 || other.programs == 0 || self.programs & other.programs != 0
    }

    /// # Safety
    ///
    /// The pointers of `raw` must be valid.
    pub(crate) unsafe fn from_raw(index: usize, raw: &sys::Track) -> Self {
        let codec = &raw.parameters;
        let [top, bottom, left, right] = raw.crop;
        // SAFETY: the caller promises it.
        let (name, language, extradata) = unsafe {
            let extradata = sys::bytes(codec.extradata, codec.extradata_bytes);
            (sys::string(codec.codec), sys::string(raw.language), extradata.to_vec())
        };
        Self {
            index,
            kind: [Kind::Video, Kind::Audio, Kind::Subtitles, Kind::Other][raw.kind as usize],
            parameters: Parameters {
                codec: name,
                extradata,
                tag: codec.tag,
                bitrate: codec.bitrate,
                coded_bits: codec.coded_bits,
                raw_bits: codec.raw_bits,
                size: codec.size,
                field_order: codec.field_order,
                rate: codec.rate,
                channels: codec.channels,
                block_align: codec.block_align,
                speakers: speakers(&raw.speakers, codec.channels),
                is_lossless: raw.is_lossless != 0,
            },
            language: if language == "und" { String::new() } else { language },
            is_default: raw.is_default != 0,
            programs: raw.programs,
            is_supported: raw.is_supported != 0,
            is_encrypted: raw.is_encrypted != 0,
            timescale: raw.timescale.max(1),
            start: sys::time(raw.start),
            duration: sys::time(raw.duration),
            delay: raw.delay,
            frame_duration: sys::time(raw.frame_duration).unwrap_or(0).max(0),
            is_intra_only: raw.is_intra_only != 0,
            pixel_aspect: pixel_aspect(raw.pixel_aspect),
            crop: Crop { top, bottom, left, right },
            orientation: orientation(raw.matrix),
            color: ColorInfo::from_raw(raw.color),
            has_alpha: raw.has_alpha != 0,
            needs_dolby_vision: raw.needs_dolby_vision != 0,
        }
    }
}

impl Parameters {
    /// Calls `function` with the parameters in the shim's form.
    pub(crate) fn with_raw<T>(&self, function: impl FnOnce(&sys::Parameters) -> T) -> T {
        let codec = CString::new(&*self.codec).unwrap_or_default();
        function(&sys::Parameters {
            bitrate: self.bitrate,
            codec: codec.as_ptr(),
            extradata: self.extradata.as_ptr(),
            extradata_bytes: self.extradata.len() as u32,
            tag: self.tag,
            coded_bits: self.coded_bits,
            raw_bits: self.raw_bits,
            size: self.size,
            field_order: self.field_order,
            rate: self.rate,
            channels: self.channels,
            block_align: self.block_align,
        })
    }
}

/// Returns the positions of the channels, or nothing if one is unknown.
pub(crate) fn speakers(raw: &[u8], channels: u32) -> Vec<u8> {
    let speakers = raw.get(..channels as usize).filter(|all| !all.contains(&u8::MAX));
    speakers.unwrap_or_default().to_vec()
}

/// Returns a pixel aspect ratio, unless it is unknown or so extreme that it must be corrupt.
pub(crate) fn pixel_aspect([width, height]: [u32; 2]) -> Option<[u32; 2]> {
    const RATIO_MAX: u32 = 8;
    let (smaller, larger) = (width.min(height), width.max(height));
    (smaller > 0 && larger / smaller < RATIO_MAX).then_some([width, height])
}

/// Returns the EXIF orientation that is nearest to a display matrix (ISO/IEC 14496-12, 6.2.2).
fn orientation([a, b, c, d]: [i32; 4]) -> u8 {
    let is_transposed = b.unsigned_abs() > a.unsigned_abs();
    let (first, second) = if is_transposed { (b, c) } else { (a, d) };
    match (is_transposed, first < 0, second < 0) {
        (false, false, false) => 1,
        (false, true, false) => 2,
        (false, true, true) => 3,
        (false, false, true) => 4,
        (true, false, false) => 5,
        (true, false, true) => 6,
        (true, true, true) => 7,
        (true, true, false) => 8,
    }
}
