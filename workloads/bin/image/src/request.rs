//! Parses the arguments. Each describes one output: a format or a file name, and options.

use runtime::Failure;
use runtime::options::{Opt, Options, set};
use runtime::outputs::{self, Spec};
use runtime::value::{choice, decimal, dimensions, yes_or_no};
use std::ops::RangeInclusive;

/// Valid widths and heights, in pixels: those of JPEG.
const DIMENSIONS: RangeInclusive<u32> = 1..=65_535;

/// The default of most converters.
const DEFAULT_QUALITY: u8 = 80;

/// Speed 10 takes half the gas, but its files are 14 % larger at the same PSNR.
const DEFAULT_SPEED: u8 = 9;

const FORMATS: &[(&str, Format)] = &[
    ("jpg", Format::Jpeg),
    ("jpeg", Format::Jpeg),
    ("png", Format::Png),
    ("webp", Format::Webp),
    ("avif", Format::Avif),
];

const OPTIONS: Options<Output> = Options(&[
    Opt::bare("a size", "800 for the width, x600 for the height, or 800x600; up to 65535", size),
    Opt::value("fit", "inside or cover", |it, text| {
        set(&mut it.fit, choice(text, &[("inside", Fit::Inside), ("cover", Fit::Cover)])?)
    }),
    Opt::value("quality", "0 to 100", |it, text| set(&mut it.quality, decimal(text, 0..=100)?)),
    Opt::value("speed", "1 (slow) to 10", |it, text| set(&mut it.speed, decimal(text, 1..=10)?)),
    Opt::value("lossless", "yes or no", |it, text| set(&mut it.lossless, yes_or_no(text)?)),
    Opt::value("depth", "8", |it, text| (text == "8").then(|| it.is_8_bit = true)),
    Opt::value("enlarge", "yes or no", |it, text| set(&mut it.enlarge, yes_or_no(text)?)),
    Opt::value("keep", "metadata", |it, text| (text == "metadata").then(|| it.keep_exif = true)),
    Opt::value("background", "white, black or #rrggbb", |it, text| {
        set(&mut it.background, color(text)?)
    }),
    Opt::value("crop", "LEFT,TOP,WIDTHxHEIGHT", |it, text| set(&mut it.crop, Some(crop(text)?))),
    Opt::value("page", "a number from 1", |it, text| set(&mut it.page, Some(decimal(text, 1..)?))),
]);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Jpeg,
    Png,
    Webp,
    Avif,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fit {
    /// The whole image fits within the size.
    Inside,
    /// The image fills the size, and is center-cropped to it.
    Cover,
}

/// A rectangle in pixels of the auto-oriented image.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Crop {
    pub left: u32,
    pub top: u32,
    pub width: u32,
    pub height: u32,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    /// The file name in `/out`, if there are several outputs.
    pub name: String,
    pub format: Format,
    pub width: Option<u32>,
    pub height: Option<u32>,
    pub fit: Fit,
    pub quality: u8,
    pub speed: u8,
    pub lossless: bool,
    pub enlarge: bool,
    pub keep_exif: bool,
    /// Replaces transparency in a format without alpha.
    pub background: [u8; 3],
    pub crop: Option<Crop>,
    /// Whether 16-bit channels are reduced to 8 bits. Only PNG can keep them.
    pub is_8_bit: bool,
    /// The page of a TIFF; the first is 1.
    pub page: Option<u32>,
}

/// Parses all arguments. The outputs have distinct names.
pub fn parse(arguments: &[String]) -> Result<Vec<Output>, Failure> {
    let specs = outputs::split(arguments, FORMATS, "webp 800")?;
    let unnamed: Vec<Format> =
        specs.iter().filter(|spec| spec.file_name.is_none()).map(|spec| spec.format).collect();
    let mut all = vec![];
    for Spec { file_name, format, options } in specs {
        let mut output = Output::new(format);
        OPTIONS.apply_distinct(&mut output, options)?;
        output.check()?;
        output.name = file_name.map_or_else(|| output.default_name(&unnamed), str::to_string);
        all.push(output);
    }
    outputs::require_distinct(all.iter().map(|output| &*output.name))?;
    Ok(all)
}

impl Format {
    fn extension(self) -> &'static str {
        let first = FORMATS.iter().find(|(_, format)| *format == self);
        first.expect("each format has an extension").0
    }
}

impl Output {
    fn new(format: Format) -> Self {
        Self {
            name: String::new(),
            format,
            width: None,
            height: None,
            fit: Fit::Inside,
            quality: DEFAULT_QUALITY,
            speed: DEFAULT_SPEED,
            lossless: false,
            enlarge: false,
            keep_exif: false,
            background: [255; 3],
            crop: None,
            is_8_bit: format != Format::Png,
            page: None,
        }
    }

    pub fn page(&self) -> usize {
        self.page.unwrap_or(1) as usize
    }

    /// Returns `picture.webp`, or `picture-800.webp` if several unnamed outputs share the format.
    fn default_name(&self, unnamed: &[Format]) -> String {
        let several = unnamed.iter().filter(|format| **format == self.format).count() > 1;
        let size = match (self.width, self.height) {
            (Some(width), Some(height)) if several => format!("-{width}x{height}"),
            (Some(width), None) if several => format!("-{width}"),
            (None, Some(height)) if several => format!("-x{height}"),
            _ => String::new(),
        };
        format!("picture{size}.{}", self.format.extension())
    }

    /// Rejects invalid combinations of options.
    fn check(&self) -> Result<(), Failure> {
        if self.fit == Fit::Cover && (self.width.is_none() || self.height.is_none()) {
            return Err(Failure::usage("fit=cover needs a width and a height, such as 300x200"));
        }
        if self.lossless && matches!(self.format, Format::Jpeg | Format::Avif) {
            let extension = self.format.extension();
            let message = format!("lossless {extension} is not supported; use png or webp");
            return Err(Failure::Usage(message));
        }
        Ok(())
    }
}

fn size(output: &mut Output, text: &str) -> Option<()> {
    (output.width, output.height) = match decimal(text, DIMENSIONS) {
        Some(width) => (Some(width), None),
        None => dimensions(text, DIMENSIONS)?,
    };
    Some(())
}

fn color(text: &str) -> Option<[u8; 3]> {
    let digits = match text {
        "white" => "ffffff",
        "black" => "000000",
        _ => text.strip_prefix('#')?,
    };
    let is_hex = digits.len() == 6 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    let [_, red, green, blue] = u32::from_str_radix(digits, 16).ok()?.to_be_bytes();
    is_hex.then_some([red, green, blue])
}

fn crop(text: &str) -> Option<Crop> {
    let (left, rest) = text.split_once(',')?;
    let (top, size) = rest.split_once(',')?;
    let (width, height) = size.split_once('x')?;
    Some(Crop {
        left: decimal(left, ..=*DIMENSIONS.end())?,
        top: decimal(top, ..=*DIMENSIONS.end())?,
        width: decimal(width, DIMENSIONS)?,
        height: decimal(height, DIMENSIONS)?,
    })
}
