//! Converts a text or a pair to a model's input tensors, with the model's tokenizer.

use std::path::{Path, PathBuf};

use hf_model::config::Config;
use hf_model::embedding::TextPreprocessor;
use hf_model::text::{TextInput, decode_lossy};
use hf_model::tokenizer::{TokenSpan, Tokenizer, configured_max_length};
use runtime::Failure;
use tract_onnx::prelude::*;

use crate::dtype::{self, NamedTensor};
use crate::model::{ModelInfo, TensorSpec};
use crate::options::TextOptions;

/// Model types whose position IDs start after the padding index, as in RoBERTa.
const OFFSET_POSITION_MODELS: &str = "camembert data2vec-text esm ibert layoutlmv3 lilt longformer \
     luke markuplm mpnet roberta roberta-prelayernorm xlm-roberta xlm-roberta-xl xmod";

#[derive(Debug)]
pub struct TextEncoder {
    tokenizer: Tokenizer,
    preprocessor: TextPreprocessor,
    /// Maximum number of tokens, including special tokens.
    max_length: usize,
}

/// A text, or the first of a pair, with the origin of each token.
#[derive(Debug)]
pub struct EncodedText {
    pub text: String,
    pub spans: Vec<Option<TokenSpan>>,
    /// Number of leading tokens that belong to the default prompt.
    pub prompt: usize,
    pub is_pair: bool,
}

/// The meaning of a model's input.
#[derive(Clone, Copy, Debug, PartialEq)]
enum InputRole {
    InputIds,
    AttentionMask,
    TokenTypeIds,
    PositionIds,
}

/// Substrings of the input names that exporters use. The first match wins.
const INPUT_ROLES: &[(&str, InputRole)] = &[
    ("mask", InputRole::AttentionMask),
    ("type", InputRole::TokenTypeIds),
    ("segment", InputRole::TokenTypeIds),
    ("position", InputRole::PositionIds),
    ("ids", InputRole::InputIds),
    ("tokens", InputRole::InputIds),
];

impl InputRole {
    fn of(spec: &TensorSpec, model: &ModelInfo) -> Option<Self> {
        let name = spec.name.to_lowercase();
        let named = INPUT_ROLES.iter().find(|(part, _)| name.contains(part)).map(|(_, role)| *role);
        named.or((model.inputs.len() == 1).then_some(Self::InputIds))
    }
}

/// Returns the path of the tokenizer. Unnamed assets are recognized by their content.
pub fn tokenizer(assets: &Path) -> Option<PathBuf> {
    let is_tokenizer = |path: &PathBuf| {
        let content = std::fs::read(path).unwrap_or_default();
        // The asset may be hundreds of megabytes of weights.
        let is_object = decode_lossy(&content[..content.len().min(8)]).starts_with('{');
        is_object && decode_lossy(&content).contains("\"added_tokens\"")
    };
    let unnamed = || ["1", "2"].map(|name| assets.join(name)).into_iter().find(is_tokenizer);
    hf_model::assets::find(assets, "tokenizer", &["json"]).or_else(unnamed)
}

impl TextEncoder {
    /// Returns `None` if there is no tokenizer.
    pub fn load(
        assets: &Path,
        model: &ModelInfo,
        config: &Config,
        options: &TextOptions,
    ) -> Result<Option<Self>, Failure> {
        let tokenizer = match tokenizer(assets).map(std::fs::read) {
            Some(Ok(json)) => Tokenizer::parse(&json, assets).map_err(Failure::Usage)?,
            Some(Err(error)) => {
                return Err(Failure::Usage(format!("cannot read the tokenizer: {error}")));
            }
            None if assets.join("vocab.txt").is_file() => Tokenizer::load(assets)?,
            None => return Ok(None),
        };
        let configured = options.max_tokens.or(configured_max_length(assets)?);
        let configured = configured.or(tokenizer.saved_max_length());
        let limits = model.inputs.iter().filter_map(static_length).chain(positions(config));
        let max_length = limits.chain(configured).min().unwrap_or(usize::MAX);
        let special = tokenizer.special_token_count(false);
        if max_length <= special {
            return Err(Failure::Usage(format!(
                "{max_length} tokens are too few for a text; {special} are special tokens"
            )));
        }
        let preprocessor = TextPreprocessor::load(assets, &tokenizer)?;
        Ok(Some(Self { tokenizer, preprocessor, max_length }))
    }

    /// Returns a named tensor for each input of the model, and the encoded text.
    pub fn tensors(
        &self,
        input: &[u8],
        model: &ModelInfo,
    ) -> Result<(Vec<NamedTensor>, EncodedText), Failure> {
        let TextInput { text: first, pair: second } = TextInput::parse(input)?;
        let first = self.preprocessor.first(&first);
        let second = second.map(|text| self.preprocessor.second(&text));
        let window = self.tokenizer.encode_truncated(&first, second.as_deref(), self.max_length)?;
        let count = window.tokens.len();
        let tensor = |spec: &TensorSpec| {
            let role = InputRole::of(spec, model).ok_or_else(|| {
                Failure::Input(format!(
                    "the model's input `{}` cannot be derived from a text; send an .npz",
                    spec.name
                ))
            })?;
            let element = |at: usize| match role {
                InputRole::InputIds => *window.tokens.get(at).unwrap_or(&self.tokenizer.pad_id),
                InputRole::AttentionMask => u32::from(at < count),
                InputRole::TokenTypeIds => *window.type_ids.get(at).unwrap_or(&0),
                InputRole::PositionIds => at as u32,
            };
            let length = static_length(spec).unwrap_or(count);
            let elements: Vec<i64> = (0..length).map(|at| element(at).into()).collect();
            let tensor = Tensor::from_shape(&[1, elements.len()], &elements);
            let tensor = tensor.map_err(|error| Failure::Input(error.to_string()))?;
            Ok((spec.name.clone(), dtype::cast(tensor, spec.dtype, &spec.name)?))
        };
        let tensors = model.inputs.iter().map(tensor).collect::<Result<_, Failure>>()?;
        let prompt = self.preprocessor.prompt_tokens;
        Ok((
            tensors,
            EncodedText { text: first, spans: window.spans, prompt, is_pair: second.is_some() },
        ))
    }
}

/// Returns the number of tokens for which the model has position embeddings.
fn positions(config: &Config) -> Option<usize> {
    let positions = usize::try_from(config.value("max_position_embeddings").as_u64()?).ok()?;
    let model_type = config.text("model_type");
    let offset = match OFFSET_POSITION_MODELS.split(' ').any(|name| name == model_type) {
        true => config.value("pad_token_id").as_u64().unwrap_or(1) as usize + 1,
        false => 0,
    };
    positions.checked_sub(offset).filter(|positions| *positions > 0)
}

/// Returns the sequence length of an input, if it is static.
fn static_length(spec: &TensorSpec) -> Option<usize> {
    match spec.shape.as_deref()? {
        [_, tokens] => *tokens,
        _ => None,
    }
}
