//! Colours: converts pixels to sRGB, which all viewers assume without a profile.

use crate::levels::Level;
use image::DynamicImage;
use moxcms::{
    Chromaticity, CicpProfile, ColorPrimaries, ColorProfile, DataColorSpace, Lab, Layout,
    MatrixCoefficients, ToneReprCurve, TransferCharacteristics, TransformExecutor, Xyz,
};
use std::borrow::Cow;
use std::sync::Arc;

pub type Transform<T> = Arc<dyn TransformExecutor<T> + Send + Sync>;

/// Pixels that are converted at once.
const BATCH_PIXELS: usize = 4096;

/// Colours of each channel in the sample that tells whether a profile is sRGB.
const SAMPLES: usize = 9;

/// The gamma that sRGB resembles. Files with nearly this one are meant to be sRGB, and libpng too
/// leaves out corrections by less than a twentieth.
const SRGB_GAMMA: f32 = 2.2;
const GAMMA_TOLERANCE: f32 = 0.05;

/// Candelas per square metre of white paper in a picture with a high dynamic range, by ITU-R
/// BT.2408, and of the brightest light that is shown.
const HDR_WHITE: f64 = 203.0;
const HDR_PEAK: f64 = 1000.0;
/// The part of white up to which light stays as it is.
const HDR_KNEE: f64 = 0.5;
const HDR_STEPS: usize = 4096;

/// Reads an ICC profile. A damaged one is left out, as browsers do.
pub fn profile(icc: Option<Vec<u8>>) -> Option<ColorProfile> {
    ColorProfile::new_from_slice(&icc?).ok()
}

/// Makes the profile of a PNG. Of the chunks that describe colours, `cICP` goes before `iCCP`, and
/// that before `sRGB`, `gAMA` and `cHRM`.
pub fn png_profile(info: &png::Info) -> Option<ColorProfile> {
    let points = info.coding_independent_code_points;
    let points =
        points.and_then(|points| code_points(points.color_primaries, points.transfer_function));
    let icc = || profile(info.icc_profile.as_ref().map(|icc| icc.to_vec()));
    points.or_else(icc).or_else(|| gamma_profile(info))
}

/// Makes the profile that a PNG describes by its chunks `gAMA` and `cHRM`. Without the first, or
/// with the chunk `sRGB`, it is sRGB.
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
        // It would replace the curves.
        profile.cicp = None;
    }
    Some(profile)
}

/// Makes a profile of primaries and transfer characteristics as ITU-T H.273 numbers them.
pub fn code_points(primaries: u8, transfer: u8) -> Option<ColorProfile> {
    let cicp = CicpProfile {
        color_primaries: primaries.try_into().ok()?,
        transfer_characteristics: transfer.try_into().ok()?,
        matrix_coefficients: MatrixCoefficients::Identity,
        full_range: true,
    };
    let mut profile = ColorProfile::new_from_cicp(cicp);
    profile.red_trc.as_ref()?;
    if let Some(curve) = toned_down(cicp.transfer_characteristics) {
        profile.red_trc = Some(curve.clone());
        profile.green_trc = Some(curve.clone());
        profile.blue_trc = Some(curve);
        // It would replace the curves.
        profile.cicp = None;
    }
    Some(profile)
}

/// Returns the curve of a picture with a high dynamic range, for a screen without one. Light up to
/// half of white stays as it is. Above, the curve of Reinhard makes the brightest light white.
fn toned_down(transfer: TransferCharacteristics) -> Option<ToneReprCurve> {
    // Both standards say how many candelas the light has, or a screen that is made for them.
    let candelas: fn(f64) -> f64 = match transfer {
        TransferCharacteristics::Smpte2084 => {
            |level| TransferCharacteristics::Smpte2084.linearize(level) * 10_000.0
        }
        TransferCharacteristics::Hlg => {
            |level| TransferCharacteristics::Hlg.linearize(level) * HDR_PEAK
        }
        _ => return None,
    };
    let toned = |light: f64| {
        let above = (light - HDR_KNEE) / (1.0 - HDR_KNEE);
        let peak = (HDR_PEAK / HDR_WHITE - HDR_KNEE) / (1.0 - HDR_KNEE);
        match above > 0.0 {
            true => {
                HDR_KNEE + (1.0 - HDR_KNEE) * above * (1.0 + above / peak.powi(2)) / (1.0 + above)
            }
            false => light,
        }
    };
    let light = |step: usize| candelas(step as f64 / (HDR_STEPS - 1) as f64) / HDR_WHITE;
    let level = |step| (toned(light(step)).min(1.0) * f64::from(u16::MAX)).round() as u16;
    Some(ToneReprCurve::Lut((0..HDR_STEPS).map(level).collect()))
}

/// Converts pixels to sRGB. A profile for other channels is left out, as browsers do.
pub fn to_srgb<'a>(
    pixels: Cow<'a, DynamicImage>,
    profile: Option<&ColorProfile>,
) -> Cow<'a, DynamicImage> {
    let Some(profile) = profile.filter(|profile| !is_srgb(profile)) else {
        return pixels;
    };
    let mut pixels = pixels.into_owned();
    match &mut pixels {
        DynamicImage::ImageLuma8(greys) => convert_greys(profile, greys, 1),
        DynamicImage::ImageLumaA8(greys) => convert_greys(profile, greys, 2),
        DynamicImage::ImageRgb8(colours) => convert_colours(profile, colours, Layout::Rgb),
        DynamicImage::ImageRgba8(colours) => convert_colours(profile, colours, Layout::Rgba),
        DynamicImage::ImageLuma16(greys) => convert_greys(profile, greys, 1),
        DynamicImage::ImageLumaA16(greys) => convert_greys(profile, greys, 2),
        DynamicImage::ImageRgb16(colours) => convert_colours(profile, colours, Layout::Rgb),
        DynamicImage::ImageRgba16(colours) => convert_colours(profile, colours, Layout::Rgba),
        _ => {}
    }
    Cow::Owned(pixels)
}

/// Converts amounts of cyan, magenta, yellow and black to RGB, by the profile if it is for inks.
pub fn from_inks(inks: &[u8], profile: Option<&ColorProfile>) -> Vec<u8> {
    let mut colours = vec![0; inks.len() / 4 * 3];
    let transform = profile
        .filter(|profile| profile.color_space == DataColorSpace::Cmyk)
        .and_then(|profile| u8::transform(profile, Layout::Rgba, Layout::Rgb));
    if transform.is_some_and(|transform| transform.transform(inks, &mut colours).is_ok()) {
        return colours;
    }
    for (ink, colour) in inks.chunks_exact(4).zip(colours.chunks_exact_mut(3)) {
        let light = |ink: u8| 255 - u16::from(ink);
        for channel in 0..3 {
            colour[channel] = ((light(ink[channel]) * light(ink[3]) + 127) / 255) as u8;
        }
    }
    colours
}

/// Converts a colour of CIE L*a*b* under D50 to sRGB.
pub fn from_lab(lightness: f32, a: f32, b: f32) -> [u8; 3] {
    // The crate scales light as profiles do, where white is a little more than a half.
    let Xyz { x, y, z } = Lab::new(lightness, a, b).to_xyz();
    let [x, y, z] = [x, y, z].map(|light| light * (1.0 + 32767.0 / 32768.0));
    // XYZ under D50 to sRGB's primaries, by Bradford.
    let linear = [
        3.133_856_1 * x - 1.616_866_7 * y - 0.490_614_6 * z,
        -0.978_768_4 * x + 1.916_141_5 * y + 0.033_454 * z,
        0.071_945_3 * x - 0.228_991_4 * y + 1.405_242_7 * z,
    ];
    let gamma = |level: f32| TransferCharacteristics::Srgb.gamma(f64::from(level.clamp(0.0, 1.0)));
    linear.map(|level| (gamma(level) * 255.0).round() as u8)
}

/// Tells whether no colour changes by more than a rounding error. Most profiles are sRGB, and the
/// pixels then stay as they are.
fn is_srgb(profile: &ColorProfile) -> bool {
    let level = |index: usize| (index % SAMPLES * 255 / (SAMPLES - 1)) as u8;
    let (before, after) = if profile.color_space == DataColorSpace::Gray {
        (u8::all().collect(), greys_of(profile).unwrap_or_default())
    } else {
        let sample: Vec<u8> = (0..SAMPLES.pow(3))
            .flat_map(|index| [level(index), level(index / SAMPLES), level(index / SAMPLES.pow(2))])
            .collect();
        let mut converted = sample.clone();
        convert_colours(profile, &mut converted, Layout::Rgb);
        (sample, converted)
    };
    before.iter().zip(&after).all(|(before, after)| before.abs_diff(*after) <= 1)
}

fn convert_colours<T: Level>(profile: &ColorProfile, samples: &mut [T], layout: Layout) {
    if profile.color_space != DataColorSpace::Rgb {
        return;
    }
    let Some(transform) = T::transform(profile, layout, layout) else { return };
    let mut before = vec![];
    for batch in samples.chunks_mut(BATCH_PIXELS * layout.channels()) {
        before.clear();
        before.extend_from_slice(batch);
        // It fails for wrong lengths alone, and both are the same here.
        let _ = transform.transform(&before, batch);
    }
}

/// Converts the first of each pixel's channels.
fn convert_greys<T: Level>(profile: &ColorProfile, samples: &mut [T], channels: usize) {
    if let Some(table) = greys_of(profile) {
        samples.iter_mut().step_by(channels).for_each(|grey| *grey = table[(*grey).into()]);
    }
}

/// Returns the sRGB grey of each grey, by a profile for greys or for RGB.
fn greys_of<T: Level>(profile: &ColorProfile) -> Option<Vec<T>> {
    let from = match profile.color_space {
        DataColorSpace::Gray => Layout::Gray,
        DataColorSpace::Rgb => Layout::Rgb,
        _ => return None,
    };
    let greys: Vec<T> = T::all().flat_map(|grey| vec![grey; from.channels()]).collect();
    let mut colours = vec![T::default(); greys.len() / from.channels() * 3];
    T::transform(profile, from, Layout::Rgb)?.transform(&greys, &mut colours).ok()?;
    Some(colours.chunks_exact(3).map(|colour| colour[1]).collect())
}
