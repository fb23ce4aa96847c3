//! Encodes AVIF with libaom, through the shim `libaom/encoder.c` of `codecs-sys`.

use crate::request::Output;
use avif_serialize::Aviffy;
use avif_serialize::constants::MatrixCoefficients;
use codecs_sys as _;
use image::DynamicImage;
use std::ffi::{c_int, c_void};
use std::ptr::null;

/// Larger images use 4:2:0 chroma subsampling, as most JPEGs do, which halves their memory.
const FULL_CHROMA_PIXELS_MAX: usize = 1 << 26;

/// Keeps the edges of the alpha channel sharp at any quality.
const ALPHA_QUANTIZER: c_int = 20;

/// libaom's `AOM_CODEC_MEM_ERROR`.
const MEMORY_ERROR: c_int = 2;

#[repr(C)]
struct Frame {
    planes: [*const u8; 3],
    width: u32,
    height: u32,
    has_chroma: u32,
    is_subsampled: u32,
}

unsafe extern "C" {
    fn avif_encode_frame(
        frame: &Frame,
        quantizer: c_int,
        speed: c_int,
        write: extern "C" fn(*mut c_void, *const u8, usize),
        file: *mut c_void,
    ) -> c_int;
}

/// Encodes an image with 8 bits per channel.
pub fn encode(
    pixels: &DynamicImage,
    exif: Option<&[u8]>,
    output: &Output,
) -> Result<Vec<u8>, String> {
    let (width, height) = (pixels.width(), pixels.height());
    let is_subsampled = width as usize * height as usize > FULL_CHROMA_PIXELS_MAX;
    // libaom's speeds start at 0.
    let speed = c_int::from(output.speed) - 1;
    let mut planes = planes(pixels);
    if is_subsampled {
        planes[1..].iter_mut().for_each(|plane| *plane = subsample(plane, width as usize));
    }
    let size = (width, height);
    let color_frame = frame(&planes, size, is_subsampled, quantizer(output.quality), speed)?;
    drop(planes);
    let has_alpha = pixels.color().has_alpha();
    let alpha = has_alpha.then(|| frame(&[alpha(pixels)], size, false, ALPHA_QUANTIZER, speed));
    let alpha = alpha.transpose()?;
    let mut file = Aviffy::new();
    file.set_matrix_coefficients(MatrixCoefficients::Bt601);
    if is_subsampled {
        file.set_chroma_subsampling((true, true)).set_seq_profile(0);
    }
    if let Some(exif) = exif {
        file.set_exif(exif.to_vec());
    }
    Ok(file.to_vec(&color_frame, alpha.as_deref(), width, height, 8))
}

/// Encodes 8-bit full-range planes: luma and two chroma planes, or a single plane.
fn frame(
    planes: &[Vec<u8>],
    (width, height): (u32, u32),
    is_subsampled: bool,
    quantizer: c_int,
    speed: c_int,
) -> Result<Vec<u8>, String> {
    let frame = Frame {
        planes: std::array::from_fn(|plane| planes.get(plane).map_or(null(), |it| it.as_ptr())),
        width,
        height,
        has_chroma: u32::from(planes.len() == 3),
        is_subsampled: u32::from(is_subsampled),
    };
    let mut file: Vec<u8> = vec![];
    let to = (&raw mut file).cast();
    // SAFETY: the planes have a byte for each sample of an image of this size, and the function
    // only passes the file to `append`.
    match unsafe { avif_encode_frame(&frame, quantizer, speed, append, to) } {
        0 => Ok(file),
        error => Err(reason(error)),
    }
}

extern "C" fn append(file: *mut c_void, bytes: *const u8, length: usize) {
    // SAFETY: `file` is the vector of `frame`, and libaom has written `length` bytes.
    let (file, bytes) =
        unsafe { (&mut *file.cast::<Vec<u8>>(), std::slice::from_raw_parts(bytes, length)) };
    file.extend_from_slice(bytes);
}

fn reason(error: c_int) -> String {
    match error {
        MEMORY_ERROR => image_decode::OUT_OF_MEMORY.into(),
        _ => format!("libaom failed with error {error}"),
    }
}

/// Returns libaom's quantizer, from 61 to 1, at which a photo looks as it does in the other formats
/// at this quality.
pub fn quantizer(quality: u8) -> c_int {
    let quality = c_int::from(quality);
    match quality {
        0..20 => 61 - quality * 13 / 20,
        20..80 => 48 - (quality - 20) * 21 / 60,
        _ => 27 - (quality - 80) * 26 / 20,
    }
}

/// Converts pixels to full-range 8-bit Y, Cb and Cr (ITU-R BT.601).
fn planes(pixels: &DynamicImage) -> [Vec<u8>; 3] {
    let (samples, channels) = (pixels.as_bytes(), channels(pixels));
    let mut planes = [(); 3].map(|()| Vec::with_capacity(samples.len() / channels));
    for pixel in samples.chunks_exact(channels) {
        let color = if channels < 3 { [pixel[0]; 3] } else { [pixel[0], pixel[1], pixel[2]] };
        let [red, green, blue] = color.map(f32::from);
        let luma = 0.299 * red + 0.587 * green + 0.114 * blue;
        let chroma = |color: f32, weight: f32| (color - luma) * 0.5 / (1.0 - weight) + 128.0;
        let converted = [luma, chroma(blue, 0.114), chroma(red, 0.299)];
        for (plane, sample) in planes.iter_mut().zip(converted) {
            plane.push((sample + 0.5) as u8);
        }
    }
    planes
}

fn alpha(pixels: &DynamicImage) -> Vec<u8> {
    let channels = channels(pixels);
    pixels.as_bytes().iter().skip(channels - 1).step_by(channels).copied().collect()
}

fn channels(pixels: &DynamicImage) -> usize {
    usize::from(pixels.color().channel_count())
}

/// Halves a plane in both directions. Each new sample is the mean of up to four.
pub fn subsample(plane: &[u8], width: usize) -> Vec<u8> {
    let pair_of_rows = |rows: &[u8]| {
        let (upper, lower) = rows.split_at(width);
        // The last row may be alone.
        let lower = if lower.is_empty() { upper } else { lower };
        let pairs = upper.chunks(2).zip(lower.chunks(2));
        pairs.map(|(upper, lower)| mean(upper, lower)).collect::<Vec<_>>()
    };
    plane.chunks(2 * width).flat_map(pair_of_rows).collect()
}

fn mean(upper: &[u8], lower: &[u8]) -> u8 {
    let (sum, count) = (upper.iter().chain(lower), upper.len() + lower.len());
    let sum: usize = sum.copied().map(usize::from).sum();
    ((sum + count / 2) / count) as u8
}

/// libaom reports errors with `longjmp`. Real unwinding needs exceptions, which would slow down
/// every run, so the workload exits instead.
#[cfg(target_arch = "wasm32")]
mod jump {
    use super::{c_int, c_void};

    #[unsafe(no_mangle)]
    extern "C" fn setjmp(_buffer: *mut c_void) -> c_int {
        0
    }

    #[unsafe(no_mangle)]
    extern "C" fn longjmp(_buffer: *mut c_void, error: c_int) -> ! {
        eprintln!("{}", super::reason(error));
        std::process::exit(1);
    }
}
