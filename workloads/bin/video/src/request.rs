//! Arguments: each describes one output by a file name or a format, followed by options.

use container::segment::Codec;
use runtime::options::{Opt, Options, set};
use runtime::value::{choice, decimal, dimensions};
use runtime::{Failure, outputs};
use std::ops::RangeInclusive;

/// File extensions of the formats, in the order of [`Format`].
const FORMATS: [(&str, Format); 5] = [
    ("webm", Format::Webm),
    ("mp4", Format::Mp4),
    ("webp", Format::Webp),
    ("png", Format::Png),
    ("y4m", Format::Y4m),
];

/// Valid widths and heights, in pixels. The maximum is that of VP9's highest level.
const DIMENSIONS: RangeInclusive<u32> = 2..=16_384;

/// The same default as in the workload `image`.
pub const QUALITY_DEFAULT: u32 = 80;

/// The fastest speed, 9, gives files that are a few percent larger.
const SPEED_DEFAULT: u32 = 8;

const SIZES: &str = "720 for the shorter side, 1280x, x720 or 1280x720, up to 16384";

const OPTIONS: Options<Output> = Options(&[
    Opt::bare("a size", SIZES, |it, text| set(&mut it.size, Size::parse(text)?)),
    Opt::value("quality", "0 to 100", |it, text| set(&mut it.quality, decimal(text, ..=100)?)),
    Opt::value("speed", "0 (slow) to 9", |it, text| set(&mut it.speed, decimal(text, ..=9)?)),
    Opt::value("codec", "vp9 in webm, and h264 or vp9 in mp4", |it, text| {
        let codec = choice(text, &[("h264", Codec::H264), ("vp9", Codec::Vp9)])?;
        let is_valid = it.format == Format::Mp4 || (it.format, codec) == (Format::Webm, Codec::Vp9);
        is_valid.then(|| it.codec = codec)
    }),
]);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Webm,
    Mp4,
    /// An animated WebP.
    Webp,
    /// The first shown frame.
    Png,
    /// Uncompressed frames, for other programs.
    Y4m,
}

/// Maximum size of the auto-oriented output, in pixels. A smaller video is not upscaled.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Size {
    Any,
    /// The shorter side, as in 720p.
    Shorter(u32),
    Within {
        width: u32,
        height: u32,
    },
}

impl Size {
    fn parse(text: &str) -> Option<Self> {
        if let Some((width, height)) = dimensions(text, DIMENSIONS) {
            let (width, height) = (width.unwrap_or(u32::MAX), height.unwrap_or(u32::MAX));
            return Some(Self::Within { width, height });
        }
        decimal(text.strip_suffix(['p', 'P']).unwrap_or(text), DIMENSIONS).map(Self::Shorter)
    }

    /// Returns the scale factor that fits a picture of this size.
    pub fn scale(self, (width, height): (f64, f64)) -> f64 {
        match self {
            Self::Any => 1.0,
            Self::Shorter(side) => f64::from(side) / width.min(height),
            Self::Within { width: width_max, height: height_max } => {
                (f64::from(width_max) / width).min(f64::from(height_max) / height)
            }
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    /// The file name in `/out`, if there are several outputs.
    pub name: String,
    pub format: Format,
    /// H.264 or VP9, for the formats `mp4` and `webm`.
    pub codec: Codec,
    pub size: Size,
    /// From 0 (smallest file) to 100.
    pub quality: u32,
    /// From 0 (slowest) to 9.
    pub speed: u32,
}

/// Parses all arguments. An output without a file name is called `film.webm` or the like.
pub fn parse(arguments: &[String]) -> Result<Vec<Output>, Failure> {
    let mut all = vec![];
    for outputs::Spec { file_name, format, options } in
        outputs::split(arguments, &FORMATS, "webm 720")?
    {
        let default = || format!("film.{}", FORMATS[format as usize].0);
        let name = file_name.map_or_else(default, Into::into);
        let codec = if format == Format::Mp4 { Codec::H264 } else { Codec::Vp9 };
        let (quality, speed) = (QUALITY_DEFAULT, SPEED_DEFAULT);
        let mut output = Output { name, format, codec, size: Size::Any, quality, speed };
        OPTIONS.apply_distinct(&mut output, options)?;
        all.push(output);
    }
    outputs::require_distinct(all.iter().map(|output| &*output.name))?;
    Ok(all)
}
