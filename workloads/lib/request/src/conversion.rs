//! The argument of a split: one output, as a file name or a format, followed by options.

use crate::video::{self, Format};
use crate::{audio, check};
use runtime::options::{Opt, Options, set};
use runtime::value::{choice, decimal, seconds};
use runtime::{Failure, outputs};

/// File extensions of the formats for a single frame.
const IMAGE_FORMATS: [&str; 5] = ["jpg", "jpeg", "png", "webp", "avif"];

/// Units of a file size. Upload limits are mostly decimal, which is the smaller reading.
const BYTE_UNITS: [(&str, f64); 6] = [
    ("k", 1e3),
    ("m", 1e6),
    ("g", 1e9),
    ("ki", (1 << 10) as f64),
    ("mi", (1 << 20) as f64),
    ("gi", (1 << 30) as f64),
];

const TIME: &str = "a time, such as 12.5s, 1m30s or 1:30";

/// The options that the split needs. All others are left to the workload that encodes the output.
const OPTIONS: Options<Given> = Options(&[
    Opt::<Given>::value("from", TIME, |it, text| set(&mut it.from, Some(seconds(text)?)))
        .aliases(&["start"]),
    Opt::value("to", TIME, |it, text| set(&mut it.to, Some(seconds(text)?))),
    Opt::value("length", TIME, |it, text| set(&mut it.length, Some(seconds(text)?))),
    Opt::value("at", TIME, |it, text| set(&mut it.at, Some(seconds(text)?))),
    Opt::<Given>::value("audio", "yes, no, or a bitrate from 6k to 510k", |it, text| {
        set(&mut it.audio, Some(AudioRequest::parse(text)?))
    })
    .aliases(&["sound"]),
    Opt::value("track", audio::TRACK, |it, text| set(&mut it.track, Some(audio::track(text)?))),
    Opt::value("video-track", audio::TRACK, |it, text| {
        set(&mut it.video_track, Some(audio::track(text)?))
    }),
    Opt::value("filesize", "a size with its unit, such as 25MB or 1.5GiB", |it, text| {
        set(&mut it.file_bytes, Some(bytes(text)?))
    }),
]);

/// The options above that a video takes, for messages.
const VIDEO_OPTIONS: &str = "from=, to=, length=, audio=, track=, video-track=, filesize=";

/// The options above that apply to some formats only.
const LIMITED: [(&str, &[&str]); 4] = [
    ("track", &["webm", "mp4", "wav", "flac", "opus", "aac"]),
    ("audio", &["webm", "mp4"]),
    ("sound", &["webm", "mp4"]),
    ("filesize", &["webm", "mp4"]),
];

#[derive(Default)]
struct Given {
    from: Option<f64>,
    to: Option<f64>,
    length: Option<f64>,
    at: Option<f64>,
    audio: Option<AudioRequest>,
    file_bytes: Option<u64>,
    track: Option<String>,
    video_track: Option<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub target: Target,
    /// The options for the workload `video`, `audio` or `image`.
    pub options: Vec<String>,
    /// The number or the language of the audio track, and of the video track.
    pub track: Option<String>,
    pub video_track: Option<String>,
}

/// The output. Times are in seconds.
#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    Video {
        output: video::Output,
        from: f64,
        to: Option<f64>,
        audio: AudioRequest,
        /// The size that the file approaches, and may not exceed.
        file_bytes: Option<u64>,
    },
    /// The audio track alone.
    Audio { format: String, from: f64, to: Option<f64> },
    /// The frame that is on screen at a time. `name` is the file name or format of the image.
    Image { name: String, at: f64 },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum AudioRequest {
    None,
    Default,
    /// Bits per second.
    Bitrate(u32),
}

impl AudioRequest {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "no" => Some(Self::None),
            "yes" => Some(Self::Default),
            _ => audio::bitrate(text).map(Self::Bitrate),
        }
    }
}

impl Request {
    /// Checks all options, except those of an image.
    pub fn parse(argument: &str) -> Result<Self, Failure> {
        let mut words = argument.split_whitespace();
        let name = words.next().unwrap_or_default();
        let format = name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        let (own, others): (Vec<&str>, Vec<&str>) = words.partition(|it| OPTIONS.contains(it));
        let mut given = Given::default();
        OPTIONS.apply_distinct(&mut given, &own)?;
        let target = match &*format {
            "webm" => given.video(Format::Webm, &others)?,
            "mp4" => given.video(Format::Mp4, &others)?,
            // Without a time range, `webp` means a single frame.
            "webp" if given.has_range() => given.video(Format::Webp, &others)?,
            _ if IMAGE_FORMATS.contains(&&*format) => given.image(name)?,
            _ if choice(&format, &audio::FORMATS).is_some() => given.audio(&format, &others)?,
            _ => {
                return Err(Failure::Usage(format!(
                    "unknown format `{format}`; the formats are webm and mp4, for the audio track \
                     {}, and for a single frame {}",
                    audio::FORMATS.map(|(name, _)| name).join(", "),
                    IMAGE_FORMATS.join(", ")
                )));
            }
        };
        // `audio=no` is true of an animation.
        let effective = own.iter().copied().filter(|it| format != "webp" || !it.ends_with("=no"));
        check::apply_to(effective, &format, &LIMITED)?;
        outputs::split(&[name.to_string()], &[(&*format, ())], "webm 720")?;
        if given.track.is_some() && given.audio == Some(AudioRequest::None) {
            return Err(Failure::usage("`track` and `audio=no` exclude each other; omit one"));
        }
        let options = others.into_iter().map(str::to_string).collect();
        Ok(Self { target, options, track: given.track, video_track: given.video_track })
    }
}

impl Given {
    fn has_range(&self) -> bool {
        self.from.or(self.to).or(self.length).is_some()
    }

    /// Returns the start and the end of a video or of its audio.
    fn range(&self) -> Result<(f64, Option<f64>), Failure> {
        let from = self.from.unwrap_or(0.0);
        let to = self.to.or(self.length.map(|length| from + length));
        Err(Failure::usage(match () {
            () if self.at.is_some() => {
                "`at` selects a single frame, but the output is not an image; write from=10s \
                 to=25s, or an image format such as jpg"
            }
            () if self.to.is_some() && self.length.is_some() => {
                "`length` and `to` both set the end; give only one of them"
            }
            () if to.is_some_and(|to| to <= from) => {
                "the output ends before it starts; write a later `to` or a longer `length`"
            }
            () => return Ok((from, to)),
        }))
    }

    fn video(&self, format: Format, options: &[&str]) -> Result<Target, Failure> {
        let ((from, to), options) = (self.range()?, options.iter().copied());
        let output = video::Output::parse(format, options.clone());
        let output = output.map_err(check::also_listing(VIDEO_OPTIONS))?;
        let rate = ["quality", "bitrate"].into_iter().find(|it| check::has(options.clone(), it));
        if let Some(rate) = rate.filter(|_| self.file_bytes.is_some()) {
            let message = format!("`filesize` and `{rate}` exclude each other; omit one");
            return Err(Failure::Usage(message));
        }
        let audio = match format {
            Format::Webp => AudioRequest::None,
            _ => self.audio.unwrap_or(AudioRequest::Default),
        };
        Ok(Target::Video { output, from, to, audio, file_bytes: self.file_bytes })
    }

    fn audio(&self, format: &str, options: &[&str]) -> Result<Target, Failure> {
        let (from, to) = self.range()?;
        let outputs = audio::parse(&[format!("{format} {}", options.join(" "))])?;
        if outputs.iter().any(|output| output.keep == audio::Keep::All) {
            return Err(Failure::usage("the audio track of a video has no tags; omit `keep`"));
        }
        Ok(Target::Audio { format: format.to_string(), from, to })
    }

    fn image(&self, name: &str) -> Result<Target, Failure> {
        if self.has_range() {
            return Err(Failure::Usage(format!(
                "`{name}` is not a video format; for a single frame, select it with `at`, for \
                 example at=3s"
            )));
        }
        Ok(Target::Image { name: name.to_string(), at: self.at.unwrap_or(0.0) })
    }
}

/// Parses a file size such as `25MB`, `25M` or `1.5GiB`.
fn bytes(text: &str) -> Option<u64> {
    let (count, unit) = text.split_at(text.find(char::is_alphabetic)?);
    let unit = unit.to_ascii_lowercase();
    let unit = choice(unit.strip_suffix('b').unwrap_or(&unit), &BYTE_UNITS)?;
    Some((decimal::<f64>(count, ..)? * unit).round() as u64).filter(|bytes| *bytes > 0)
}
