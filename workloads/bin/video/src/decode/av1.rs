//! AV1 decoder, a binding of the libaom wrapper in `codecs-sys`.

use super::{Decode, DecodeResult};
use crate::color;
use crate::picture::{Picture, plane_size};
use crate::reorder::ReorderBuffer;
use crate::tone_map::{self, ToneMap};
use crate::vpx::result_of;
use container::segment::{CodecParams, ColorInfo};
use runtime::Failure;
use std::ffi::c_char;
use std::ptr::null_mut;

/// Bytes of the `av1C` record before the sequence header, which the frames need not repeat.
const AV1C_HEADER_BYTES: usize = 4;

#[repr(C)]
#[derive(Clone, Copy, Default)]
struct Image {
    planes: [*const u8; 3],
    strides: [u32; 3],
    width: u32,
    height: u32,
    chroma_shift_x: u32,
    chroma_shift_y: u32,
    bits: u32,
    sample_bytes: u32,
    primaries: u32,
    transfer: u32,
    matrix: u32,
    is_full_range: u32,
}

#[repr(C)]
struct RawDecoder {
    _private: [u8; 0],
}

unsafe extern "C" {
    fn av1_open(opened: &mut *mut RawDecoder) -> *const c_char;
    fn av1_decode(
        decoder: *mut RawDecoder,
        frame: *const u8,
        length: u32,
        image: &mut Image,
    ) -> *const c_char;
    fn av1_close(decoder: *mut RawDecoder);
}

pub struct Decoder {
    raw: *mut RawDecoder,
    params: CodecParams,
    color: ColorInfo,
    /// HDR is tone-mapped here, before the samples are reduced to 8 bits.
    tone_map: Option<ToneMap>,
}

impl Decoder {
    pub fn open(params: &CodecParams) -> Result<Self, Failure> {
        let (raw, color) = (null_mut(), ColorInfo::UNSPECIFIED);
        let mut decoder = Self { raw, params: params.clone(), color, tone_map: None };
        // SAFETY: the function sets the pointer, which `drop` frees even after a failure.
        unsafe { result_of(av1_open(&mut decoder.raw)) }.map_err(Failure::input)?;
        // A corrupt sequence header shows up as errors of the frames.
        let _ = decoder.image(params.extradata.get(AV1C_HEADER_BYTES..).unwrap_or_default());
        Ok(decoder)
    }

    /// Decodes a frame. The image is valid until the next call.
    fn image(&mut self, frame: &[u8]) -> Result<Image, String> {
        let length = u32::try_from(frame.len()).map_err(|_| "the frame is too long")?;
        let mut image = Image::default();
        // SAFETY: the decoder reads `length` bytes of the frame, and writes to the image.
        unsafe { result_of(av1_decode(self.raw, frame.as_ptr(), length, &mut image)) }?;
        Ok(image)
    }

    fn picture(&mut self, image: &Image) -> Result<Picture, String> {
        let size = (image.width, image.height);
        let [primaries, transfer, matrix] =
            [image.primaries, image.transfer, image.matrix].map(|code| code as u8);
        let is_full_range = Some(image.is_full_range != 0);
        self.color = ColorInfo { primaries, transfer, matrix, is_full_range };
        let half = |side: u32, shift: u32| (side + shift) >> shift;
        let chroma = (half(size.0, image.chroma_shift_x), half(size.1, image.chroma_shift_y));
        let start = |plane: usize, row: u32| {
            let offset = row as usize * image.strides[plane] as usize;
            // SAFETY: `row` is a row of the plane.
            unsafe { image.planes[plane].add(offset) }
        };
        if image.sample_bytes == 1 {
            return Ok(Picture::from_rows(size, chroma, |plane, width, row| {
                // SAFETY: a row has a byte for each sample.
                unsafe { std::slice::from_raw_parts(start(plane, row), width as usize) }
            }));
        }
        let wide: [Vec<u16>; 3] = std::array::from_fn(|plane| {
            let (width, height) = if plane == 0 { size } else { chroma };
            let row = |row| {
                let samples = start(plane, row).cast::<u16>();
                // SAFETY: a row has two bytes for each sample, and begins at an even address.
                unsafe { std::slice::from_raw_parts(samples, width as usize) }
            };
            (0..height).flat_map(row).copied().collect()
        });
        let resolved = color::resolve(self.params.color, self.color, size);
        if tone_map::is_hdr(resolved) {
            if chroma != plane_size(size, 1) {
                return Err("HDR is supported only with 4:2:0 chroma subsampling".into());
            }
            let tone_map = self.tone_map.get_or_insert_with(|| ToneMap::new(resolved));
            return Ok(tone_map.apply(size, &wide, image.bits));
        }
        let shift = image.bits - 8;
        let rounded = wide.map(|samples| -> Vec<u8> {
            let half = (1 << shift) >> 1;
            samples.iter().map(|sample| ((sample + half) >> shift).min(255) as u8).collect()
        });
        Ok(Picture::from_rows(size, chroma, |plane, width, row| {
            &rounded[plane][row as usize * width as usize..][..width as usize]
        }))
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], out: &mut ReorderBuffer) -> DecodeResult {
        let picture = match self.image(frame) {
            Ok(image) if image.width > 0 => self.picture(&image).map(Some),
            Ok(_) => Ok(None),
            Err(message) => Err(message),
        };
        out.add(number, picture.as_ref().ok().cloned().flatten());
        picture.map(|_| ())
    }

    fn is_tone_mapped(&self) -> bool {
        self.tone_map.is_some()
    }

    fn color(&self) -> ColorInfo {
        self.color
    }
}

impl Drop for Decoder {
    fn drop(&mut self) {
        // SAFETY: nothing uses the decoder any more.
        unsafe { av1_close(self.raw) }
    }
}
