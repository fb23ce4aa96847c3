//! VP9 encoder, a binding of the libvpx wrapper in `codecs-sys`.

use crate::picture::Picture;
use crate::timing::{FrameKind, Slot};
use std::ffi::{CStr, c_char, c_int};
use std::ptr::{null, null_mut};

#[repr(C)]
pub struct Settings {
    pub width: u32,
    pub height: u32,
    pub timescale: u32,
    /// The constant-quality level, from 0 (best) to 63.
    pub quantizer: u32,
    /// Kilobits per second, which replace the quantizer unless they are 0.
    pub kbps: u32,
    /// In frames.
    pub keyframe_distance_max: u32,
    /// From 0 (slowest) to 9.
    pub speed: i32,
    /// As in section 7.2.2 of the VP9 specification.
    pub color_space: u32,
    pub is_full_range: u32,
}

/// An encoded frame.
pub struct Packet<'a> {
    pub frame: &'a [u8],
    pub time: i64,
    pub is_keyframe: bool,
}

#[repr(C)]
#[derive(Default)]
struct RawPacket {
    data: *const u8,
    length: usize,
    time: i64,
    is_keyframe: u32,
}

#[repr(C)]
struct RawEncoder {
    _private: [u8; 0],
}

unsafe extern "C" {
    fn video_open_encoder(settings: &Settings, opened: &mut *mut RawEncoder) -> *const c_char;
    fn video_encode(
        encoder: *mut RawEncoder,
        planes: *const *const u8,
        time: i64,
        ticks: u32,
        is_keyframe: c_int,
    ) -> *const c_char;
    fn video_next_packet(encoder: *mut RawEncoder, packet: &mut RawPacket) -> c_int;
    fn video_close_encoder(encoder: *mut RawEncoder);
}

/// Converts the error message of a C function to a result.
///
/// # Safety
///
/// `message` is null or a NUL-terminated string.
pub unsafe fn result_of(message: *const c_char) -> Result<(), String> {
    match message.is_null() {
        true => Ok(()),
        false => Err(unsafe { CStr::from_ptr(message) }.to_string_lossy().into_owned()),
    }
}

pub struct Encoder {
    raw: *mut RawEncoder,
    size: (u32, u32),
}

impl Encoder {
    pub fn open(settings: &Settings) -> Result<Self, String> {
        let mut encoder = Self { raw: null_mut(), size: (settings.width, settings.height) };
        // SAFETY: the function sets the pointer, which `drop` frees even after a failure.
        unsafe { result_of(video_open_encoder(settings, &mut encoder.raw)) }?;
        Ok(encoder)
    }

    /// Encodes a picture of the encoder's size, and passes finished frames to `write`.
    pub fn encode(
        &mut self,
        picture: &Picture,
        Slot { time, ticks }: Slot,
        kind: FrameKind,
        write: impl FnMut(Packet),
    ) -> Result<(), String> {
        assert!((picture.width, picture.height) == self.size && picture.is_complete());
        let planes = picture.planes.each_ref().map(|plane| plane.as_ptr());
        let is_keyframe = c_int::from(kind == FrameKind::Keyframe);
        // SAFETY: the planes have the lengths that the encoder reads.
        unsafe { result_of(video_encode(self.raw, planes.as_ptr(), time, ticks, is_keyframe)) }?;
        self.write_packets(write);
        Ok(())
    }

    /// Flushes the encoder, and passes its remaining frames to `write`.
    pub fn finish(&mut self, mut write: impl FnMut(Packet)) -> Result<(), String> {
        loop {
            // SAFETY: null ends the stream.
            unsafe { result_of(video_encode(self.raw, null(), 0, 0, 0)) }?;
            if self.write_packets(&mut write) == 0 {
                return Ok(());
            }
        }
    }

    fn write_packets(&mut self, mut write: impl FnMut(Packet)) -> usize {
        let mut packet = RawPacket::default();
        let mut packets = 0;
        // SAFETY: the data is valid until the next call of `video_encode`.
        while unsafe { video_next_packet(self.raw, &mut packet) } != 0 {
            let frame = unsafe { std::slice::from_raw_parts(packet.data, packet.length) };
            write(Packet { frame, time: packet.time, is_keyframe: packet.is_keyframe != 0 });
            packets += 1;
        }
        packets
    }
}

impl Drop for Encoder {
    fn drop(&mut self) {
        // SAFETY: nothing uses the encoder any more.
        unsafe { video_close_encoder(self.raw) }
    }
}
