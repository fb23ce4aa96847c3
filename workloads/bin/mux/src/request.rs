//! The language of arguments: one new film or picture, by a name or a format, and words.

use crate::failure::Failure;
use crate::part::Codec;

/// The longest time: a year.
const SECONDS_MAX: f64 = 366.0 * 86_400.0;

/// Formats of pictures, by their endings.
const PICTURES: [&str; 5] = ["jpg", "jpeg", "png", "webp", "avif"];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Container {
    Webm,
    Mp4,
    /// A silent loop, as people use GIFs.
    Webp,
}

impl Container {
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "webm" => Some(Self::Webm),
            "mp4" => Some(Self::Mp4),
            "webp" => Some(Self::Webp),
            _ => None,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Webm => "webm",
            Self::Mp4 => "mp4",
            Self::Webp => "webp",
        }
    }

    /// Returns the codec of its picture unless told: the one that most players of such files know.
    fn usual_codec(self) -> Codec {
        match self {
            Self::Webm => Codec::Vp9,
            Self::Mp4 => Codec::H264,
            Self::Webp => Codec::Vp8,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    pub target: Target,
    /// Words about the picture, which its converter reads.
    pub words: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Target {
    Film {
        container: Container,
        /// That of the picture: H.264 or VP9, and VP8 in a WebP.
        codec: Codec,
        /// Seconds of the film that are converted.
        from: f64,
        to: Option<f64>,
        sound: SoundRequest,
    },
    /// The frame that is shown at a time. `name` is that of the new picture.
    Picture { name: String, at: f64 },
}

#[derive(Clone, Debug, PartialEq)]
pub enum SoundRequest {
    None,
    Usual,
    /// Bits a second, as the converter of sound reads them.
    Bitrate(String),
}

impl Request {
    pub fn parse(argument: &str) -> Result<Self, Failure> {
        let refuse = |rule: String| Err(Failure::Request(rule));
        let mut words = argument.split_whitespace();
        let name = words.next().unwrap_or_default();
        let format = name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        let (mut from, mut to, mut at, mut sound, mut codec) = (None, None, None, None, None);
        let mut others = vec![];
        for word in words {
            let (key, value) = word.split_once('=').unwrap_or((word, ""));
            let time = match key {
                "from" => &mut from,
                "to" => &mut to,
                "at" => &mut at,
                "sound" if sound.is_some() => return refuse(twice(argument, key)),
                "sound" => {
                    sound = Some(sound_request(value)?);
                    continue;
                }
                "codec" if codec.is_some() => return refuse(twice(argument, key)),
                _ => {
                    if key == "codec" {
                        codec = Some(codec_named(value)?);
                    }
                    others.push(word.to_string());
                    continue;
                }
            };
            if time.is_some() {
                return refuse(twice(argument, key));
            }
            *time = Some(seconds(value).ok_or_else(|| {
                Failure::Request(format!(
                    "{key} cannot be `{value}`; it is a time, such as 12.5s, 1m30s or 1:30"
                ))
            })?);
        }
        // Without a range, a WebP is one picture.
        let has_range = from.is_some() || to.is_some();
        let container = Container::named(&format);
        let target = match container.filter(|it| *it != Container::Webp || has_range) {
            Some(_) if at.is_some() => {
                return refuse(format!(
                    "`at` selects one picture, and `{argument}` is a film; write from=10s to=25s, \
                    or a format of pictures, such as jpg"
                ));
            }
            Some(Container::Webp)
                if codec.is_some() || !matches!(sound, None | Some(SoundRequest::None)) =>
            {
                return refuse(
                    "a webp has no sound and one codec; leave `sound` and `codec` out, or write webm"
                        .into(),
                );
            }
            Some(container) => {
                let usual_sound = match container {
                    Container::Webp => SoundRequest::None,
                    Container::Webm | Container::Mp4 => SoundRequest::Usual,
                };
                let (from, sound) = (from.unwrap_or(0.0), sound.unwrap_or(usual_sound));
                if to.is_some_and(|to| to <= from) {
                    return refuse(format!(
                        "`{argument}` ends before it begins; write a later `to`"
                    ));
                }
                let codec = codec.unwrap_or(container.usual_codec());
                if (container, codec) == (Container::Webm, Codec::H264) {
                    return refuse("webm has no H.264; write mp4, or leave `codec` out".into());
                }
                Target::Film { container, codec, from, to, sound }
            }
            None if from.is_some() || to.is_some() || sound.is_some() || codec.is_some() => {
                return refuse(format!(
                    "`{format}` is one picture of the film; select it with `at`, for example at=3s"
                ));
            }
            None if !PICTURES.contains(&&*format) && container.is_none() => {
                return refuse(format!(
                    "`{format}` is no format; there are webm and mp4, and for one picture of a film \
                    {}",
                    PICTURES.join(", ")
                ));
            }
            None => Target::Picture { name: name.to_string(), at: at.unwrap_or(0.0) },
        };
        Ok(Self { target, words: others })
    }
}

fn twice(argument: &str, key: &str) -> String {
    format!("`{argument}` has {key} twice; write it once")
}

fn codec_named(value: &str) -> Result<Codec, Failure> {
    match value {
        "h264" => Ok(Codec::H264),
        "vp9" => Ok(Codec::Vp9),
        _ => Err(Failure::Request(format!("codec cannot be `{value}`; it is h264 or vp9"))),
    }
}

fn sound_request(value: &str) -> Result<SoundRequest, Failure> {
    let is_bitrate = value.strip_suffix(['k', 'K']).is_some_and(|rate| rate.parse::<u16>().is_ok());
    match value {
        "no" => Ok(SoundRequest::None),
        "yes" => Ok(SoundRequest::Usual),
        _ if is_bitrate => Ok(SoundRequest::Bitrate(value.to_string())),
        _ => Err(Failure::Request(format!(
            "sound cannot be `{value}`; it is yes, no, or a bitrate such as 64k"
        ))),
    }
}

/// Reads a time: seconds, hours, minutes and seconds with their letters, or with colons between
/// them.
fn seconds(text: &str) -> Option<f64> {
    let is_plain = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let number = |text: &str| text.parse::<f64>().ok().filter(|_| is_plain(text));
    let sum = if text.contains(':') {
        let parts = text.split(':').map(number).collect::<Option<Vec<f64>>>()?;
        (parts.len() <= 3).then(|| parts.iter().fold(0.0, |sum, part| sum * 60.0 + part))?
    } else if text.ends_with(['h', 'm', 's']) {
        let parts = text.split_inclusive(['h', 'm', 's']).map(|part| {
            let (value, unit) = part.split_at(part.len() - 1);
            Some(
                number(value)?
                    * [("h", 3600.0), ("m", 60.0), ("s", 1.0)]
                        .iter()
                        .find(|(name, _)| *name == unit)?
                        .1,
            )
        });
        parts.sum::<Option<f64>>()?
    } else {
        number(text)?
    };
    (0.0..=SECONDS_MAX).contains(&sum).then_some(sum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_the_forms_that_people_write() {
        for (text, expected) in [
            ("12.5", Some(12.5)),
            ("10s", Some(10.0)),
            ("1m30s", Some(90.0)),
            ("2h", Some(7200.0)),
            ("1:30", Some(90.0)),
            ("1:00:01", Some(3601.0)),
            ("", None),
            ("-1", None),
            ("1e3", None),
            ("s", None),
            ("ten", None),
            ("1:2:3:4", None),
        ] {
            assert_eq!(seconds(text), expected, "{text}");
        }
    }

    #[test]
    fn words_of_the_picture_go_to_its_converter() {
        let request = Request::parse("small.webm 720 from=10s to=25s quality=70 sound=no").unwrap();
        assert_eq!(request.words, ["720", "quality=70"]);
        let target = |container, codec, to| Target::Film {
            container,
            codec,
            from: 10.0,
            to,
            sound: SoundRequest::None,
        };
        assert_eq!(request.target, target(Container::Webm, Codec::Vp9, Some(25.0)));
        let request = Request::parse("mp4 from=10s sound=no").unwrap();
        assert_eq!(request.target, target(Container::Mp4, Codec::H264, None));
        let request = Request::parse("mp4 from=10s sound=no codec=vp9").unwrap();
        assert_eq!(request.words, ["codec=vp9"]);
        assert_eq!(request.target, target(Container::Mp4, Codec::Vp9, None));
        let request = Request::parse("webp 480 from=10s").unwrap();
        assert_eq!(request.target, target(Container::Webp, Codec::Vp8, None));
        for format in ["jpg", "webp"] {
            let request = Request::parse(&format!("{format} 640 at=3s")).unwrap();
            assert_eq!(request.target, Target::Picture { name: format.into(), at: 3.0 });
        }
    }

    #[test]
    fn wrong_words_are_refused_with_a_remedy() {
        for (argument, part) in [
            ("webm at=3s", "write from=10s to=25s"),
            ("jpg from=3s", "select it with `at`"),
            ("webm from=3s to=2s", "a later `to`"),
            ("webm from=3s from=4s", "from twice"),
            ("webm from=soon", "1m30s"),
            ("webm sound=loud", "64k"),
            ("webm codec=h264", "write mp4"),
            ("webp to=3s at=1s", "write from=10s to=25s"),
            ("webp to=3s sound=64k", "or write webm"),
            ("mp4 codec=av1", "h264 or vp9"),
            ("mov 720", "there are webm and mp4"),
        ] {
            let failure = Request::parse(argument).unwrap_err();
            assert!(failure.to_string().contains(part), "{argument}: {failure}");
            assert_eq!(failure.exit_code(), 2);
        }
    }
}
