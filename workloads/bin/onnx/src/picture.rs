//! Makes the tensor that a model takes from a picture.

use fast_image_resize::images::{TypedImage, TypedImageRef};
use fast_image_resize::pixels::U8x3;
use fast_image_resize::{FilterType, ResizeAlg, ResizeOptions, Resizer};
use image::{DynamicImage, RgbImage};
use pictures::{Unreadable, colour};
use std::borrow::Cow;
use std::collections::BTreeMap;

use tract_onnx::prelude::*;

use crate::failure::{self, Failure};
use crate::model::Port;
use crate::number;
use crate::request::{Colours, Fit, Image};
use crate::steps::Steps;

/// The grey of the bars beside a picture that does not fill its size, as detectors are trained.
const BAR: u8 = 114;

/// Pixels that are read for each one that the model takes, along a side. A smaller picture would
/// differ from the one that other programs make.
const SPARE_PIXELS: f64 = 2.0;

/// The part of a picture that the model sees.
#[derive(Clone, Copy, Debug)]
pub struct View {
    /// Left, top, width and height, in pixels of the picture. Bars lie beside it.
    part: [f64; 4],
    picture: (u32, u32),
    /// Width and height of what the model gets.
    pub size: (u32, u32),
}

impl View {
    /// Returns the sides of a box in whole pixels of the picture. They are parts of the view: left,
    /// top, right and bottom.
    pub fn in_picture(&self, [left, top, right, bottom]: [f32; 4]) -> [u32; 4] {
        let [first, above, width, height] = self.part;
        let across = |part: f32| first + f64::from(part) * width;
        let down = |part: f32| above + f64::from(part) * height;
        let within = |place: f64, most: u32| place.round().clamp(0.0, f64::from(most)) as u32;
        let (width, height) = self.picture;
        [
            within(across(left), width),
            within(down(top), height),
            within(across(right), width),
            within(down(bottom), height),
        ]
    }
}

/// Where a tensor has rows, columns and channels.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Layout {
    channels_first: bool,
    channels: usize,
    height: Option<usize>,
    width: Option<usize>,
}

/// Returns the layout of an input for pictures: four sides, of which one has the channels.
fn layout(port: &Port) -> Option<Layout> {
    let is_channels = |side: Option<usize>| matches!(side, Some(1 | 3));
    match port.shape.as_deref()? {
        [_, channels, height, width] if is_channels(*channels) => Some(Layout {
            channels_first: true,
            channels: (*channels)?,
            height: *height,
            width: *width,
        }),
        [_, height, width, channels] if is_channels(*channels) => Some(Layout {
            channels_first: false,
            channels: (*channels)?,
            height: *height,
            width: *width,
        }),
        [_, None, height, width] => {
            Some(Layout { channels_first: true, channels: 3, height: *height, width: *width })
        }
        _ => None,
    }
}

impl Layout {
    /// Returns width and height, if they are known without a picture.
    fn size(&self, image: &Image) -> Option<(u32, u32)> {
        let side = |side: Option<usize>| u32::try_from(side?).ok();
        image.size.or_else(|| side(self.width).zip(side(self.height)))
    }

    fn shape(&self, (width, height): (u32, u32)) -> Vec<usize> {
        match self.channels_first {
            true => vec![1, self.channels, height as usize, width as usize],
            false => vec![1, height as usize, width as usize, self.channels],
        }
    }
}

/// Returns the shape of the tensor for one picture, if it is known without the picture.
pub fn shape(port: &Port, image: &Image) -> Option<Vec<usize>> {
    let layout = layout(port)?;
    layout.size(image).map(|size| layout.shape(size))
}

/// Reads a picture as the input `port` takes it, and returns what the model sees of it. `metadata`
/// are those of the model.
pub fn tensor(
    input: &[u8],
    port: &Port,
    image: &Image,
    metadata: &BTreeMap<String, String>,
) -> Result<(Tensor, View), Failure> {
    let input = pictures::without_text(input.to_vec());
    let source = pictures::open(&input, 1).map_err(|Unreadable(reason)| {
        Failure::Picture(format!("{reason}; tensors are read from .npy, .npz and JSON"))
    })?;
    let unfit = |rule: &str| {
        let (name, shape) = (&port.name, port.sides());
        Failure::Request(format!(
            "the input `{name}` of the model has the shape {shape}, and {rule}"
        ))
    };
    let layout =
        layout(port).ok_or_else(|| unfit("no picture has that; send a tensor, such as .npy"))?;
    // Steps whose result depends on the picture are for models that leave their sides open.
    let known = layout.size(image);
    let steps = image.steps.filter(|steps| known.is_none() || steps.size().is_some());
    let size = known.or_else(|| Some(steps?.resized(source.size())));
    let size =
        size.ok_or_else(|| unfit("the size is open; name it, for example `image 224x224`"))?;
    let picture = source.size();
    let (pixels, part) = fitted(source, size, image, steps)?;
    let mut numbers = numbers(&pixels, layout, &Scale::new(port, image, metadata, layout));
    if !port.datum.is_float() {
        numbers.iter_mut().for_each(|number| *number = number.round());
    }
    let tensor = Tensor::from_shape(&layout.shape(size), &numbers);
    let tensor = tensor.map_err(|error| Failure::Picture(format!("the picture fails: {error}")))?;
    let tensor = number::converted(tensor, port.datum, &port.name)?;
    Ok((tensor, View { part, picture, size }))
}

/// Reads the pixels, upright and in sRGB, and brings them to a size. Returns also which part of the
/// picture they show.
fn fitted(
    source: pictures::Source<'_>,
    (width, height): (u32, u32),
    image: &Image,
    steps: Option<Steps>,
) -> Result<(RgbImage, [f64; 4]), Failure> {
    let size = source.size();
    let needed = steps.map_or((width, height), |steps| steps.resized(size));
    let across = f64::from(needed.0) / f64::from(size.0);
    let down = f64::from(needed.1) / f64::from(size.1);
    let crop = if steps.is_some() { 1.0 } else { image.crop };
    let picture = source.decode((across.max(down) / crop * SPARE_PIXELS).min(1.0))?;
    picture.notes.iter().for_each(|note| failure::note(note));
    let pixels = colour::to_srgb(Cow::Owned(picture.pixels), picture.profile.as_ref());
    let pixels = on_white(&pixels);
    if let Some(steps) = steps {
        return Ok((steps.apply(&pixels, size)?, steps.shown(size)));
    }
    let resized =
        |part, to| resized(&pixels, part, to, ResizeAlg::Convolution(FilterType::Bilinear));
    let (have_width, have_height) = (f64::from(pixels.width()), f64::from(pixels.height()));
    // `pixels` may be a smaller copy of the picture.
    let (wide, high) = (f64::from(size.0) / have_width, f64::from(size.1) / have_height);
    let whole = (0.0, 0.0, have_width, have_height);
    let (across, down) = (f64::from(width) / have_width, f64::from(height) / have_height);
    match image.fit {
        Fit::Stretch => {
            let part = [0.0, 0.0, f64::from(size.0), f64::from(size.1)];
            Ok((resized(whole, (width, height))?, part))
        }
        Fit::Cover => {
            let scale = across.max(down) / image.crop;
            let shown = (f64::from(width) / scale, f64::from(height) / scale);
            let shown = (shown.0.min(have_width), shown.1.min(have_height));
            let corner = ((have_width - shown.0) / 2.0, (have_height - shown.1) / 2.0);
            let part = [corner.0 * wide, corner.1 * high, shown.0 * wide, shown.1 * high];
            Ok((resized((corner.0, corner.1, shown.0, shown.1), (width, height))?, part))
        }
        Fit::Inside => {
            let scale = across.min(down);
            let side = |have: f64, most: u32| ((have * scale).round() as u32).clamp(1, most);
            let inner = (side(have_width, width), side(have_height, height));
            let inner = resized(whole, inner)?;
            let mut whole = RgbImage::from_pixel(width, height, image::Rgb([BAR; 3]));
            let corner = ((width - inner.width()) / 2, (height - inner.height()) / 2);
            image::imageops::replace(&mut whole, &inner, corner.0.into(), corner.1.into());
            let across = f64::from(size.0) / f64::from(inner.width());
            let down = f64::from(size.1) / f64::from(inner.height());
            let (left, top) = (-f64::from(corner.0) * across, -f64::from(corner.1) * down);
            Ok((whole, [left, top, f64::from(width) * across, f64::from(height) * down]))
        }
    }
}

fn on_white(pixels: &DynamicImage) -> RgbImage {
    if !pixels.color().has_alpha() {
        return pixels.to_rgb8();
    }
    let blended = pixels.to_rgba8();
    RgbImage::from_fn(blended.width(), blended.height(), |x, y| {
        let [.., alpha] = blended.get_pixel(x, y).0;
        let over = |ink: u8| {
            let (ink, alpha) = (u16::from(ink), u16::from(alpha));
            ((ink * alpha + 255 * (255 - alpha) + 127) / 255) as u8
        };
        let [red, green, blue, _] = blended.get_pixel(x, y).0;
        image::Rgb([over(red), over(green), over(blue)])
    })
}

/// Resamples a part of the picture.
pub fn resized(
    pixels: &RgbImage,
    (left, top, width, height): (f64, f64, f64, f64),
    to: (u32, u32),
    filter: ResizeAlg,
) -> Result<RgbImage, Failure> {
    let options = ResizeOptions::new().resize_alg(filter).crop(left, top, width, height);
    let mut bytes = vec![0; to.0 as usize * to.1 as usize * 3];
    let source =
        TypedImageRef::<U8x3>::from_buffer(pixels.width(), pixels.height(), pixels.as_raw());
    let well = source.is_ok_and(|source| {
        TypedImage::<U8x3>::from_buffer(to.0, to.1, &mut bytes).is_ok_and(|mut target| {
            Resizer::new().resize_typed(&source, &mut target, &options).is_ok()
        })
    });
    RgbImage::from_raw(to.0, to.1, bytes).filter(|_| well).ok_or_else(|| {
        Failure::Picture(format!("the picture cannot be resized to {}x{}", to.0, to.1))
    })
}

/// How a channel of a pixel becomes a number.
struct Scale {
    colours: Colours,
    black: f32,
    white: f32,
    mean: [f32; 3],
    deviation: [f32; 3],
}

impl Scale {
    /// Takes what the user says; or else the model, by the keys of the ONNX standard.
    fn new(
        port: &Port,
        image: &Image,
        metadata: &BTreeMap<String, String>,
        layout: Layout,
    ) -> Self {
        let stated = |key: &str| metadata.get(key).map_or("", String::as_str);
        let colours = image.colours.unwrap_or(match stated("Image.BitmapPixelFormat") {
            "Bgr8" => Colours::Bgr,
            "Gray8" => Colours::Grey,
            _ if layout.channels == 1 => Colours::Grey,
            _ => Colours::Rgb,
        });
        let (black, white) = image.range.unwrap_or(match stated("Image.NominalPixelRange") {
            "NominalRange_0_255" => (0.0, 255.0),
            "NominalRange_16_235" => (16.0, 235.0),
            "Normalized_1_1" => (-1.0, 1.0),
            "Normalized_0_1" => (0.0, 1.0),
            _ if port.datum.is_float() => (0.0, 1.0),
            _ => (0.0, 255.0),
        });
        let each = |numbers: &[f32]| match numbers {
            [one] => [*one; 3],
            numbers => [numbers[0], numbers[1], numbers[2]],
        };
        let (mean, deviation) = (each(&image.mean), each(&image.deviation));
        Self { colours, black, white, mean, deviation }
    }

    fn number(&self, level: f32, channel: usize) -> f32 {
        let number = self.black + level / 255.0 * (self.white - self.black);
        (number - self.mean[channel]) / self.deviation[channel]
    }
}

fn numbers(pixels: &RgbImage, layout: Layout, scale: &Scale) -> Vec<f32> {
    let area = pixels.width() as usize * pixels.height() as usize;
    let mut numbers = vec![0.0; area * layout.channels];
    for (at, pixel) in pixels.pixels().enumerate() {
        let [red, green, blue] = pixel.0.map(f32::from);
        let levels = match scale.colours {
            Colours::Rgb => [red, green, blue],
            Colours::Bgr => [blue, green, red],
            // The weights of ITU-R 601, as most programs have them.
            Colours::Grey => [red * 0.299 + green * 0.587 + blue * 0.114; 3],
        };
        for (channel, level) in levels.into_iter().take(layout.channels).enumerate() {
            let place = match layout.channels_first {
                true => channel * area + at,
                false => at * layout.channels + channel,
            };
            numbers[place] = scale.number(level, channel);
        }
    }
    numbers
}
