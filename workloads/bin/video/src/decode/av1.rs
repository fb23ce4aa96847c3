//! AV1 decoder, a binding of the libaom wrapper in `codecs-sys`.

use super::output::{Decode, Decoded, Output};
use super::raw::{Planes, RawPicture};
use crate::vpx::result_of;
use container::segment::{CodecParams, ColorInfo};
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
}

impl Decoder {
    pub fn open(params: &CodecParams) -> Result<Self, String> {
        let mut decoder = Self { raw: null_mut() };
        // SAFETY: the function sets the pointer, which `drop` frees even after a failure.
        unsafe { result_of(av1_open(&mut decoder.raw)) }?;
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
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], out: Output) {
        let decoded = match self.image(frame) {
            Ok(image) if image.width > 0 => Decoded::Picture(raw_picture(&image)),
            Ok(_) => Decoded::Hidden,
            Err(message) => Decoded::Corrupt(message),
        };
        out(number, decoded);
    }
}

fn raw_picture(image: &Image) -> RawPicture {
    let size = (image.width, image.height);
    let half = |side: u32, shift: u32| (side + shift) >> shift;
    let chroma = (half(size.0, image.chroma_shift_x), half(size.1, image.chroma_shift_y));
    // The matrix 0 means that the planes are G, B and R.
    let is_rgb = image.matrix == 0 && chroma == size;
    let order = if is_rgb { [2, 0, 1] } else { [0, 1, 2] };
    let size_of = |plane| if plane == 0 { size } else { chroma };
    // SAFETY: the planes have these sizes, and samples of `sample_bytes`.
    let planes = unsafe {
        match image.sample_bytes {
            1 => Planes::Narrow(order.map(|plane| samples(image, plane, size_of(plane)))),
            _ => Planes::Wide(order.map(|plane| samples(image, plane, size_of(plane))), image.bits),
        }
    };
    let color = ColorInfo {
        primaries: image.primaries as u8,
        transfer: image.transfer as u8,
        matrix: if image.matrix == 0 { ColorInfo::UNSPECIFIED.matrix } else { image.matrix as u8 },
        is_full_range: Some(image.is_full_range != 0),
    };
    RawPicture { size, chroma, planes, is_rgb, is_transparent: false, color, pixel_aspect: None }
}

/// Copies a plane.
///
/// # Safety
///
/// The plane must have this size, and samples of type `T`.
unsafe fn samples<T: Copy>(image: &Image, plane: usize, (width, height): (u32, u32)) -> Vec<T> {
    let row = |row: usize| {
        // SAFETY: the caller promises it.
        unsafe {
            let start = image.planes[plane].add(row * image.strides[plane] as usize);
            std::slice::from_raw_parts(start.cast::<T>(), width as usize)
        }
    };
    (0..height as usize).map(row).collect::<Vec<_>>().concat()
}

impl Drop for Decoder {
    fn drop(&mut self) {
        // SAFETY: nothing uses the decoder any more.
        unsafe { av1_close(self.raw) }
    }
}
