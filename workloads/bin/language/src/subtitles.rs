//! Forms of a transcript: text, subtitles, and JSON.

use serde_json::{Value, json};

use crate::failure::Failure;
use crate::growing::GrowingAnswer;
use crate::request::Form;

/// Text between two moments, in seconds.
pub struct Sentence {
    pub start: f64,
    pub end: f64,
    pub text: String,
}

/// A transcript that grows.
pub struct Transcript<Put> {
    form: Form,
    put: Put,
    sentences: Vec<Value>,
    text: String,
    /// Bytes of the trimmed text that are in the answer.
    written: usize,
    answer: GrowingAnswer,
}

impl<Put: FnMut(&str) -> Result<(), Failure>> Transcript<Put> {
    pub fn new(form: Form, put: Put) -> Self {
        let (text, answer) = (String::new(), GrowingAnswer::default());
        Self { form, put, sentences: vec![], text, written: 0, answer }
    }

    pub fn add(&mut self, sentence: Sentence) -> Result<(), Failure> {
        let Sentence { start, end, text } = sentence;
        let line = text.trim();
        if line.is_empty() {
            return Ok(());
        }
        let number = self.sentences.len() + 1;
        let piece = match self.form {
            Form::Json => {
                let all = format!("{}{text}", self.text);
                let new = &all.trim()[self.written..];
                self.written += new.len();
                self.answer.add(new)
            }
            Form::Srt => {
                format!("{number}\n{} --> {}\n{line}\n\n", clock(start, ','), clock(end, ','))
            }
            Form::Vtt => {
                let head = if number == 1 { "WEBVTT\n\n" } else { "" };
                format!("{head}{} --> {}\n{line}\n\n", clock(start, '.'), clock(end, '.'))
            }
            _ if number == 1 => text.trim_start().to_string(),
            _ => text.clone(),
        };
        self.sentences.push(json!({ "start": start, "end": end, "text": line }));
        self.text.push_str(&text);
        (self.put)(&piece)
    }

    /// Ends the transcript of a sound of so many seconds.
    pub fn finish(mut self, language: &str, duration: f64) -> Result<(), Failure> {
        match self.form {
            Form::Srt => Ok(()),
            Form::Vtt if self.sentences.is_empty() => (self.put)("WEBVTT\n"),
            Form::Vtt => Ok(()),
            Form::Json => {
                let others = json!({
                    "language": language,
                    "duration": duration,
                    "segments": self.sentences,
                });
                (self.put)(&self.answer.finish(&others))
            }
            _ => (self.put)("\n"),
        }
    }
}

/// Formats a time with its milliseconds.
fn clock(seconds: f64, point: char) -> String {
    let all = (seconds * 1_000.0).round() as u64;
    let (milliseconds, seconds) = (all % 1_000, all / 1_000);
    let (hours, minutes, seconds) = (seconds / 3_600, seconds / 60 % 60, seconds % 60);
    format!("{hours:02}:{minutes:02}:{seconds:02}{point}{milliseconds:03}")
}
