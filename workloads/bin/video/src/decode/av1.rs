//! AV1, by libaom. `c/aom.c` has the functions that this module calls.

use super::Decode;
use crate::colours;
use crate::order::Order;
use crate::picture::{Picture, plane_size};
use crate::tone::{self, ToneMap};
use crate::vpx::result_of;
use film::failure::Failure;
use film::part::{Coding, Colours};
use std::ffi::c_char;
use std::ptr::{null, null_mut};

/// Bytes of the box `av1C` before the sequence header, which frames may lack.
const HEAD_BYTES: usize = 4;

#[repr(C)]
#[derive(Clone, Copy)]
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
    coding: Coding,
    colours: Colours,
    /// For HDR, whose samples need more than 8 bits until then.
    tone: Option<ToneMap>,
}

impl Decoder {
    pub fn open(coding: &Coding) -> Result<Self, Failure> {
        let (raw, colours) = (null_mut(), Colours::UNSPECIFIED);
        let mut decoder = Self { raw, coding: coding.clone(), colours, tone: None };
        // SAFETY: the function sets the pointer, which `drop` frees also after a failure.
        unsafe { result_of(av1_open(&mut decoder.raw)) }.map_err(Failure::film)?;
        // The frames tell what is wrong with it.
        let _ = decoder.image(coding.parameters.get(HEAD_BYTES..).unwrap_or_default());
        Ok(decoder)
    }

    /// Decodes a frame. Its image stays until the next one.
    fn image(&mut self, frame: &[u8]) -> Result<Image, String> {
        let length = u32::try_from(frame.len()).map_err(|_| "the frame is too long")?;
        let mut image = Image {
            planes: [null(); 3],
            strides: [0; 3],
            width: 0,
            height: 0,
            chroma_shift_x: 0,
            chroma_shift_y: 0,
            bits: 0,
            sample_bytes: 0,
            primaries: 0,
            transfer: 0,
            matrix: 0,
            is_full_range: 0,
        };
        // SAFETY: the decoder reads `length` bytes of the frame, and writes to the image.
        unsafe { result_of(av1_decode(self.raw, frame.as_ptr(), length, &mut image)) }?;
        Ok(image)
    }

    fn picture(&mut self, image: &Image) -> Result<Picture, String> {
        let size = (image.width, image.height);
        let [primaries, transfer, matrix] =
            [image.primaries, image.transfer, image.matrix].map(|code| code as u8);
        let is_full_range = Some(image.is_full_range != 0);
        self.colours = Colours { primaries, transfer, matrix, is_full_range };
        let half = |side: u32, shift: u32| (side + shift) >> shift;
        let chroma = (half(size.0, image.chroma_shift_x), half(size.1, image.chroma_shift_y));
        let start = |plane: usize, row: u32| {
            let offset = row as usize * image.strides[plane] as usize;
            // SAFETY: the image has so many rows, which begin a stride apart.
            unsafe { image.planes[plane].add(offset) }
        };
        if image.sample_bytes == 1 {
            return Ok(Picture::of_rows(size, chroma, |plane, width, row| {
                // SAFETY: a row has a byte for each sample.
                unsafe { std::slice::from_raw_parts(start(plane, row), width as usize) }
            }));
        }
        let deep: [Vec<u16>; 3] = std::array::from_fn(|plane| {
            let (width, height) = if plane == 0 { size } else { chroma };
            let row = |row| {
                let samples = start(plane, row).cast::<u16>();
                // SAFETY: a row has two bytes for each sample, and begins at an even address.
                unsafe { std::slice::from_raw_parts(samples, width as usize) }
            };
            (0..height).flat_map(row).copied().collect()
        });
        let resolved = colours::resolved(self.coding.colours, self.colours, size);
        if tone::is_hdr(resolved) {
            if chroma != plane_size(size, 1) {
                return Err("its HDR has more than 4:2:0, which cannot be read".into());
            }
            let tone = self.tone.get_or_insert_with(|| ToneMap::new(resolved));
            return Ok(tone.apply(size, &deep, image.bits));
        }
        let shift = image.bits - 8;
        let rounded = deep.map(|samples| -> Vec<u8> {
            let half = (1 << shift) >> 1;
            samples.iter().map(|sample| ((sample + half) >> shift).min(255) as u8).collect()
        });
        Ok(Picture::of_rows(size, chroma, |plane, width, row| {
            &rounded[plane][row as usize * width as usize..][..width as usize]
        }))
    }
}

impl Decode for Decoder {
    fn decode(&mut self, number: usize, frame: &[u8], order: &mut Order) -> Result<(), String> {
        let picture = match self.image(frame) {
            Ok(image) if image.width > 0 => self.picture(&image).map(Some),
            Ok(_) => Ok(None),
            Err(message) => Err(message),
        };
        order.add(number, picture.as_ref().ok().cloned().flatten());
        picture.map(|_| ())
    }

    fn has_toned(&self) -> bool {
        self.tone.is_some()
    }

    fn colours(&self) -> Colours {
        self.colours
    }
}

impl Drop for Decoder {
    fn drop(&mut self) {
        // SAFETY: nothing uses the decoder any more.
        unsafe { av1_close(self.raw) }
    }
}
