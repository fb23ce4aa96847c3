//! The encoder of H.264, by OpenH264. `c/openh264.c` has the functions that this module calls.

#[cfg(target_arch = "wasm32")]
mod edges;

use crate::picture::Picture;
use film::part::Colours;
use std::ffi::c_int;
use std::ptr::{null, null_mut};

/// The smallest side of a picture, in pixels.
const SIDE_MIN: u32 = 16;

/// Start code before each NAL unit.
const START_BYTES: usize = 4;

/// Types of NAL units: ITU-T H.264, table 7-1.
const SEQUENCE_PARAMETERS: u8 = 7;
const PICTURE_PARAMETERS: u8 = 8;

#[repr(C)]
struct Settings {
    width: u32,
    height: u32,
    quantizer: u32,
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
        is_key: &mut u32,
    ) -> c_int;
    fn h264_unit(encoder: *const RawEncoder, index: u32, data: &mut *const u8) -> u32;
    fn h264_close(encoder: *mut RawEncoder);
}

pub struct Encoder {
    raw: *mut RawEncoder,
    size: (u32, u32),
    /// Content of the box `avcC`, once there is a frame.
    parameters: Vec<u8>,
}

impl Encoder {
    /// `quantizer` is that of H.264, from 0 to 51. `complexity` is 0, the fastest, to 2.
    pub fn open(
        size: (u32, u32),
        quantizer: u32,
        complexity: u32,
        colours: Colours,
    ) -> Result<Self, String> {
        if size.0.min(size.1) < SIDE_MIN {
            return Err(format!(
                "it writes no side below {SIDE_MIN} pixels, and the new film has {}x{}; write a \
                larger size, or webm",
                size.0, size.1
            ));
        }
        let mut encoder = Self { raw: null_mut(), size, parameters: vec![] };
        let settings = Settings {
            width: size.0,
            height: size.1,
            quantizer,
            complexity,
            primaries: colours.primaries.into(),
            transfer: colours.transfer.into(),
            matrix: colours.matrix.into(),
            is_full_range: u32::from(colours.is_full_range == Some(true)),
        };
        // SAFETY: the function sets the pointer, which `drop` frees also after a failure.
        match unsafe { h264_open(&settings, &mut encoder.raw) } {
            0 => Err(format!(
                "it cannot write {}x{} pixels; write a smaller size, such as 2160, or webm",
                size.0, size.1
            )),
            _ => Ok(encoder),
        }
    }

    /// Encodes a picture of the encoder's size. Returns the frame, each of its NAL units behind its
    /// length, and whether it is a key frame.
    pub fn encode(&mut self, picture: &Picture, time_ms: i64) -> Result<(Vec<u8>, bool), String> {
        assert!((picture.width, picture.height) == self.size && picture.is_whole());
        let planes = picture.planes.each_ref().map(|plane| plane.as_ptr());
        let mut is_key = 0;
        // SAFETY: the planes have the lengths that the encoder reads.
        if unsafe { h264_encode(self.raw, planes.as_ptr(), time_ms, &mut is_key) } == 0 {
            return Err("it cannot encode a picture".into());
        }
        let (mut frame, mut sets) = (vec![], [vec![], vec![]]);
        for index in 0.. {
            let mut data = null();
            // SAFETY: the data stay until the next picture.
            let unit = unsafe {
                match h264_unit(self.raw, index, &mut data) {
                    0 => break,
                    length => std::slice::from_raw_parts(data, length as usize),
                }
            };
            let unit = unit.get(START_BYTES..).unwrap_or_default();
            match unit.first().map(|first| first & 0x1f) {
                Some(SEQUENCE_PARAMETERS) => sets[0] = unit.to_vec(),
                Some(PICTURE_PARAMETERS) => sets[1] = unit.to_vec(),
                _ => {
                    frame.extend((unit.len() as u32).to_be_bytes());
                    frame.extend(unit);
                }
            }
        }
        if self.parameters.is_empty() {
            self.parameters = configuration(&sets).ok_or("it writes no parameters")?;
        }
        Ok((frame, is_key != 0))
    }

    pub fn parameters(&self) -> &[u8] {
        &self.parameters
    }
}

/// Returns `AVCDecoderConfigurationRecord` (ISO/IEC 14496-15, 5.3.3.1) with lengths of four bytes.
fn configuration([sequence, picture]: &[Vec<u8>; 2]) -> Option<Vec<u8>> {
    let mut record = vec![1];
    record.extend(sequence.get(1..4)?);
    record.push(0xff);
    for (count, set) in [(0xe1, sequence), (1, picture)] {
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
