//! The language of arguments: each describes one output by a name or a format, a size, and words.

use crate::failure::Failure;

/// The largest side of a requested size, in pixels: that of a JPEG.
pub const SIDE_MAX: u32 = 65_535;

/// Quality of lossy formats unless told, as most converters have it.
const QUALITY: u8 = 80;

/// Speed 10 takes half the gas, but its files are a seventh longer at the same PSNR.
const SPEED: u8 = 9;

const SIZES: &str = "a size is 800 (width), x600 (height) or 800x600";
const WORDS: &str = "the words are fit, quality, speed, lossless, depth, enlarge, keep, background, \
                     crop, page";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Jpeg,
    Png,
    Webp,
    Avif,
}

impl Format {
    fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "jpg" | "jpeg" => Some(Self::Jpeg),
            "png" => Some(Self::Png),
            "webp" => Some(Self::Webp),
            "avif" => Some(Self::Avif),
            _ => None,
        }
    }

    fn ending(self) -> &'static str {
        match self {
            Self::Jpeg => "jpg",
            Self::Png => "png",
            Self::Webp => "webp",
            Self::Avif => "avif",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fit {
    /// The whole picture, within the size.
    Inside,
    /// The size is filled; the picture loses what stands out on two sides.
    Cover,
}

/// A rectangle of the upright picture, in its pixels.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Crop {
    pub left: u32,
    pub top: u32,
    pub width: u32,
    pub height: u32,
}

/// One output, as an argument describes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    /// The file's name in `/out`, if there are several outputs.
    pub name: String,
    pub format: Format,
    pub width: Option<u32>,
    pub height: Option<u32>,
    pub fit: Fit,
    pub quality: u8,
    pub speed: u8,
    pub lossless: bool,
    pub enlarge: bool,
    pub keep_metadata: bool,
    /// Stands behind transparent pixels in a format without alpha.
    pub background: [u8; 3],
    pub crop: Option<Crop>,
    /// Whether 16 bits a channel become 8. Only a PNG can keep them.
    pub has_8_bits: bool,
    /// The page of a TIFF, from 1 on.
    pub page: Option<u32>,
}

/// Reads all arguments. No two outputs have the same name.
pub fn parse(arguments: &[String]) -> Result<Vec<Output>, Failure> {
    if arguments.is_empty() {
        let message = "no output is named; write one as an argument, for example `webp 800`";
        return Err(Failure::Request(message.into()));
    }
    let mut outputs =
        arguments.iter().map(|argument| output(argument)).collect::<Result<Vec<_>, _>>()?;
    name_bare_formats(&mut outputs);
    for (index, output) in outputs.iter().enumerate() {
        if outputs[..index].iter().any(|other| other.name == output.name) {
            let name = &output.name;
            return Err(Failure::Request(format!(
                "two outputs are called `{name}`; write a name for each, for example `small-{name}`"
            )));
        }
    }
    Ok(outputs)
}

/// Names outputs that have a format alone: `picture.webp`, or by their sizes if there are several.
fn name_bare_formats(outputs: &mut [Output]) {
    let bare: Vec<Format> = outputs
        .iter()
        .filter(|output| output.name.is_empty())
        .map(|output| output.format)
        .collect();
    for output in outputs.iter_mut().filter(|output| output.name.is_empty()) {
        let several = bare.iter().filter(|format| **format == output.format).count() > 1;
        let size = match (output.width, output.height) {
            (Some(width), Some(height)) if several => format!("-{width}x{height}"),
            (Some(width), None) if several => format!("-{width}"),
            (None, Some(height)) if several => format!("-x{height}"),
            _ => String::new(),
        };
        output.name = format!("picture{size}.{}", output.format.ending());
    }
}

fn output(argument: &str) -> Result<Output, Failure> {
    let mut words = argument.split_whitespace();
    let first = words.next().unwrap_or_default();
    let (name, format) = name_and_format(first)?;
    let mut output = Output {
        name,
        format,
        width: None,
        height: None,
        fit: Fit::Inside,
        quality: QUALITY,
        speed: SPEED,
        lossless: false,
        enlarge: false,
        keep_metadata: false,
        background: [255; 3],
        crop: None,
        has_8_bits: format != Format::Png,
        page: None,
    };
    let mut seen = vec![];
    for word in words {
        let key = word.split_once('=').map_or("a size", |(key, _)| key);
        if seen.contains(&key) {
            return Err(Failure::Request(format!("`{argument}` has {key} twice; write it once")));
        }
        seen.push(key);
        match word.split_once('=') {
            Some((key, value)) => output.set(key, value)?,
            None => (output.width, output.height) = size(word)?,
        }
    }
    output.check(argument)?;
    Ok(output)
}

/// Splits `small.webp` into name and format. The name of a bare format is empty.
fn name_and_format(word: &str) -> Result<(String, Format), Failure> {
    let refuse = |rule: String| Err(Failure::Request(rule));
    let (stem, ending) = match word.rsplit_once('.') {
        Some((stem, ending)) => (Some(stem), ending),
        None => (None, word),
    };
    let Some(format) = Format::named(ending) else {
        return refuse(format!(
            "`{ending}` is no format; there are jpg, png, webp, avif, for example `webp 800`"
        ));
    };
    match stem {
        None => Ok((String::new(), format)),
        Some("") => refuse(format!("`{word}` has no name before the dot; write `{ending}`")),
        Some(_) if word.contains(['/', '\\', '\0']) => {
            refuse(format!("`{word}` is a path; write a name without a slash"))
        }
        Some(_) => Ok((word.to_string(), format)),
    }
}

fn size(word: &str) -> Result<(Option<u32>, Option<u32>), Failure> {
    let sides = match word.split_once(['x', 'X']) {
        None => side(word).map(|width| (Some(width), None)),
        Some((width, "")) => side(width).map(|width| (Some(width), None)),
        Some(("", height)) => side(height).map(|height| (None, Some(height))),
        Some((width, height)) => {
            side(width).zip(side(height)).map(|(width, height)| (Some(width), Some(height)))
        }
    };
    sides.ok_or_else(|| {
        match word.starts_with(|first: char| first.is_ascii_digit() || first == 'x') {
            true => Failure::Request(format!("`{word}` is no size; {SIZES}, up to {SIDE_MAX}")),
            false => Failure::Request(format!("`{word}` is unknown; {SIZES}; {WORDS}")),
        }
    })
}

fn side(digits: &str) -> Option<u32> {
    number(digits, 1, SIDE_MAX)
}

/// Reads decimal digits alone: `parse` would take a sign too.
fn number(digits: &str, least: u32, most: u32) -> Option<u32> {
    let plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|number| plain && (least..=most).contains(number))
}

impl Output {
    pub fn page(&self) -> usize {
        self.page.unwrap_or(1) as usize
    }

    fn set(&mut self, key: &str, value: &str) -> Result<(), Failure> {
        let yes_or_no = || match value {
            "yes" => Some(true),
            "no" => Some(false),
            _ => None,
        };
        let percent = |most| number(value, 0, most).map(|number| number as u8);
        let (known, values) = match key {
            "fit" => {
                let fit = match value {
                    "inside" => Some(Fit::Inside),
                    "cover" => Some(Fit::Cover),
                    _ => None,
                };
                (fit.map(|fit| self.fit = fit), "inside or cover")
            }
            "quality" => (percent(100).map(|quality| self.quality = quality), "0 to 100"),
            "speed" => {
                (number(value, 1, 10).map(|speed| self.speed = speed as u8), "1 (slow) to 10")
            }
            "lossless" => (yes_or_no().map(|yes| self.lossless = yes), "yes or no"),
            "enlarge" => (yes_or_no().map(|yes| self.enlarge = yes), "yes or no"),
            "keep" => ((value == "metadata").then(|| self.keep_metadata = true), "metadata"),
            "background" => {
                (colour(value).map(|colour| self.background = colour), "white, black or #rrggbb")
            }
            "depth" => ((value == "8").then(|| self.has_8_bits = true), "8"),
            "page" => {
                let page = number(value, 1, u32::MAX);
                (page.map(|page| self.page = Some(page)), "1 for the first, 2 for the next")
            }
            "crop" => (crop(value).map(|crop| self.crop = Some(crop)), "LEFT,TOP,WIDTHxHEIGHT"),
            _ => return Err(Failure::Request(format!("`{key}` is unknown; {WORDS}"))),
        };
        known.ok_or_else(|| Failure::Request(format!("{key} cannot be `{value}`; it is {values}")))
    }

    /// Checks words that need each other.
    fn check(&self, argument: &str) -> Result<(), Failure> {
        if self.fit == Fit::Cover && (self.width.is_none() || self.height.is_none()) {
            return Err(Failure::Request(format!(
                "`{argument}` has one side or none to cover; write both, for example 300x200"
            )));
        }
        if self.lossless && matches!(self.format, Format::Jpeg | Format::Avif) {
            return Err(Failure::Request(format!(
                "{} is never lossless here; use png or webp",
                self.format.ending()
            )));
        }
        Ok(())
    }
}

fn colour(value: &str) -> Option<[u8; 3]> {
    let digits = match value {
        "white" => "ffffff",
        "black" => "000000",
        _ => value.strip_prefix('#')?,
    };
    let hexadecimal = digits.len() == 6 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let [_, red, green, blue] = u32::from_str_radix(digits, 16).ok()?.to_be_bytes();
    hexadecimal.then_some([red, green, blue])
}

fn crop(value: &str) -> Option<Crop> {
    let (left, rest) = value.split_once(',')?;
    let (top, size) = rest.split_once(',')?;
    let (width, height) = size.split_once('x')?;
    Some(Crop {
        left: number(left, 0, SIDE_MAX)?,
        top: number(top, 0, SIDE_MAX)?,
        width: side(width)?,
        height: side(height)?,
    })
}
