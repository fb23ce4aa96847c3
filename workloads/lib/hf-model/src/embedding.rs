//! The sentence-transformers pipeline: a default prompt, pooling, and then the `Dense` and
//! `Normalize` modules that `modules.json` lists.

mod dense;
mod pooling;

use std::path::Path;

use runtime::Failure;

use crate::assets;
use crate::tokenizer::Tokenizer;

use dense::Dense;
pub use pooling::Pooling;

/// The name of the embedding among a model's outputs.
pub const OUTPUT_NAME: &str = "sentence_embedding";

/// Lower bound of the norm by which an embedding is divided, as in PyTorch.
pub const NORM_MIN: f32 = 1e-12;

/// The preprocessing of each text: the default prompt, and lowercasing.
#[derive(Debug, Default)]
pub struct TextPreprocessor {
    prompt: String,
    /// Number of tokens that the prompt takes, including special tokens before it.
    pub prompt_tokens: usize,
    is_lowercase: bool,
}

/// Overrides of the model's own pipeline.
#[derive(Clone, Copy, Debug, Default)]
pub struct EmbedderOptions {
    pub pooling: Option<Pooling>,
    pub skip_normalize: bool,
    /// A kernel for pipelines of one pooling mode and `Normalize`. The kernel gets the pooled sum
    /// without its divisor, which normalization cancels. Its rounding is part of the output.
    pub fused_normalize: Option<fn(&mut [f32])>,
}

/// Turns the hidden states of a text into its embedding.
#[derive(Debug)]
pub struct Embedder {
    /// The results of several modes are concatenated.
    poolings: Vec<Pooling>,
    /// Whether pooling includes the tokens of the prompt.
    include_prompt: bool,
    modules: Vec<EmbeddingModule>,
    /// Number of leading dimensions that are kept, as for a Matryoshka model.
    truncate_dim: usize,
    fused_normalize: Option<fn(&mut [f32])>,
}

#[derive(Debug)]
enum EmbeddingModule {
    Dense(Dense),
    Normalize,
}

impl TextPreprocessor {
    pub fn load(assets: &Path, tokenizer: &Tokenizer) -> Result<Self, Failure> {
        let config = assets::json(assets, "config_sentence_transformers")?;
        let name = config["default_prompt_name"].as_str().unwrap_or_default();
        let prompt = config["prompts"][name].as_str().unwrap_or_default().to_string();
        let prompt_tokens = if prompt.is_empty() { 0 } else { tokenizer.prefix_length(&prompt)? };
        let is_lowercase = assets::json(assets, "sentence_bert_config")?["do_lower_case"] == true;
        Ok(Self { prompt, prompt_tokens, is_lowercase })
    }

    /// Preprocesses a single text, or the first of a pair.
    pub fn first(&self, text: &str) -> String {
        self.second(&format!("{}{text}", self.prompt))
    }

    /// Preprocesses the second text of a pair, which gets no prompt.
    pub fn second(&self, text: &str) -> String {
        if self.is_lowercase { text.to_lowercase() } else { text.to_string() }
    }
}

impl Embedder {
    /// Loads the modules of `modules.json`. Without that file, the pipeline is pooling and
    /// `Normalize`.
    pub fn load(assets: &Path, options: EmbedderOptions) -> Result<Self, Failure> {
        assets::check(assets, hf_settings::check_sentence_transformers)?;
        let entries = assets::json(assets, "modules")?;
        let mut pooling_config = assets::json(assets, "pooling")?;
        let mut modules = vec![];
        for entry in entries.as_array().into_iter().flatten() {
            let folder = entry["path"].as_str().unwrap_or_default();
            let class = entry["type"].as_str().unwrap_or_default();
            match class.rsplit('.').next().unwrap_or_default() {
                "Pooling" => {
                    let own = assets::json(assets, folder)?;
                    pooling_config = if own.is_object() { own } else { pooling_config };
                }
                "Dense" => modules.push(EmbeddingModule::Dense(Dense::load(assets, folder)?)),
                "Normalize" => modules.push(EmbeddingModule::Normalize),
                _ => {}
            }
        }
        if !entries.is_array() {
            modules.push(EmbeddingModule::Normalize);
        }
        if options.skip_normalize {
            modules.retain(|module| !matches!(module, EmbeddingModule::Normalize));
        }
        let poolings = match options.pooling {
            Some(pooling) => vec![pooling],
            None => Pooling::modes(&pooling_config)?,
        };
        let include_prompt = pooling_config["include_prompt"] != false;
        let truncate_dim = assets::json(assets, "config_sentence_transformers")?["truncate_dim"]
            .as_u64()
            .and_then(|dimension| usize::try_from(dimension).ok())
            .unwrap_or(usize::MAX);
        let fused_normalize = options.fused_normalize;
        Ok(Self { poolings, include_prompt, modules, truncate_dim, fused_normalize })
    }

    /// Returns the dimension of the embeddings, or fails if a `Dense` module does not fit.
    pub fn dimension(&self, hidden_size: usize) -> Result<usize, Failure> {
        let pooled = self.poolings.len() * hidden_size;
        let whole = self.modules.iter().try_fold(pooled, |dimension, module| match module {
            EmbeddingModule::Dense(dense) => dense.out_features(dimension),
            EmbeddingModule::Normalize => Ok(dimension),
        })?;
        Ok(whole.min(self.truncate_dim))
    }

    /// Embeds a text from the hidden state of each token. The first `prompt_tokens` are the prompt.
    pub fn embed(&self, tokens: &[&[f32]], prompt_tokens: usize) -> Result<Vec<f32>, Failure> {
        let mut embedding = self.apply_modules(tokens, prompt_tokens)?;
        embedding.truncate(self.truncate_dim);
        Ok(embedding)
    }

    fn apply_modules(&self, tokens: &[&[f32]], prompt_tokens: usize) -> Result<Vec<f32>, Failure> {
        let skipped = if self.include_prompt { 0 } else { prompt_tokens.min(tokens.len()) };
        if let (Some(normalize), [pooling], [EmbeddingModule::Normalize]) =
            (self.fused_normalize, &self.poolings[..], &self.modules[..])
        {
            let (mut embedding, _) = pooling.reduce(tokens, skipped);
            normalize(&mut embedding);
            return Ok(embedding);
        }
        let mut embedding = vec![];
        for pooling in &self.poolings {
            let (sums, divisor) = pooling.reduce(tokens, skipped);
            embedding.extend(sums.iter().map(|sum| sum / divisor));
        }
        for module in &self.modules {
            match module {
                EmbeddingModule::Dense(dense) => embedding = dense.forward(&embedding)?,
                EmbeddingModule::Normalize => {
                    let norm = embedding.iter().map(|x| x * x).sum::<f32>().sqrt().max(NORM_MIN);
                    embedding.iter_mut().for_each(|x| *x /= norm);
                }
            }
        }
        Ok(embedding)
    }
}
