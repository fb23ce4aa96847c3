//! Speech recognition with Whisper, in chunks of 30 seconds.
//!
//! 1. [`Activity`] skips the pause before a chunk.
//! 2. [`ChunkDecoder`] writes the chunk's segments, and detects the language on the first speech.
//! 3. [`Aligner`] finds the times of the words, if they are wanted.

pub mod log_mel;
pub mod audio_encoder;
pub mod activity;
mod language;
pub mod special_tokens;
mod decoding;
pub mod alignment;

use std::ops::Range;
use std::path::Path;

use hf_model::assets;
use hf_model::config::Config;
use hf_model::tokenizer::{AddSpecialTokens, Tokenizer};
use runtime::Failure;
use serde_json::Value;

use crate::decoder::{DecoderState, whisper};
use crate::options::{Options, SpeechTask};
use crate::transcript::{Cue, Transcript, Word};
use crate::weights::Weights;

use activity::Activity;
use alignment::Aligner;
use audio_encoder::AudioEncoder;
use decoding::ChunkDecoder;
use log_mel::{CHUNK_SAMPLES, HOP_LENGTH, SAMPLE_RATE};
use special_tokens::{Segment, SpecialTokens, TIMESTAMPS_PER_SECOND};

const SAMPLES_PER_TIMESTAMP: usize = SAMPLE_RATE / TIMESTAMPS_PER_SECOND;

/// Shortest pause that is cut from a chunk or a segment. Whisper's timestamps can be off by this.
const PAUSE_SAMPLES: usize = SAMPLE_RATE;

/// The part of a pause that stays, for the quiet first and last sounds of a sentence.
const MARGIN_SAMPLES: usize = SAMPLE_RATE / 5;

#[derive(Debug)]
pub struct Transcriber {
    audio_encoder: AudioEncoder,
    text: ChunkDecoder,
    aligner: Aligner,
    /// `None` detects the language.
    language: Option<u32>,
    task: u32,
    /// The tokens before the start token of each chunk.
    prompt: Vec<u32>,
    /// Notes on the model and the options, which each run repeats.
    notes: Vec<String>,
}

/// Up to 30 seconds of the audio, encoded.
struct Chunk {
    /// Index of the first sample.
    start: usize,
    /// Length in timestamps.
    length: usize,
    encoded: DecoderState,
    language: Option<u32>,
}

impl Transcriber {
    pub fn load(assets: &Path, config: &Config, options: &Options) -> Result<Self, Failure> {
        let tokenizer = Tokenizer::load(assets)?;
        let generation = assets::json(assets, "generation_config")?;
        let special = SpecialTokens::load(config, &generation, &tokenizer)?;
        let forced = forced_tokens(config, &generation);
        let language = match options.language.as_deref().or(generation["language"].as_str()) {
            Some("auto") => None,
            Some(name) => special.language(name)?,
            None => {
                special.languages.iter().map(|(_, token)| *token).find(|it| forced.contains(it))
            }
        };
        let translates = options.task == SpeechTask::Translate
            || generation["task"] == "translate"
            || forced.contains(&special.translate);
        let task = if translates { special.translate } else { special.transcribe };
        let weights = Weights::open(assets)?;
        let decoder = whisper::load(&weights, config)?;
        let mut transcriber = Self {
            audio_encoder: AudioEncoder::load(&weights, config)?,
            text: ChunkDecoder::new(decoder, tokenizer, special, &generation),
            aligner: Aligner::load(config, &generation)?,
            language,
            task,
            prompt: vec![],
            notes: vec![],
        };
        if generation["num_beams"].as_u64() > Some(1) {
            transcriber
                .notes
                .push("beam search (`num_beams`) is replaced by greedy decoding".into());
        }
        if let Some(prompt) = &options.prompt {
            transcriber.set_prompt(prompt)?;
        }
        Ok(transcriber)
    }

    fn set_prompt(&mut self, prompt: &str) -> Result<(), Failure> {
        let ChunkDecoder { decoder, tokenizer, special, .. } = &self.text;
        let tokens = tokenizer.encode(&format!(" {prompt}"), AddSpecialTokens::No)?;
        if tokens.iter().any(|token| *token >= special.end) {
            return Err(Failure::usage("the `prompt` has a special token of Whisper; remove it"));
        }
        let previous = special.previous.ok_or_else(|| {
            Failure::usage("the model has no token `<|startofprev|>`; remove `prompt`")
        })?;
        let kept = tokens.len().min((decoder.context_length / 2).saturating_sub(1));
        if kept < tokens.len() {
            let count = tokens.len();
            self.notes
                .push(format!("the prompt has {count} tokens, and only its last {kept} count"));
        }
        self.prompt = [&[previous], &tokens[tokens.len() - kept..]].concat();
        Ok(())
    }

    /// Transcribes an audio file, and streams each segment to `emit`.
    pub fn run(
        &self,
        slice: Vec<u8>,
        options: &Options,
        emit: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (samples, warnings) = audio_decode::decode_mono(slice, SAMPLE_RATE as u32)?;
        warnings.iter().for_each(|warning| eprintln!("{warning}"));
        self.notes.iter().for_each(|note| eprintln!("note: {note}"));
        let activity = Activity::detect(&samples);
        let mut transcript = Transcript::new(options, emit);
        let (mut start, mut language) = (0, self.language);
        while let Some(rest) = without_pauses(&activity, start.min(samples.len())..samples.len()) {
            start = rest.start;
            let chunk = self.encode(&samples, start, language);
            let (cues, next) = self.transcribe(&chunk, &activity, options)?;
            if !cues.is_empty() {
                language = chunk.language;
            }
            cues.into_iter().try_for_each(|cue| transcript.add(cue))?;
            start += next.max(1) * SAMPLES_PER_TIMESTAMP;
        }
        transcript.finish(self.text.special.language_code(language), seconds(samples.len()))
    }

    fn encode(&self, samples: &[f32], start: usize, language: Option<u32>) -> Chunk {
        let samples = &samples[start..samples.len().min(start + CHUNK_SAMPLES)];
        let encoded = self.text.decoder.init_state(&self.audio_encoder.forward(samples));
        let language = language.or_else(|| self.text.detect_language(&encoded));
        Chunk { start, length: samples.len().div_ceil(SAMPLES_PER_TIMESTAMP), encoded, language }
    }

    /// Returns the cues of a chunk, and the timestamp at which the next chunk starts.
    fn transcribe(
        &self,
        chunk: &Chunk,
        activity: &Activity,
        options: &Options,
    ) -> Result<(Vec<Cue>, usize), Failure> {
        let ChunkDecoder { decoder, tokenizer, special, .. } = &self.text;
        let mut prefix = vec![special.start];
        prefix.extend(chunk.language.map(|language| [language, self.task]).into_iter().flatten());
        let temperature = options.sampling.temperature.unwrap_or_default();
        let decoding = self.text.decode(&chunk.encoded, [&self.prompt, &prefix], temperature)?;
        let Some(decoding) = decoding else { return Ok((vec![], chunk.length)) };
        let (mut segments, next) = special.split(&decoding.tokens, chunk.length);
        // The model has invented a segment that is far from any sound.
        segments.retain(|segment| {
            let Range { start, end } = chunk.samples(segment.start..segment.end);
            activity.within(start.saturating_sub(PAUSE_SAMPLES)..end + PAUSE_SAMPLES).is_some()
        });
        let text: Vec<u32> = segments.iter().flat_map(|segment| &segment.tokens).copied().collect();
        prefix.push(special.timestamp_begin - 1);
        let times = (options.words && !text.is_empty())
            .then(|| self.aligner.align(decoder, &chunk.encoded, [&prefix, &text], next));
        let (mut cues, mut first) = (vec![], 0);
        for Segment { start, end, tokens } in segments {
            let whole = chunk.samples(start..end);
            let spoken = without_pauses(activity, whole.clone()).unwrap_or(whole);
            let words =
                times.as_ref().map(|all| self.words(chunk, activity, &tokens, &all[first..]));
            first += tokens.len();
            cues.push(Cue {
                seek: chunk.start / HOP_LENGTH,
                start: seconds(spoken.start),
                end: seconds(spoken.end),
                text: tokenizer.decode(&tokens)?,
                tokens,
                scores: decoding.scores,
                words: words.transpose()?.unwrap_or_default(),
            });
        }
        Ok((cues, next))
    }

    /// Returns the words of a segment. `times` has the timestamp of each token, and one more.
    fn words(
        &self,
        chunk: &Chunk,
        activity: &Activity,
        tokens: &[u32],
        times: &[usize],
    ) -> Result<Vec<Word>, Failure> {
        let code = self.text.special.language_code(chunk.language);
        let is_spaced =
            self.task == self.text.special.translate || !language::UNSPACED.contains(&code);
        let words = alignment::split_words(&self.text.tokenizer, tokens, is_spaced)?;
        let timed = words.into_iter().map(|word| {
            // The alignment adds each pause to a word.
            let whole = chunk.samples(times[word.start]..times[word.end]);
            let spoken = activity.within(whole.clone()).unwrap_or(whole);
            Word { text: word.text, start: seconds(spoken.start), end: seconds(spoken.end) }
        });
        Ok(timed.collect())
    }
}

impl Chunk {
    /// Converts timestamps of the chunk to samples of the whole audio.
    fn samples(&self, timestamps: Range<usize>) -> Range<usize> {
        let sample = |timestamp| self.start + timestamp * SAMPLES_PER_TIMESTAMP;
        sample(timestamps.start)..sample(timestamps.end)
    }
}

/// Returns the tokens of `forced_decoder_ids`, which `language` and `task` supersede.
fn forced_tokens(config: &Config, generation: &Value) -> Vec<u32> {
    const KEY: &str = "forced_decoder_ids";
    let is_superseded = generation["language"].is_string() || generation["task"].is_string();
    let pairs = generation[KEY].as_array().or(config.value(KEY).as_array());
    let pairs = pairs.filter(|_| !is_superseded).into_iter().flatten();
    pairs.filter_map(|pair| u32::try_from(pair[1].as_u64()?).ok()).collect()
}

/// Cuts a long pause from each end of a range of samples. Returns `None` if all is a pause.
fn without_pauses(activity: &Activity, samples: Range<usize>) -> Option<Range<usize>> {
    let active = activity.within(samples.clone())?;
    let cut = |pause: usize| if pause > PAUSE_SAMPLES { pause - MARGIN_SAMPLES } else { 0 };
    Some(
        samples.start + cut(active.start - samples.start)
            ..samples.end - cut(samples.end - active.end),
    )
}

fn seconds(samples: usize) -> f64 {
    samples as f64 / SAMPLE_RATE as f64
}
