//! Text generation: generates the completions of an input, or verifies given ones.

mod network;
mod sequence;
mod model;
mod completion;
mod choice;
mod verify;

use std::path::Path;

use hf_model::tokenizer::{self, AddSpecialTokens};
use runtime::Failure;
use serde_json::json;

use crate::decoder::DecoderState;
use crate::json_stream::JsonStream;
use crate::math::log_softmax;
use crate::options::{Format, Options};
use crate::prompt::GenerationInput;

use choice::Decoding;
use completion::{Choice, Chunk, TextStream};
pub use model::LanguageModel;
#[cfg(test)]
pub use network::Network;
use sequence::LOGITS_BATCH;
use verify::{Comparison, Emit, report};

/// The asset with the output of another run, for `check`.
const OUTPUT_ASSET: &str = "answer";

#[derive(Debug)]
pub struct Generator {
    model: LanguageModel,
    /// The output of another run, to be verified.
    given_output: Option<Vec<u8>>,
}

impl Generator {
    pub fn new(model: LanguageModel, assets: &Path) -> Self {
        Self { model, given_output: std::fs::read(assets.join(OUTPUT_ASSET)).ok() }
    }

    /// Generates or verifies the output for the slice, and streams the result to `emit`.
    pub fn run(
        &self,
        slice: &[u8],
        options: &Options,
        mut emit: impl FnMut(&str) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        if options.perplexity {
            return emit(&self.perplexity(&hf_model::text::decode(slice)?, options.format)?);
        }
        let input = GenerationInput::parse(slice, &options.sampling)?;
        let system = options.system.as_deref();
        self.model.config.note_strategy(&input.sampling);
        if !options.check {
            let mut emit = |chunk: &str, _| if chunk.is_empty() { Ok(()) } else { emit(chunk) };
            return self.write(&input, system, options.format, &[], &mut emit);
        }
        let (comparison, report_format) = match (&self.given_output, &input.answer) {
            (Some(output), _) => (Comparison::of_output(output, options.format), Format::Json),
            (None, Some(answer)) => (Comparison::of_text(answer), options.format),
            (None, None) => {
                return Err(Failure::input(
                    "`check` needs an `answer` to verify; send {\"question\": \"...\", \
                     \"answer\": \"...\"}, or `messages` in place of `question`",
                ));
            }
        };
        let difference = comparison.run(&self.model.tokenizer, |format, drafts, emit| {
            self.write(&input, system, format, drafts, emit)
        })?;
        emit(&report(difference, report_format))
    }

    /// Returns the content of a prompt's completion.
    pub fn complete(&self, text: &str, options: &Options) -> Result<String, Failure> {
        let input = GenerationInput::of_text(text.to_string(), &options.sampling);
        let (decoding, mut prompts) =
            Decoding::new(&self.model, &input, options.system.as_deref())?;
        let mut sequence = self.model.start(prompts.remove(0))?;
        Ok(decoding.generate(&mut sequence, 0, &Choice::default(), &mut |_, _| Ok(()))?.text)
    }

    /// Generates all completions, and streams the output to `emit`. In JSON, the output has the
    /// fields of the first completion, the token counts, and the others in `more_choices`.
    fn write(
        &self,
        input: &GenerationInput,
        system: Option<&str>,
        format: Format,
        drafts: &[Choice],
        emit: &mut Emit<'_>,
    ) -> Result<(), Failure> {
        if let Some(field) = input.field_that_needs_json().filter(|_| format == Format::Text) {
            return Err(Failure::Usage(format!("`{field}` needs `output=json`; add that option")));
        }
        let (decoding, prompts) = Decoding::new(&self.model, input, system)?;
        let prompt_tokens: usize = prompts.iter().map(Vec::len).sum();
        let (mut json, mut choices, mut tokens) = (JsonStream::default(), vec![], 0);
        let mut text = TextStream::default();
        let mut reasoning_tokens = 0;
        for prompt in prompts {
            let mut sequence = self.model.start(prompt)?;
            for index in 0..input.choices {
                let (no_draft, is_first) = (Choice::default(), choices.is_empty());
                let draft = drafts.get(choices.len()).unwrap_or(&no_draft);
                let mut emit = |chunk: Chunk<'_>, token| match (format, chunk) {
                    // An output with a schema is only JSON.
                    (Format::Text, Chunk::Reasoning(_)) if input.schema.is_some() => Ok(()),
                    (Format::Text, chunk) => emit(&text.push(chunk), token),
                    _ if !is_first => Ok(()),
                    (_, Chunk::Reasoning(chunk)) => emit(&json.push_reasoning(chunk), token),
                    (_, Chunk::Content(chunk)) => emit(&json.push(chunk), token),
                };
                let choice = decoding.generate(&mut sequence, index, draft, &mut emit)?;
                reasoning_tokens += choice.reasoning_tokens;
                choices.push(json!(choice));
                tokens += sequence.completion().len();
            }
        }
        if format == Format::Text {
            return emit("", tokens);
        }
        let mut fields = json!({ "prompt_tokens": prompt_tokens, "completion_tokens": tokens });
        if reasoning_tokens > 0 {
            fields["reasoning_tokens"] = reasoning_tokens.into();
        }
        let first = choices.remove(0);
        let rest = first.as_object().into_iter().flatten();
        for (name, value) in rest.filter(|it| !JsonStream::FIELDS.contains(&it.0.as_str())) {
            fields[name] = value.clone();
        }
        if !choices.is_empty() {
            fields["more_choices"] = choices.into();
        }
        emit(&json.finish(&fields), tokens)
    }

    /// Formats the perplexity of a text, truncated to the context length.
    fn perplexity(&self, text: &str, format: Format) -> Result<String, Failure> {
        let LanguageModel { network, tokenizer, .. } = &self.model;
        if network.has_encoder() {
            return Err(Failure::usage(
                "`perplexity` needs a decoder-only model, and this is an encoder-decoder model",
            ));
        }
        let mut tokens = tokenizer.encode(text, AddSpecialTokens::Yes)?;
        tokens.truncate(network.context_length());
        tokenizer::check_ids(&tokens, network.vocab_size())?;
        let Some(next) = tokens.get(1..).filter(|next| !next.is_empty()) else {
            return Err(Failure::input(
                "`perplexity` needs at least two tokens; send a longer text",
            ));
        };
        let (mut state, mut loss, mut end) = (DecoderState::default(), 0.0, 0);
        for next in next.chunks(LOGITS_BATCH) {
            end += next.len();
            let logits = network.logits(&tokens[..end], next.len(), &mut state)?;
            for (logits, next) in logits.chunks_exact(network.vocab_size()).zip(next) {
                loss -= f64::from(log_softmax(logits, *next));
            }
        }
        let perplexity = libm::exp(loss / next.len() as f64);
        Ok(match format {
            Format::Json => {
                format!("{}\n", json!({ "perplexity": perplexity, "tokens": tokens.len() }))
            }
            _ => format!("{perplexity:.3}\n"),
        })
    }
}
