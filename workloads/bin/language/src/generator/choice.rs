//! The decoding loop, which generates one completion.

use hf_model::tokenizer::AddSpecialTokens;
use runtime::Failure;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::grammar::{Constraint, json_rule};
use crate::math::log_softmax;
use crate::options::SamplingOptions;
use crate::prompt::{Ending, GenerationInput, Prompt};
use crate::sampler::{self, Sampler};
use crate::tokenizer::Detokenizer;
use crate::tools::{ToolCall, Tools};

use super::model::LanguageModel;
use super::sequence::Sequence;

/// Maximum length of a completion unless `tokens=` is given.
const DEFAULT_MAX_TOKENS: usize = 256;

/// Bytes of a draft that are tokenized at once: more than one batch of tokens.
const DRAFT_BYTES: usize = 512;

/// Receives the next chunk of an output, and the number of tokens before it.
pub type Emit<'a> = dyn FnMut(&str, usize) -> Result<(), Failure> + 'a;

/// A completion, with the fields that it has in the JSON output.
#[derive(Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Choice {
    pub text: String,
    finish_reason: FinishReason,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tool_calls: Vec<ToolCall>,
    #[serde(skip_serializing_if = "Option::is_none")]
    logprobs: Option<Vec<Value>>,
}

/// OpenAI's `finish_reason`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
enum FinishReason {
    #[default]
    Stop,
    Length,
    ToolCalls,
}

/// The parts of an input that all its completions share.
pub struct Decoding<'a> {
    model: &'a LanguageModel,
    input: &'a GenerationInput,
    sampling: SamplingOptions,
    stop_sequences: Vec<&'a str>,
    tools: Option<Tools>,
    constraint: Option<Constraint>,
    /// Tokens that precede the completion when it is decoded. SentencePiece drops the space
    /// before the first word, which the continuation of a text needs.
    anchor: Vec<u32>,
}

impl Choice {
    pub fn of_text(text: &str) -> Self {
        Self { text: text.into(), ..Self::default() }
    }
}

impl<'a> Decoding<'a> {
    pub fn new(model: &'a LanguageModel, input: &'a GenerationInput) -> Result<Self, Failure> {
        let tools = Tools::of(input, model.chat.as_ref(), &model.tokenizer)?;
        let grammar = match (&tools, input.schema.as_ref()) {
            (Some(tools), schema) => Some((tools.grammar(schema), "tools")),
            (None, Some(schema)) => {
                Some((format!("start: {}\n", json_rule(schema)), "response_format"))
            }
            (None, None) => None,
        };
        let compile = |(grammar, field)| match &model.vocabulary {
            Some(vocabulary) => vocabulary.constraint(grammar, field),
            None => Err(Failure::Input(format!(
                "`{field}` needs a tokenizer that can write each byte; use another model"
            ))),
        };
        let constraint = grammar.map(compile).transpose()?;
        let vocab_size = model.network.vocab_size();
        if let Some(token) = input.logit_bias.keys().find(|token| **token as usize >= vocab_size) {
            return Err(Failure::Input(format!(
                "invalid token {token} in `logit_bias`; this model has {vocab_size} tokens"
            )));
        }
        let is_continued = model.chat.is_none()
            || input.template.ending == Ending::Continued
            || matches!(input.prompts[..], [Prompt::Raw(_), ..]);
        let anchor = if is_continued && !model.network.has_encoder() { "a" } else { "" };
        let anchor = model.tokenizer.encode(anchor, AddSpecialTokens::No)?;
        let stops = input.stop_sequences.iter().chain(&model.config.stop_strings);
        let (stop_sequences, sampling) =
            (stops.map(String::as_str).collect(), model.config.sampling(&input.sampling));
        Ok(Self { model, input, sampling, stop_sequences, tools, constraint, anchor })
    }

    /// Returns the tools that the prompt lists.
    pub fn offered_tools(&self) -> &[Value] {
        if self.tools.is_some() { &self.input.tools } else { &[] }
    }

    /// Generates completion number `index` of a sequence, and streams its text to `emit`. `draft`
    /// is the expected result, which only saves time.
    pub fn generate(
        &self,
        sequence: &mut Sequence<'_>,
        index: usize,
        draft: &Choice,
        emit: &mut Emit<'_>,
    ) -> Result<Choice, Failure> {
        sequence.restart();
        let (config, max_tokens) = (&self.model.config, self.max_tokens(sequence.tokens.len()));
        let sampler = Sampler::new(&self.sampling).for_choice(index);
        let calls = self.tools.as_ref().map(|tools| tools.format(&draft.tool_calls));
        let draft = draft.text.clone() + &calls.unwrap_or_default();
        let mut withheld = self.stop_sequences.clone();
        withheld.extend(self.tools.as_ref().map(Tools::marker));
        let mut constraint = self.constraint.clone();
        let mut decoded = Detokenizer::new(&self.model.tokenizer, &self.anchor)?;
        let (mut emitted, mut logprobs) = (0, vec![]);
        let reason = loop {
            let generated = sequence.completion().len();
            if constraint.as_ref().is_some_and(Constraint::is_complete) {
                break FinishReason::Stop;
            }
            if generated == max_tokens {
                eprintln!("note: the completion is cut at its limit of {max_tokens} tokens");
                break FinishReason::Length;
            }
            let mut logits = sequence.logits(|| self.guess(&draft, &decoded.text))?;
            let raw_logits = self.input.top_logprobs.map(|top| (logits.clone(), top));
            self.apply_penalties(&mut logits, sequence.completion());
            config.process(&mut logits, &sequence.tokens, generated, max_tokens);
            if let Some(constraint) = &mut constraint {
                constraint.mask(&mut logits, &config.eos_tokens)?;
            }
            let next = sampler.sample(&mut logits, &sequence.tokens);
            if config.eos_tokens.contains(&next) {
                break FinishReason::Stop;
            }
            constraint.as_mut().map(|constraint| constraint.push(next)).transpose()?;
            logprobs.extend(raw_logits.map(|(logits, top)| self.logprobs(&logits, next, top)));
            sequence.tokens.push(next);
            decoded.push(next)?;
            let text = &mut decoded.text;
            if let Some(at) = find_first(&self.stop_sequences, text) {
                text.truncate(at);
                break FinishReason::Stop;
            }
            if let Some(chunk) = text.get(emitted..length_before(&withheld, text)) {
                emit(chunk, generated)?;
                emitted += chunk.len();
            }
        };
        let text = decoded.text;
        let (text, tool_calls) = self.tools.as_ref().map_or((&*text, vec![]), |it| it.parse(&text));
        emit(text.get(emitted..).unwrap_or_default(), sequence.completion().len())?;
        let has_calls = reason == FinishReason::Stop && !tool_calls.is_empty();
        Ok(Choice {
            text: text.into(),
            finish_reason: if has_calls { FinishReason::ToolCalls } else { reason },
            tool_calls,
            logprobs: self.input.top_logprobs.map(|_| logprobs),
        })
    }

    fn max_tokens(&self, prompt_length: usize) -> usize {
        let own = self.model.config.max_tokens(prompt_length).unwrap_or(usize::MAX);
        let max_tokens = self.sampling.max_tokens.unwrap_or(own.min(DEFAULT_MAX_TOKENS));
        max_tokens.min(self.model.network.context_length() - prompt_length)
    }

    /// Returns the first tokens of `draft` after `text`.
    fn guess(&self, draft: &str, text: &str) -> Result<Vec<u32>, Failure> {
        let Some(rest) = draft.strip_prefix(text).filter(|rest| !rest.is_empty()) else {
            return Ok(vec![]);
        };
        let rest = &rest[..rest.floor_char_boundary(DRAFT_BYTES)];
        let encode = |text: &str| self.model.tokenizer.encode(text, AddSpecialTokens::No);
        if text.is_empty() && self.anchor.is_empty() {
            return encode(rest);
        }
        // SentencePiece puts a space before a text, but not after a line break.
        let after_break = encode(&format!("\n{rest}"))?;
        after_break.strip_prefix(&*encode("\n")?).map_or_else(|| encode(rest), |it| Ok(it.to_vec()))
    }

    /// Applies `logit_bias`, and OpenAI's penalties for the tokens that the completion has.
    fn apply_penalties(&self, logits: &mut [f32], completion: &[u32]) {
        for (token, bias) in &self.input.logit_bias {
            logits[*token as usize] += bias;
        }
        let frequency = self.sampling.frequency_penalty.unwrap_or_default();
        let presence = self.sampling.presence_penalty.unwrap_or_default();
        if frequency == 0.0 && presence == 0.0 {
            return;
        }
        let mut tokens = completion.to_vec();
        tokens.sort_unstable();
        for same in tokens.chunk_by(|a, b| a == b) {
            logits[same[0] as usize] -= presence + frequency * same.len() as f32;
        }
    }

    /// Returns the log probabilities of a token and of the `top` most likely, in OpenAI's format.
    fn logprobs(&self, logits: &[f32], token: u32, top: usize) -> Value {
        let offset = log_softmax(logits, token) - logits[token as usize];
        let entry = |token: u32| {
            let bytes = self.model.token_bytes(token);
            let logprob = (logits[token as usize] + offset).min(0.0);
            json!({ "token": String::from_utf8_lossy(&bytes), "logprob": logprob, "bytes": bytes })
        };
        let mut own = entry(token);
        own["top_logprobs"] = sampler::top_k(logits, top).into_iter().map(entry).collect();
        own
    }
}

fn find_first(sequences: &[&str], text: &str) -> Option<usize> {
    sequences.iter().filter_map(|sequence| text.find(sequence)).min()
}

/// Returns the length of the text before the first of `sequences`, or before a suffix that may
/// become one.
fn length_before(sequences: &[&str], text: &str) -> usize {
    let prefixes = sequences.iter().flat_map(|it| it.char_indices().map(|(end, _)| &it[..end]));
    let suffix = prefixes.filter(|prefix| text.ends_with(prefix)).map(str::len).max();
    let end = text.len() - suffix.unwrap_or_default();
    find_first(sequences, text).map_or(end, |at| at.min(end))
}
