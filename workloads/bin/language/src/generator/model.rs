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
use crate::prompt::{Ending, Prompt, TemplateOptions};
use crate::tokenizer::TextTokenizer;
use crate::turn::{Probe, TurnState, TurnSyntax};

use super::network::Network;
use super::sequence::Sequence;

/// The last tokens that the repetition penalty of llama.cpp sees by default.
const GGUF_REPETITION_WINDOW: i64 = 64;

/// The tokens of a prompt, and the state in which they leave the assistant's turn.
pub struct EncodedPrompt {
    pub tokens: Vec<u32>,
    pub state: TurnState,
}

#[derive(Debug)]
pub struct LanguageModel {
    pub network: Network,
    pub tokenizer: TextTokenizer,
    pub vocabulary: Option<Vocabulary>,
    pub chat: Option<ChatTemplate>,
    pub syntax: TurnSyntax,
    pub config: GenerationConfig,
}

impl LanguageModel {
    pub fn load(assets: &Path, config: &Config) -> Result<Self, Failure> {
        let tokenizer = Tokenizer::load(assets)?;
        // Its regular expressions are compiled at their first use, which belongs in the snapshot.
        let _ = tokenizer.encode("It's 9 o'clock.\n", AddSpecialTokens::No);
        let vocabulary = Vocabulary::parse(&assets::json(assets, "tokenizer")?);
        let tokenizer_config = assets::json(assets, "tokenizer_config")?;
        let eos_name = special_token(&tokenizer_config, "eos_token");
        let eos_token = eos_name.and_then(|name| tokenizer.token_to_id(name));
        let generation = GenerationConfig::load(assets, eos_token)?;
        let (network, chat) = (Network::load(assets, config)?, ChatTemplate::load(assets)?);
        let tokenizer = TextTokenizer::Json(tokenizer.into());
        Ok(Self::new(network, tokenizer, vocabulary, chat, generation))
    }

    /// The assets `tokenizer.json` and `chat_template.jinja` replace those parts of the file.
    pub fn of_gguf(assets: &Path, mut file: Gguf) -> Result<Self, Failure> {
        let network = Network::Host(llama::load_gguf(assets, &mut file)?.into());
        let TokenizerFiles { tokenizer, tokenizer_config, generation_config } =
            TokenizerFiles::load(&mut file)?;
        let window = file.metadata.take("general.sampling.penalty_last_n")?;
        file.check_all_used()?;
        let (vocabulary, tokenizer) = match assets::find(assets, "tokenizer", &["json"]) {
            Some(_) => (
                Vocabulary::parse(&assets::json(assets, "tokenizer")?),
                TextTokenizer::Json(Tokenizer::load(assets)?.into()),
            ),
            None => (Some(Vocabulary::of_gguf(&tokenizer)), TextTokenizer::Gguf(tokenizer.into())),
        };
        let chat = ChatTemplate::of_config(assets, &tokenizer_config)?;
        let mut config = GenerationConfig::new(generation_config, vec![])?;
        // A negative window is the whole context.
        if let Ok(tokens) = usize::try_from(window.unwrap_or(GGUF_REPETITION_WINDOW)) {
            config.limit_repetition_window(tokens);
        }
        Ok(Self::new(network, tokenizer, vocabulary, chat, config))
    }

    fn new(
        network: Network,
        tokenizer: TextTokenizer,
        vocabulary: Option<Vocabulary>,
        chat: Option<ChatTemplate>,
        config: GenerationConfig,
    ) -> Self {
        let syntax = chat.as_ref().map_or(TurnSyntax::PLAIN, |chat| {
            let vocabulary = vocabulary.as_ref();
            let eos_tokens = &config.eos_tokens;
            TurnSyntax::of(&Probe { chat, tokenizer: &tokenizer, vocabulary, eos_tokens })
        });
        Self { network, tokenizer, vocabulary, chat, syntax, config }
    }

    /// Returns the tokens of a prompt, which fit the context.
    pub fn encode(
        &self,
        prompt: &Prompt,
        system: Option<&str>,
        tools: &[Value],
        options: &TemplateOptions,
    ) -> Result<EncodedPrompt, Failure> {
        let mut state = TurnState::Content;
        let mut encode_chat = |chat: &ChatTemplate, messages: &[Value]| {
            self.check_effort(chat, options)?;
            let text = chat.prompt(&with_system(messages, system), tools, options)?;
            let continued = messages.last().filter(|_| options.ending == Ending::Continued);
            state = self.syntax.state_after(&text, continued.and_then(|it| it["content"].as_str()));
            self.tokenizer.encode_chat(&text)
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
        Ok(EncodedPrompt { tokens, state })
    }

    fn check_effort(&self, chat: &ChatTemplate, options: &TemplateOptions) -> Result<(), Failure> {
        let has_variable = chat.mentions("enable_thinking") || chat.mentions("reasoning_effort");
        let is_demanded = !options.is_effort_a_hint
            && options.reasoning_effort.as_ref().is_some_and(|effort| effort != "none");
        if is_demanded && !has_variable && !self.syntax.has_reasoning() {
            return Err(Failure::input(
                "`reasoning_effort` needs a reasoning model, and this is none; remove it",
            ));
        }
        Ok(())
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
