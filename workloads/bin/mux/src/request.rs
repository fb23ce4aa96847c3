//! The argument of a split: one output, as a file name or a format, followed by options.

use container::Container;
use container::segment::Codec;
use runtime::Failure;
use runtime::options::{Opt, Options, set};
use runtime::value::{choice, seconds};

/// File extensions of the containers, in the order of [`Container`].
pub const CONTAINERS: [(&str, Container); 3] =
    [("webm", Container::Webm), ("mp4", Container::Mp4), ("webp", Container::Webp)];

/// File extensions of the formats for a single frame.
const IMAGE_FORMATS: [&str; 5] = ["jpg", "jpeg", "png", "webp", "avif"];

const TIME: &str = "a time, such as 12.5s, 1m30s or 1:30";

/// The options that the split needs. All others are left to the workloads `video` and `image`.
const OPTIONS: Options<Given> = Options(&[
    Opt::<Given>::value("from", TIME, |it, text| set(&mut it.from, Some(seconds(text)?)))
        .aliases(&["start"]),
    Opt::value("to", TIME, |it, text| set(&mut it.to, Some(seconds(text)?))),
    Opt::value("length", TIME, |it, text| set(&mut it.length, Some(seconds(text)?))),
    Opt::value("at", TIME, |it, text| set(&mut it.at, Some(seconds(text)?))),
    Opt::<Given>::value("audio", "yes, no, or a bitrate such as 64k", |it, text| {
        set(&mut it.audio, Some(AudioRequest::parse(text)?))
    })
    .aliases(&["sound"]),
    Opt::value("codec", "h264 or vp9", |it, text| {
        set(&mut it.codec, Some(choice(text, &[("h264", Codec::H264), ("vp9", Codec::Vp9)])?))
    }),
]);

#[derive(Default)]
struct Given {
    from: Option<f64>,
    to: Option<f64>,
    length: Option<f64>,
    at: Option<f64>,
    audio: Option<AudioRequest>,
    codec: Option<Codec>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub target: Target,
    /// The options for the workload `video` or `image`.
    pub options: Vec<String>,
}

/// The output. Times are in seconds.
#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    Video {
        container: Container,
        codec: Codec,
        from: f64,
        to: Option<f64>,
        audio: AudioRequest,
    },
    /// The frame that is on screen at a time. `name` is the file name or format of the image.
    Image {
        name: String,
        at: f64,
    },
}

#[derive(Clone, Debug, PartialEq)]
pub enum AudioRequest {
    None,
    Default,
    /// A bitrate option of the workload `audio`.
    Bitrate(String),
}

impl AudioRequest {
    fn parse(text: &str) -> Option<Self> {
        match text {
            "no" => Some(Self::None),
            "yes" => Some(Self::Default),
            _ => {
                text.strip_suffix(['k', 'K'])?.parse().ok().map(|_: u16| Self::Bitrate(text.into()))
            }
        }
    }
}

impl Request {
    pub fn parse(argument: &str) -> Result<Self, Failure> {
        let mut options = argument.split_whitespace();
        let name = options.next().unwrap_or_default();
        let format = name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        let mut given = Given::default();
        OPTIONS.apply_distinct(&mut given, options.clone().filter(|it| OPTIONS.contains(it)))?;
        // Without a time range, `webp` means a single frame.
        let has_range = given.from.or(given.to).or(given.length).is_some();
        let container = choice(&format, &CONTAINERS);
        let target = match container.filter(|it| *it != Container::Webp || has_range) {
            Some(container) => given.video(container).map_err(Failure::usage)?,
            None if has_range || given.audio.is_some() || given.codec.is_some() => {
                return Err(Failure::Usage(format!(
                    "`{format}` is not a video format; for a single frame, select it with `at`, \
                     for example at=3s"
                )));
            }
            None if !IMAGE_FORMATS.contains(&&*format) => {
                return Err(Failure::Usage(format!(
                    "unknown format `{format}`; the formats are webm and mp4, and for a single \
                     frame {}",
                    IMAGE_FORMATS.join(", ")
                )));
            }
            None => Target::Image { name: name.to_string(), at: given.at.unwrap_or(0.0) },
        };
        // The workload `video` needs the codec too.
        let options = options.filter(|it| !OPTIONS.contains(it) || it.starts_with("codec="));
        Ok(Self { target, options: options.map(str::to_string).collect() })
    }
}

impl Given {
    /// Applies the defaults of a container, and rejects options that contradict it or each other.
    fn video(self, container: Container) -> Result<Target, &'static str> {
        // The default codec is the one that most players support in the container.
        let (codec, audio) = match container {
            Container::Webm => (Codec::Vp9, AudioRequest::Default),
            Container::Mp4 => (Codec::H264, AudioRequest::Default),
            Container::Webp => (Codec::Vp8, AudioRequest::None),
        };
        let (codec, audio) = (self.codec.unwrap_or(codec), self.audio.unwrap_or(audio));
        let from = self.from.unwrap_or(0.0);
        let to = self.to.or(self.length.map(|length| from + length));
        Err(match container {
            _ if self.at.is_some() => {
                "`at` selects a single frame, but the output is a video; write from=10s to=25s, or \
                 an image format such as jpg"
            }
            _ if self.to.is_some() && self.length.is_some() => {
                "`length` and `to` both set the end; give only one of them"
            }
            _ if to.is_some_and(|to| to <= from) => {
                "the output ends before it starts; write a later `to` or a longer `length`"
            }
            Container::Webp if self.codec.is_some() || audio != AudioRequest::None => {
                "webp has no audio and only one codec; omit `audio` and `codec`, or write webm"
            }
            Container::Webm if codec == Codec::H264 => {
                "webm does not support H.264; write mp4, or omit `codec`"
            }
            _ => return Ok(Target::Video { container, codec, from, to, audio }),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aliases_mean_the_same() {
        let expected = Request::parse("mp4 720 from=10s to=25s audio=64k").unwrap();
        for options in [
            "from=10s to=25s sound=64k",
            "start=10 length=15 audio=64k",
            "start=0:10 to=25 audio=64k",
            "length=15s from=10s audio=64k",
        ] {
            assert_eq!(Request::parse(&format!("mp4 720 {options}")).unwrap(), expected);
        }
        assert_eq!(Request::parse("webp length=3"), Request::parse("webp to=3"));
    }

    #[test]
    fn other_options_are_passed_on() {
        let request = Request::parse("small.webm 720 from=10s to=25s quality=70 audio=no").unwrap();
        assert_eq!(request.options, ["720", "quality=70"]);
        let target = |container, codec, to| Target::Video {
            container,
            codec,
            from: 10.0,
            to,
            audio: AudioRequest::None,
        };
        assert_eq!(request.target, target(Container::Webm, Codec::Vp9, Some(25.0)));
        let request = Request::parse("mp4 from=10s audio=no").unwrap();
        assert_eq!(request.target, target(Container::Mp4, Codec::H264, None));
        let request = Request::parse("mp4 from=10s audio=no codec=vp9").unwrap();
        assert_eq!(request.options, ["codec=vp9"]);
        assert_eq!(request.target, target(Container::Mp4, Codec::Vp9, None));
        let request = Request::parse("webp 480 from=10s").unwrap();
        assert_eq!(request.target, target(Container::Webp, Codec::Vp8, None));
        for format in ["jpg", "webp"] {
            let request = Request::parse(&format!("{format} 640 at=3s")).unwrap();
            assert_eq!(request.target, Target::Image { name: format.into(), at: 3.0 });
        }
    }

    #[test]
    fn invalid_options_are_rejected_with_a_remedy() {
        for (argument, message) in [
            ("webm at=3s", "write from=10s to=25s"),
            ("jpg from=3s", "select it with `at`"),
            ("webm from=3s to=2s", "a later `to`"),
            ("webm length=0", "a longer `length`"),
            ("webm to=3s length=2s", "`length` and `to` both set the end"),
            ("webm from=3s start=4s", "from is given twice"),
            ("webm audio=no sound=yes", "audio is given twice"),
            ("webm from=soon", "1m30s"),
            ("webm sound=loud", "64k"),
            ("webm codec=h264", "write mp4"),
            ("webp to=3s at=1s", "write from=10s to=25s"),
            ("webp to=3s sound=64k", "or write webm"),
            ("mp4 codec=av1", "h264 or vp9"),
            ("mov 720", "the formats are webm and mp4"),
        ] {
            let failure = Request::parse(argument).unwrap_err();
            assert!(failure.to_string().contains(message), "{argument}: {failure}");
            assert_eq!(failure.exit_code(), 2);
        }
    }
}
