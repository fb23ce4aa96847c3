//! The files of a text-generation model, loaded.

use std::path::Path;

use hf_model::assets;
use hf_model::config::Config;
use hf_model::tokenizer::{self, AddSpecialTokens, Tokenizer};
use runtime::Failure;
use serde_json::{Value, json};

use crate::chat::{ChatTemplate, special_token};
use crate::decoder::{Decoder, DecoderState, t5};
use crate::generation_config::GenerationConfig;
use crate::grammar::Vocabulary;
use crate::prompt::{Prompt, TemplateOptions};
use crate::weights::Weights;

use super::sequence::Sequence;

#[derive(Debug)]
pub struct LanguageModel {
    /// The encoder of an encoder-decoder model.
    pub encoder: Option<t5::T5Encoder>,
    pub decoder: Decoder,
    pub tokenizer: Tokenizer,
    pub vocabulary: Option<Vocabulary>,
    pub chat: Option<ChatTemplate>,
    pub config: GenerationConfig,
}

impl LanguageModel {
    pub fn load(assets: &Path, config: &Config) -> Result<Self, Failure> {
        let tokenizer = Tokenizer::load(assets)?;
        let vocabulary = Vocabulary::parse(&assets::json(assets, "tokenizer"));
        let tokenizer_config = assets::json(assets, "tokenizer_config");
        let eos_name = special_token(&tokenizer_config, "eos_token");
        let eos_token = eos_name.and_then(|name| tokenizer.token_to_id(name));
        let generation = GenerationConfig::load(assets, eos_token)?;
        let (encoder, decoder) = match config.text("model_type") {
            "t5" | "mt5" => {
                let (encoder, decoder) = t5::load(&Weights::open(assets)?, config)?;
                (Some(encoder), decoder)
            }
            _ => (None, Decoder::load(assets, config)?),
        };
        let chat = ChatTemplate::load(assets)?;
        Ok(Self { encoder, decoder, tokenizer, vocabulary, chat, config: generation })
    }

    /// Returns the tokens of a prompt, which fit the context.
    pub fn encode(
        &self,
        prompt: &Prompt,
        system: Option<&str>,
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<Vec<u32>, Failure> {
        let (text, special) = match (&self.chat, prompt, system) {
            (_, Prompt::Raw(text), None) | (None, Prompt::Text(text), None) => {
                (text.clone(), AddSpecialTokens::Yes)
            }
            // T5 is trained with a task prefix before each input.
            (None, Prompt::Text(text), Some(task)) if self.encoder.is_some() => {
                (format!("{task} {text}"), AddSpecialTokens::Yes)
            }
            (Some(chat), Prompt::Text(text), _) => {
                let messages = [json!({ "role": "user", "content": text })];
                (
                    chat.prompt(&with_system(&messages, system), tools, options)?,
                    AddSpecialTokens::No,
                )
            }
            (Some(chat), Prompt::Messages(messages), _) => {
                (chat.prompt(&with_system(messages, system), tools, options)?, AddSpecialTokens::No)
            }
            (_, Prompt::Raw(_), Some(_)) => {
                return Err(Failure::usage("`raw_prompt` has no system prompt; remove `system`"));
            }
            (None, ..) => {
                return Err(Failure::usage(
                    "this model has no chat template, so `messages` and `system` are not \
                     supported; send a plain prompt, or use an `Instruct` or `Chat` model",
                ));
            }
        };
        let tokens = self.tokenizer.encode(&text, special)?;
        let (length, max) = (tokens.len(), self.decoder.context_length - 1);
        if length == 0 {
            return Err(Failure::input("the prompt is empty; send at least one character"));
        }
        if length > max {
            // The node's HTTP routes recognize the start of this message.
            return Err(Failure::Input(format!(
                "the prompt has {length} tokens, but this model accepts 1 to {max}; shorten it"
            )));
        }
        tokenizer::check_ids(&tokens, self.decoder.vocab_size())?;
        Ok(tokens)
    }

    /// Starts the sequence of a prompt's completions.
    pub fn start(&self, prompt: Vec<u32>) -> Result<Sequence<'_>, Failure> {
        let Some(encoder) = &self.encoder else {
            return Ok(Sequence::new(&self.decoder, DecoderState::default(), prompt));
        };
        let start = vec![self.config.decoder_start_token.unwrap_or(encoder.decoder_start_token)];
        tokenizer::check_ids(&start, self.decoder.vocab_size())?;
        Ok(Sequence::new(&self.decoder, encoder.encode(&prompt, &self.decoder), start))
    }

    /// Returns the bytes of a token, which may be a part of a character.
    pub fn token_bytes(&self, token: u32) -> Vec<u8> {
        let name = || self.tokenizer.id_to_token(token).unwrap_or_default().replace('▁', " ");
        self.vocabulary.as_ref().map_or_else(|| name().into_bytes(), |all| all.bytes(token))
    }
}

/// Puts a system prompt before a conversation that has none.
fn with_system(messages: &[Value], system: Option<&str>) -> Vec<Value> {
    let system = system.filter(|_| messages.first().is_none_or(|first| first["role"] != "system"));
    let system = system.map(|text| json!({ "role": "system", "content": text }));
    system.into_iter().chain(messages.iter().cloned()).collect()
}
