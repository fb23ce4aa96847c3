//! Decoders that are trained for embeddings, such as Qwen3-Embedding. The embedding is the hidden
//! state of the last token, which the host computes.

use std::path::Path;

use hf_model::tokenizer::{AddSpecialTokens, check_ids};
use runtime::Failure;

use crate::gguf::{Gguf, Metadata};
use crate::gguf_tokenizer::{GgufTokenizer, TokenizerFiles};
use crate::graph::HostDecoder;
use crate::llama;
use crate::options::Options;

use super::{embedding, single_text};

#[derive(Debug)]
pub struct LastTokenEmbedder {
    decoder: HostDecoder,
    tokenizer: GgufTokenizer,
    /// The token that ends each text.
    eos_token: Option<u32>,
}

impl LastTokenEmbedder {
    pub const ARCHITECTURE: &str = "qwen3";

    pub fn load(assets: &Path, mut file: Gguf) -> Result<Self, Failure> {
        const EOS: &str = "tokenizer.ggml.eos_token_id";
        let metadata = &mut file.metadata;
        let eos_token = match metadata.take("tokenizer.ggml.add_eos_token")? {
            Some(true) => Some(metadata.take(EOS)?.ok_or_else(|| Metadata::missing(EOS))?),
            _ => None,
        };
        let decoder = llama::load_gguf(assets, &mut file)?;
        let tokenizer = TokenizerFiles::load(&mut file)?.tokenizer;
        file.check_all_used()?;
        Ok(Self { decoder, tokenizer, eos_token })
    }

    pub fn run(&self, slice: &[u8], options: &Options) -> Result<Vec<u8>, Failure> {
        let tokens = self.tokenize(&single_text(slice)?)?;
        Ok(embedding::output(&self.embed_tokens(&tokens)?, tokens.len(), options.format))
    }

    /// Returns the cells of each row of a table.
    pub fn cells(&self, rows: &[&[&str]]) -> Vec<Result<Vec<String>, Failure>> {
        rows.iter().map(|texts| self.embed(texts[0]).map(embedding::to_cells)).collect()
    }

    pub fn embedding_matrix(&self, rows: &[Option<Vec<&str>>]) -> Result<Vec<u8>, Failure> {
        let embeddings = rows.iter().flatten().map(|texts| self.embed(texts[0]));
        embedding::to_matrix(rows, embeddings, self.decoder.output_width)
    }

    fn embed(&self, text: &str) -> Result<Vec<f32>, Failure> {
        self.embed_tokens(&self.tokenize(text)?)
    }

    fn embed_tokens(&self, tokens: &[u32]) -> Result<Vec<f32>, Failure> {
        let mut hidden = self.decoder.logits(tokens, 1)?;
        embedding::normalize(&mut hidden);
        Ok(hidden)
    }

    /// Truncates a long text, and keeps its end token.
    fn tokenize(&self, text: &str) -> Result<Vec<u32>, Failure> {
        let mut tokens = self.tokenizer.encode(text, AddSpecialTokens::Yes);
        let ends = usize::from(self.eos_token.is_some());
        let length = tokens.len() + ends;
        let length_max = self.decoder.context_length;
        if length > length_max {
            eprintln!(
                "note: the text has {length} tokens, and is truncated to the model's {length_max}"
            );
            tokens.truncate(length_max - ends);
        }
        tokens.extend(self.eos_token);
        if tokens.is_empty() {
            return Err(Failure::input("the text has no tokens; send at least one character"));
        }
        check_ids(&tokens, self.decoder.vocab_size).map(|()| tokens)
    }
}
