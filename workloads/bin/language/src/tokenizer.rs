//! The tokenizer of a text-generation model, and the decoding of a growing completion.

use hf_model::tokenizer::{AddSpecialTokens, Tokenizer};
use runtime::Failure;

use crate::gguf_tokenizer::GgufTokenizer;
use crate::marks::is_mark;

#[derive(Debug)]
pub enum TextTokenizer {
    Json(Box<Tokenizer>),
    Gguf(Box<GgufTokenizer>),
}

/// Decodes a completion token by token. The text of a token can depend on the one before it, and a
/// character can have several tokens.
pub struct Detokenizer<'a> {
    tokenizer: &'a TextTokenizer,
    /// The `context` tokens that ended the settled text, and then those after them.
    tokens: Vec<u32>,
    context: usize,
    context_text: String,
    /// The bytes of `text` that later tokens cannot change.
    settled: usize,
    /// The completion, up to its last complete character.
    pub text: String,
}

impl TextTokenizer {
    pub fn encode(&self, text: &str, special: AddSpecialTokens) -> Result<Vec<u32>, Failure> {
        match self {
            Self::Json(tokenizer) => tokenizer.encode(text, special),
            Self::Gguf(tokenizer) => Ok(tokenizer.encode(text, special)),
        }
    }

    /// Encodes the text of a chat template. Transformers leaves the BOS token to the template, and
    /// llama.cpp does not.
    pub fn encode_chat(&self, text: &str) -> Result<Vec<u32>, Failure> {
        match self {
            Self::Json(_) => self.encode(text, AddSpecialTokens::No),
            Self::Gguf(_) => self.encode(text, AddSpecialTokens::Yes),
        }
    }

    /// Decodes tokens, and skips the special ones.
    pub fn decode(&self, tokens: &[u32]) -> Result<String, Failure> {
        match self {
            Self::Json(tokenizer) => tokenizer.decode(tokens),
            Self::Gguf(tokenizer) => Ok(tokenizer.decode(tokens)),
        }
    }
}

impl<'a> Detokenizer<'a> {
    /// Starts a text that follows the tokens `context`.
    pub fn new(tokenizer: &'a TextTokenizer, context: &[u32]) -> Result<Self, Failure> {
        let (tokens, context_text) = (context.to_vec(), tokenizer.decode(context)?);
        Ok(Self {
            tokenizer,
            context: tokens.len(),
            tokens,
            context_text,
            settled: 0,
            text: String::new(),
        })
    }

    /// Appends the mark of a control token, and drops an incomplete character before it.
    pub fn push_mark(&mut self, mark: char) {
        self.tokens.truncate(self.context);
        self.text.push(mark);
        self.settled = self.text.len();
    }

    pub fn push(&mut self, token: u32) -> Result<(), Failure> {
        self.tokens.push(token);
        let decoded = self.tokenizer.decode(&self.tokens)?;
        let new = match decoded.strip_prefix(&self.context_text) {
            Some(new) => new.to_string(),
            // An invalid byte makes `tokenizer.json` replace the byte tokens before it too.
            None => self.tokenizer.decode(&self.tokens[self.context..])?,
        };
        let complete = new.trim_end_matches(char::REPLACEMENT_CHARACTER);
        self.text.truncate(self.settled);
        // Only a control token becomes a mark.
        self.text.push_str(&complete.replace(is_mark, "\u{FFFD}"));
        if !new.is_empty() && complete == new {
            self.tokens.drain(..self.context);
            self.context_text = self.tokenizer.decode(&self.tokens)?;
            (self.context, self.settled) = (self.tokens.len(), self.text.len());
        }
        Ok(())
    }
}
