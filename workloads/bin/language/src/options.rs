//! Command-line options. Each argument is a flag or `key=value`.

use runtime::Failure;
use runtime::options::{Opt, Options as OptionTable, set};
use runtime::value::{choice, number};

const FORMATS: &str = "text, json, srt, vtt or npy";
const POSITIVE: &str = "a positive integer";

const OPTIONS: OptionTable<Options> = OptionTable(&[
    Opt::value("output", FORMATS, set_format),
    Opt::bare("a format", FORMATS, set_format),
    // Text generation.
    Opt::value("tokens", POSITIVE, |it: &mut Options, text| {
        set(&mut it.sampling.max_tokens, Some(number(text, 1..)?))
    })
    .aliases(&["max_tokens", "max_completion_tokens"]),
    Opt::value("temperature", "0 to 100", |it, text| {
        set(&mut it.sampling.temperature, Some(number(text, 0.0..=100.0)?))
    }),
    Opt::value("top_p", "0 to 1", |it, text| {
        set(&mut it.sampling.top_p, Some(number(text, 0.0..=1.0)?))
    }),
    Opt::value("top_k", POSITIVE, |it, text| set(&mut it.sampling.top_k, Some(number(text, 1..)?))),
    Opt::value("min_p", "0 to 1", |it, text| {
        set(&mut it.sampling.min_p, Some(number(text, 0.0..=1.0)?))
    }),
    Opt::value("seed", "an unsigned integer", |it, text| {
        set(&mut it.sampling.seed, Some(number(text, ..)?))
    }),
    Opt::value("repetition_penalty", "0.1 to 10", |it, text| {
        set(&mut it.sampling.repetition_penalty, Some(number(text, 0.1..=10.0)?))
    }),
    Opt::value("frequency_penalty", "-2 to 2", |it, text| {
        set(&mut it.sampling.frequency_penalty, Some(number(text, -2.0..=2.0)?))
    }),
    Opt::value("presence_penalty", "-2 to 2", |it, text| {
        set(&mut it.sampling.presence_penalty, Some(number(text, -2.0..=2.0)?))
    }),
    Opt::value("system", "a system prompt", |it, text| set(&mut it.system, Some(non_empty(text)?))),
    Opt::flag("check", |it| it.check = true),
    Opt::flag("perplexity", |it| it.perplexity = true),
    // Speech recognition.
    Opt::value("language", "a code such as de", |it, text| {
        set(&mut it.language, Some(non_empty(text)?.to_ascii_lowercase()))
    }),
    Opt::flag("translate", |it| it.task = SpeechTask::Translate),
    Opt::value("prompt", "a text", |it, text| set(&mut it.prompt, Some(non_empty(text)?))),
    Opt::flag("words", |it| it.words = true),
    // Classification.
    Opt::value("top", POSITIVE, |it, text| set(&mut it.top, Some(number(text, 1..)?))),
    Opt::value("labels", "a list such as travel,food", |it, text| {
        set(&mut it.labels, text.split(',').map(non_empty).collect::<Option<_>>()?)
    }),
    // Tables.
    Opt::value("column", "a name or a number", |it, text| {
        non_empty(text).map(|name| it.columns.push(name))
    }),
    Opt::flag("lines", |it| it.lines = true),
    Opt::value("encoding", "a label such as windows-1252", |it, text| {
        set(&mut it.encoding, Some(non_empty(text)?))
    }),
]);

/// The options that a field of a JSON input can override.
pub const SAMPLING_FIELDS: [&str; 11] = [
    "tokens",
    "max_tokens",
    "max_completion_tokens",
    "temperature",
    "top_p",
    "top_k",
    "min_p",
    "seed",
    "repetition_penalty",
    "frequency_penalty",
    "presence_penalty",
];

/// The output format.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum Format {
    #[default]
    Text,
    Json,
    /// A NumPy array, for embeddings.
    Npy,
    /// SubRip subtitles.
    Srt,
    /// WebVTT subtitles.
    Vtt,
}

/// The task token of Whisper.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub enum SpeechTask {
    #[default]
    Transcribe,
    /// Translate the speech into English.
    Translate,
}

/// Sampling options. `None` selects the model's default or ours.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SamplingOptions {
    /// Maximum number of generated tokens.
    pub max_tokens: Option<usize>,
    /// 0 is greedy decoding.
    pub temperature: Option<f32>,
    pub top_p: Option<f32>,
    pub top_k: Option<usize>,
    pub min_p: Option<f32>,
    pub seed: Option<u64>,
    pub repetition_penalty: Option<f32>,
    /// Number of last tokens that the repetition penalty sees. Only a model sets it.
    pub repetition_window: Option<usize>,
    pub frequency_penalty: Option<f32>,
    pub presence_penalty: Option<f32>,
}

impl SamplingOptions {
    /// Returns whether tokens are sampled: by default only if another sampling option is set.
    pub fn is_sampled(&self) -> bool {
        let has_filter = self.top_p.is_some() || self.top_k.is_some() || self.min_p.is_some();
        self.temperature.map_or(has_filter || self.seed.is_some(), |temperature| temperature > 0.0)
    }

    /// Returns these options with one of [`SAMPLING_FIELDS`] set, if the value is valid.
    pub fn with(self, name: &str, value: &str) -> Option<Self> {
        let mut options = Options { sampling: self, ..Options::default() };
        OPTIONS.apply(&mut options, [format!("{name}={value}")]).ok()?;
        Some(options.sampling)
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Options {
    pub format: Format,
    /// Whether to verify a given completion instead of generating one.
    pub check: bool,
    /// Whether to compute the perplexity of the input.
    pub perplexity: bool,
    pub system: Option<String>,
    /// Code of the spoken language. `None` detects it.
    pub language: Option<String>,
    pub task: SpeechTask,
    /// Text that seems to precede the speech, with its vocabulary and style.
    pub prompt: Option<String>,
    /// Whether a transcript has word timestamps.
    pub words: bool,
    /// Candidate labels for zero-shot classification.
    pub labels: Vec<String>,
    /// Maximum number of predictions.
    pub top: Option<usize>,
    /// The input columns of a table.
    pub columns: Vec<String>,
    /// Whether each line is a separate input.
    pub lines: bool,
    /// The character encoding of a table. `None` detects it.
    pub encoding: Option<String>,
    pub sampling: SamplingOptions,
}

impl Options {
    pub fn parse(arguments: &[String]) -> Result<Self, Failure> {
        let mut options = Self::default();
        OPTIONS.apply(&mut options, arguments)?;
        Ok(options)
    }
}

fn set_format(options: &mut Options, name: &str) -> Option<()> {
    use Format::{Json, Npy, Srt, Text, Vtt};
    let formats = [("text", Text), ("json", Json), ("npy", Npy), ("srt", Srt), ("vtt", Vtt)];
    set(&mut options.format, choice(name, &formats)?)
}

fn non_empty(text: &str) -> Option<String> {
    Some(text.trim()).filter(|text| !text.is_empty()).map(str::to_string)
}
