//! Color management: converts pixels to sRGB, which viewers assume for an image without a profile.

use crate::sample::Sample;
use image::DynamicImage;
use moxcms::{
    Chromaticity, CicpProfile, ColorPrimaries, ColorProfile, DataColorSpace, Lab, Layout,
    MatrixCoefficients, ToneReprCurve, TransferCharacteristics, Xyz,
};
use std::borrow::Cow;

/// Pixels that are converted at once.
const BATCH_PIXELS: usize = 4096;

/// Steps per channel of the test grid that detects an sRGB profile.
const GRID_STEPS: usize = 9;

/// The gamma that approximates sRGB. A file with nearly this gamma is meant to be sRGB; libpng also
/// skips corrections below 5 %.
const SRGB_GAMMA: f32 = 2.2;
const GAMMA_TOLERANCE: f32 = 0.05;

/// HDR reference white (ITU-R BT.2408), and the peak luminance that is shown, in cd/m².
const HDR_WHITE: f64 = 203.0;
const HDR_PEAK: f64 = 1000.0;
/// The fraction of reference white up to which tone mapping is linear.
const HDR_KNEE: f64 = 0.5;
const HDR_STEPS: usize = 4096;

/// Parses an ICC profile. A corrupt one is ignored, as in browsers.
pub fn profile(icc: Option<Vec<u8>>) -> Option<ColorProfile> {
    ColorProfile::new_from_slice(&icc?).ok()
}

/// Returns the profile of a PNG. `cICP` takes precedence over `iCCP`, and that over `sRGB`, `gAMA`
/// and `cHRM`.
pub fn png_profile(info: &png::Info) -> Option<ColorProfile> {
    let points = info.coding_independent_code_points;
    let points =
        points.and_then(|points| code_points(points.color_primaries, points.transfer_function));
    let icc = || profile(info.icc_profile.as_ref().map(|icc| icc.to_vec()));
    points.or_else(icc).or_else(|| gamma_profile(info))
}

/// Returns the profile that the chunks `gAMA` and `cHRM` describe. Without `gAMA`, or with an
/// `sRGB` chunk, the image is sRGB.
fn gamma_profile(info: &png::Info) -> Option<ColorProfile> {
    let gamma = info.gama_chunk.filter(|_| info.srgb.is_none())?.into_value();
    let mut profile = ColorProfile::new_srgb();
    if let Some(points) = info.chrm_chunk {
        let [white, red, green, blue] = [points.white, points.red, points.green, points.blue]
            .map(|(x, y)| Chromaticity::new(x.into_value(), y.into_value()));
        let mut other = profile.clone();
        other.update_rgb_colorimetry(white.to_xyyb(), ColorPrimaries { red, green, blue });
        let colorants = [other.red_colorant, other.green_colorant, other.blue_colorant];
        if colorants.iter().all(|xyz| (xyz.x + xyz.y + xyz.z).is_finite()) {
            profile = other;
        }
    }
    if gamma > 0.0 && (gamma * SRGB_GAMMA - 1.0).abs() > GAMMA_TOLERANCE {
        let curve = ToneReprCurve::Parametric(vec![1.0 / gamma]);
        profile.red_trc = Some(curve.clone());
        profile.green_trc = Some(curve.clone());
        profile.blue_trc = Some(curve);
        // CICP would override the curves.
        profile.cicp = None;
    }
    Some(profile)
}

/// Returns the profile for the ITU-T H.273 code points of primaries and transfer characteristics.
pub fn code_points(primaries: u8, transfer: u8) -> Option<ColorProfile> {
    let cicp = CicpProfile {
        color_primaries: primaries.try_into().ok()?,
        transfer_characteristics: transfer.try_into().ok()?,
        matrix_coefficients: MatrixCoefficients::Identity,
        full_range: true,
    };
    let mut profile = ColorProfile::new_from_cicp(cicp);
    profile.red_trc.as_ref()?;
    if let Some(curve) = tone_curve(cicp.transfer_characteristics) {
        profile.red_trc = Some(curve.clone());
        profile.green_trc = Some(curve.clone());
        profile.blue_trc = Some(curve);
        // CICP would override the curves.
        profile.cicp = None;
    }
    Some(profile)
}

/// Returns a curve that tone-maps HDR to SDR. It is linear up to the knee, and above it Reinhard's
/// operator maps the peak to white.
fn tone_curve(transfer: TransferCharacteristics) -> Option<ToneReprCurve> {
    // PQ defines absolute luminance, and HLG the luminance on a reference display.
    let nits: fn(f64) -> f64 = match transfer {
        TransferCharacteristics::Smpte2084 => {
            |level| TransferCharacteristics::Smpte2084.linearize(level) * 10_000.0
        }
        TransferCharacteristics::Hlg => {
            |level| TransferCharacteristics::Hlg.linearize(level) * HDR_PEAK
        }
        _ => return None,
    };
    let tone_map = |light: f64| {
        let above = (light - HDR_KNEE) / (1.0 - HDR_KNEE);
        let peak = (HDR_PEAK / HDR_WHITE - HDR_KNEE) / (1.0 - HDR_KNEE);
        match above > 0.0 {
            true => {
                HDR_KNEE + (1.0 - HDR_KNEE) * above * (1.0 + above / peak.powi(2)) / (1.0 + above)
            }
            false => light,
        }
    };
    let light = |step: usize| nits(step as f64 / (HDR_STEPS - 1) as f64) / HDR_WHITE;
    let level = |step| (tone_map(light(step)).min(1.0) * f64::from(u16::MAX)).round() as u16;
    Some(ToneReprCurve::Lut((0..HDR_STEPS).map(level).collect()))
}

/// Converts pixels to sRGB. A profile for another color space is ignored, as in browsers.
pub fn to_srgb<'a>(
    pixels: Cow<'a, DynamicImage>,
    profile: Option<&ColorProfile>,
) -> Cow<'a, DynamicImage> {
    let Some(profile) = profile.filter(|profile| !is_srgb(profile)) else {
        return pixels;
    };
    let mut pixels = pixels.into_owned();
    match &mut pixels {
        DynamicImage::ImageLuma8(grays) => convert_grays(profile, grays, 1),
        DynamicImage::ImageLumaA8(grays) => convert_grays(profile, grays, 2),
        DynamicImage::ImageRgb8(colors) => convert_colors(profile, colors, Layout::Rgb),
        DynamicImage::ImageRgba8(colors) => convert_colors(profile, colors, Layout::Rgba),
        DynamicImage::ImageLuma16(grays) => convert_grays(profile, grays, 1),
        DynamicImage::ImageLumaA16(grays) => convert_grays(profile, grays, 2),
        DynamicImage::ImageRgb16(colors) => convert_colors(profile, colors, Layout::Rgb),
        DynamicImage::ImageRgba16(colors) => convert_colors(profile, colors, Layout::Rgba),
        _ => {}
    }
    Cow::Owned(pixels)
}

/// Converts CMYK to RGB, with the profile if it is a CMYK profile.
pub fn from_cmyk(cmyk: &[u8], profile: Option<&ColorProfile>) -> Vec<u8> {
    let mut colors = vec![0; cmyk.len() / 4 * 3];
    let transform = profile
        .filter(|profile| profile.color_space == DataColorSpace::Cmyk)
        .and_then(|profile| u8::transform(profile, Layout::Rgba, Layout::Rgb));
    if transform.is_some_and(|transform| transform.transform(cmyk, &mut colors).is_ok()) {
        return colors;
    }
    for (pixel, color) in cmyk.chunks_exact(4).zip(colors.chunks_exact_mut(3)) {
        let inverse = |value: u8| 255 - u16::from(value);
        for channel in 0..3 {
            color[channel] = ((inverse(pixel[channel]) * inverse(pixel[3]) + 127) / 255) as u8;
        }
    }
    colors
}

/// Converts a color of CIE L*a*b* under D50 to sRGB.
pub fn from_lab(lightness: f32, a: f32, b: f32) -> [u8; 3] {
    // moxcms uses the ICC encoding of XYZ, in which white is slightly more than 0.5.
    let Xyz { x, y, z } = Lab::new(lightness, a, b).to_xyz();
    let [x, y, z] = [x, y, z].map(|light| light * (1.0 + 32767.0 / 32768.0));
    // XYZ (D50) to linear sRGB, with Bradford adaptation.
    let linear = [
        3.133_856 * x - 1.616_866_7 * y - 0.490_614_6 * z,
        -0.978_768_4 * x + 1.916_141_5 * y + 0.033_454 * z,
        0.071_945_3 * x - 0.228_991_4 * y + 1.405_242_7 * z,
    ];
    let gamma = |level: f32| TransferCharacteristics::Srgb.gamma(f64::from(level.clamp(0.0, 1.0)));
    linear.map(|level| (gamma(level) * 255.0).round() as u8)
}

/// Returns whether no color changes by more than a rounding error. Most profiles are sRGB, and the
/// pixels then stay as they are.
fn is_srgb(profile: &ColorProfile) -> bool {
    let level = |index: usize| (index % GRID_STEPS * 255 / (GRID_STEPS - 1)) as u8;
    let (before, after) = if profile.color_space == DataColorSpace::Gray {
        (u8::all().collect(), gray_table(profile).unwrap_or_default())
    } else {
        let sample: Vec<u8> = (0..GRID_STEPS.pow(3))
            .flat_map(|index| {
                [level(index), level(index / GRID_STEPS), level(index / GRID_STEPS.pow(2))]
            })
            .collect();
        let mut converted = sample.clone();
        convert_colors(profile, &mut converted, Layout::Rgb);
        (sample, converted)
    };
    before.iter().zip(&after).all(|(before, after)| before.abs_diff(*after) <= 1)
}

fn convert_colors<T: Sample>(profile: &ColorProfile, samples: &mut [T], layout: Layout) {
    if profile.color_space != DataColorSpace::Rgb {
        return;
    }
    let Some(transform) = T::transform(profile, layout, layout) else { return };
    let mut before = vec![];
    for batch in samples.chunks_mut(BATCH_PIXELS * layout.channels()) {
        before.clear();
        before.extend_from_slice(batch);
        // The transform fails only if the lengths differ.
        let _ = transform.transform(&before, batch);
    }
}

/// Converts the first channel of each pixel.
fn convert_grays<T: Sample>(profile: &ColorProfile, samples: &mut [T], channels: usize) {
    if let Some(table) = gray_table(profile) {
        samples.iter_mut().step_by(channels).for_each(|gray| *gray = table[(*gray).into()]);
    }
}

/// Returns a lookup table from gray to sRGB gray, for a gray or RGB profile.
fn gray_table<T: Sample>(profile: &ColorProfile) -> Option<Vec<T>> {
    let from = match profile.color_space {
        DataColorSpace::Gray => Layout::Gray,
        DataColorSpace::Rgb => Layout::Rgb,
        _ => return None,
    };
    let grays: Vec<T> = T::all().flat_map(|gray| vec![gray; from.channels()]).collect();
    let mut colors = vec![T::default(); grays.len() / from.channels() * 3];
    T::transform(profile, from, Layout::Rgb)?.transform(&grays, &mut colors).ok()?;
    Some(colors.chunks_exact(3).map(|color| color[1]).collect())
}
