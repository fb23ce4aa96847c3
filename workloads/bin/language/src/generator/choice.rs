//! The decoding loop, which generates one completion.

use hf_model::tokenizer::AddSpecialTokens;
use runtime::Failure;
use serde_json::{Value, json};

use crate::grammar::Constraint;
use crate::marks::mark_of;
use crate::math::log_softmax;
use crate::options::SamplingOptions;
use crate::prompt::{Ending, GenerationInput, Prompt};
use crate::sampler::{self, Sampler};
use crate::tokenizer::Detokenizer;
use crate::tools::Tools;
use crate::turn::{Progress, Turn, TurnFormat, TurnState, TurnSyntax, length_before};

use super::completion::{Choice, Chunk, FinishReason};
use super::model::LanguageModel;
use super::sequence::Sequence;

/// Maximum length of a completion unless `tokens=` is given.
const DEFAULT_MAX_TOKENS: usize = 256;

/// Bytes of a draft that are tokenized at once: more than one batch of tokens.
const DRAFT_BYTES: usize = 512;

/// Receives the next chunk of a completion, and the number of tokens before it.
type EmitChunk<'a> = dyn FnMut(Chunk<'_>, usize) -> Result<(), Failure> + 'a;

/// The parts of an input that all its completions share.
pub struct Decoding<'a> {
    model: &'a LanguageModel,
    input: &'a GenerationInput,
    sampling: SamplingOptions,
    stop_sequences: Vec<&'a str>,
    format: TurnFormat<'a>,
    constraint: Option<Constraint>,
    /// Tokens that precede the completion when it is decoded. SentencePiece drops the space
    /// before the first word, which the continuation of a text needs.
    anchor: Vec<u32>,
}

/// The bytes of a completion that are already emitted.
#[derive(Default)]
struct Emitted {
    reasoning: usize,
    content: usize,
}

impl<'a> Decoding<'a> {
    /// Also returns the tokens of each prompt.
    pub fn new(
        model: &'a LanguageModel,
        input: &'a GenerationInput,
        system: Option<&str>,
    ) -> Result<(Self, Vec<Vec<u32>>), Failure> {
        let tools = Tools::of(input)?;
        if tools.is_some() && !model.syntax.has_calls() {
            return Err(Failure::input(
                "`tools` needs a model whose chat template has tool calls in a supported syntax, \
                 such as Qwen3",
            ));
        }
        let offered = if tools.is_some() { &input.tools[..] } else { &[] };
        let encode = |prompt| model.encode(prompt, system, offered, &input.template);
        let prompts: Vec<_> = input.prompts.iter().map(encode).collect::<Result<_, _>>()?;
        // Only raw prompts come in numbers, and they all have the same state.
        let start = prompts[0].state;
        let is_raw = matches!(input.prompts[..], [Prompt::Raw(_), ..]);
        let syntax = if is_raw && tools.is_none() { &TurnSyntax::PLAIN } else { &model.syntax };
        let format = TurnFormat { syntax, start, tools, schema: input.schema.as_ref() };
        let constraint = constraint(model, input, &format)?;
        let vocab_size = model.network.vocab_size();
        if let Some(token) = input.logit_bias.keys().find(|token| **token as usize >= vocab_size) {
            return Err(Failure::Input(format!(
                "invalid token {token} in `logit_bias`; this model has {vocab_size} tokens"
            )));
        }
        let is_continued =
            model.chat.is_none() || input.template.ending == Ending::Continued || is_raw;
        let anchor = if is_continued && !model.network.has_encoder() { "a" } else { "" };
        let anchor = model.tokenizer.encode(anchor, AddSpecialTokens::No)?;
        let stops = input.stop_sequences.iter().chain(&model.config.stop_strings);
        let (stop_sequences, sampling) =
            (stops.map(String::as_str).collect(), model.config.sampling(&input.sampling));
        let decoding = Self { model, input, sampling, stop_sequences, format, constraint, anchor };
        Ok((decoding, prompts.into_iter().map(|prompt| prompt.tokens).collect()))
    }

    /// Generates completion number `index` of a sequence, and streams its text to `emit`. `draft`
    /// is the expected result, which only saves time.
    pub fn generate(
        &self,
        sequence: &mut Sequence<'_>,
        index: usize,
        draft: &Choice,
        emit: &mut EmitChunk<'_>,
    ) -> Result<Choice, Failure> {
        sequence.restart();
        let (config, max_tokens) = (&self.model.config, self.max_tokens(sequence.tokens.len()));
        let sampler = Sampler::new(&self.sampling).for_choice(index);
        let mut constraint = self.constraint.clone();
        let mut decoded = Detokenizer::new(&self.model.tokenizer, &self.anchor)?;
        let mut emitted = Emitted::default();
        let mut logprobs = vec![];
        let mut state = self.format.start;
        let mut reasoning_tokens = 0;
        let mut stop = None;
        let reason = loop {
            let generated = sequence.completion().len();
            if constraint.as_ref().is_some_and(Constraint::is_complete) {
                break FinishReason::Stop;
            }
            if generated == max_tokens {
                let part = if state == TurnState::Reasoning { ", before the answer" } else { "" };
                eprintln!("note: the completion is cut at its limit of {max_tokens} tokens{part}");
                break FinishReason::Length;
            }
            let mut logits = sequence.logits(|| self.guess(draft, &decoded.text))?;
            let raw_logits = self.input.top_logprobs.map(|top| (logits.clone(), top));
            self.apply_penalties(&mut logits, sequence.completion());
            config.process(&mut logits, &sequence.tokens, generated, max_tokens);
            if let Some(constraint) = &mut constraint {
                constraint.mask(&mut logits, &config.eos_tokens)?;
            }
            let next = sampler.sample(&mut logits, &sequence.tokens);
            let control = self.model.vocabulary.as_ref().and_then(|it| it.control_name(next));
            stop = control.filter(|name| self.stop_sequences.contains(name));
            if stop.is_some() || config.eos_tokens.contains(&next) {
                break FinishReason::Stop;
            }
            constraint.as_mut().map(|constraint| constraint.push(next)).transpose()?;
            logprobs.extend(raw_logits.map(|(logits, top)| self.logprobs(&logits, next, top)));
            sequence.tokens.push(next);
            match control.and(mark_of(next)) {
                Some(mark) => decoded.push_mark(mark),
                None => decoded.push(next)?,
            }
            let mut turn = self.format.parse(&decoded.text, Progress::Open);
            if [state, turn.state].contains(&TurnState::Reasoning) {
                reasoning_tokens = generated + 1;
            }
            state = turn.state;
            if state == TurnState::Done || self.first_stop(&turn.content).is_some() {
                break FinishReason::Stop;
            }
            turn.content.truncate(length_before(&self.stop_sequences, &turn.content));
            emitted.advance(&turn, generated, emit)?;
        };
        let mut turn = self.format.parse(&decoded.text, Progress::Ended);
        if let Some((at, sequence)) = self.first_stop(&turn.content) {
            turn.content.truncate(at);
            turn.calls.clear();
            stop = Some(sequence);
        }
        emitted.advance(&turn, sequence.completion().len(), emit)?;
        let has_calls = reason == FinishReason::Stop && !turn.calls.is_empty();
        Ok(Choice {
            reasoning_content: turn.reasoning,
            text: turn.content,
            finish_reason: if has_calls { FinishReason::ToolCalls } else { reason },
            stop_sequence: self.input.stop_sequences.iter().find(|it| stop == Some(it)).cloned(),
            tool_calls: turn.calls,
            logprobs: self.input.top_logprobs.map(|_| logprobs),
            reasoning_tokens,
        })
    }

    /// Returns the first stop sequence in the content, and its position.
    fn first_stop(&self, content: &str) -> Option<(usize, &'a str)> {
        self.stop_sequences.iter().filter_map(|stop| Some((content.find(stop)?, *stop))).min()
    }

    fn max_tokens(&self, prompt_length: usize) -> usize {
        let own = self.model.config.max_tokens(prompt_length).unwrap_or(usize::MAX);
        let max_tokens = self.sampling.max_tokens.unwrap_or(own.min(DEFAULT_MAX_TOKENS));
        max_tokens.min(self.model.network.context_length() - prompt_length)
    }

    /// Returns the first tokens of `draft` after `text`.
    fn guess(&self, draft: &Choice, text: &str) -> Result<Vec<u32>, Failure> {
        if draft.text.is_empty()
            && draft.reasoning_content.is_empty()
            && draft.tool_calls.is_empty()
        {
            return Ok(vec![]);
        }
        let turn = self.format.parse(text, Progress::Ended);
        let blank = &text[text.trim_ascii_end().len()..];
        let Some(rest) = draft.after(&turn, blank).filter(|rest| !rest.is_empty()) else {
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

impl Emitted {
    /// Emits the new parts of a turn.
    fn advance(
        &mut self,
        turn: &Turn,
        token: usize,
        emit: &mut EmitChunk<'_>,
    ) -> Result<(), Failure> {
        if let Some(chunk) = turn.reasoning.get(self.reasoning..).filter(|it| !it.is_empty()) {
            self.reasoning += chunk.len();
            emit(Chunk::Reasoning(chunk), token)?;
        }
        if let Some(chunk) = turn.content.get(self.content..).filter(|it| !it.is_empty()) {
            self.content += chunk.len();
            emit(Chunk::Content(chunk), token)?;
        }
        Ok(())
    }
}

/// Compiles the grammar of a turn, if it has one.
fn constraint(
    model: &LanguageModel,
    input: &GenerationInput,
    format: &TurnFormat<'_>,
) -> Result<Option<Constraint>, Failure> {
    let Some(grammar) = format.grammar()? else { return Ok(None) };
    let field = if format.tools.is_some() { "tools" } else { "response_format" };
    let Some(vocabulary) = &model.vocabulary else {
        return Err(Failure::Input(format!(
            "`{field}` needs a tokenizer that can write each byte; use another model"
        )));
    };
    let mut constraint = vocabulary.constraint(grammar, field)?;
    // The schema applies to the whole message, of which the prompt has the start.
    if input.template.ending == Ending::Continued
        && format.start == TurnState::Content
        && format.schema.is_some()
        && !format.requires_call()
        && let Some(start) = input.prompts[0].last_message().and_then(|it| it["content"].as_str())
        && vocabulary.spell(start).into_iter().any(|token| constraint.push(token).is_err())
    {
        return Err(Failure::input(
            "`messages`: the last message, which the model continues, is not the start of JSON in \
             `response_format`; change it, or set `add_generation_prompt` for a new message",
        ));
    }
    Ok(Some(constraint))
}
