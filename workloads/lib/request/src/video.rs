//! Arguments: each describes one output by a file name or a format, followed by options.

use crate::check;
use runtime::options::{Opt, Options, set};
use runtime::value::{choice, decimal, dimensions, seconds};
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

/// The slowest speed that favors time over size: libvpx uses its real-time mode from here on.
pub const FAST_SPEED: u32 = 5;

/// The fastest speed whose VP9 files are within a quarter of the size of ffmpeg's default.
const SPEED_DEFAULT: u32 = FAST_SPEED - 1;

/// Slower speeds barely shrink an animated WebP.
const SPEED_DEFAULT_WEBP: u32 = 8;

/// Valid bitrates, in bits per second.
pub const BITRATES: RangeInclusive<u32> = 10_000..=500_000_000;

/// A segment may have this multiple of its bitrate.
pub const BITRATE_EXCESS_MAX: f64 = 1.05;

/// Valid frames per second, from a frame in 100 seconds to slow motion.
const FRAME_RATES: RangeInclusive<f64> = 0.01..=240.0;

/// The shortest keyframe interval, in seconds.
const KEYFRAME_SECONDS_MIN: f64 = 0.001;

const SIZES: &str = "720 for the shorter side, 1280x, x720 or 1280x720, from 2 to 16384";

const OPTIONS: Options<Output> = Options(&[
    Opt::bare("a size", SIZES, |it, text| set(&mut it.size, Size::parse(text)?)),
    Opt::value("crop", "LEFT,TOP,WIDTHxHEIGHT, such as 0,140,1920x800", |it, text| {
        set(&mut it.crop, Some(Crop::parse(text)?))
    }),
    Opt::value("fps", "0.01 to 240, such as 30, 29.97 or 30000/1001", |it, text| {
        set(&mut it.frame_rate, Some(FrameRate::parse(text)?))
    }),
    Opt::value("quality", "0 to 100", |it, text| {
        set(&mut it.rate_control, RateControl::Quality(decimal(text, ..=100)?))
    }),
    Opt::value("bitrate", "10k to 500M (bits per second), such as 800k or 2.5M", |it, text| {
        set(&mut it.rate_control, RateControl::Bitrate(bitrate(text)?))
    }),
    // Without a unit, the number could be meant as frames, as in ffmpeg's `-g`.
    Opt::value("keyframes", "an interval with its unit, such as 2s", |it, text| {
        let interval = seconds(text).filter(|_| text.ends_with(['s', 'm', 'h']));
        set(&mut it.keyframe_seconds, Some(interval.filter(|it| *it >= KEYFRAME_SECONDS_MIN)?))
    }),
    Opt::value("speed", "0 (slow) to 9", |it, text| set(&mut it.speed, decimal(text, ..=9)?)),
    Opt::value("codec", "vp9 in webm, and h264 or vp9 in mp4", |it, text| {
        let codec = choice(text, &[("h264", Codec::H264), ("vp9", Codec::Vp9)])?;
        ((it.format, codec) != (Format::Webm, Codec::H264)).then(|| it.codec = codec)
    }),
]);

/// The options that apply to some formats only.
const LIMITED: [(&str, &[&str]); 6] = [
    ("fps", &["webm", "mp4", "webp", "y4m"]),
    ("quality", &["webm", "mp4", "webp"]),
    ("speed", &["webm", "mp4", "webp"]),
    ("bitrate", &["webm", "mp4"]),
    ("keyframes", &["webm", "mp4"]),
    ("codec", &["webm", "mp4"]),
];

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

impl Format {
    pub fn extension(self) -> &'static str {
        FORMATS[self as usize].0
    }
}

/// The codecs of the formats `mp4` and `webm`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Codec {
    H264,
    Vp9,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum RateControl {
    /// Constant quality, from 0 (smallest file) to 100.
    Quality(u32),
    /// Average bits per second.
    Bitrate(u32),
}

/// A rectangle in pixels of the auto-oriented video.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Crop {
    pub left: u32,
    pub top: u32,
    pub width: u32,
    pub height: u32,
}

impl Crop {
    fn parse(text: &str) -> Option<Self> {
        let (left, rest) = text.split_once(',')?;
        let (top, size) = rest.split_once(',')?;
        let (width, height) = dimensions(size, DIMENSIONS)?;
        let offset = |text| decimal(text, ..=*DIMENSIONS.end());
        Some(Self { left: offset(left)?, top: offset(top)?, width: width?, height: height? })
    }
}

/// A constant frame rate: each frame lasts `ticks`, and a second has `timescale` ticks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FrameRate {
    pub timescale: u32,
    pub ticks: u32,
}

impl FrameRate {
    fn parse(text: &str) -> Option<Self> {
        // The NTSC rates are known by their rounded values.
        let ntsc = [("23.976", 24_000), ("23.98", 24_000), ("29.97", 30_000), ("59.94", 60_000)];
        let term = |text| decimal(text, 1..=1_000_000);
        let (timescale, ticks) = match (choice(text, &ntsc), text.split_once('/')) {
            (Some(timescale), _) => (timescale, 1001),
            (None, Some((frames, seconds))) => (term(frames)?, term(seconds)?),
            (None, None) => ((decimal(text, FRAME_RATES)? * 1000.0).round() as u32, 1000),
        };
        Some(Self { timescale, ticks }).filter(|rate| FRAME_RATES.contains(&rate.per_second()))
    }

    pub fn per_second(self) -> f64 {
        f64::from(self.timescale) / f64::from(self.ticks)
    }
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
    pub codec: Codec,
    /// Applied before `size`.
    pub crop: Option<Crop>,
    pub size: Size,
    /// Without one, frames keep their timestamps.
    pub frame_rate: Option<FrameRate>,
    pub rate_control: RateControl,
    /// A keyframe is forced at each multiple of this time.
    pub keyframe_seconds: Option<f64>,
    /// From 0 (slowest) to 9.
    pub speed: u32,
}

impl Output {
    /// Returns an output that is called `film.webm` or the like.
    pub fn parse<'a>(
        format: Format,
        options: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<Self, Failure> {
        let mut output = Self {
            name: format!("film.{}", format.extension()),
            format,
            codec: if format == Format::Mp4 { Codec::H264 } else { Codec::Vp9 },
            crop: None,
            size: Size::Any,
            frame_rate: None,
            rate_control: RateControl::Quality(QUALITY_DEFAULT),
            keyframe_seconds: None,
            speed: if format == Format::Webp { SPEED_DEFAULT_WEBP } else { SPEED_DEFAULT },
        };
        check::numbers(options.clone(), "size", SIZES, |text| Size::parse(text).is_some())?;
        check::apply_to(options.clone(), format.extension(), &LIMITED)?;
        OPTIONS.apply_distinct(&mut output, options.clone())?;
        if check::has(options.clone(), "quality") && check::has(options, "bitrate") {
            return Err(Failure::usage("`quality` and `bitrate` exclude each other; omit one"));
        }
        Ok(output)
    }
}

/// Parses all arguments.
pub fn parse(arguments: &[String]) -> Result<Vec<Output>, Failure> {
    let mut all = vec![];
    for spec in outputs::split(arguments, &FORMATS, "webm 720")? {
        let output = Output::parse(spec.format, spec.options)?;
        all.push(Output { name: spec.file_name.map_or(output.name, Into::into), ..output });
    }
    outputs::require_distinct(all.iter().map(|output| &*output.name))?;
    Ok(all)
}

/// Parses a bitrate such as `800k` or `2.5M`, and returns bits per second.
fn bitrate(text: &str) -> Option<u32> {
    let (count, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let unit = choice(&unit.to_ascii_lowercase(), &[("", 1.0), ("k", 1e3), ("m", 1e6)])?;
    Some((decimal::<f64>(count, ..)? * unit).round() as u32).filter(|it| BITRATES.contains(it))
}
