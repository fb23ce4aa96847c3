//! H.264 encoder, a binding of the OpenH264 wrapper in `codecs-sys`.

#[cfg(target_arch = "wasm32")]
mod deblock;

use crate::picture::Picture;
use crate::timing::FrameKind;
use container::segment::ColorInfo;
use std::ffi::c_int;
use std::ptr::{null, null_mut};

/// Minimum width and height, in pixels.
const DIMENSION_MIN: u32 = 16;

/// The largest quantization parameter (QP).
pub const QUANTIZER_MAX: u32 = 51;

/// A keyframe's QP is lower by this, because all following frames inherit its detail. That makes
/// files up to 8 % smaller at equal PSNR.
const KEYFRAME_QUANTIZER_OFFSET: f64 = 4.0;

/// Length of the start code before each NAL unit.
const START_CODE_BYTES: usize = 4;

/// NAL unit types: ITU-T H.264, table 7-1.
const SPS: u8 = 7;
const PPS: u8 = 8;

#[repr(C)]
struct Settings {
    width: u32,
    height: u32,
    keyframe_distance_max: u32,
    complexity: u32,
    primaries: u32,
    transfer: u32,
    matrix: u32,
    is_full_range: u32,
}

#[repr(C)]
struct RawEncoder {
    _private: [u8; 0],
}

unsafe extern "C" {
    fn h264_open(settings: &Settings, opened: &mut *mut RawEncoder) -> c_int;
    fn h264_encode(
        encoder: *mut RawEncoder,
        planes: *const *const u8,
        time_ms: i64,
        quantizer: u32,
        is_keyframe: &mut u32,
    ) -> c_int;
    fn h264_unit(encoder: *const RawEncoder, index: u32, data: &mut *const u8) -> u32;
    fn h264_close(encoder: *mut RawEncoder);
}

pub struct Encoder {
    raw: *mut RawEncoder,
    size: (u32, u32),
    quantizer: f64,
    /// The rounding error of the last frame's QP, which the next frame makes up for.
    remainder: f64,
    /// The `avcC` record, which is known after the first frame.
    extradata: Vec<u8>,
}

impl Encoder {
    /// `quantizer` is the average QP. `complexity` is 0 (fastest) to 2.
    pub fn open(
        size: (u32, u32),
        quantizer: f64,
        complexity: u32,
        keyframe_distance_max: u32,
        color: ColorInfo,
    ) -> Result<Self, String> {
        if size.0.min(size.1) < DIMENSION_MIN {
            return Err(format!(
                "width and height must be at least {DIMENSION_MIN} pixels, but the output has \
                 {}x{}; write a larger size, or webm",
                size.0, size.1
            ));
        }
        let mut encoder =
            Self { raw: null_mut(), size, quantizer, remainder: 0.0, extradata: vec![] };
        let settings = Settings {
            width: size.0,
            height: size.1,
            keyframe_distance_max,
            complexity,
            primaries: color.primaries.into(),
            transfer: color.transfer.into(),
            matrix: color.matrix.into(),
            is_full_range: u32::from(color.is_full_range == Some(true)),
        };
        // SAFETY: the function sets the pointer, which `drop` frees even after a failure.
        match unsafe { h264_open(&settings, &mut encoder.raw) } {
            0 => Err(format!(
                "{}x{} pixels are not supported; write a smaller size, such as 2160, or webm",
                size.0, size.1
            )),
            _ => Ok(encoder),
        }
    }

    /// Encodes a picture of the encoder's size. Returns the frame as length-prefixed NAL units, and
    /// whether it is a keyframe.
    pub fn encode(
        &mut self,
        picture: &Picture,
        time_ms: i64,
        kind: FrameKind,
    ) -> Result<(Vec<u8>, bool), String> {
        assert!((picture.width, picture.height) == self.size && picture.is_complete());
        let planes = picture.planes.each_ref().map(|plane| plane.as_ptr());
        let quantizer = self.next_quantizer(kind);
        let mut is_keyframe = u32::from(kind == FrameKind::Keyframe);
        // SAFETY: the planes have the lengths that the encoder reads.
        let is_encoded =
            unsafe { h264_encode(self.raw, planes.as_ptr(), time_ms, quantizer, &mut is_keyframe) };
        if is_encoded == 0 {
            return Err("OpenH264 failed on a frame".into());
        }
        let (mut frame, mut sets) = (vec![], [vec![], vec![]]);
        for index in 0.. {
            let mut data = null();
            // SAFETY: the data is valid until the next picture is encoded.
            let unit = unsafe {
                match h264_unit(self.raw, index, &mut data) {
                    0 => break,
                    length => std::slice::from_raw_parts(data, length as usize),
                }
            };
            let unit = unit.get(START_CODE_BYTES..).unwrap_or_default();
            match unit.first().map(|first| first & 0x1f) {
                Some(SPS) => sets[0] = unit.to_vec(),
                Some(PPS) => sets[1] = unit.to_vec(),
                _ => {
                    frame.extend((unit.len() as u32).to_be_bytes());
                    frame.extend(unit);
                }
            }
        }
        if self.extradata.is_empty() {
            self.extradata = avcc_record(&sets).ok_or("OpenH264 wrote no parameter sets")?;
        }
        Ok((frame, is_keyframe != 0))
    }

    fn next_quantizer(&mut self, kind: FrameKind) -> u32 {
        let offset = if kind == FrameKind::Keyframe { KEYFRAME_QUANTIZER_OFFSET } else { 0.0 };
        let exact = self.quantizer - offset + self.remainder;
        self.remainder = exact - exact.round();
        (exact.round() as u32).min(QUANTIZER_MAX)
    }

    pub fn extradata(&self) -> &[u8] {
        &self.extradata
    }
}

/// Builds an `AVCDecoderConfigurationRecord` (ISO/IEC 14496-15, 5.3.3.1) for 4-byte length
/// prefixes.
fn avcc_record([sps, pps]: &[Vec<u8>; 2]) -> Option<Vec<u8>> {
    let mut record = vec![1];
    record.extend(sps.get(1..4)?);
    record.push(0xff);
    for (count, set) in [(0xe1, sps), (1, pps)] {
        record.push(count);
        record.extend(u16::try_from(set.len()).ok()?.to_be_bytes());
        record.extend(set);
    }
    Some(record)
}

impl Drop for Encoder {
    fn drop(&mut self) {
        // SAFETY: nothing uses the encoder any more.
        unsafe { h264_close(self.raw) }
    }
}
