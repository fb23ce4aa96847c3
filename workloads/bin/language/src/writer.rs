//! Answers in words: a question becomes tokens, and a language model writes the next ones, or checks
//! those of an answer.

mod check;

use std::path::Path;

use serde_json::{Value, json};

use crate::chat::{Chat, special};
use crate::choice::Chooser;
use crate::config::{self, Config};
use crate::decoder::{Decoder, Text, t5};
use crate::failure::Failure;
use crate::float::logarithm;
use crate::growing::GrowingAnswer;
use crate::question::{self, Prompt, Question};
use crate::request::{Form, Request};
use crate::tensors::Tensors;
use crate::words::{self, Ends, Words};

use check::report;

/// Most tokens of an answer, if nobody says otherwise.
const TOKENS: usize = 256;

/// The asset with the answer of another run.
const GIVEN: &str = "answer";

/// Vectors of a given answer that are scored at once. Each needs memory for all words.
const SCORED: usize = 32;

#[derive(Debug)]
pub struct Writer {
    /// What reads the question, if another half of the model writes the answer.
    source: Option<t5::Source>,
    decoder: Decoder,
    words: Words,
    chat: Option<Chat>,
    /// Tokens that end an answer.
    stops: Vec<u32>,
    repetition_penalty: f32,
    /// The answer of another run, which is to be checked.
    given: Option<Vec<u8>>,
}

/// A text that the model goes on with.
struct Page<'a> {
    writer: &'a Writer,
    chooser: Chooser,
    text: Text,
    /// All tokens, and the number of those before the answer.
    tokens: Vec<u32>,
    question: usize,
    /// Tokens of the question, which another half of the model may have read.
    question_tokens: usize,
    /// Most tokens of the answer.
    tokens_max: usize,
    /// Texts before which the answer ends.
    stops: Vec<String>,
}

impl Writer {
    pub fn read(assets: &Path, config: &Config) -> Result<Self, Failure> {
        let words = Words::read(assets)?;
        let (source, decoder) = match config.text("model_type") {
            "t5" | "mt5" => {
                let (source, decoder) = t5::read(&mut Tensors::open(assets)?, config)?;
                (Some(source), decoder)
            }
            _ => (None, Decoder::read(assets, config)?),
        };
        let generation = config::json(assets, "generation_config");
        let settings = config::json(assets, "tokenizer_config");
        let ids = |value: &Value| match value {
            Value::Array(ids) => ids.iter().filter_map(Value::as_u64).collect(),
            id => id.as_u64().into_iter().collect::<Vec<_>>(),
        };
        let stops = [&generation["eos_token_id"], config.value("eos_token_id")].map(ids).concat();
        let named = special(&settings, "eos_token").and_then(|name| words.token(name));
        let stops = stops.into_iter().map(|id| id as u32).chain(named).collect();
        let repetition_penalty = generation["repetition_penalty"].as_f64().unwrap_or(1.0) as f32;
        let (chat, given) = (Chat::read(assets)?, std::fs::read(assets.join(GIVEN)).ok());
        Ok(Self { source, decoder, words, chat, stops, repetition_penalty, given })
    }

    /// Answers the question in the slice, or checks the answer in it. Passes pieces of text to
    /// `put` as they are made.
    pub fn answer(
        &self,
        slice: &[u8],
        request: &Request,
        mut put: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if request.perplexity {
            return put(&self.perplexity(&question::text(slice)?, request.form)?);
        }
        let question = Question::read(slice)?;
        let mut page = self.page(&question, request)?;
        if let Some(given) = self.given.as_ref().filter(|_| request.check) {
            return put(&report(page.check_output(given, request.form)?, Form::Json));
        }
        if request.check {
            let answer = question.answer.as_deref().ok_or_else(|| {
                Failure::Slice(
                    "there is no answer to check; the slice is \
                     {\"question\": \"...\", \"answer\": \"...\"}, or has `messages` in place of \
                     `question`"
                        .into(),
                )
            })?;
            return put(&report(page.check(answer)?, request.form));
        }
        if request.form == Form::Text {
            return page.write(put).map(|_| ());
        }
        let mut answer = GrowingAnswer::default();
        let reason = page.write(|piece| put(&answer.add(piece)))?;
        put(&answer.finish(&page.facts(reason)))
    }

    /// Returns the answer to a text, without any mark.
    pub fn answer_in_words(&self, text: &str, request: &Request) -> Result<String, Failure> {
        let prompt = Prompt::Text(text.to_string());
        let question = Question { prompt, answer: None, values: Value::Null };
        let mut answer = String::new();
        self.page(&question, request)?.write(|piece| {
            answer.push_str(piece);
            Ok(())
        })?;
        Ok(answer)
    }

    /// Says between how many words, on average, the model would have to guess at each of a text.
    fn perplexity(&self, text: &str, form: Form) -> Result<String, Failure> {
        if self.source.is_some() {
            return Err(Failure::Request(
                "this model writes a text about another one, and has no `perplexity`".into(),
            ));
        }
        let mut tokens = self.words.tokens(text, Ends::Marked)?;
        tokens.truncate(self.decoder.context);
        words::check(&tokens, self.decoder.vocabulary())?;
        let [first, next @ ..] = &tokens[..] else { return Err(too_short()) };
        if next.is_empty() {
            return Err(too_short());
        }
        let (mut text, mut sum, mut last) = (Text::default(), 0.0, *first);
        for next in next.chunks(SCORED) {
            let read = [&[last], &next[..next.len() - 1]].concat();
            let scores = self.decoder.scores(&self.decoder.read_tokens(&read, &mut text));
            for (scores, next) in scores.chunks_exact(self.decoder.vocabulary()).zip(next) {
                sum -= f64::from(logarithm(scores, *next));
            }
            last = next[next.len() - 1];
        }
        let perplexity = libm::exp(sum / next.len() as f64);
        Ok(match form {
            Form::Json => {
                format!("{}\n", json!({ "perplexity": perplexity, "tokens": tokens.len() }))
            }
            _ => format!("{perplexity:.3}\n"),
        })
    }

    fn page(&self, question: &Question, request: &Request) -> Result<Page<'_>, Failure> {
        let tokens = self.question(&question.prompt, request.system.as_deref())?;
        let context = self.decoder.context;
        if tokens.is_empty() || tokens.len() >= context {
            return Err(Failure::Slice(format!(
                "the question has {} tokens, and this model reads 1 to {}; shorten it",
                tokens.len(),
                context - 1
            )));
        }
        words::check(&tokens, self.decoder.vocabulary())?;
        let mut choice = request.choice.clone();
        choice.replace(&question.values)?;
        let question_tokens = tokens.len();
        let (text, tokens) = match &self.source {
            Some(source) => (source.begin(&tokens, &self.decoder), vec![source.start]),
            None => (Text::default(), tokens),
        };
        Ok(Page {
            writer: self,
            chooser: Chooser::new(&choice, self.repetition_penalty),
            text,
            question: tokens.len(),
            question_tokens,
            tokens_max: choice.tokens.unwrap_or(TOKENS).min(context - tokens.len()),
            stops: question.stops(),
            tokens,
        })
    }

    fn question(&self, prompt: &Prompt, system: Option<&str>) -> Result<Vec<u32>, Failure> {
        match (&self.chat, prompt) {
            (Some(chat), prompt) => self.words.tokens(&chat.text(prompt, system)?, Ends::Plain),
            // These models were trained with the name of a task before each text.
            (None, Prompt::Text(text)) if self.source.is_some() => {
                let text = system.map_or(text.clone(), |task| format!("{task} {text}"));
                self.words.tokens(&text, Ends::Marked)
            }
            (None, Prompt::Text(text)) if system.is_none() => self.words.tokens(text, Ends::Marked),
            (None, _) => Err(Failure::Request(
                "this model has no chat template, so it knows neither messages nor `system`; send \
                 a text that it can go on with, or take a model whose name has `Instruct` or `Chat`"
                    .into(),
            )),
        }
    }
}

fn too_short() -> Failure {
    Failure::Slice("the perplexity of one token is unknown; send a longer text".into())
}

impl Page<'_> {
    fn answer(&self) -> &[u32] {
        &self.tokens[self.question..]
    }

    /// Reads the tokens that were not read yet. Returns the scores after the last one.
    fn scores(&mut self) -> Vec<f32> {
        let decoder = &self.writer.decoder;
        let vectors = decoder.read_tokens(&self.tokens[self.text.length..], &mut self.text);
        decoder.last_scores(&vectors)
    }

    /// Writes the answer, and returns the reason of its end in the words of OpenAI.
    fn write(
        &mut self,
        mut put: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<&'static str, Failure> {
        let mut written = Written::default();
        let reason = loop {
            if self.answer().len() == self.tokens_max {
                break "length";
            }
            let mut scores = self.scores();
            let next = self.chooser.choose(&mut scores, &self.tokens);
            if self.writer.stops.contains(&next) {
                break "stop";
            }
            self.tokens.push(next);
            let (piece, is_over) = written.grow(self, self.answer())?;
            if !piece.is_empty() {
                put(piece)?;
            }
            if is_over {
                return Ok("stop");
            }
        };
        let rest = written.finish(self)?;
        if !rest.is_empty() {
            put(rest)?;
        }
        Ok(reason)
    }

    /// Returns what an answer in JSON says beside the text.
    fn facts(&self, reason: &str) -> Value {
        json!({
            "prompt_tokens": self.question_tokens,
            "completion_tokens": self.answer().len(),
            "finish_reason": reason,
        })
    }
}

/// The text of an answer, which grows with its tokens by whole characters.
#[derive(Default)]
struct Written(String);

impl Written {
    /// Returns what the last of the tokens adds, and whether a text that ends the answer has come.
    fn grow(&mut self, page: &Page<'_>, tokens: &[u32]) -> Result<(&str, bool), Failure> {
        let text = page.writer.words.whole_text(tokens)?;
        let (end, is_over) = end_before(&page.stops, &text);
        let start = self.0.len();
        self.0.push_str(text.get(start..end).unwrap_or_default());
        Ok((&self.0[start..], is_over))
    }

    /// Returns the end, which was held back in case that it began a text that ends the answer.
    fn finish(&mut self, page: &Page<'_>) -> Result<&str, Failure> {
        let (text, start) = (page.writer.words.whole_text(page.answer())?, self.0.len());
        self.0.push_str(text.get(start..).unwrap_or_default());
        Ok(&self.0[start..])
    }
}

/// Returns how much of a text comes before the first of `stops`, and whether that is there. A text
/// that may become one of them does not count yet.
fn end_before(stops: &[String], text: &str) -> (usize, bool) {
    if let Some(at) = stops.iter().filter_map(|stop| text.find(stop)).min() {
        return (at, true);
    }
    let beginnings =
        stops.iter().flat_map(|stop| stop.char_indices().skip(1).map(|(end, _)| &stop[..end]));
    let held = beginnings.filter(|beginning| text.ends_with(beginning)).map(str::len).max();
    (text.len() - held.unwrap_or_default(), false)
}
