//! HEIC, the form of photographs by iPhones and some cameras.

use crate::colour;
use crate::levels::Level;
use crate::unreadable::Unreadable;
use heic_decoder::HeifError;
use image::DynamicImage;
use moxcms::ColorProfile;

/// Brands of still pictures by HEVC. `mif1` and `msf1` alone say nothing of the codec.
const BRANDS: [&[u8]; 8] = [b"heic", b"heix", b"heim", b"heis", b"hevc", b"hevx", b"hevm", b"hevs"];

pub struct Heic {
    /// Width and height of the upright picture.
    pub size: (u32, u32),
    pub profile: Option<ColorProfile>,
    pub exif: Option<Vec<u8>>,
}

/// Tells whether the first box, which has the brands, names one of these.
pub fn is_heic(input: &[u8]) -> bool {
    let Some(([a, b, c, d, b'f', b't', b'y', b'p'], rest)) = input.split_first_chunk() else {
        return false;
    };
    let length = (u32::from_be_bytes([*a, *b, *c, *d]) as usize).saturating_sub(8).min(rest.len());
    rest[..length].chunks_exact(4).any(|brand| BRANDS.contains(&brand))
}

pub fn open(input: &[u8]) -> Result<Heic, Unreadable> {
    let info = heic_decoder::probe(input).map_err(explained)?;
    let metadata = heic_decoder::read_metadata(input).map_err(explained)?;
    let side = |side| u32::try_from(side).unwrap_or(u32::MAX);
    Ok(Heic {
        size: (side(info.width), side(info.height)),
        profile: colour::profile(metadata.icc_profile),
        exif: metadata.exif,
    })
}

/// Reads the pixels, upright. A picture without a profile may name its colours by numbers.
pub fn decode(
    input: &[u8],
    profile: &mut Option<ColorProfile>,
) -> Result<DynamicImage, Unreadable> {
    let decoded = heic_decoder::decode(input).map_err(explained)?;
    if let (None, Some(colours)) = (&profile, &decoded.color_info) {
        let number = |number: u16| u8::try_from(number).unwrap_or(0);
        let (primaries, transfer) = (colours.color_primaries, colours.transfer_characteristics);
        *profile = colour::code_points(number(primaries), number(transfer));
    }
    let size = (decoded.width as u32, decoded.height as u32);
    let pixels = match (decoded.bit_depth_luma > 8, decoded.alpha.is_some()) {
        (false, false) => decoded.to_rgb8().map(|pixels| Level::image(size, pixels.data)),
        (false, true) => decoded.to_rgba8().map(|pixels| Level::image(size, pixels.data)),
        (true, false) => decoded.to_rgb16().map(|pixels| Level::image(size, pixels.data)),
        (true, true) => decoded.to_rgba16().map(|pixels| Level::image(size, pixels.data)),
    };
    pixels.map_err(explained)?.ok_or_else(|| Unreadable("the HEIC photo has too few pixels".into()))
}

fn explained(error: HeifError) -> Unreadable {
    if let HeifError::Truncated { .. } | HeifError::NotHeif(_) = error {
        return Unreadable("the HEIC photo ends too early; send the whole file".into());
    }
    Unreadable(format!("the HEIC photo cannot be read: {error}; export it as JPEG"))
}
