//! Sentence embeddings, by the sentence-transformers pipeline of [`hf_model::embedding`].

use std::path::Path;

use hf_model::embedding::{self, Embedder, EmbedderOptions, NORM_MIN, Pooling};
use hf_model::{assets, npy};
use runtime::Failure;
use serde_json::{Value, json};

use crate::math::sum;
use crate::options::Format;

use super::{Pipeline, json_number};

#[derive(Debug)]
pub struct SentenceEncoder {
    embedder: Embedder,
    pub dimension: usize,
}

impl SentenceEncoder {
    /// Loads the pipeline of `modules.json`. A model without that file has one pooling mode and
    /// unit length.
    pub fn load(assets: &Path, dim: usize) -> Result<Self, Failure> {
        let mut pooling = None;
        if !assets::json(assets, "modules")?.is_array() {
            let modes = Pooling::modes(&assets::json(assets, "pooling")?)?;
            let by_priority = [Pooling::Mean, Pooling::Cls, Pooling::Max, Pooling::LastToken];
            pooling = by_priority.into_iter().find(|mode| modes.contains(mode));
        }
        Self::new(assets, pooling, dim)
    }

    /// `pooling` overrides the modes that the assets name.
    pub fn new(assets: &Path, pooling: Option<Pooling>, dim: usize) -> Result<Self, Failure> {
        let options =
            EmbedderOptions { pooling, fused_normalize: Some(normalize), skip_normalize: false };
        let embedder = Embedder::load(assets, options)?;
        Ok(Self { dimension: embedder.dimension(dim)?, embedder })
    }

    /// Returns the embedding for the hidden states of one text.
    pub fn embed(&self, pipeline: &Pipeline, hidden: &[f32]) -> Result<Vec<f32>, Failure> {
        let tokens: Vec<&[f32]> = hidden.chunks_exact(pipeline.bert.dim).collect();
        self.embedder.embed(&tokens, pipeline.preprocessor.prompt_tokens)
    }
}

pub fn normalize(embedding: &mut [f32]) {
    let norm = sum(embedding, |x| x * x).sqrt().max(NORM_MIN);
    embedding.iter_mut().for_each(|x| *x /= norm);
}

/// Formats the embedding of a text with this number of tokens.
pub fn output(embedding: &[f32], tokens: usize, format: Format) -> Vec<u8> {
    if format == Format::Npy { to_npy(embedding, 1) } else { to_json(embedding, tokens) }
}

pub fn to_cells(embedding: Vec<f32>) -> Vec<String> {
    vec![Value::Array(embedding.into_iter().map(json_number).collect()).to_string()]
}

/// Returns the embeddings of a table as one .npy file. A row without a text is filled with NaN.
pub fn to_matrix(
    rows: &[Option<Vec<&str>>],
    mut embeddings: impl Iterator<Item = Result<Vec<f32>, Failure>>,
    dimension: usize,
) -> Result<Vec<u8>, Failure> {
    let mut elements = Vec::with_capacity(rows.len() * dimension);
    for row in rows {
        match row.as_ref().and_then(|_| embeddings.next()) {
            Some(embedding) => elements.extend(embedding?),
            None => elements.extend(std::iter::repeat_n(f32::NAN, dimension)),
        }
    }
    Ok(to_npy(&elements, rows.len()))
}

/// Formats `count` embeddings as a .npy matrix, as the `onnx` workload does.
fn to_npy(elements: &[f32], count: usize) -> Vec<u8> {
    let mut file = npy::header("<f4", &format!("{count}, {}", elements.len() / count.max(1)));
    file.extend(elements.iter().flat_map(|element| element.to_le_bytes()));
    file
}

/// Formats an embedding as a KServe v2 response, as the `onnx` workload does.
fn to_json(embedding: &[f32], tokens: usize) -> Vec<u8> {
    let output = json!({
        "name": embedding::OUTPUT_NAME,
        "datatype": "FP32",
        "shape": [1, embedding.len()],
        "data": embedding.iter().copied().map(json_number).collect::<Vec<_>>(),
    });
    let response = json!({
        "model_name": "model", "parameters": { "tokens": tokens }, "outputs": [output],
    });
    format!("{response}\n").into_bytes()
}
