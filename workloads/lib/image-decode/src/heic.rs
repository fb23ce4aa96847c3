//! HEIC, the photo format of iPhones and some cameras.

use crate::sample::Sample;
use crate::{color, error};
use heic_decoder::HeifError;
use image::DynamicImage;
use moxcms::ColorProfile;
use runtime::Failure;

/// Brands of HEVC still images. `mif1` and `msf1` alone do not identify the codec.
const BRANDS: [&[u8]; 8] = [b"heic", b"heix", b"heim", b"heis", b"hevc", b"hevx", b"hevm", b"hevs"];

pub struct Heic {
    /// Width and height after orientation.
    pub size: (u32, u32),
    pub profile: Option<ColorProfile>,
    pub exif: Option<Vec<u8>>,
}

/// Returns whether the `ftyp` box lists one of these brands.
pub fn is_heic(input: &[u8]) -> bool {
    let Some(([a, b, c, d, b'f', b't', b'y', b'p'], rest)) = input.split_first_chunk() else {
        return false;
    };
    let length = (u32::from_be_bytes([*a, *b, *c, *d]) as usize).saturating_sub(8).min(rest.len());
    rest[..length].chunks_exact(4).any(|brand| BRANDS.contains(&brand))
}

pub fn open(input: &[u8]) -> Result<Heic, Failure> {
    let info = heic_decoder::probe(input).map_err(failure)?;
    let metadata = heic_decoder::read_metadata(input).map_err(failure)?;
    let dimension = |dimension| u32::try_from(dimension).unwrap_or(u32::MAX);
    Ok(Heic {
        size: (dimension(info.width), dimension(info.height)),
        profile: color::profile(metadata.icc_profile),
        exif: metadata.exif,
    })
}

/// Decodes and orients the pixels. An image without an ICC profile may have CICP code points.
pub fn decode(input: &[u8], profile: &mut Option<ColorProfile>) -> Result<DynamicImage, Failure> {
    let decoded = heic_decoder::decode(input).map_err(failure)?;
    if let (None, Some(colors)) = (&profile, &decoded.color_info) {
        let number = |number: u16| u8::try_from(number).unwrap_or(0);
        let (primaries, transfer) = (colors.color_primaries, colors.transfer_characteristics);
        *profile = color::code_points(number(primaries), number(transfer));
    }
    let size = (decoded.width as u32, decoded.height as u32);
    let pixels = match (decoded.bit_depth_luma > 8, decoded.alpha.is_some()) {
        (false, false) => decoded.to_rgb8().map(|pixels| Sample::image(size, pixels.data)),
        (false, true) => decoded.to_rgba8().map(|pixels| Sample::image(size, pixels.data)),
        (true, false) => decoded.to_rgb16().map(|pixels| Sample::image(size, pixels.data)),
        (true, true) => decoded.to_rgba16().map(|pixels| Sample::image(size, pixels.data)),
    };
    pixels.map_err(failure)?.ok_or_else(|| error::corrupt("HEIC", "it has too few pixels"))
}

fn failure(error: HeifError) -> Failure {
    match error {
        HeifError::Truncated { .. } | HeifError::NotHeif(_) => error::truncated("HEIC"),
        _ => Failure::Input(format!("cannot decode the HEIC image: {error}; export it as JPEG")),
    }
}
