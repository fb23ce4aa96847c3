//! Text generation: encodes a prompt, and then generates a completion or verifies a given one.

mod verify;

use std::path::Path;

use hf_model::assets;
use hf_model::config::Config;
use hf_model::tokenizer::{self, AddSpecialTokens, Tokenizer};
use runtime::Failure;
use serde_json::{Value, json};

use crate::chat::{ChatTemplate, special_token};
use crate::decoder::{Decoder, DecoderState, t5};
use crate::json_stream::JsonStream;
use crate::math::log_softmax;
use crate::options::{Format, Options};
use crate::prompt::{GenerationInput, Prompt};
use crate::sampler::Sampler;
use crate::weights::Weights;

use verify::report;

/// Maximum length of a completion unless `tokens=` is given.
const DEFAULT_MAX_TOKENS: usize = 256;

/// The asset with the output of another run, for `check`.
const OUTPUT_ASSET: &str = "answer";

/// Positions whose logits are computed at once. Each needs memory for the whole vocabulary.
const LOGITS_BATCH: usize = 32;

#[derive(Debug)]
pub struct Generator {
    /// The encoder of an encoder-decoder model.
    encoder: Option<t5::T5Encoder>,
    decoder: Decoder,
    tokenizer: Tokenizer,
    chat: Option<ChatTemplate>,
    eos_tokens: Vec<u32>,
    repetition_penalty: f32,
    /// The output of another run, to be verified.
    given_output: Option<Vec<u8>>,
}

/// One sequence that is being generated.
struct Generation<'a> {
    generator: &'a Generator,
    sampler: Sampler,
    state: DecoderState,
    /// The decoder's tokens: the prompt or the start token, and then the completion.
    tokens: Vec<u32>,
    completion_start: usize,
    /// Length of the prompt, which an encoder may have consumed.
    prompt_tokens: usize,
    max_tokens: usize,
    stop_sequences: Vec<String>,
}

impl Generator {
    pub fn load(assets: &Path, config: &Config) -> Result<Self, Failure> {
        let tokenizer = Tokenizer::load(assets)?;
        let (encoder, decoder) = match config.text("model_type") {
            "t5" | "mt5" => {
                let (encoder, decoder) = t5::load(&Weights::open(assets)?, config)?;
                (Some(encoder), decoder)
            }
            _ => (None, Decoder::load(assets, config)?),
        };
        let generation = assets::json(assets, "generation_config");
        let tokenizer_config = assets::json(assets, "tokenizer_config");
        let ids = |value: &Value| match value {
            Value::Array(ids) => ids.iter().filter_map(Value::as_u64).collect(),
            id => id.as_u64().into_iter().collect::<Vec<_>>(),
        };
        let eos_ids = [&generation["eos_token_id"], config.value("eos_token_id")].map(ids).concat();
        let eos_name = special_token(&tokenizer_config, "eos_token");
        let named = eos_name.and_then(|name| tokenizer.token_to_id(name));
        let eos_tokens = eos_ids.into_iter().map(|id| id as u32).chain(named).collect();
        let repetition_penalty = generation["repetition_penalty"].as_f64().unwrap_or(1.0) as f32;
        let (chat, given_output) =
            (ChatTemplate::load(assets)?, std::fs::read(assets.join(OUTPUT_ASSET)).ok());
        Ok(Self { encoder, decoder, tokenizer, chat, eos_tokens, repetition_penalty, given_output })
    }

    /// Generates or verifies a completion for the slice, and streams the output to `emit`.
    pub fn run(
        &self,
        slice: &[u8],
        options: &Options,
        mut emit: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if options.perplexity {
            return emit(&self.perplexity(&hf_model::text::decode(slice)?, options.format)?);
        }
        let input = GenerationInput::parse(slice)?;
        let mut generation = self.start(&input, options)?;
        if let Some(given_output) = self.given_output.as_ref().filter(|_| options.check) {
            let difference = generation.verify_output(given_output, options.format)?;
            return emit(&report(difference, Format::Json));
        }
        if options.check {
            let answer = input.answer.as_deref().ok_or_else(|| {
                Failure::input(
                    "`check` needs an `answer` to verify; send {\"question\": \"...\", \
                     \"answer\": \"...\"}, or `messages` in place of `question`",
                )
            })?;
            return emit(&report(generation.verify(answer)?, options.format));
        }
        if options.format == Format::Text {
            return generation.generate(emit).map(|_| ());
        }
        let mut json = JsonStream::default();
        let reason = generation.generate(|chunk| emit(&json.push(chunk)))?;
        emit(&json.finish(&generation.usage(reason)))
    }

    /// Returns the completion of a prompt as plain text.
    pub fn complete(&self, text: &str, options: &Options) -> Result<String, Failure> {
        let prompt = Prompt::Text(text.to_string());
        let input = GenerationInput { prompt, answer: None, fields: Value::Null };
        let mut completion = String::new();
        self.start(&input, options)?.generate(|chunk| {
            completion.push_str(chunk);
            Ok(())
        })?;
        Ok(completion)
    }

    /// Formats the perplexity of a text, truncated to the context length.
    fn perplexity(&self, text: &str, format: Format) -> Result<String, Failure> {
        if self.encoder.is_some() {
            return Err(Failure::usage(
                "`perplexity` needs a decoder-only model, and this is an encoder-decoder model",
            ));
        }
        let mut tokens = self.tokenizer.encode(text, AddSpecialTokens::Yes)?;
        tokens.truncate(self.decoder.context_length);
        tokenizer::check_ids(&tokens, self.decoder.vocab_size())?;
        let [first, next @ ..] = &tokens[..] else { return Err(too_short()) };
        if next.is_empty() {
            return Err(too_short());
        }
        let (mut state, mut loss, mut last) = (DecoderState::default(), 0.0, *first);
        for next in next.chunks(LOGITS_BATCH) {
            let inputs = [&[last], &next[..next.len() - 1]].concat();
            let logits = self.decoder.logits(&self.decoder.forward(&inputs, &mut state));
            for (logits, next) in logits.chunks_exact(self.decoder.vocab_size()).zip(next) {
                loss -= f64::from(log_softmax(logits, *next));
            }
            last = next[next.len() - 1];
        }
        let perplexity = libm::exp(loss / next.len() as f64);
        Ok(match format {
            Format::Json => {
                format!("{}\n", json!({ "perplexity": perplexity, "tokens": tokens.len() }))
            }
            _ => format!("{perplexity:.3}\n"),
        })
    }

    fn start(&self, input: &GenerationInput, options: &Options) -> Result<Generation<'_>, Failure> {
        let tokens = self.encode_prompt(&input.prompt, options.system.as_deref())?;
        let context_length = self.decoder.context_length;
        if tokens.is_empty() || tokens.len() >= context_length {
            return Err(Failure::Input(format!(
                "the prompt has {} tokens, but this model accepts 1 to {}; shorten it",
                tokens.len(),
                context_length - 1
            )));
        }
        tokenizer::check_ids(&tokens, self.decoder.vocab_size())?;
        let sampling = options.sampling_with(&input.fields)?;
        let prompt_tokens = tokens.len();
        let max_tokens = sampling.max_tokens.unwrap_or(DEFAULT_MAX_TOKENS);
        let (state, tokens) = match &self.encoder {
            Some(encoder) => {
                (encoder.encode(&tokens, &self.decoder), vec![encoder.decoder_start_token])
            }
            None => (DecoderState::default(), tokens),
        };
        Ok(Generation {
            generator: self,
            sampler: Sampler::new(&sampling, self.repetition_penalty),
            state,
            completion_start: tokens.len(),
            prompt_tokens,
            max_tokens: max_tokens.min(context_length - tokens.len()),
            stop_sequences: input.stop_sequences(),
            tokens,
        })
    }

    fn encode_prompt(&self, prompt: &Prompt, system: Option<&str>) -> Result<Vec<u32>, Failure> {
        match (&self.chat, prompt) {
            (Some(chat), prompt) => {
                self.tokenizer.encode(&chat.render(prompt, system)?, AddSpecialTokens::No)
            }
            // T5 is trained with a task prefix before each input.
            (None, Prompt::Text(text)) if self.encoder.is_some() => {
                let text = system.map_or(text.clone(), |task| format!("{task} {text}"));
                self.tokenizer.encode(&text, AddSpecialTokens::Yes)
            }
            (None, Prompt::Text(text)) if system.is_none() => {
                self.tokenizer.encode(text, AddSpecialTokens::Yes)
            }
            (None, _) => Err(Failure::usage(
                "this model has no chat template, so `messages` and `system` are not supported; \
                 send a plain prompt, or use an `Instruct` or `Chat` model",
            )),
        }
    }
}

fn too_short() -> Failure {
    Failure::input("`perplexity` needs at least two tokens; send a longer text")
}

impl Generation<'_> {
    fn completion(&self) -> &[u32] {
        &self.tokens[self.completion_start..]
    }

    /// Runs the decoder on the uncached tokens, and returns the next-token logits.
    fn logits(&mut self) -> Vec<f32> {
        let decoder = &self.generator.decoder;
        let hidden = decoder.forward(&self.tokens[self.state.length..], &mut self.state);
        decoder.last_logits(&hidden)
    }

    /// Generates the completion, and returns OpenAI's `finish_reason`.
    fn generate(
        &mut self,
        mut emit: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<&'static str, Failure> {
        let mut detokenizer = Detokenizer::default();
        let reason = loop {
            if self.completion().len() == self.max_tokens {
                break "length";
            }
            let mut logits = self.logits();
            let next = self.sampler.sample(&mut logits, &self.tokens);
            if self.generator.eos_tokens.contains(&next) {
                break "stop";
            }
            self.tokens.push(next);
            let (chunk, is_stopped) = detokenizer.step(self, self.completion())?;
            if !chunk.is_empty() {
                emit(chunk)?;
            }
            if is_stopped {
                return Ok("stop");
            }
        };
        let rest = detokenizer.finish(self)?;
        if !rest.is_empty() {
            emit(rest)?;
        }
        Ok(reason)
    }

    /// Returns the fields that follow `text` in the JSON output.
    fn usage(&self, reason: &str) -> Value {
        json!({
            "prompt_tokens": self.prompt_tokens,
            "completion_tokens": self.completion().len(),
            "finish_reason": reason,
        })
    }
}

/// Incremental detokenization: the text emitted so far, which grows by whole characters.
#[derive(Default)]
struct Detokenizer(String);

impl Detokenizer {
    /// Returns the text that the last token adds, and whether a stop sequence has occurred.
    fn step(
        &mut self,
        generation: &Generation<'_>,
        tokens: &[u32],
    ) -> Result<(&str, bool), Failure> {
        let text = generation.generator.tokenizer.decode_complete(tokens)?;
        let (end, is_stopped) = find_stop(&generation.stop_sequences, &text);
        let start = self.0.len();
        self.0.push_str(text.get(start..end).unwrap_or_default());
        Ok((&self.0[start..], is_stopped))
    }

    /// Returns the text that was held back as a possible start of a stop sequence.
    fn finish(&mut self, generation: &Generation<'_>) -> Result<&str, Failure> {
        let text = generation.generator.tokenizer.decode_complete(generation.completion())?;
        let start = self.0.len();
        self.0.push_str(text.get(start..).unwrap_or_default());
        Ok(&self.0[start..])
    }
}

/// Returns the length of the text before the first stop sequence, and whether one was found. A
/// suffix that may become a stop sequence is excluded.
fn find_stop(stops: &[String], text: &str) -> (usize, bool) {
    if let Some(at) = stops.iter().filter_map(|stop| text.find(stop)).min() {
        return (at, true);
    }
    let prefixes =
        stops.iter().flat_map(|stop| stop.char_indices().skip(1).map(|(end, _)| &stop[..end]));
    let held = prefixes.filter(|prefix| text.ends_with(prefix)).map(str::len).max();
    (text.len() - held.unwrap_or_default(), false)
}
