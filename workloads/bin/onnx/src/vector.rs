//! The vector of a text, from those of its tokens, as sentence-transformers makes it.

use std::path::Path;

use serde_json::Value;
use tract_onnx::prelude::*;

use crate::dense::Dense;
use crate::failure::Failure;
use crate::model::settings;
use crate::number;
use crate::request::{self, Pooling};
use crate::text::TextTokens;

/// The name of the vector in an answer, and in models that make it themselves.
pub const NAME: &str = "sentence_embedding";

/// Shorter vectors keep their direction but not their length 1, as in PyTorch.
const LENGTH_MIN: f32 = 1e-12;

/// Names of the ways: in each `1_Pooling/config.json` since version 5.4 of sentence-transformers,
/// and the keys of earlier ones, in the order in which their vectors are joined.
const POOLINGS: [(&str, &str, Pooling); 6] = [
    ("cls", "pooling_mode_cls_token", Pooling::First),
    ("max", "pooling_mode_max_tokens", Pooling::Max),
    ("mean", "pooling_mode_mean_tokens", Pooling::Mean),
    ("mean_sqrt_len_tokens", "pooling_mode_mean_sqrt_len_tokens", Pooling::MeanOfRoot),
    ("weightedmean", "pooling_mode_weightedmean_tokens", Pooling::Weighted),
    ("lasttoken", "pooling_mode_lasttoken", Pooling::Last),
];

/// How the vectors of tokens become that of a text.
#[derive(Debug)]
pub struct Embedder {
    /// Their vectors are joined.
    poolings: Vec<Pooling>,
    /// Whether the tokens of the prompt count, too.
    has_prompt: bool,
    layers: Vec<Layer>,
}

#[derive(Debug)]
enum Layer {
    /// Gives the vector the length 1.
    Normalize,
    Dense(Dense),
}

impl Embedder {
    /// Reads what the user says; or else the files of the model. Without them the vector is the
    /// mean, with the length 1.
    pub fn read(assets: &Path, text: &request::Text) -> Result<Self, Failure> {
        let modules = settings(assets, "modules");
        let mut pooling = settings(assets, "pooling");
        let mut layers = vec![];
        for module in modules.as_array().into_iter().flatten() {
            let folder = module["path"].as_str().unwrap_or_default();
            let class = module["type"].as_str().unwrap_or_default();
            match class.rsplit('.').next().unwrap_or_default() {
                // A way that the user has chosen replaces the rest of the model's.
                _ if text.pooling == Some(Pooling::None) => {}
                "Transformer" | "Dropout" => {}
                "Pooling" => {
                    let own = settings(assets, folder);
                    pooling = if own.is_object() { own } else { pooling };
                }
                "Normalize" => layers.push(Layer::Normalize),
                "Dense" => layers.push(Layer::Dense(Dense::read(assets, folder)?)),
                _ => {
                    return Err(Failure::Request(format!(
                        "modules.json names `{class}`, which cannot run here; `text tokens` \
                         answers with the vectors of the tokens"
                    )));
                }
            }
        }
        if !modules.is_array() {
            layers.push(Layer::Normalize);
        }
        if text.raw {
            layers.retain(|layer| !matches!(layer, Layer::Normalize));
        }
        let poolings = match text.pooling {
            Some(pooling) => vec![pooling],
            None => poolings(&pooling)?,
        };
        Ok(Self { poolings, has_prompt: pooling["include_prompt"] != false, layers })
    }

    /// Returns the vector of a text, from the tensor with those of its tokens.
    fn embed(&self, vectors: &Tensor, text: TextTokens) -> Result<Tensor, Failure> {
        let broken = |error: TractError| Failure::Model(error.to_string());
        let numbers = vectors.cast_to::<f32>().map_err(broken)?;
        let size = numbers.shape().last().copied().unwrap_or_default().max(1);
        let tokens = number::numbers::<f32>(&numbers).chunks_exact(size).take(text.count);
        let tokens: Vec<&[f32]> = tokens.collect();
        let skipped = if self.has_prompt { 0 } else { text.prompt.min(tokens.len()) };
        let mut vector: Vec<f32> =
            self.poolings.iter().flat_map(|pooling| pooled(&tokens, skipped, *pooling)).collect();
        for layer in &self.layers {
            match layer {
                Layer::Normalize => {
                    let length = vector.iter().map(|one| one * one).sum::<f32>().sqrt();
                    vector.iter_mut().for_each(|one| *one /= length.max(LENGTH_MIN));
                }
                Layer::Dense(dense) => vector = dense.apply(&vector)?,
            }
        }
        Tensor::from_shape(&[1, vector.len()], &vector).map_err(broken)
    }
}

/// Replaces the outputs by the vector of the text, if there is one.
pub fn of_text(
    outputs: Vec<(String, Tensor)>,
    text: TextTokens,
    embedder: &Result<Embedder, Failure>,
) -> Result<Vec<(String, Tensor)>, Failure> {
    if embedder.as_ref().is_ok_and(|embedder| embedder.poolings == [Pooling::None]) {
        return Ok(outputs);
    }
    if let Some(made) = outputs.iter().find(|(name, _)| name == NAME) {
        return Ok(vec![made.clone()]);
    }
    let has_vectors = |tensor: &Tensor| {
        matches!(tensor.shape(), [1, length, _] if *length >= text.count)
            && tensor.datum_type().is_float()
    };
    let vectors = outputs.iter().find(|(name, tensor)| name != "logits" && has_vectors(tensor));
    let Some((_, vectors)) = vectors else { return Ok(outputs) };
    let embedder = embedder.as_ref().map_err(Failure::clone)?;
    Ok(vec![(NAME.to_string(), embedder.embed(vectors, text)?)])
}

/// Reads the ways in `1_Pooling/config.json`.
fn poolings(settings: &Value) -> Result<Vec<Pooling>, Failure> {
    let unknown = |name: &Value| {
        Failure::Request(format!(
            "the asset `pooling` names {name}, which is not known here; choose one with \
             `text mean`, `text cls`, `text max` or `text last`"
        ))
    };
    let named = |name: &Value| {
        let found = POOLINGS.iter().find(|(known, ..)| name == known);
        found.map(|(.., pooling)| *pooling).ok_or_else(|| unknown(name))
    };
    match &settings["pooling_mode"] {
        Value::Array(names) if !names.is_empty() => names.iter().map(named).collect(),
        name @ Value::String(_) => Ok(vec![named(name)?]),
        _ => {
            let chosen = POOLINGS.iter().filter(|(_, key, _)| settings[*key] == true);
            let chosen: Vec<Pooling> = chosen.map(|(.., pooling)| *pooling).collect();
            Ok(if chosen.is_empty() { vec![Pooling::Mean] } else { chosen })
        }
    }
}

/// Makes one vector of all but the first `skipped` tokens.
fn pooled(tokens: &[&[f32]], skipped: usize, pooling: Pooling) -> Vec<f32> {
    let counted = &tokens[skipped..];
    let Some(first) = counted.first().or(tokens.first()) else { return vec![] };
    let count = counted.len().max(1) as f32;
    // The place of a token does not depend on those that are left out.
    let weight = |at: usize| (skipped + at + 1) as f32;
    let mut vector = first.to_vec();
    match pooling {
        Pooling::First => return vector,
        Pooling::Last => return tokens.last().map_or(vector, |last| last.to_vec()),
        Pooling::Weighted => vector.iter_mut().for_each(|one| *one *= weight(0)),
        Pooling::Mean | Pooling::MeanOfRoot | Pooling::Max | Pooling::None => {}
    }
    for (at, token) in counted.iter().enumerate().skip(1) {
        for (sum, one) in vector.iter_mut().zip(*token) {
            *sum = match pooling {
                Pooling::Max => sum.max(*one),
                Pooling::Weighted => *sum + *one * weight(at),
                _ => *sum + *one,
            };
        }
    }
    let divisor = match pooling {
        Pooling::Mean => count,
        Pooling::MeanOfRoot => count.sqrt(),
        Pooling::Weighted => (0..counted.len()).map(weight).sum(),
        _ => return vector,
    };
    vector.iter_mut().for_each(|sum| *sum /= divisor);
    vector
}
