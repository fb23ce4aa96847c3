//! Arguments: each describes one output by a file name or a format, followed by options.

use crate::check;
use runtime::options::{Opt, Options, set};
use runtime::value::{choice, decimal, seconds};
use runtime::{Failure, outputs};
use std::ops::RangeInclusive;

/// File extensions of the formats, in the order of [`Format`].
pub const FORMATS: [(&str, Format); 4] =
    [("wav", Format::Wav), ("flac", Format::Flac), ("opus", Format::Opus), ("aac", Format::Aac)];

/// Valid sample rates, in Hz.
const SAMPLE_RATES: RangeInclusive<u32> = 1_000..=768_000;

/// The range of Opus: RFC 6716, section 2.1.1.
const BITRATES: &str = "6k to 510k";

/// The shortest output, in seconds.
const LENGTH_MIN: f64 = 0.001;

const TIME: &str = "a time, such as 12.5, 1m30s or 1:30";

pub(crate) const TRACK: &str = "a track's number, from 1, or its language, such as eng";

const OPTIONS: Options<Output> = Options(&[
    Opt::bare("channels", "mono or stereo", |it, text| {
        set(&mut it.channels, Some(choice(text, &[("mono", 1), ("stereo", 2)])?))
    }),
    Opt::bare("a bitrate", BITRATES, |it, text| set(&mut it.bitrate, Some(bitrate(text)?))),
    Opt::value("rate", "1000 to 768000 (Hz)", |it, text| {
        set(&mut it.rate, Some(decimal(text, SAMPLE_RATES)?))
    }),
    Opt::value("bits", "16 or 24", |it, text| {
        set(&mut it.bits, Some(decimal::<u32>(text, ..).filter(|bits| [16, 24].contains(bits))?))
    }),
    Opt::<Output>::value("from", TIME, |it, text| set(&mut it.start, seconds(text)?))
        .aliases(&["start"]),
    Opt::value("length", "a time from 0.001 seconds, such as 12.5 or 1m30s", |it, text| {
        set(&mut it.length, Some(seconds(text).filter(|length| *length >= LENGTH_MIN)?))
    }),
    Opt::value("to", TIME, |it, text| set(&mut it.to, Some(seconds(text)?))),
    Opt::value("loudness", "-50 to -5 (LUFS), such as -16", |it, text| {
        set(&mut it.loudness, Some(-decimal::<f64>(text.strip_prefix('-')?, 5.0..=50.0)?))
    }),
    Opt::value("track", TRACK, |it, text| set(&mut it.track, Some(track(text)?))),
    Opt::value("keep", "metadata or none", |it, text| {
        set(&mut it.keep, choice(text, &[("metadata", Keep::All), ("none", Keep::None)])?)
    }),
]);

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Wav,
    Flac,
    Opus,
    /// A raw ADTS stream, which has no tags.
    Aac,
}

/// The tags that an output keeps.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Keep {
    None,
    /// Title, artist, album and similar tags.
    Basic,
    /// All text tags, including comments and locations.
    All,
}

/// One output. Properties that are not set stay as in the input.
#[derive(Clone, Debug, PartialEq)]
pub struct Output {
    /// The file name in `/out`, if there are several outputs.
    pub name: String,
    pub format: Format,
    pub channels: Option<usize>,
    /// Bits per second, for Opus and AAC.
    pub bitrate: Option<u32>,
    /// Sample rate, in Hz.
    pub rate: Option<u32>,
    /// Bit depth.
    pub bits: Option<u32>,
    /// The trim, in seconds. At most one of `length` and `to` is set.
    pub start: f64,
    pub length: Option<f64>,
    pub to: Option<f64>,
    /// Target integrated loudness (EBU R 128), in LUFS.
    pub loudness: Option<f64>,
    pub keep: Keep,
    /// The number or the language of the input's track.
    pub track: Option<String>,
}

impl Output {
    /// Returns an output without options.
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
            to: None,
            loudness: None,
            keep: Keep::Basic,
            track: None,
        }
    }

    /// Rejects options that contradict each other or the format.
    fn check(&self) -> Result<(), Failure> {
        Err(Failure::usage(match self.format {
            _ if self.length.is_some() && self.to.is_some() => {
                "`length` and `to` both set the end; give only one of them"
            }
            _ if self.to.is_some_and(|to| to <= self.start) => {
                "the output ends before it starts; write a later `to`"
            }
            Format::Opus if self.rate.is_some() => {
                "opus always has a sample rate of 48000 Hz; omit `rate`, or use wav or flac"
            }
            Format::Aac if self.rate.is_some() => {
                "aac has a sample rate of 44100 or 48000 Hz, depending on the input; omit `rate`, \
                 or use wav or flac"
            }
            Format::Opus | Format::Aac if self.bits.is_some() => {
                "opus and aac have no bit depth; write a bitrate, for example 24k"
            }
            Format::Wav | Format::Flac if self.bitrate.is_some() => {
                "wav and flac are lossless and take no bitrate; use opus or aac"
            }
            _ => return Ok(()),
        }))
    }
}

/// Parses a bitrate such as `24k`, and returns bits per second.
pub fn bitrate(text: &str) -> Option<u32> {
    let kbps: f64 = decimal(text.strip_suffix(['k', 'K'])?, 6.0..=510.0)?;
    Some((kbps * 1000.0) as u32)
}

/// Parses all arguments. An output without a file name is called `sound.opus` or the like.
pub fn parse(arguments: &[String]) -> Result<Vec<Output>, Failure> {
    let mut all = vec![];
    for spec in outputs::split(arguments, &FORMATS, "opus mono 24k")? {
        let default = || format!("sound.{}", FORMATS[spec.format as usize].0);
        let mut output = Output::new(spec.file_name.map_or_else(default, Into::into), spec.format);
        // A video's bitrate has this name, so users write it for audio too.
        let options = spec.options.map(|option| option.strip_prefix("bitrate=").unwrap_or(option));
        check::numbers(options.clone(), "bitrate", BITRATES, |text| bitrate(text).is_some())?;
        OPTIONS.apply_distinct(&mut output, options)?;
        output.check()?;
        all.push(output);
    }
    outputs::require_distinct(all.iter().map(|output| &*output.name))?;
    Ok(all)
}

/// Checks the number or the language code of a track.
pub(crate) fn track(text: &str) -> Option<String> {
    let is_language =
        (2..=3).contains(&text.len()) && text.bytes().all(|it| it.is_ascii_alphabetic());
    (is_language || decimal::<u32>(text, 1..).is_some()).then(|| text.to_string())
}
