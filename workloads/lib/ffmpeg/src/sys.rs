//! Declarations of the shim in `codecs-sys/ffmpeg/shim`, which documents the fields.

use codecs_sys as _;
use std::ffi::{CStr, c_char, c_int, c_void};

/// The result of a function that has returned a packet or a frame.
pub const FOUND: c_int = 1;

/// The value of an unknown time.
pub const NO_TIME: i64 = i64::MIN;

/// Bounds valid times to 30 years, so that sums of a few cannot overflow.
const TIME_MAX: u64 = 1 << 60;

#[repr(C)]
#[derive(Default)]
pub struct Parameters {
    pub bitrate: i64,
    pub codec: *const c_char,
    pub extradata: *const u8,
    pub extradata_bytes: u32,
    pub tag: u32,
    pub coded_bits: u32,
    pub raw_bits: u32,
    pub size: [u32; 2],
    pub field_order: u32,
    pub rate: u32,
    pub channels: u32,
    pub block_align: u32,
}

#[repr(C)]
#[derive(Default)]
pub struct Packet {
    pub pts: i64,
    pub dts: i64,
    pub duration: i64,
    pub position: i64,
    pub data: *const u8,
    pub new_extradata: *const u8,
    pub bytes: u32,
    pub new_extradata_bytes: u32,
    pub track: u32,
    pub delay: u32,
    pub padding: u32,
    pub is_keyframe: u32,
    pub is_discarded: u32,
    pub is_corrupt: u32,
    pub is_encrypted: u32,
    pub has_palette: u32,
}

#[repr(C)]
pub struct Reader {
    pub state: *mut c_void,
    pub length: i64,
    pub read: unsafe extern "C" fn(*mut c_void, i64, *mut u8, u32) -> u32,
}

#[repr(C)]
#[derive(Default)]
pub struct Track {
    pub parameters: Parameters,
    pub start: i64,
    pub duration: i64,
    pub frame_duration: i64,
    pub programs: u64,
    pub language: *const c_char,
    pub kind: u32,
    pub timescale: u32,
    pub delay: u32,
    pub pixel_aspect: [u32; 2],
    pub crop: [u32; 4],
    pub matrix: [i32; 4],
    pub color: [u32; 4],
    pub is_supported: u32,
    pub is_default: u32,
    pub is_intra_only: u32,
    pub is_lossless: u32,
    pub is_encrypted: u32,
    pub has_alpha: u32,
    pub needs_dolby_vision: u32,
    pub speakers: [u8; 8],
}

#[repr(C)]
#[derive(Default)]
pub struct Status {
    pub position: i64,
    pub format: *const c_char,
    pub tracks: u32,
    pub allows_discontinuities: u32,
    pub has_passed_end: u32,
}

/// `AVDictionaryEntry`.
#[repr(C)]
pub struct Tag {
    pub key: *const c_char,
    pub value: *const c_char,
}

#[repr(C)]
#[derive(Default)]
pub struct PictureHeader {
    pub duration: i64,
    pub size: [u32; 2],
    pub order_count: i32,
    pub field: u32,
    pub is_b_frame: u32,
}

#[repr(C)]
#[derive(Default)]
pub struct AudioFrame {
    pub pts: i64,
    pub samples: u32,
    pub rate: u32,
    pub channels: u32,
    pub bits: u32,
    pub is_float: u32,
    pub speakers: [u8; 8],
}

#[repr(C)]
#[derive(Default)]
pub struct VideoFrame {
    pub pts: i64,
    pub planes: [*const u8; 3],
    pub strides: [i32; 3],
    pub size: [u32; 2],
    pub chroma_shift: [u32; 2],
    pub components: u32,
    pub bits: [u32; 4],
    pub pixel_aspect: [u32; 2],
    pub color: [u32; 4],
    pub is_rgb: u32,
    pub has_alpha: u32,
    pub is_corrupt: u32,
}

/// An object of the shim.
pub type Handle = *mut c_void;

unsafe extern "C" {
    pub safe fn shim_clear_log();
    pub safe fn shim_damage_position() -> i64;
    pub safe fn shim_message(error: c_int) -> *const c_char;

    pub fn shim_open_demuxer(
        reader: &Reader,
        format: *const c_char,
        options: *const c_char,
        opened: &mut Handle,
    ) -> c_int;
    pub fn shim_analyze(demuxer: Handle);
    pub fn shim_get_status(demuxer: Handle, status: &mut Status);
    pub fn shim_get_track(demuxer: Handle, index: u32, track: &mut Track);
    pub fn shim_next_tag(demuxer: Handle, index: i32, previous: *const Tag) -> *const Tag;
    pub fn shim_skip_track(demuxer: Handle, index: u32);
    pub fn shim_read_packet(demuxer: Handle, packet: &mut Packet) -> c_int;
    pub fn shim_close_demuxer(demuxer: Handle);

    pub fn shim_open_parser(parameters: &Parameters) -> Handle;
    pub fn shim_parse(parser: Handle, frame: *const u8, bytes: u32, header: &mut PictureHeader);
    pub fn shim_close_parser(parser: Handle);

    pub fn shim_open_decoder(parameters: &Parameters, opened: &mut Handle) -> c_int;
    pub fn shim_send_packet(decoder: Handle, packet: Option<&Packet>) -> c_int;
    pub fn shim_receive_audio(decoder: Handle, frame: &mut AudioFrame) -> c_int;
    pub fn shim_read_channel(decoder: Handle, channel: u32, samples: *mut f64);
    pub fn shim_receive_video(decoder: Handle, frame: &mut VideoFrame) -> c_int;
    pub fn shim_read_row(decoder: Handle, component: u32, row: u32, width: u32, out: *mut u16);
    pub fn shim_close_deinterlacer(decoder: Handle);
    pub fn shim_close_decoder(decoder: Handle);
}

/// Returns a time, unless it is unknown or absurd.
pub fn time(time: i64) -> Option<i64> {
    (time.unsigned_abs() < TIME_MAX).then_some(time)
}

/// Copies a C string: UTF-8, with Latin-1 as the fallback.
///
/// # Safety
///
/// `text` must point to a NUL-terminated string.
pub unsafe fn string(text: *const c_char) -> String {
    // SAFETY: the caller promises it.
    let bytes = unsafe { CStr::from_ptr(text) }.to_bytes();
    match std::str::from_utf8(bytes) {
        Ok(text) => text.into(),
        Err(_) => bytes.iter().copied().map(char::from).collect(),
    }
}

/// Borrows bytes of the shim.
///
/// # Safety
///
/// Unless `length` is 0, `bytes` must be valid for `'a`.
pub unsafe fn bytes<'a>(bytes: *const u8, length: u32) -> &'a [u8] {
    // SAFETY: the caller promises it.
    if length == 0 { &[] } else { unsafe { std::slice::from_raw_parts(bytes, length as usize) } }
}
