//! Converts an image to a model's input tensor.

use std::borrow::Cow;
use std::collections::BTreeMap;

use fast_image_resize::{FilterType, ResizeAlg};
use image::{DynamicImage, RgbImage};
use image_decode::color;
use runtime::Failure;
use tract_onnx::prelude::*;

use crate::dtype;
use crate::model::TensorSpec;
use crate::options::{ColorOrder, Fit, ImageOptions};
use crate::resize::{ResizeSteps, resample};

/// The letterbox color with which detectors are trained.
const LETTERBOX_GRAY: u8 = 114;

/// Decoded pixels for each input pixel, along one axis. Decoding at a lower resolution would differ
/// visibly from other programs.
const OVERSAMPLING: f64 = 2.0;

/// The region of an image that the model's input shows.
#[derive(Clone, Copy, Debug)]
pub struct Viewport {
    /// Left, top, width and height in image pixels. A letterbox extends beyond the image.
    region: [f64; 4],
    source_size: (u32, u32),
    /// Width and height of the model's input.
    pub size: (u32, u32),
}

impl Viewport {
    /// Converts a box from fractions of the viewport to image pixels.
    pub fn to_pixels(self, [left, top, right, bottom]: [f32; 4]) -> [u32; 4] {
        let [x, y, width, height] = self.region;
        let pixel = |origin: f64, size: f64, fraction: f32, max: u32| {
            (origin + f64::from(fraction) * size).round().clamp(0.0, f64::from(max)) as u32
        };
        let (x_max, y_max) = self.source_size;
        [
            pixel(x, width, left, x_max),
            pixel(y, height, top, y_max),
            pixel(x, width, right, x_max),
            pixel(y, height, bottom, y_max),
        ]
    }
}

/// NCHW or NHWC, with the dimensions that are static.
#[derive(Clone, Copy, Debug, PartialEq)]
struct ImageLayout {
    channels_first: bool,
    channels: usize,
    height: Option<usize>,
    width: Option<usize>,
}

/// Returns the layout of an image input, which has rank 4.
fn layout(spec: &TensorSpec) -> Option<ImageLayout> {
    let is_channels = |side: Option<usize>| matches!(side, Some(1 | 3));
    match spec.shape.as_deref()? {
        [_, channels, height, width] if is_channels(*channels) => Some(ImageLayout {
            channels_first: true,
            channels: (*channels)?,
            height: *height,
            width: *width,
        }),
        [_, height, width, channels] if is_channels(*channels) => Some(ImageLayout {
            channels_first: false,
            channels: (*channels)?,
            height: *height,
            width: *width,
        }),
        [_, None, height, width] => {
            Some(ImageLayout { channels_first: true, channels: 3, height: *height, width: *width })
        }
        _ => None,
    }
}

impl ImageLayout {
    /// Returns the width and height, if they do not depend on the image.
    fn size(&self, options: &ImageOptions) -> Option<(u32, u32)> {
        let side = |side: Option<usize>| u32::try_from(side?).ok();
        options.size.or_else(|| side(self.width).zip(side(self.height)))
    }

    fn shape(&self, (width, height): (u32, u32)) -> Vec<usize> {
        match self.channels_first {
            true => vec![1, self.channels, height as usize, width as usize],
            false => vec![1, height as usize, width as usize, self.channels],
        }
    }
}

/// Returns the tensor's shape, if it does not depend on the image.
pub fn shape(spec: &TensorSpec, options: &ImageOptions) -> Option<Vec<usize>> {
    let layout = layout(spec)?;
    layout.size(options).map(|size| layout.shape(size))
}

/// Decodes an image into the tensor for `spec`. `metadata` is the model's.
pub fn tensor(
    input: &[u8],
    spec: &TensorSpec,
    options: &ImageOptions,
    metadata: &BTreeMap<String, String>,
) -> Result<(Tensor, Viewport), Failure> {
    let input = image_decode::decode_text(input.to_vec());
    let source = image_decode::open(&input, 1).map_err(|reason| {
        Failure::Input(format!("{reason}; tensors are read from .npy, .npz and JSON"))
    })?;
    let mismatch = |rule: &str| {
        let (name, shape) = (&spec.name, spec.shape_text());
        Failure::Usage(format!("the model's input `{name}` has the shape {shape}, {rule}"))
    };
    let layout = layout(spec)
        .ok_or_else(|| mismatch("which does not fit an image; send a tensor, such as .npy"))?;
    // Steps whose output size depends on the image need a model with dynamic dimensions.
    let known = layout.size(options);
    let steps = options.steps.filter(|steps| known.is_none() || steps.size().is_some());
    let size = known.or_else(|| Some(steps?.resized(source.size())));
    let size = size
        .ok_or_else(|| mismatch("whose size is dynamic; give one, for example `image 224x224`"))?;
    let source_size = source.size();
    let (pixels, region) = decode_resized(source, size, options, steps)?;
    let mut elements =
        normalize(&pixels, layout, &Normalization::new(spec, options, metadata, layout));
    if !spec.dtype.is_float() {
        elements.iter_mut().for_each(|value| *value = value.round());
    }
    let tensor = Tensor::from_shape(&layout.shape(size), &elements);
    let tensor =
        tensor.map_err(|error| Failure::Input(format!("cannot convert the image: {error}")))?;
    let tensor = dtype::cast(tensor, spec.dtype, &spec.name)?;
    Ok((tensor, Viewport { region, source_size, size }))
}

/// Decodes the image, auto-oriented and in sRGB, and resizes it. Also returns the region shown.
fn decode_resized(
    source: image_decode::Source<'_>,
    (width, height): (u32, u32),
    options: &ImageOptions,
    steps: Option<ResizeSteps>,
) -> Result<(RgbImage, [f64; 4]), Failure> {
    let size = source.size();
    let needed = steps.map_or((width, height), |steps| steps.resized(size));
    let scale_x = f64::from(needed.0) / f64::from(size.0);
    let scale_y = f64::from(needed.1) / f64::from(size.1);
    let crop = if steps.is_some() { 1.0 } else { options.crop };
    let decoded = source.decode((scale_x.max(scale_y) / crop * OVERSAMPLING).min(1.0))?;
    decoded.notes.iter().for_each(|note| eprintln!("note: {note}"));
    let pixels = color::to_srgb(Cow::Owned(decoded.pixels), decoded.profile.as_ref());
    let pixels = flatten_alpha(&pixels);
    if let Some(steps) = steps {
        return Ok((steps.apply(&pixels, size)?, steps.shown(size)));
    }
    let resized =
        |region, to| resample(&pixels, region, to, ResizeAlg::Convolution(FilterType::Bilinear));
    let (source_width, source_height) = (f64::from(pixels.width()), f64::from(pixels.height()));
    // `pixels` may have been decoded at a reduced resolution.
    let (wide, high) = (f64::from(size.0) / source_width, f64::from(size.1) / source_height);
    let whole = (0.0, 0.0, source_width, source_height);
    let (scale_x, scale_y) = (f64::from(width) / source_width, f64::from(height) / source_height);
    match options.fit {
        Fit::Stretch => {
            let region = [0.0, 0.0, f64::from(size.0), f64::from(size.1)];
            Ok((resized(whole, (width, height))?, region))
        }
        Fit::Cover => {
            let scale = scale_x.max(scale_y) / options.crop;
            let shown = (f64::from(width) / scale, f64::from(height) / scale);
            let shown = (shown.0.min(source_width), shown.1.min(source_height));
            let corner = ((source_width - shown.0) / 2.0, (source_height - shown.1) / 2.0);
            let region = [corner.0 * wide, corner.1 * high, shown.0 * wide, shown.1 * high];
            Ok((resized((corner.0, corner.1, shown.0, shown.1), (width, height))?, region))
        }
        Fit::Inside => {
            let scale = scale_x.min(scale_y);
            let side = |have: f64, max: u32| ((have * scale).round() as u32).clamp(1, max);
            let inner = (side(source_width, width), side(source_height, height));
            let inner = resized(whole, inner)?;
            let mut whole = RgbImage::from_pixel(width, height, image::Rgb([LETTERBOX_GRAY; 3]));
            let corner = ((width - inner.width()) / 2, (height - inner.height()) / 2);
            image::imageops::replace(&mut whole, &inner, corner.0.into(), corner.1.into());
            let scale_x = f64::from(size.0) / f64::from(inner.width());
            let scale_y = f64::from(size.1) / f64::from(inner.height());
            let (left, top) = (-f64::from(corner.0) * scale_x, -f64::from(corner.1) * scale_y);
            Ok((whole, [left, top, f64::from(width) * scale_x, f64::from(height) * scale_y]))
        }
    }
}

fn flatten_alpha(pixels: &DynamicImage) -> RgbImage {
    if !pixels.color().has_alpha() {
        return pixels.to_rgb8();
    }
    let blended = pixels.to_rgba8();
    RgbImage::from_fn(blended.width(), blended.height(), |x, y| {
        let [.., alpha] = blended.get_pixel(x, y).0;
        let over = |value: u8| {
            let (value, alpha) = (u16::from(value), u16::from(alpha));
            ((value * alpha + 255 * (255 - alpha) + 127) / 255) as u8
        };
        let [red, green, blue, _] = blended.get_pixel(x, y).0;
        image::Rgb([over(red), over(green), over(blue)])
    })
}

/// Maps a channel's level to a tensor element.
struct Normalization {
    colors: ColorOrder,
    black: f32,
    white: f32,
    mean: [f32; 3],
    std: [f32; 3],
}

impl Normalization {
    /// Uses the options, or else the model's standard image metadata.
    fn new(
        spec: &TensorSpec,
        options: &ImageOptions,
        metadata: &BTreeMap<String, String>,
        layout: ImageLayout,
    ) -> Self {
        let declared = |key: &str| metadata.get(key).map_or("", String::as_str);
        let colors = options.colors.unwrap_or(match declared("Image.BitmapPixelFormat") {
            "Bgr8" => ColorOrder::Bgr,
            "Gray8" => ColorOrder::Gray,
            _ if layout.channels == 1 => ColorOrder::Gray,
            _ => ColorOrder::Rgb,
        });
        let (black, white) = options.range.unwrap_or(match declared("Image.NominalPixelRange") {
            "NominalRange_0_255" => (0.0, 255.0),
            "NominalRange_16_235" => (16.0, 235.0),
            "Normalized_1_1" => (-1.0, 1.0),
            "Normalized_0_1" => (0.0, 1.0),
            _ if spec.dtype.is_float() => (0.0, 1.0),
            _ => (0.0, 255.0),
        });
        let each = |elements: &[f32]| match elements {
            [one] => [*one; 3],
            elements => [elements[0], elements[1], elements[2]],
        };
        let (mean, std) = (each(&options.mean), each(&options.std));
        Self { colors, black, white, mean, std }
    }

    fn apply(&self, level: f32, channel: usize) -> f32 {
        let value = self.black + level / 255.0 * (self.white - self.black);
        (value - self.mean[channel]) / self.std[channel]
    }
}

fn normalize(pixels: &RgbImage, layout: ImageLayout, scale: &Normalization) -> Vec<f32> {
    let area = pixels.width() as usize * pixels.height() as usize;
    let mut elements = vec![0.0; area * layout.channels];
    for (at, pixel) in pixels.pixels().enumerate() {
        let [red, green, blue] = pixel.0.map(f32::from);
        let levels = match scale.colors {
            ColorOrder::Rgb => [red, green, blue],
            ColorOrder::Bgr => [blue, green, red],
            // The luma weights of ITU-R BT.601.
            ColorOrder::Gray => [red * 0.299 + green * 0.587 + blue * 0.114; 3],
        };
        for (channel, level) in levels.into_iter().take(layout.channels).enumerate() {
            let index = match layout.channels_first {
                true => channel * area + at,
                false => at * layout.channels + channel,
            };
            elements[index] = scale.apply(level, channel);
        }
    }
    elements
}
