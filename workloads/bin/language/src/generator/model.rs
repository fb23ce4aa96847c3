//! The files of a text-generation model, loaded.

use std::path::Path;

use hf_model::assets;
use hf_model::config::Config;
use hf_model::tokenizer::{self, AddSpecialTokens, Tokenizer};
use runtime::Failure;
use serde_json::{Value, json};

use crate::chat::{ChatTemplate, special_token};
use crate::decoder::DecoderState;
use crate::generation_config::GenerationConfig;
use crate::gguf::Gguf;
use crate::gguf_tokenizer::TokenizerFiles;
use crate::grammar::Vocabulary;
use crate::llama;
use crate::prompt::{Prompt, TemplateOptions};
use crate::tokenizer::TextTokenizer;

use super::network::Network;
use super::sequence::Sequence;

#[derive(Debug)]
pub struct LanguageModel {
    pub network: Network,
    pub tokenizer: TextTokenizer,
    pub vocabulary: Option<Vocabulary>,
    pub chat: Option<ChatTemplate>,
    pub config: GenerationConfig,
}

impl LanguageModel {
    pub fn load(assets: &Path, config: &Config) -> Result<Self, Failure> {
        let tokenizer = Tokenizer::load(assets)?;
        // Its regular expressions are compiled at their first use, which belongs in the snapshot.
        let _ = tokenizer.encode("It's 9 o'clock.\n", AddSpecialTokens::No);
        let vocabulary = Vocabulary::parse(&assets::json(assets, "tokenizer"));
        let tokenizer_config = assets::json(assets, "tokenizer_config");
        let eos_name = special_token(&tokenizer_config, "eos_token");
        let eos_token = eos_name.and_then(|name| tokenizer.token_to_id(name));
        let generation = GenerationConfig::load(assets, eos_token)?;
        let (network, chat) = (Network::load(assets, config)?, ChatTemplate::load(assets)?);
        let tokenizer = TextTokenizer::Json(tokenizer.into());
        Ok(Self { network, tokenizer, vocabulary, chat, config: generation })
    }

    /// An asset `tokenizer.json` replaces the tokenizer in the file.
    pub fn of_gguf(assets: &Path, mut file: Gguf) -> Result<Self, Failure> {
        let network = Network::Host(llama::load_gguf(assets, &mut file)?);
        let TokenizerFiles { tokenizer, tokenizer_config, generation_config } =
            TokenizerFiles::load(&mut file)?;
        file.check_all_used()?;
        let (vocabulary, tokenizer) = match assets::find(assets, "tokenizer", &["json"]) {
            Some(_) => (
                Vocabulary::parse(&assets::json(assets, "tokenizer")),
                TextTokenizer::Json(Tokenizer::load(assets)?.into()),
            ),
            None => (Some(Vocabulary::of_gguf(&tokenizer)), TextTokenizer::Gguf(tokenizer.into())),
        };
        let chat = ChatTemplate::of_config(&tokenizer_config)?;
        let config = GenerationConfig::new(generation_config, vec![])?;
        Ok(Self { network, tokenizer, vocabulary, chat, config })
    }

    /// Returns the tokens of a prompt, which fit the context.
    pub fn encode(
        &self,
        prompt: &Prompt,
        system: Option<&str>,
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<Vec<u32>, Failure> {
        let encode_chat = |chat: &ChatTemplate, messages: &[Value]| {
            self.tokenizer.encode_chat(&chat.prompt(
                &with_system(messages, system),
                tools,
                options,
            )?)
        };
        let tokens = match (&self.chat, prompt, system) {
            (_, Prompt::Raw(text), None) | (None, Prompt::Text(text), None) => {
                self.tokenizer.encode(text, AddSpecialTokens::Yes)?
            }
            // T5 is trained with a task prefix before each input.
            (None, Prompt::Text(text), Some(task)) if self.network.has_encoder() => {
                self.tokenizer.encode(&format!("{task} {text}"), AddSpecialTokens::Yes)?
            }
            (Some(chat), Prompt::Text(text), _) => {
                encode_chat(chat, &[json!({ "role": "user", "content": text })])?
            }
            (Some(chat), Prompt::Messages(messages), _) => encode_chat(chat, messages)?,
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
        let (length, max) = (tokens.len(), self.network.context_length() - 1);
        if length == 0 {
            return Err(Failure::input("the prompt is empty; send at least one character"));
        }
        if length > max {
            // The node's HTTP routes recognize the start of this message.
            return Err(Failure::Input(format!(
                "the prompt has {length} tokens, but this model accepts 1 to {max}; shorten it"
            )));
        }
        tokenizer::check_ids(&tokens, self.network.vocab_size())?;
        Ok(tokens)
    }

    /// Starts the sequence of a prompt's completions.
    pub fn start(&self, prompt: Vec<u32>) -> Result<Sequence<'_>, Failure> {
        let Network::Guest(decoder, Some(encoder)) = &self.network else {
            return Ok(Sequence::new(&self.network, DecoderState::default(), prompt));
        };
        let start = vec![self.config.decoder_start_token.unwrap_or(encoder.decoder_start_token)];
        tokenizer::check_ids(&start, self.network.vocab_size())?;
        Ok(Sequence::new(&self.network, encoder.encode(&prompt, decoder), start))
    }

    /// Returns the bytes of a token, which may be a part of a character.
    pub fn token_bytes(&self, token: u32) -> Vec<u8> {
        match (&self.vocabulary, &self.tokenizer) {
            (Some(vocabulary), _) => vocabulary.bytes(token),
            (None, TextTokenizer::Json(tokenizer)) => {
                tokenizer.id_to_token(token).unwrap_or_default().replace('▁', " ").into_bytes()
            }
            (None, TextTokenizer::Gguf(tokenizer)) => tokenizer.decode(&[token]).into_bytes(),
        }
    }
}

/// Puts a system prompt before a conversation that has none.
fn with_system(messages: &[Value], system: Option<&str>) -> Vec<Value> {
    let system = system.filter(|_| messages.first().is_none_or(|first| first["role"] != "system"));
    let system = system.map(|text| json!({ "role": "system", "content": text }));
    system.into_iter().chain(messages.iter().cloned()).collect()
}
