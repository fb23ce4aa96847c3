//! The form of a request for a transcription or a translation.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::openai::fields::{KnownFields, malformed, unsupported};
use compute_interface::negotiate::JSON;
use compute_interface::problem::HttpProblem;
use compute_interface::schema::BinarySchema;

const OTHER_FIELDS: KnownFields = KnownFields {
    harmless: &[],
    unsupported: &[
        ("chunking_strategy", "auto", "the node chooses the chunks; use `auto`"),
        ("include", "", "the segments of `verbose_json` have `avg_logprob`"),
    ],
};

/// A request for a transcription or a translation.
#[derive(Deserialize, Serialize, ToSchema)]
#[schema(as = TranscriptionForm)]
pub struct TranscriptionFormSchema {
    /// An audio file in any common format.
    file: BinarySchema,
    /// Name of a stored speech recognition model.
    model: String,
    /// The spoken language, such as `de`; detected by default.
    #[serde(default)]
    language: Option<String>,
    /// Text with the vocabulary and the style of the speech.
    #[serde(default)]
    prompt: Option<String>,
    /// Sampling temperature of the first attempt, from 0 to 1.
    #[serde(default)]
    temperature: Option<f32>,
    /// `json`, `verbose_json` with segment timestamps, `text`, `srt` or `vtt`.
    #[serde(default)]
    response_format: Option<String>,
    /// `word` adds word timestamps to `verbose_json`.
    #[serde(default, rename = "timestamp_granularities[]")]
    timestamp_granularities: Option<Vec<String>>,
    /// `true` streams the text as server-sent events.
    #[serde(default)]
    stream: Option<bool>,
}

/// Fields of the form, besides the file.
#[derive(Default)]
pub struct TranscriptionFields {
    pub model: Option<String>,
    pub format: TranscriptFormat,
    pub stream: bool,
    language: Option<String>,
    /// The prompt and the keywords.
    prompts: Vec<String>,
    temperature: Option<f32>,
    has_words: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum TranscriptFormat {
    #[default]
    Json,
    Verbose,
    Text,
    Srt,
    Vtt,
}

impl TranscriptFormat {
    fn named(name: &str) -> Option<Self> {
        Some(match name {
            "json" => Self::Json,
            "verbose_json" => Self::Verbose,
            "text" => Self::Text,
            "srt" => Self::Srt,
            "vtt" => Self::Vtt,
            _ => return None,
        })
    }

    /// Returns the workload's argument for the format, and the media type of the response.
    pub const fn output(self) -> (&'static str, &'static str) {
        match self {
            Self::Json | Self::Verbose => ("output=json", JSON),
            Self::Text => ("output=text", "text/plain; charset=utf-8"),
            Self::Srt => ("output=srt", "application/x-subrip; charset=utf-8"),
            Self::Vtt => ("output=vtt", "text/vtt; charset=utf-8"),
        }
    }
}

impl TranscriptionFields {
    /// Sets a field of the form. An empty one has its default.
    pub fn set(&mut self, name: &str, value: &str) -> Result<(), HttpProblem> {
        let (name, value) = (name.trim_end_matches("[]"), value.trim());
        let invalid = |rule: &str| malformed(name, format!("`{name}` {rule}"));
        match name {
            _ if value.is_empty() => {}
            // A zero byte would begin another argument of the workload.
            "language" | "languages" | "prompt" | "keywords" if value.contains('\0') => {
                return Err(invalid("has a zero byte; remove it"));
            }
            "model" => self.model = Some(value.to_owned()),
            "languages" if self.language.is_some() => {
                return Err(unsupported(name, "Whisper takes one language; name one, or none"));
            }
            "language" | "languages" => self.language = Some(value.to_owned()),
            "prompt" | "keywords" => self.prompts.push(value.to_owned()),
            "temperature" => {
                let number = value.parse().ok().filter(|number| (0.0..=1.0).contains(number));
                self.temperature = Some(number.ok_or_else(|| invalid("is a number from 0 to 1"))?);
            }
            "response_format" => {
                self.format = TranscriptFormat::named(value).ok_or_else(|| {
                    unsupported(name, "`response_format` is json, verbose_json, text, srt or vtt")
                })?;
            }
            "stream" => {
                self.stream =
                    value.to_lowercase().parse().map_err(|_| invalid("is true or false"))?;
            }
            "timestamp_granularities" => match value {
                "word" => self.has_words = true,
                "segment" => {}
                _ => return Err(invalid("is word or segment")),
            },
            _ => OTHER_FIELDS.check(name, &value.into())?,
        }
        Ok(())
    }

    /// Returns the arguments for the workload, unless the fields contradict each other.
    pub fn arguments(&self) -> Result<Vec<String>, HttpProblem> {
        if self.stream && matches!(self.format, TranscriptFormat::Srt | TranscriptFormat::Vtt) {
            return Err(unsupported("stream", "subtitles are not streamed; use `json` or `text`"));
        }
        if self.has_words && (self.format != TranscriptFormat::Verbose || self.stream) {
            let detail = "word timestamps need the format `verbose_json`, without `stream`";
            return Err(unsupported("timestamp_granularities", detail));
        }
        // Events are made from JSON.
        let (output, _) = if self.stream { TranscriptFormat::Json } else { self.format }.output();
        let arguments = [
            Some(output.to_owned()),
            self.language.as_ref().map(|name| format!("language={name}")),
            (!self.prompts.is_empty()).then(|| format!("prompt={}", self.prompts.join(", "))),
            self.temperature.filter(|it| *it > 0.0).map(|it| format!("temperature={it}")),
            self.has_words.then(|| "words".to_owned()),
        ];
        Ok(arguments.into_iter().flatten().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arguments(form: &str) -> Result<Vec<String>, HttpProblem> {
        let mut fields = TranscriptionFields::default();
        for (name, value) in form.split('&').filter_map(|field| field.split_once('=')) {
            fields.set(name, value)?;
        }
        fields.arguments()
    }

    #[test]
    fn the_fields_become_arguments() {
        let form = "response_format=text&stream=True&prompt=Hi&keywords[]=Lyon&temperature=0.2";
        assert_eq!(arguments(form).unwrap(), ["output=json", "prompt=Hi, Lyon", "temperature=0.2"]);
        assert_eq!(arguments("language=&chunking_strategy=auto&user=u").unwrap(), ["output=json"]);
    }

    #[test]
    fn a_field_that_cannot_be_followed_is_named() {
        for (form, named) in [
            ("response_format=srt&stream=true", "not streamed"),
            ("timestamp_granularities[]=word", "`verbose_json`"),
            ("prompt=a\0translate", "`prompt`"),
            ("temperature=NaN", "`temperature`"),
            ("known_speaker_names[]=Anna", "`known_speaker_names`"),
        ] {
            assert!(arguments(form).unwrap_err().detail().contains(named), "{form}");
        }
    }
}
