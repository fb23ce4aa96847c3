//! Embedding models in GGUF.

use std::path::Path;

use hf_model::embedding::{Pooling, TextPreprocessor};
use runtime::Failure;

use crate::bert::from_gguf;
use crate::gguf::Gguf;

use super::embedding::SentenceEncoder;
use super::last_token::LastTokenEmbedder;
use super::{Head, Pipeline, window_options};

const ARCHITECTURE: &str = "bert";

/// The value of `pooling_type` for a classifier.
const RANK: u32 = 4;

impl Pipeline {
    /// Returns whether a file has an encoder, or a decoder that is trained for embeddings.
    pub fn is_in(file: &Gguf) -> bool {
        file.architecture.contains(ARCHITECTURE) || file.metadata.contains(&pooling_key(file))
    }

    pub fn of_gguf(assets: &Path, mut file: Gguf) -> Result<Self, Failure> {
        if file.architecture != ARCHITECTURE {
            return Err(Failure::Input(format!(
                "embedding models of the architecture `{:.64}` are not supported in GGUF; \
                 supported: {ARCHITECTURE}, {}; use the model's export to ONNX",
                file.architecture,
                LastTokenEmbedder::ARCHITECTURE,
            )));
        }
        let key = pooling_key(&file);
        let pooling = file.metadata.take_if(&key, |pooling: &u32| *pooling <= RANK)?;
        if pooling == Some(RANK) || file.tensors.0.keys().any(|name| name.starts_with("cls.")) {
            return Err(Failure::input(
                "rerankers and other classifiers are not supported in GGUF; use the original model",
            ));
        }
        // The default is that of a model in safetensors.
        let pooling = match pooling {
            Some(2) => Pooling::Cls,
            Some(3) => Pooling::LastToken,
            _ => Pooling::Mean,
        };
        let (bert, tokenizer) = from_gguf::load(assets, &mut file)?;
        file.check_all_used()?;
        Ok(Self {
            windows: window_options(&tokenizer, bert.context_length, 0)?,
            head: Head::FeatureExtraction(SentenceEncoder::new(assets, Some(pooling), bert.dim)?),
            preprocessor: TextPreprocessor::default(),
            bert,
            tokenizer,
        })
    }
}

fn pooling_key(file: &Gguf) -> String {
    format!("{}.pooling_type", file.architecture)
}
