//! The language of arguments: each describes one output by a name or a format, and words.

use crate::failure::Failure;

/// Sample rates that are read and written, in Hz. Outside of them are only damaged headers.
pub const RATE_MIN: u32 = 1_000;
pub const RATE_MAX: u32 = 768_000;

/// Bitrates of Opus, in kbit/s: RFC 6716, section 2.1.1.
const KILOBITS_MIN: u32 = 6;
const KILOBITS_MAX: u32 = 510;

/// The longest start or length: a year.
const SECONDS_MAX: f64 = 366.0 * 86_400.0;

const WORDS: &str = "the words are mono, stereo, a bitrate such as 24k, rate, bits, start, length, \
                     loudness, keep";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Wav,
    Flac,
    Opus,
    /// Without names: the file is a stream of frames.
    Aac,
}

impl Format {
    fn named(name: &str) -> Option<Self> {
        match name.to_ascii_lowercase().as_str() {
            "wav" => Some(Self::Wav),
            "flac" => Some(Self::Flac),
            "opus" => Some(Self::Opus),
            "aac" => Some(Self::Aac),
            _ => None,
        }
    }

    fn ending(self) -> &'static str {
        match self {
            Self::Wav => "wav",
            Self::Flac => "flac",
            Self::Opus => "opus",
            Self::Aac => "aac",
        }
    }
}

/// What an output keeps beside the sound.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Keep {
    Nothing,
    /// Title, artist and the like.
    Names,
    /// All texts that can be read, such as comments and places.
    Metadata,
}

/// One output, as an argument describes it. What it leaves open stays as in the sound.
#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    /// The file's name in `/out`, if there are several outputs.
    pub name: String,
    pub format: Format,
    pub channels: Option<usize>,
    /// Bits a second, for Opus and AAC.
    pub bitrate: Option<u32>,
    /// Samples a second.
    pub rate: Option<u32>,
    /// Bits a sample.
    pub bits: Option<u32>,
    /// The first second of the sound that is converted.
    pub start: f64,
    /// Seconds that are converted.
    pub length: Option<f64>,
    /// Integrated loudness by EBU R 128, in LUFS.
    pub loudness: Option<f64>,
    pub keep: Keep,
}

impl Output {
    /// Returns an output that leaves all of the sound as it is.
    pub fn new(name: String, format: Format) -> Self {
        Self {
            name,
            format,
            channels: None,
            bitrate: None,
            rate: None,
            bits: None,
            start: 0.0,
            length: None,
            loudness: None,
            keep: Keep::Names,
        }
    }
}

/// Reads all arguments. No two outputs have the same name.
pub fn parse(arguments: &[String]) -> Result<Vec<Output>, Failure> {
    if arguments.is_empty() {
        let message = "no output is named; write one as an argument, for example `opus mono 24k`";
        return Err(Failure::Request(message.into()));
    }
    let outputs =
        arguments.iter().map(|argument| output(argument)).collect::<Result<Vec<_>, _>>()?;
    for (index, output) in outputs.iter().enumerate() {
        if outputs[..index].iter().any(|other| other.name == output.name) {
            let name = &output.name;
            return Err(Failure::Request(format!(
                "two outputs are called `{name}`; write a name for each, for example `short-{name}`"
            )));
        }
    }
    Ok(outputs)
}

fn output(argument: &str) -> Result<Output, Failure> {
    let mut words = argument.split_whitespace();
    let (name, format) = name_and_format(words.next().unwrap_or_default())?;
    let mut output = Output::new(name, format);
    let mut seen = vec![];
    for word in words {
        let key = match word.split_once('=') {
            Some((key, value)) => output.set(key, value)?,
            None => output.set_word(word)?,
        };
        if seen.contains(&key) {
            return Err(Failure::Request(format!("`{argument}` has {key} twice; write it once")));
        }
        seen.push(key);
    }
    output.check()?;
    Ok(output)
}

/// Splits `short.opus` into name and format. A format alone is called `sound.opus`.
fn name_and_format(word: &str) -> Result<(String, Format), Failure> {
    let refuse = |rule: String| Err(Failure::Request(rule));
    let (stem, ending) = match word.rsplit_once('.') {
        Some((stem, ending)) => (Some(stem), ending),
        None => (None, word),
    };
    let Some(format) = Format::named(ending) else {
        return refuse(format!(
            "`{ending}` is no format; there are wav, flac, opus, aac, for example `opus mono 24k`"
        ));
    };
    match stem {
        None => Ok((format!("sound.{}", format.ending()), format)),
        Some("") => refuse(format!("`{word}` has no name before the dot; write `{ending}`")),
        Some(_) if word.contains(['/', '\\', '\0']) => {
            refuse(format!("`{word}` is a path; write a name without a slash"))
        }
        Some(_) => Ok((word.to_string(), format)),
    }
}

impl Output {
    /// Sets what a word without a value means, and returns a name for it.
    fn set_word(&mut self, word: &str) -> Result<&'static str, Failure> {
        match word {
            "mono" => self.channels = Some(1),
            "stereo" => self.channels = Some(2),
            _ => {
                let kilobits = word.strip_suffix(['k', 'K']).map(number);
                let Some(kilobits) = kilobits else {
                    return Err(Failure::Request(format!("`{word}` is unknown; {WORDS}")));
                };
                let known = kilobits.filter(|kilobits| {
                    (f64::from(KILOBITS_MIN)..=f64::from(KILOBITS_MAX)).contains(kilobits)
                });
                let Some(kilobits) = known else {
                    return Err(Failure::Request(format!(
                        "`{word}` is no bitrate; it is {KILOBITS_MIN}k to {KILOBITS_MAX}k"
                    )));
                };
                self.bitrate = Some((kilobits * 1000.0) as u32);
                return Ok("a bitrate");
            }
        }
        Ok("mono or stereo")
    }

    fn set(&mut self, key: &str, value: &str) -> Result<&'static str, Failure> {
        let digits = value.bytes().all(|byte| byte.is_ascii_digit());
        let whole = value.parse::<u32>().ok().filter(|_| digits);
        let (name, known, values) = match key {
            "rate" => {
                let rate = whole.filter(|rate| (RATE_MIN..=RATE_MAX).contains(rate));
                ("rate", rate.map(|rate| self.rate = Some(rate)), "1000 to 768000 (Hz)")
            }
            "bits" => {
                let bits = whole.filter(|bits| [16, 24].contains(bits));
                ("bits", bits.map(|bits| self.bits = Some(bits)), "16 or 24")
            }
            "start" => {
                let start = number(value).filter(|seconds| *seconds <= SECONDS_MAX);
                ("start", start.map(|seconds| self.start = seconds), "seconds, such as 12.5")
            }
            "length" => {
                let length = number(value).filter(|length| (1e-3..=SECONDS_MAX).contains(length));
                let known = length.map(|seconds| self.length = Some(seconds));
                ("length", known, "seconds from 0.001, such as 12.5")
            }
            "loudness" => {
                let level = value.strip_prefix('-').and_then(number);
                let level = level.filter(|level| (5.0..=50.0).contains(level));
                let known = level.map(|level| self.loudness = Some(-level));
                ("loudness", known, "-50 to -5 (LUFS), such as -16")
            }
            "keep" => {
                let keep = match value {
                    "metadata" => Some(Keep::Metadata),
                    "none" => Some(Keep::Nothing),
                    _ => None,
                };
                ("keep", keep.map(|keep| self.keep = keep), "metadata or none")
            }
            _ => return Err(Failure::Request(format!("`{key}` is unknown; {WORDS}"))),
        };
        match known {
            Some(()) => Ok(name),
            None => Err(Failure::Request(format!("{key} cannot be `{value}`; it is {values}"))),
        }
    }

    /// Checks that the format has what the words ask for.
    fn check(&self) -> Result<(), Failure> {
        let refused = match self.format {
            Format::Opus if self.rate.is_some() => {
                "opus always has 48000 Hz; leave `rate` out, or use wav or flac"
            }
            Format::Aac if self.rate.is_some() => {
                "aac has 44100 or 48000 Hz, as the sound has; leave `rate` out, or use wav or flac"
            }
            Format::Opus | Format::Aac if self.bits.is_some() => {
                "opus and aac have no bits a sample; write a bitrate, for example 24k"
            }
            Format::Wav | Format::Flac if self.bitrate.is_some() => {
                "wav and flac keep each sample and have no bitrate; use opus or aac"
            }
            _ => return Ok(()),
        };
        Err(Failure::Request(refused.into()))
    }
}

/// Reads a decimal number of digits and a point alone: `parse` would take signs, exponents and
/// words too.
fn number(text: &str) -> Option<f64> {
    let plain = text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    text.parse().ok().filter(|_| plain)
}
