//! Speech recognition with Whisper, in chunks of 30 seconds and with segment timestamps.

pub mod log_mel;
pub mod audio_encoder;
pub mod special_tokens;

use std::path::Path;

use hf_model::config::Config;
use hf_model::tokenizer::Tokenizer;
use runtime::Failure;

use crate::decoder::{Decoder, DecoderState, whisper};
use crate::math::{exp, log_softmax};
use crate::options::{Options, SamplingOptions, SpeechTask};
use crate::sampler::{self, Sampler};
use crate::transcript::{Cue, Transcript};
use crate::weights::Weights;

use audio_encoder::AudioEncoder;
use log_mel::{CHUNK_SAMPLES, SAMPLE_RATE};
use special_tokens::{Segment, SpecialTokens, TIMESTAMPS_PER_SECOND};

const SAMPLES_PER_TIMESTAMP: usize = SAMPLE_RATE / TIMESTAMPS_PER_SECOND;

/// A decoding with a lower average log probability has failed.
const LOGPROB_THRESHOLD: f32 = -1.0;

/// A chunk is silent if its decoding has failed and the no-speech probability is above this.
const NO_SPEECH_THRESHOLD: f32 = 0.6;

/// A decoding in which more of the bigrams are repeats is stuck in a loop.
const REPETITION_THRESHOLD: f32 = 0.6;

/// Temperature fallback: the next value is tried after a failed or repetitive decoding.
const TEMPERATURES: [f32; 4] = [0.0, 0.2, 0.5, 0.8];

#[derive(Debug)]
pub struct Transcriber {
    audio_encoder: AudioEncoder,
    decoder: Decoder,
    tokenizer: Tokenizer,
    special: SpecialTokens,
    /// `None` detects the language.
    language: Option<u32>,
}

/// The result of decoding one chunk.
struct Decoding {
    tokens: Vec<u32>,
    avg_logprob: f32,
    no_speech_prob: f32,
}

impl Decoding {
    fn is_silent(&self) -> bool {
        self.no_speech_prob > NO_SPEECH_THRESHOLD && self.avg_logprob < LOGPROB_THRESHOLD
    }

    fn needs_fallback(&self) -> bool {
        let is_confident = self.avg_logprob >= LOGPROB_THRESHOLD && !is_repetitive(&self.tokens);
        !(self.is_silent() || is_confident)
    }
}

impl Transcriber {
    pub fn load(assets: &Path, config: &Config, options: &Options) -> Result<Self, Failure> {
        let tokenizer = Tokenizer::load(assets)?;
        let special = SpecialTokens::load(assets, config, &tokenizer)?;
        let language = options.language.as_ref().map(|code| special.language(code)).transpose()?;
        let weights = Weights::open(assets)?;
        let audio_encoder = AudioEncoder::load(&weights, config)?;
        let decoder = whisper::load(&weights, config)?;
        Ok(Self { audio_encoder, decoder, tokenizer, special, language })
    }

    /// Transcribes an audio file, and streams each segment to `emit`.
    pub fn run(
        &self,
        slice: Vec<u8>,
        options: &Options,
        emit: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let (samples, notes) = audio_decode::decode_mono(slice, SAMPLE_RATE as u32)?;
        notes.iter().for_each(|note| eprintln!("{note}"));
        let mut language = self.language;
        let mut transcript = Transcript::new(options.format, emit);
        let mut start = 0;
        while start < samples.len() {
            let chunk = &samples[start..samples.len().min(start + CHUNK_SAMPLES)];
            let encoded = self.decoder.init_state(&self.audio_encoder.forward(chunk));
            let language = match self.special.languages.is_empty() {
                true => None,
                false => Some(*language.get_or_insert_with(|| self.detect_language(&encoded))),
            };
            let decoding = self.decode_with_fallback(&encoded, language, options.task);
            let length = chunk.len().div_ceil(SAMPLES_PER_TIMESTAMP);
            let (segments, next) = match decoding.is_silent() {
                true => (vec![], length),
                false => self.special.split(&decoding.tokens, length),
            };
            let seconds = |timestamp: usize| {
                (start + timestamp * SAMPLES_PER_TIMESTAMP) as f64 / SAMPLE_RATE as f64
            };
            for Segment { start, end, tokens } in segments {
                let text = self.tokenizer.decode(&tokens)?;
                transcript.add(Cue { start: seconds(start), end: seconds(end), text })?;
            }
            start += next.max(1) * SAMPLES_PER_TIMESTAMP;
        }
        let detected = self.special.languages.iter().find(|(_, token)| Some(*token) == language);
        let code = detected.map_or("en", |(code, _)| code);
        transcript.finish(code, samples.len() as f64 / SAMPLE_RATE as f64)
    }

    /// Returns the token of the most likely language.
    fn detect_language(&self, encoded: &DecoderState) -> u32 {
        let mut state = encoded.clone();
        let hidden = self.decoder.forward(&[self.special.start], &mut state);
        let logits = self.decoder.logits(&hidden);
        let tokens: Vec<u32> = self.special.languages.iter().map(|(_, token)| *token).collect();
        let language_logits: Vec<f32> =
            tokens.iter().map(|token| logits[*token as usize]).collect();
        tokens[sampler::argmax(&language_logits) as usize]
    }

    fn decode_with_fallback(
        &self,
        encoded: &DecoderState,
        language: Option<u32>,
        task: SpeechTask,
    ) -> Decoding {
        let special = &self.special;
        let task =
            if task == SpeechTask::Translate { special.translate } else { special.transcribe };
        let mut prompt = vec![special.start];
        prompt.extend(language.map(|language| [language, task]).into_iter().flatten());
        let [greedy, fallbacks @ ..] = TEMPERATURES;
        let mut decoding = self.decode(encoded, &prompt, greedy);
        for temperature in fallbacks {
            if !decoding.needs_fallback() {
                break;
            }
            decoding = self.decode(encoded, &prompt, temperature);
        }
        decoding
    }

    fn decode(&self, encoded: &DecoderState, prompt: &[u32], temperature: f32) -> Decoding {
        let (decoder, special) = (&self.decoder, &self.special);
        let options = SamplingOptions { temperature: Some(temperature), ..Default::default() };
        let sampler = Sampler::new(&options, 1.0);
        let mut state = encoded.clone();
        let mut tokens = prompt.to_vec();
        let hidden = decoder.forward(prompt, &mut state);
        let first = decoder.logits(&hidden[..hidden.len() / prompt.len()]);
        let no_speech_prob = special.no_speech.map_or(0.0, |token| exp(log_softmax(&first, token)));
        let mut logits = decoder.last_logits(&hidden);
        let mut logprob = 0.0;
        // As in training, half of the context is reserved for the previous text, unused here.
        while tokens.len() - prompt.len() < decoder.context_length / 2 {
            special.suppress(&mut logits, &tokens[prompt.len()..]);
            let next = sampler.sample(&mut logits, &tokens);
            logprob += log_softmax(&logits, next);
            if next == special.end {
                break;
            }
            tokens.push(next);
            logits = decoder.last_logits(&decoder.forward(&[next], &mut state));
        }
        let tokens = tokens.split_off(prompt.len());
        Decoding { avg_logprob: logprob / (tokens.len() + 1) as f32, tokens, no_speech_prob }
    }
}

fn is_repetitive(tokens: &[u32]) -> bool {
    let mut bigrams: Vec<&[u32]> = tokens.windows(2).collect();
    let all = bigrams.len();
    bigrams.sort_unstable();
    bigrams.dedup();
    all > 20 && (all - bigrams.len()) as f32 > REPETITION_THRESHOLD * all as f32
}
