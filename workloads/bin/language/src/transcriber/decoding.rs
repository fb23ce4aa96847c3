//! Decodes one chunk, with temperature fallback.

use hf_model::tokenizer::Tokenizer;
use runtime::Failure;
use serde_json::Value;

use crate::decoder::{Decoder, DecoderState};
use crate::math::{exp, log_softmax};
use crate::options::SamplingOptions;
use crate::sampler::{self, Sampler};
use crate::transcript::DecodingScores;

use super::special_tokens::SpecialTokens;

/// A decoding with a lower average log probability has failed, unless the model has its own value.
const LOGPROB_THRESHOLD: f32 = -1.0;

/// A chunk is silent if its decoding has failed and the no-speech probability is above this.
const NO_SPEECH_THRESHOLD: f32 = 0.6;

/// A decoding whose text compresses better than this is stuck in a loop.
const COMPRESSION_RATIO_THRESHOLD: f32 = 2.4;

/// The default level of zlib, for which that threshold is meant.
const COMPRESSION_LEVEL: u8 = 6;

/// The next higher temperature is tried after a failed or repetitive decoding.
const FALLBACK_TEMPERATURES: [f32; 3] = [0.2, 0.5, 0.8];

#[derive(Debug)]
pub struct ChunkDecoder {
    pub decoder: Decoder,
    pub tokenizer: Tokenizer,
    pub special: SpecialTokens,
    logprob_threshold: f32,
    no_speech_threshold: f32,
}

pub struct Decoding {
    pub tokens: Vec<u32>,
    pub scores: DecodingScores,
}

impl ChunkDecoder {
    pub fn new(
        decoder: Decoder,
        tokenizer: Tokenizer,
        special: SpecialTokens,
        generation: &Value,
    ) -> Self {
        let threshold = |key: &str, default| generation[key].as_f64().map_or(default, |x| x as f32);
        Self {
            decoder,
            tokenizer,
            special,
            logprob_threshold: threshold("logprob_threshold", LOGPROB_THRESHOLD),
            no_speech_threshold: threshold("no_speech_threshold", NO_SPEECH_THRESHOLD),
        }
    }

    /// Returns the token of the most likely language, or `None` for an English-only model.
    pub fn detect_language(&self, encoded: &DecoderState) -> Option<u32> {
        let languages = Some(&self.special.languages).filter(|all| !all.is_empty())?;
        let hidden = self.decoder.forward(&[self.special.start], &mut encoded.clone());
        let logits = self.decoder.logits(&hidden);
        let logits: Vec<f32> = languages.iter().map(|(_, token)| logits[*token as usize]).collect();
        Some(languages[sampler::argmax(&logits) as usize].1)
    }

    /// Decodes a chunk after the tokens of the `prompt`, and the `prefix` from the start token on.
    /// Returns `None` if the chunk has no speech.
    pub fn decode(
        &self,
        encoded: &DecoderState,
        [prompt, prefix]: [&[u32]; 2],
        temperature: f32,
    ) -> Result<Option<Decoding>, Failure> {
        let mut state = encoded.clone();
        self.decoder.forward(prompt, &mut state);
        let mut fallbacks = FALLBACK_TEMPERATURES.into_iter().filter(|next| *next > temperature);
        let mut decoding = self.sample(state.clone(), prefix, temperature)?;
        loop {
            let scores = &decoding.scores;
            let has_failed = scores.avg_logprob < self.logprob_threshold;
            if has_failed && scores.no_speech_prob > self.no_speech_threshold {
                return Ok(None);
            }
            let is_repetitive = scores.compression_ratio > COMPRESSION_RATIO_THRESHOLD;
            match fallbacks.next().filter(|_| has_failed || is_repetitive) {
                Some(temperature) => decoding = self.sample(state.clone(), prefix, temperature)?,
                None => return Ok(Some(decoding)),
            }
        }
    }

    fn sample(
        &self,
        mut state: DecoderState,
        prefix: &[u32],
        temperature: f32,
    ) -> Result<Decoding, Failure> {
        let Self { decoder, special, .. } = self;
        let options = SamplingOptions { temperature: Some(temperature), ..Default::default() };
        let sampler = Sampler::new(&options);
        let mut tokens = prefix.to_vec();
        let hidden = decoder.forward(prefix, &mut state);
        let first = decoder.logits(&hidden[..hidden.len() / prefix.len()]);
        let no_speech_prob = special.no_speech.map_or(0.0, |token| exp(log_softmax(&first, token)));
        let mut logits = decoder.last_logits(&hidden);
        let mut logprob = 0.0;
        // As in training, half of the context is reserved for the prompt.
        let end = decoder.context_length.min(state.length + decoder.context_length / 2);
        while state.length < end {
            special.suppress(&mut logits, &tokens[prefix.len()..]);
            let next = sampler.sample(&mut logits, &tokens);
            logprob += log_softmax(&logits, next);
            if next == special.end {
                break;
            }
            tokens.push(next);
            logits = decoder.last_logits(&decoder.forward(&[next], &mut state));
        }
        let tokens = tokens.split_off(prefix.len());
        let words: Vec<u32> = tokens.iter().copied().filter(|token| *token < special.end).collect();
        let scores = DecodingScores {
            temperature,
            avg_logprob: logprob / (tokens.len() + 1) as f32,
            compression_ratio: compression_ratio(self.tokenizer.decode(&words)?.trim()),
            no_speech_prob,
        };
        Ok(Decoding { tokens, scores })
    }
}

fn compression_ratio(text: &str) -> f32 {
    let compressed = miniz_oxide::deflate::compress_to_vec_zlib(text.as_bytes(), COMPRESSION_LEVEL);
    text.len() as f32 / compressed.len() as f32
}
