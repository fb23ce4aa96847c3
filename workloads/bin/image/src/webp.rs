//! Encodes WebP with libwebp. Given the same pixels, `cwebp` writes the same bytes.

use crate::request::Output;
use image::DynamicImage;
use libwebp_sys as libwebp;
use std::ffi::c_int;

/// Flags of the `VP8X` chunk.
const HAS_EXIF: u8 = 0x08;
const HAS_ALPHA: u8 = 0x10;

/// Bytes of `RIFF`, the file's length and `WEBP`.
const RIFF_BYTES: usize = 12;

pub fn encode(
    pixels: &DynamicImage,
    exif: Option<&[u8]>,
    output: &Output,
) -> Result<Vec<u8>, String> {
    let (width, height) = (pixels.width(), pixels.height());
    let has_alpha = pixels.color().has_alpha();
    let lossless = output.lossless || output.quality == 100;
    let quality = (!lossless).then_some(output.quality);
    let file = if has_alpha {
        compressed(&pixels.to_rgba8(), width, height, quality)
    } else if let DynamicImage::ImageRgb8(colors) = pixels {
        compressed(colors, width, height, quality)
    } else {
        compressed(&pixels.to_rgb8(), width, height, quality)
    };
    let file = file.ok_or(image_decode::OUT_OF_MEMORY)?;
    Ok(match exif {
        Some(exif) => with_exif(&file, exif, width, height, has_alpha),
        None => file,
    })
}

/// Encodes three or four channels, losslessly if there is no quality. `None` means out of memory,
/// because the dimensions have been checked.
fn compressed(pixels: &[u8], width: u32, height: u32, quality: Option<u8>) -> Option<Vec<u8>> {
    let area = width as usize * height as usize;
    let channels = pixels.len() / area;
    assert!(pixels.len() == area * channels && (channels == 3 || channels == 4));
    let (width, height, stride) =
        (width as c_int, height as c_int, width as c_int * channels as c_int);
    let mut file = std::ptr::null_mut();
    // SAFETY: `pixels` has `height` rows of `stride` bytes. libwebp allocates the file, and its
    // bytes are copied before they are freed.
    unsafe {
        let (from, to) = (pixels.as_ptr(), &raw mut file);
        let bytes = match (quality.map(f32::from), channels) {
            (Some(quality), 3) => libwebp::WebPEncodeRGB(from, width, height, stride, quality, to),
            (Some(quality), _) => libwebp::WebPEncodeRGBA(from, width, height, stride, quality, to),
            (None, 3) => libwebp::WebPEncodeLosslessRGB(from, width, height, stride, to),
            (None, _) => libwebp::WebPEncodeLosslessRGBA(from, width, height, stride, to),
        };
        let copy = (bytes > 0).then(|| std::slice::from_raw_parts(file, bytes).to_vec());
        libwebp::WebPFree(file.cast());
        copy
    }
}

/// Adds EXIF data. A file with metadata starts with a `VP8X` chunk, which repeats the dimensions.
fn with_exif(file: &[u8], exif: &[u8], width: u32, height: u32, has_alpha: bool) -> Vec<u8> {
    let mut chunks = &file[RIFF_BYTES..];
    if chunks.starts_with(b"VP8X") {
        chunks = &chunks[18..];
    }
    let mut extended = vec![HAS_EXIF | if has_alpha { HAS_ALPHA } else { 0 }, 0, 0, 0];
    extended.extend_from_slice(&(width - 1).to_le_bytes()[..3]);
    extended.extend_from_slice(&(height - 1).to_le_bytes()[..3]);
    let mut body = b"WEBP".to_vec();
    add_chunk(&mut body, b"VP8X", &extended);
    body.extend_from_slice(chunks);
    add_chunk(&mut body, b"EXIF", exif);
    let mut file = vec![];
    add_chunk(&mut file, b"RIFF", &body);
    file
}

/// Appends a RIFF chunk: name, length and data, padded to an even length.
fn add_chunk(file: &mut Vec<u8>, name: &[u8; 4], bytes: &[u8]) {
    file.extend_from_slice(name);
    file.extend_from_slice(&(bytes.len() as u32).to_le_bytes());
    file.extend_from_slice(bytes);
    if bytes.len() % 2 == 1 {
        file.push(0);
    }
}
