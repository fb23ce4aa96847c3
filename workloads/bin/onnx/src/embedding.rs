//! Sentence embeddings, by the sentence-transformers pipeline of [`hf_model::embedding`].

use std::path::Path;

use hf_model::embedding::{Embedder, EmbedderOptions, OUTPUT_NAME};
use runtime::Failure;
use tract_onnx::prelude::*;

use crate::dtype::{self, NamedTensor};
use crate::options::{TextOptions, TextOutput};
use crate::text_input::EncodedText;

/// Loads the model's pipeline, with the overrides of the `text` options.
pub fn load(assets: &Path, text: &TextOptions) -> Result<Embedder, Failure> {
    let pooling = match text.output {
        TextOutput::Embedding(pooling) => pooling,
        TextOutput::HiddenStates => None,
    };
    let options = EmbedderOptions { pooling, skip_normalize: text.raw, fused_normalize: None };
    Embedder::load(assets, options).map_err(|failure| {
        Failure::Usage(format!("{failure}; `text tokens` returns the hidden states of the tokens"))
    })
}

/// Replaces the outputs with the text's embedding, if they have one or have hidden states.
pub fn pool(
    outputs: Vec<NamedTensor>,
    text: &EncodedText,
    embedder: &Result<Embedder, Failure>,
) -> Result<Vec<NamedTensor>, Failure> {
    if let Some(embedding) = outputs.iter().find(|(name, _)| name == OUTPUT_NAME) {
        return Ok(vec![embedding.clone()]);
    }
    let is_hidden_states = |(name, tensor): &&NamedTensor| {
        name != "logits"
            && matches!(tensor.shape(), [1, length, _] if *length >= text.spans.len())
            && tensor.datum_type().is_float()
    };
    let Some((_, hidden)) = outputs.iter().find(is_hidden_states) else { return Ok(outputs) };
    let embedder = embedder.as_ref().map_err(Failure::clone)?;
    let failed = |error: TractError| Failure::Input(error.to_string());
    let hidden = hidden.cast_to::<f32>().map_err(failed)?;
    let rows = dtype::elements::<f32>(&hidden).chunks_exact(hidden.shape()[2].max(1));
    let embedding =
        embedder.embed(&rows.take(text.spans.len()).collect::<Vec<_>>(), text.prompt)?;
    let embedding = Tensor::from_shape(&[1, embedding.len()], &embedding).map_err(failed)?;
    Ok(vec![(OUTPUT_NAME.to_string(), embedding)])
}
