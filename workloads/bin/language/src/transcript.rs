//! Output formats of a transcript: text, SRT, WebVTT and JSON.

use hf_model::scores::json_number;
use runtime::Failure;
use serde_json::{Value, json};

use crate::json_stream::JsonStream;
use crate::options::{Format, Options};

/// A segment of text with its times in seconds.
pub struct Cue {
    /// Start of the segment's chunk, in frames of 10 ms.
    pub seek: usize,
    pub start: f64,
    pub end: f64,
    pub text: String,
    pub tokens: Vec<u32>,
    pub scores: DecodingScores,
    pub words: Vec<Word>,
}

/// A word with its times in seconds.
pub struct Word {
    pub text: String,
    pub start: f64,
    pub end: f64,
}

/// The measures of a chunk's decoding, by which clients judge its segments.
#[derive(Clone, Copy)]
pub struct DecodingScores {
    pub temperature: f32,
    pub avg_logprob: f32,
    pub compression_ratio: f32,
    pub no_speech_prob: f32,
}

/// Streams a transcript, segment by segment.
pub struct Transcript<Emit> {
    format: Format,
    emit: Emit,
    segments: Vec<Value>,
    /// `None` unless word timestamps are wanted.
    words: Option<Vec<Value>>,
    text: String,
    /// Bytes of the trimmed text that were emitted.
    written: usize,
    json: JsonStream,
}

impl<Emit: FnMut(&str) -> Result<(), Failure>> Transcript<Emit> {
    pub fn new(options: &Options, emit: Emit) -> Self {
        let (text, json) = (String::new(), JsonStream::default());
        let (format, words) = (options.format, options.words.then(Vec::new));
        Self { format, emit, segments: vec![], words, text, written: 0, json }
    }

    pub fn add(&mut self, cue: Cue) -> Result<(), Failure> {
        let Cue { seek, start, end, text, tokens, scores, words } = cue;
        let line = text.trim();
        if line.is_empty() {
            return Ok(());
        }
        let number = self.segments.len() + 1;
        let timing = |point| format!("{} --> {}", timestamp(start, point), timestamp(end, point));
        let chunk = match self.format {
            Format::Json => {
                let all = format!("{}{text}", self.text);
                let new = &all.trim()[self.written..];
                self.written += new.len();
                self.json.push(new)
            }
            Format::Srt => format!("{number}\n{}\n{line}\n\n", timing(',')),
            Format::Vtt if number == 1 => format!("WEBVTT\n\n{}\n{line}\n\n", timing('.')),
            Format::Vtt => format!("{}\n{line}\n\n", timing('.')),
            _ if number == 1 => text.trim_start().to_string(),
            _ => text.clone(),
        };
        self.segments.push(json!({
            "id": number - 1, "seek": seek, "start": start, "end": end, "text": line,
            "tokens": tokens,
            "temperature": json_number(scores.temperature),
            "avg_logprob": json_number(scores.avg_logprob),
            "compression_ratio": json_number(scores.compression_ratio),
            "no_speech_prob": json_number(scores.no_speech_prob),
        }));
        if let Some(all) = &mut self.words {
            let word =
                |it: &Word| json!({ "word": it.text.trim(), "start": it.start, "end": it.end });
            all.extend(words.iter().map(word));
        }
        self.text.push_str(&text);
        (self.emit)(&chunk)
    }

    /// Ends the transcript. `duration` is the length of the audio in seconds.
    pub fn finish(mut self, language: &str, duration: f64) -> Result<(), Failure> {
        match self.format {
            Format::Srt => Ok(()),
            Format::Vtt if self.segments.is_empty() => (self.emit)("WEBVTT\n"),
            Format::Vtt => Ok(()),
            Format::Json => {
                let mut fields = json!({
                    "language": language,
                    "duration": duration,
                    "segments": self.segments,
                });
                if let Some(words) = self.words {
                    fields["words"] = words.into();
                }
                (self.emit)(&self.json.finish(&fields))
            }
            _ => (self.emit)("\n"),
        }
    }
}

/// Formats seconds as `HH:MM:SS,mmm`.
fn timestamp(seconds: f64, separator: char) -> String {
    let all = (seconds * 1_000.0).round() as u64;
    let (milliseconds, seconds) = (all % 1_000, all / 1_000);
    let (hours, minutes, seconds) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    format!("{hours:02}:{minutes:02}:{seconds:02}{separator}{milliseconds:03}")
}
