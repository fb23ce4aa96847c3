//! Speech as text: Whisper hears 30 seconds at a time, and says when each sentence begins.

pub mod ear;
pub mod marks;
pub mod spectrum;

use std::path::Path;

use crate::choice::{self, Chooser};
use crate::config::Config;
use crate::decoder::{Decoder, Text, whisper};
use crate::failure::Failure;
use crate::float::{exp, logarithm};
use crate::request::{Choice, Request, Task};
use crate::subtitles::{Sentence, Transcript};
use crate::tensors::Tensors;
use crate::words::Words;

use ear::Ear;
use marks::{MOMENTS_A_SECOND, Marks, Passage};
use spectrum::{PART, RATE};

const SAMPLES_A_MOMENT: usize = RATE / MOMENTS_A_SECOND;

/// Below this mean logarithm of its probability, a text is a guess.
const GUESS: f32 = -1.0;

/// A part is silent if a guess was made of it, and silence was likelier than this.
const SILENCE: f32 = 0.6;

/// A text whose pairs of tokens repeat so often runs in a circle.
const REPEATED: f32 = 0.6;

/// What is tried if a text is a guess or runs in a circle.
const TEMPERATURES: [f32; 4] = [0.0, 0.2, 0.5, 0.8];

#[derive(Debug)]
pub struct Listener {
    ear: Ear,
    decoder: Decoder,
    words: Words,
    marks: Marks,
    /// `None` lets the model find out.
    language: Option<u32>,
}

/// The tokens of one part, and how sure the model is.
struct Attempt {
    tokens: Vec<u32>,
    /// Mean logarithm of the tokens' probability.
    certainty: f32,
    /// Probability that nobody speaks.
    silence: f32,
}

impl Listener {
    pub fn read(assets: &Path, config: &Config, request: &Request) -> Result<Self, Failure> {
        let words = Words::read(assets)?;
        let marks = Marks::read(assets, config, &words)?;
        let language = request.language.as_ref().map(|code| marks.language(code)).transpose()?;
        let mut tensors = Tensors::open(assets)?;
        let ear = Ear::read(&mut tensors, config)?;
        let decoder = whisper::read(&mut tensors, config)?;
        Ok(Self { ear, decoder, words, marks, language })
    }

    /// Writes down the speech in a sound file. Passes each sentence to `put`.
    pub fn answer(
        &self,
        slice: Vec<u8>,
        request: &Request,
        put: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (sound, notes) = sound::speech(slice, RATE as u32)
            .map_err(|failure| Failure::Slice(failure.to_string()))?;
        notes.iter().for_each(|note| eprintln!("{note}"));
        let mut language = self.language;
        let mut transcript = Transcript::new(request.form, put);
        let mut start = 0;
        while start < sound.len() {
            let part = &sound[start..sound.len().min(start + PART)];
            let heard = self.decoder.listen(&self.ear.hear(part));
            let language = match self.marks.languages.is_empty() {
                true => None,
                false => Some(*language.get_or_insert_with(|| self.detect(&heard))),
            };
            let attempt = self.write(&heard, language, request.task);
            let is_silent = attempt.silence > SILENCE && attempt.certainty < GUESS;
            let length = part.len().div_ceil(SAMPLES_A_MOMENT);
            let (passages, next) = match is_silent {
                true => (vec![], length),
                false => self.marks.split(&attempt.tokens, length),
            };
            let seconds = |moment: usize| (start + moment * SAMPLES_A_MOMENT) as f64 / RATE as f64;
            for Passage { start, end, tokens } in passages {
                let text = self.words.text(&tokens)?;
                transcript.add(Sentence { start: seconds(start), end: seconds(end), text })?;
            }
            start += next.max(1) * SAMPLES_A_MOMENT;
        }
        let name = language.and_then(|token| {
            self.marks
                .languages
                .iter()
                .find(|(_, other)| *other == token)
                .map(|(name, _)| &name[..])
        });
        transcript.finish(name.unwrap_or("en"), sound.len() as f64 / RATE as f64)
    }

    /// Returns the mark of the language that is spoken.
    fn detect(&self, heard: &Text) -> u32 {
        let mut text = heard.clone();
        let vectors = self.decoder.read_tokens(&[self.marks.start], &mut text);
        let scores = self.decoder.scores(&vectors);
        let tokens: Vec<u32> = self.marks.languages.iter().map(|(_, token)| *token).collect();
        let of_languages: Vec<f32> = tokens.iter().map(|token| scores[*token as usize]).collect();
        tokens[choice::best(&of_languages) as usize]
    }

    fn write(&self, heard: &Text, language: Option<u32>, task: Task) -> Attempt {
        let marks = &self.marks;
        let task = if task == Task::Translate { marks.translate } else { marks.transcribe };
        let mut prompt = vec![marks.start];
        prompt.extend(language.map(|language| [language, task]).into_iter().flatten());
        let mut attempts = TEMPERATURES.iter().map(|temperature| {
            let temperature = Some(*temperature);
            self.attempt(heard, &prompt, &Choice { temperature, ..Choice::default() })
        });
        let is_good = |attempt: &Attempt| {
            let is_silent = attempt.silence > SILENCE && attempt.certainty < GUESS;
            is_silent || attempt.certainty >= GUESS && !runs_in_a_circle(&attempt.tokens)
        };
        let mut last = attempts.next();
        while let Some(attempt) = last.take_if(|attempt| !is_good(attempt)) {
            last = attempts.next();
            if last.is_none() {
                return attempt;
            }
        }
        last.unwrap_or(Attempt { tokens: vec![], certainty: 0.0, silence: 1.0 })
    }

    fn attempt(&self, heard: &Text, prompt: &[u32], choice: &Choice) -> Attempt {
        let (decoder, marks) = (&self.decoder, &self.marks);
        let chooser = Chooser::new(choice, 1.0);
        let mut text = heard.clone();
        let mut tokens = prompt.to_vec();
        let vectors = decoder.read_tokens(prompt, &mut text);
        let first = decoder.scores(&vectors[..vectors.len() / prompt.len()]);
        let silence = marks.silence.map_or(0.0, |token| exp(logarithm(&first, token)));
        let mut scores = decoder.last_scores(&vectors);
        let mut certainty = 0.0;
        // As in the training, half of the context is for the text before, which is not used here.
        while tokens.len() - prompt.len() < decoder.context / 2 {
            marks.restrict(&mut scores, &tokens[prompt.len()..]);
            let next = chooser.choose(&mut scores, &tokens);
            certainty += logarithm(&scores, next);
            if next == marks.end {
                break;
            }
            tokens.push(next);
            scores = decoder.last_scores(&decoder.read_tokens(&[next], &mut text));
        }
        let tokens = tokens.split_off(prompt.len());
        Attempt { certainty: certainty / (tokens.len() + 1) as f32, tokens, silence }
    }
}

fn runs_in_a_circle(tokens: &[u32]) -> bool {
    let mut pairs: Vec<&[u32]> = tokens.windows(2).collect();
    let all = pairs.len();
    pairs.sort_unstable();
    pairs.dedup();
    all > 20 && (all - pairs.len()) as f32 > REPEATED * all as f32
}
