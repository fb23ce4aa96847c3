//! The language of arguments. Each argument is one statement: a word, `key=value`, or `image` or
//! `text` with more words.

use crate::failure::Failure;
use crate::steps::Steps;

const STATEMENTS: &str = "the statements are describe, top=5, softmax, threshold=0.5, \
     output=json, shape=1x3x224x224, image 224x224 and text 256";
const IMAGE_WORDS: &str =
    "an image has a size such as 224x224, imagenet, fit, crop, colours, range, mean, std";
const TEXT_WORDS: &str =
    "a text has a number of tokens such as 256; one of mean, cls, max, last, tokens; and raw";

/// The largest side of a picture in a tensor.
pub const SIDE_MAX: u32 = 16_384;

/// The form of tensors, in a slice or in an output.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Form {
    Npy,
    Npz,
    Json,
}

/// How a picture fills the size that the model takes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fit {
    /// The size is filled; the picture loses what stands out on two sides.
    Cover,
    /// The whole picture, with grey bars on two sides.
    Inside,
    /// The whole picture, in other proportions.
    Stretch,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Colours {
    Rgb,
    Bgr,
    Grey,
}

/// How a picture becomes a tensor. What is `None`, the model says.
#[derive(Clone, Debug)]
pub struct Image {
    pub size: Option<(u32, u32)>,
    /// How the model's files bring a picture to its size. They replace `fit` and `crop`.
    pub steps: Option<Steps>,
    pub fit: Fit,
    /// The middle part of the picture that is shown, along each side.
    pub crop: f64,
    pub colours: Option<Colours>,
    /// The numbers of black and white.
    pub range: Option<(f32, f32)>,
    /// Subtracted from each channel. One number is for all.
    pub mean: Vec<f32>,
    /// Each channel is divided by it.
    pub deviation: Vec<f32>,
}

/// How the vectors of a text's tokens become that of the text.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Pooling {
    Mean,
    /// The sum, divided by the square root of the number of tokens.
    MeanOfRoot,
    /// The mean, in which each token counts as much as its place.
    Weighted,
    First,
    Max,
    Last,
    /// The outputs stay as they are.
    None,
}

/// How a text becomes tokens, and an output its answer. What is `None`, the files of the model say.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Text {
    /// The most tokens; the text is cut off behind them.
    pub tokens: Option<usize>,
    pub pooling: Option<Pooling>,
    /// Whether vectors keep their length, and scores are no probabilities.
    pub raw: bool,
}

/// The shape of an input that the model leaves open.
#[derive(Clone, Debug, PartialEq)]
pub struct GivenShape {
    /// `None` is the first input.
    pub input: Option<String>,
    pub sides: Vec<usize>,
}

#[derive(Debug)]
pub struct Request {
    pub describe: bool,
    pub top: Option<usize>,
    pub softmax: bool,
    /// Least score of an object.
    pub threshold: Option<f32>,
    pub output: Option<Form>,
    pub shapes: Vec<GivenShape>,
    pub image: Image,
    pub text: Text,
}

impl Default for Request {
    fn default() -> Self {
        Self {
            describe: false,
            top: None,
            softmax: false,
            threshold: None,
            output: None,
            shapes: vec![],
            image: Image {
                size: None,
                steps: None,
                fit: Fit::Cover,
                crop: 1.0,
                colours: None,
                range: None,
                mean: vec![0.0],
                deviation: vec![1.0],
            },
            text: Text::default(),
        }
    }
}

/// Parses all arguments. `image` has what they leave out.
pub fn parse(arguments: &[String], image: Image) -> Result<Request, Failure> {
    let mut request = Request { image, ..Request::default() };
    for argument in arguments {
        let mut words = argument.split_whitespace();
        let first = words.next().unwrap_or_default();
        if first == "image" {
            words.try_for_each(|word| request.image.set(word))?;
            continue;
        }
        if first == "text" {
            words.try_for_each(|word| request.text.set(word))?;
            continue;
        }
        if let Some(more) = words.next() {
            return Err(Failure::Request(format!(
                "`{more}` stands behind `{first}` in one argument; write an argument for each"
            )));
        }
        request.set(first)?;
    }
    Ok(request)
}

impl Request {
    fn set(&mut self, statement: &str) -> Result<(), Failure> {
        let (key, value) = statement.split_once('=').unwrap_or((statement, ""));
        let known = match key {
            "describe" => value.is_empty().then(|| self.describe = true),
            "softmax" => value.is_empty().then(|| self.softmax = true),
            "top" => {
                let number = value.parse().ok().filter(|number| *number > 0);
                number.map(|number| self.top = Some(number))
            }
            "threshold" => {
                let least = number(value).filter(|least| (0.0..=1.0).contains(least));
                least.map(|least| self.threshold = Some(least))
            }
            "output" => form(value).map(|form| self.output = Some(form)),
            "shape" => shape(value).map(|shape| self.shapes.push(shape)),
            _ => None,
        };
        known.ok_or_else(|| Failure::Request(format!("`{statement}` is unknown; {STATEMENTS}")))
    }
}

fn form(name: &str) -> Option<Form> {
    match name {
        "npy" => Some(Form::Npy),
        "npz" => Some(Form::Npz),
        "json" => Some(Form::Json),
        _ => None,
    }
}

fn shape(value: &str) -> Option<GivenShape> {
    let (input, sides) = match value.rsplit_once(':') {
        Some((input, sides)) => (Some(input.to_string()), sides),
        None => (None, value),
    };
    let sides = sides.split('x').map(|side| side.parse().ok().filter(|side| *side > 0));
    Some(GivenShape { input, sides: sides.collect::<Option<_>>()? })
}

impl Image {
    fn set(&mut self, word: &str) -> Result<(), Failure> {
        let known = match word.split_once('=') {
            None if word == "imagenet" => {
                self.mean = vec![0.485, 0.456, 0.406];
                self.deviation = vec![0.229, 0.224, 0.225];
                Some(())
            }
            None => size(word).map(|size| self.size = Some(size)),
            Some(("fit", "cover")) => put(&mut self.fit, Fit::Cover),
            Some(("fit", "inside")) => put(&mut self.fit, Fit::Inside),
            Some(("fit", "stretch")) => put(&mut self.fit, Fit::Stretch),
            Some(("crop", value)) => {
                let crop = value.parse().ok().filter(|crop| (0.01..=1.0).contains(crop));
                crop.map(|crop| self.crop = crop)
            }
            Some(("colours", "rgb")) => put(&mut self.colours, Some(Colours::Rgb)),
            Some(("colours", "bgr")) => put(&mut self.colours, Some(Colours::Bgr)),
            Some(("colours", "grey")) => put(&mut self.colours, Some(Colours::Grey)),
            Some(("range", value)) => range(value).map(|range| self.range = Some(range)),
            Some(("mean", value)) => channels(value).map(|mean| self.mean = mean),
            Some(("std", value)) => channels(value)
                .filter(|deviation| deviation.iter().all(|number| *number != 0.0))
                .map(|deviation| self.deviation = deviation),
            Some(_) => None,
        };
        let is_about_size =
            !word.contains('=') || word.starts_with("fit=") || word.starts_with("crop=");
        if is_about_size && word != "imagenet" {
            self.steps = None;
        }
        known.ok_or_else(|| {
            Failure::Request(format!(
                "`{word}` is unknown in `image`; {IMAGE_WORDS}; for example \
                 `image 224x224 fit=stretch range=0..255 mean=123,117,104 std=58,57,57`"
            ))
        })
    }
}

impl Text {
    fn set(&mut self, word: &str) -> Result<(), Failure> {
        let pooling = match word {
            "mean" => Pooling::Mean,
            "cls" => Pooling::First,
            "max" => Pooling::Max,
            "last" => Pooling::Last,
            "tokens" => Pooling::None,
            "raw" => {
                self.raw = true;
                return Ok(());
            }
            number => {
                self.tokens = number.parse().ok().filter(|tokens| *tokens > 0);
                return self.tokens.map(|_| ()).ok_or_else(|| {
                    Failure::Request(format!("`{word}` is unknown in `text`; {TEXT_WORDS}"))
                });
            }
        };
        self.pooling = Some(pooling);
        Ok(())
    }
}

fn put<T>(place: &mut T, value: T) -> Option<()> {
    *place = value;
    Some(())
}

/// Reads `224x160`, or `224` for a square.
fn size(word: &str) -> Option<(u32, u32)> {
    let (width, height) = word.split_once('x').unwrap_or((word, word));
    let side = |digits: &str| digits.parse().ok().filter(|side| (1..=SIDE_MAX).contains(side));
    side(width).zip(side(height))
}

fn range(value: &str) -> Option<(f32, f32)> {
    let (black, white) = value.split_once("..")?;
    number(black).zip(number(white))
}

/// Reads one number, or one for each of three channels.
fn channels(value: &str) -> Option<Vec<f32>> {
    let numbers: Vec<f32> = value.split(',').map(number).collect::<Option<_>>()?;
    matches!(numbers.len(), 1 | 3).then_some(numbers)
}

fn number(digits: &str) -> Option<f32> {
    digits.parse().ok().filter(|number: &f32| number.is_finite())
}
