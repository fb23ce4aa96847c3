//! The language of arguments: each describes one output by a name or a format, a size, and words.

use film::failure::Failure;
use film::part::Codec;

/// The largest side of a requested size, in pixels: that of VP9 in its highest level.
pub const SIDE_MAX: u32 = 16_384;

/// Quality unless told, as the converter of pictures has it.
const QUALITY: u32 = 80;

/// The fastest setting is a few per cent larger than those just below it.
const SPEED: u32 = 8;
const SPEED_MAX: u32 = 9;

const SIZES: &str = "a size is 720 (the shorter side), 1280x (width), x720 (height) or 1280x720";
const WORDS: &str = "the words are quality, speed, codec";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Webm,
    Mp4,
    /// An animation.
    Webp,
    /// The first picture that is shown.
    Png,
    /// Frames as they are, for other programs.
    Y4m,
}

impl Format {
    fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "webm" => Some(Self::Webm),
            "mp4" => Some(Self::Mp4),
            "webp" => Some(Self::Webp),
            "png" => Some(Self::Png),
            "y4m" => Some(Self::Y4m),
            _ => None,
        }
    }

    fn ending(self) -> &'static str {
        match self {
            Self::Webm => "webm",
            Self::Mp4 => "mp4",
            Self::Webp => "webp",
            Self::Png => "png",
            Self::Y4m => "y4m",
        }
    }
}

/// Bounds of the upright picture, in pixels. A smaller one keeps its size.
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
    /// Returns the ratio of the new and the old width.
    pub fn scale(self, (width, height): (f64, f64)) -> f64 {
        match self {
            Self::Any => 1.0,
            Self::Shorter(side) => f64::from(side) / width.min(height),
            Self::Within { width: across, height: down } => {
                (f64::from(across) / width).min(f64::from(down) / height)
            }
        }
    }
}

/// One output, as an argument describes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    /// The file's name in `/out`, if there are several outputs.
    pub name: String,
    pub format: Format,
    /// That of a film: H.264 or VP9.
    pub codec: Codec,
    pub size: Size,
    /// From 0, the smallest, to 100.
    pub quality: u32,
    /// From 0, slow, to 9.
    pub speed: u32,
}

/// Reads all arguments. No two outputs have the same name.
pub fn parse(arguments: &[String]) -> Result<Vec<Output>, Failure> {
    if arguments.is_empty() {
        let message = "no output is named; write one as an argument, for example `webm 720`";
        return Err(Failure::request(message));
    }
    let outputs =
        arguments.iter().map(|argument| output(argument)).collect::<Result<Vec<_>, _>>()?;
    for (index, output) in outputs.iter().enumerate() {
        if outputs[..index].iter().any(|other| other.name == output.name) {
            let name = &output.name;
            return Err(Failure::request(format!(
                "two outputs are called `{name}`; write a name for each, for example `small-{name}`"
            )));
        }
    }
    Ok(outputs)
}

fn output(argument: &str) -> Result<Output, Failure> {
    let mut words = argument.split_whitespace();
    let (name, format) = name_and_format(words.next().unwrap_or_default())?;
    let codec = if format == Format::Mp4 { Codec::H264 } else { Codec::Vp9 };
    let mut output =
        Output { name, format, codec, size: Size::Any, quality: QUALITY, speed: SPEED };
    let mut seen = vec![];
    for word in words {
        let key = word.split_once('=').map_or("a size", |(key, _)| key);
        if seen.contains(&key) {
            return Err(Failure::request(format!("`{argument}` has {key} twice; write it once")));
        }
        seen.push(key);
        match word.split_once('=') {
            Some((key, value)) => output.set(key, value)?,
            None => output.size = size(word)?,
        }
    }
    Ok(output)
}

/// Splits `small.webm` into name and format. A format alone is called `film.webm`.
fn name_and_format(word: &str) -> Result<(String, Format), Failure> {
    let refuse = |rule: String| Err(Failure::request(rule));
    let (stem, ending) = match word.rsplit_once('.') {
        Some((stem, ending)) => (Some(stem), ending),
        None => (None, word),
    };
    let Some(format) = Format::named(ending) else {
        return refuse(format!(
            "`{ending}` is no format; there are webm, mp4, webp, png, y4m, for example `webm 720`"
        ));
    };
    match stem {
        None => Ok((format!("film.{}", format.ending()), format)),
        Some("") => refuse(format!("`{word}` has no name before the dot; write `{ending}`")),
        Some(_) if word.contains(['/', '\\', '\0']) => {
            refuse(format!("`{word}` is a path; write a name without a slash"))
        }
        Some(_) => Ok((word.to_string(), format)),
    }
}

fn size(word: &str) -> Result<Size, Failure> {
    let side = |digits| number(digits, 2, SIDE_MAX);
    let size = match word.split_once(['x', 'X']) {
        None => side(word.strip_suffix(['p', 'P']).unwrap_or(word)).map(Size::Shorter),
        Some((width, "")) => side(width).map(|width| Size::Within { width, height: u32::MAX }),
        Some(("", height)) => side(height).map(|height| Size::Within { width: u32::MAX, height }),
        Some((width, height)) => {
            side(width).zip(side(height)).map(|(width, height)| Size::Within { width, height })
        }
    };
    size.ok_or_else(|| {
        match word.starts_with(|first: char| first.is_ascii_digit() || first == 'x') {
            true => Failure::request(format!("`{word}` is no size; {SIZES}, up to {SIDE_MAX}")),
            false => Failure::request(format!("`{word}` is unknown; {SIZES}; {WORDS}")),
        }
    })
}

/// Reads decimal digits alone: `parse` would take a sign too.
fn number(digits: &str, least: u32, most: u32) -> Option<u32> {
    let plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|number| plain && (least..=most).contains(number))
}

impl Output {
    fn set(&mut self, key: &str, value: &str) -> Result<(), Failure> {
        let (known, values) = match key {
            "quality" => (number(value, 0, 100).map(|quality| self.quality = quality), "0 to 100"),
            "speed" => {
                (number(value, 0, SPEED_MAX).map(|speed| self.speed = speed), "0 (slow) to 9")
            }
            "codec" => {
                let codec = match value {
                    "h264" if self.format == Format::Mp4 => Some(Codec::H264),
                    "vp9" if matches!(self.format, Format::Mp4 | Format::Webm) => Some(Codec::Vp9),
                    _ => None,
                };
                (codec.map(|codec| self.codec = codec), "vp9, or in mp4 also h264")
            }
            _ => return Err(Failure::request(format!("`{key}` is unknown; {WORDS}"))),
        };
        known.ok_or_else(|| Failure::request(format!("{key} cannot be `{value}`; it is {values}")))
    }
}
