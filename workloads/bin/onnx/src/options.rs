//! Command-line options. Each argument is a flag, `key=value`, or `image` or `text` followed by
//! their own options.

use hf_model::embedding::Pooling;
use runtime::Failure;
use runtime::options::{Opt, Options as OptionTable, set};
use runtime::value::{choice, number};

use crate::resize::ResizeSteps;

/// Maximum width and height of an image tensor.
pub const SIDE_MAX: u32 = 16_384;

const OPTIONS: OptionTable<Options> = OptionTable(&[
    Opt::flag("describe", |it| it.describe = true),
    Opt::value("top", "a positive integer", |it, text| set(&mut it.top, Some(number(text, 1..)?))),
    Opt::flag("softmax", |it| it.softmax = true),
    Opt::value("threshold", "0 to 1", |it, text| {
        set(&mut it.threshold, Some(number(text, 0.0..=1.0)?))
    }),
    Opt::value("output", "npy, npz or json", |it, text| {
        let formats = [("npy", Format::Npy), ("npz", Format::Npz), ("json", Format::Json)];
        set(&mut it.output, Some(choice(text, &formats)?))
    }),
    Opt::value("shape", "a shape such as 1x3x224x224 or input:1x80", |it, text| {
        shape(text).map(|shape| it.shapes.push(shape))
    }),
    // `parse` handles these two. They are listed for error messages.
    Opt::bare("image", "followed by options such as 224x224", |_, _| None),
    Opt::bare("text", "followed by options such as 256", |_, _| None),
]);

/// An explicit size, `fit` or `crop` replaces the steps of `preprocessor_config.json`.
const IMAGE_OPTIONS: OptionTable<ImageOptions> = OptionTable(&[
    Opt::bare("a size", "such as 224x224", |it, text| {
        (it.size, it.steps) = (Some(size(text)?), None);
        Some(())
    }),
    Opt::value("fit", "cover, inside or stretch", |it, text| {
        let fits = [("cover", Fit::Cover), ("inside", Fit::Inside), ("stretch", Fit::Stretch)];
        it.fit = choice(text, &fits)?;
        set(&mut it.steps, None)
    }),
    Opt::value("crop", "0.01 to 1", |it, text| {
        it.crop = number(text, 0.01..=1.0)?;
        set(&mut it.steps, None)
    }),
    Opt::value("colors", "rgb, bgr or gray", |it: &mut ImageOptions, text| {
        use ColorOrder::{Bgr, Gray, Rgb};
        let orders = [("rgb", Rgb), ("bgr", Bgr), ("gray", Gray), ("grey", Gray)];
        set(&mut it.colors, Some(choice(text, &orders)?))
    })
    .aliases(&["colours"]),
    Opt::value("range", "the values of black and white, such as 0..255", |it, text| {
        let (black, white) = text.split_once("..")?;
        set(&mut it.range, Some((finite(black)?, finite(white)?)))
    }),
    Opt::value("mean", "one or three numbers, such as 123,117,104", |it, text| {
        set(&mut it.mean, channels(text)?)
    }),
    Opt::value("std", "one or three numbers other than 0, such as 58,57,57", |it, text| {
        set(&mut it.std, channels(text).filter(|std| !std.contains(&0.0))?)
    }),
    Opt::flag("imagenet", |it| [it.mean, it.std] = IMAGENET.map(Vec::from)),
]);

const TEXT_OPTIONS: OptionTable<TextOptions> = OptionTable(&[
    Opt::bare("a number of tokens", "such as 256", |it, text| {
        set(&mut it.max_tokens, Some(number(text, 1..)?))
    }),
    Opt::flag("mean", |it| it.output = TextOutput::Embedding(Some(Pooling::Mean))),
    Opt::flag("cls", |it| it.output = TextOutput::Embedding(Some(Pooling::Cls))),
    Opt::flag("max", |it| it.output = TextOutput::Embedding(Some(Pooling::Max))),
    Opt::flag("last", |it| it.output = TextOutput::Embedding(Some(Pooling::LastToken))),
    Opt::flag("tokens", |it| it.output = TextOutput::HiddenStates),
    Opt::flag("raw", |it| it.raw = true),
]);

/// Mean and standard deviation of each channel in ImageNet.
pub const IMAGENET: [[f32; 3]; 2] = [[0.485, 0.456, 0.406], [0.229, 0.224, 0.225]];

/// A serialization of tensors.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Npy,
    Npz,
    Json,
}

/// The way in which an image is fitted to the model's input size.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fit {
    /// Fills the size, and crops the center.
    Cover,
    /// Keeps the aspect ratio, and letterboxes the image.
    Inside,
    /// Ignores the aspect ratio.
    Stretch,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum ColorOrder {
    Rgb,
    Bgr,
    Gray,
}

/// Image preprocessing. The model's metadata decides where a field is `None`.
#[derive(Clone, Debug)]
pub struct ImageOptions {
    pub size: Option<(u32, u32)>,
    /// The steps of `preprocessor_config.json`, which replace `fit` and `crop`.
    pub steps: Option<ResizeSteps>,
    pub fit: Fit,
    /// The fraction of each side that the center crop keeps.
    pub crop: f64,
    pub colors: Option<ColorOrder>,
    /// The values of black and white.
    pub range: Option<(f32, f32)>,
    /// Subtracted from each channel. A single value applies to all.
    pub mean: Vec<f32>,
    /// The divisor of each channel.
    pub std: Vec<f32>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum TextOutput {
    /// One embedding, by this pooling mode or else the model's.
    Embedding(Option<Pooling>),
    /// The model's outputs, unchanged.
    HiddenStates,
}

/// Tokenization and postprocessing of a text.
#[derive(Clone, Debug, PartialEq)]
pub struct TextOptions {
    /// The length to which a text is truncated. `None` selects the model's.
    pub max_tokens: Option<usize>,
    pub output: TextOutput,
    /// Whether to skip the normalization of embeddings, and the softmax of logits.
    pub raw: bool,
}

/// The shape of a dynamic input, for which the model is compiled in advance.
#[derive(Clone, Debug, PartialEq)]
pub struct ShapeHint {
    /// `None` is the first input.
    pub input: Option<String>,
    pub dims: Vec<usize>,
}

#[derive(Debug)]
pub struct Options {
    pub describe: bool,
    pub top: Option<usize>,
    pub softmax: bool,
    /// Minimum score of a detection.
    pub threshold: Option<f32>,
    pub output: Option<Format>,
    pub shapes: Vec<ShapeHint>,
    pub image: ImageOptions,
    pub text: TextOptions,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            describe: false,
            top: None,
            softmax: false,
            threshold: None,
            output: None,
            shapes: vec![],
            image: ImageOptions {
                size: None,
                steps: None,
                fit: Fit::Cover,
                crop: 1.0,
                colors: None,
                range: None,
                mean: vec![0.0],
                std: vec![1.0],
            },
            text: TextOptions { max_tokens: None, output: TextOutput::Embedding(None), raw: false },
        }
    }
}

impl Options {
    /// Returns whether the output format holds only tensors, and no classes.
    pub fn wants_tensors(&self) -> bool {
        matches!(self.output, Some(Format::Npy | Format::Npz))
    }
}

/// Parses all arguments. `image` has the model's defaults.
pub fn parse(arguments: &[String], image: ImageOptions) -> Result<Options, Failure> {
    let mut options = Options { image, ..Options::default() };
    for argument in arguments {
        match argument.split_whitespace().collect::<Vec<_>>()[..] {
            ["image", ref rest @ ..] => IMAGE_OPTIONS.apply(&mut options.image, rest)?,
            ["text", ref rest @ ..] => TEXT_OPTIONS.apply(&mut options.text, rest)?,
            [first, second, ..] => {
                return Err(Failure::Usage(format!(
                    "`{first}` and `{second}` are in one argument; pass each as its own"
                )));
            }
            _ => OPTIONS.apply(&mut options, [argument])?,
        }
    }
    let wants_classes = options.top.is_some() || options.softmax || options.threshold.is_some();
    if wants_classes && options.wants_tensors() {
        return Err(Failure::usage(
            "`top`, `softmax` and `threshold` give classes in JSON, but .npy and .npz hold the \
             model's tensors; remove those options, or use `output=json`",
        ));
    }
    Ok(options)
}

fn shape(value: &str) -> Option<ShapeHint> {
    let (input, dims) = match value.rsplit_once(':') {
        Some((input, dims)) => (Some(input.to_string()), dims),
        None => (None, value),
    };
    let dims = dims.split('x').map(|dim| number(dim, 1..));
    Some(ShapeHint { input, dims: dims.collect::<Option<_>>()? })
}

/// Parses `224x160`, or `224` for a square.
fn size(text: &str) -> Option<(u32, u32)> {
    let (width, height) = text.split_once('x').unwrap_or((text, text));
    number(width, 1..=SIDE_MAX).zip(number(height, 1..=SIDE_MAX))
}

/// Parses one value, or one for each of three channels.
fn channels(text: &str) -> Option<Vec<f32>> {
    let values: Vec<f32> = text.split(',').map(finite).collect::<Option<_>>()?;
    matches!(values.len(), 1 | 3).then_some(values)
}

fn finite(text: &str) -> Option<f32> {
    number(text, f32::MIN..=f32::MAX)
}
