//! A model in GGUF. The defaults and the differences between architectures are those of llama.cpp.

use std::path::Path;

use runtime::Failure;
use serde::de::DeserializeOwned;

use crate::gguf::{Gguf, Metadata};
use crate::graph::{HostDecoder, RopePairs};
use crate::math::Activation;

use super::architecture::{Architecture, LAYERS_MAX, Rope};

/// Mistral's files have the architecture `llama`.
const FAMILIES: [(&str, Family); 4] = [
    ("llama", Family::Llama),
    ("qwen2 qwen3", Family::Qwen),
    ("gemma3", Family::Gemma),
    ("phi3", Family::Phi),
];

/// Upper bound of any size, as in `config.json`.
const COUNT_MAX: usize = 1 << 24;

const DEFAULT_ROPE_BASE: f64 = 10_000.0;

/// Each sixth layer of Gemma 3 attends to all tokens.
const GEMMA_WINDOW_PATTERN: usize = 6;

/// Gemma 3 27B has another scale of attention, and only the number of its layers shows that.
const GEMMA_27B_LAYERS: usize = 62;

#[derive(Clone, Copy, PartialEq)]
enum Family {
    Llama,
    Qwen,
    Gemma,
    Phi,
}

/// The keys in the namespace of the architecture.
struct Hyperparameters<'a>(&'a mut Gguf);

pub fn load(assets: &Path, file: &mut Gguf) -> Result<HostDecoder, Failure> {
    file.metadata.take_choice("general.type", &[("model", ())])?;
    let family = file.metadata.take_choice(Metadata::ARCHITECTURE, &FAMILIES)?;
    let family = family.ok_or_else(|| Metadata::missing(Metadata::ARCHITECTURE))?;
    let embeddings = file.tensors.0.get("token_embd.weight").and_then(|it| it.shape.first());
    let vocab_size = embeddings.map_or(1, |rows| usize::try_from(*rows).unwrap_or(usize::MAX));
    let is_tied = !file.tensors.contains("output.weight");
    let mut keys = Hyperparameters(file);
    let (dim, q_heads) = (keys.count("embedding_length")?, keys.count("attention.head_count")?);
    let head_dim = keys.optional_count("attention.key_length")?.unwrap_or(dim / q_heads);
    keys.take_if("attention.value_length", |length: &usize| *length == head_dim)?;
    keys.take_if("attention.causal", |is_causal: &bool| *is_causal)?;
    let rope_dims = keys.optional_count("rope.dimension_count")?.unwrap_or(head_dim);
    let epsilon = "attention.layer_norm_rms_epsilon";
    let mut architecture = Architecture {
        vocab_size,
        context_length: keys.count("context_length")?,
        dim,
        ffn_dim: keys.count("feed_forward_length")?,
        q_heads,
        kv_heads: keys.optional_count("attention.head_count_kv")?.unwrap_or(q_heads),
        head_dim,
        epsilon: keys.take(epsilon)?.ok_or_else(|| keys.missing(epsilon))?,
        activation: Activation::Silu,
        embedding_scale: 1.0,
        attention_scale: 1.0 / (head_dim as f32).sqrt(),
        rope: keys.rope(rope_dims)?,
        window_rope: None,
        // The converter permutes the rows of Llama's queries and keys.
        rope_pairs: if family == Family::Llama {
            RopePairs::Interleaved
        } else {
            RopePairs::Halves
        },
        windows: keys.windows(family)?,
        is_tied,
    };
    if family == Family::Gemma {
        let base = keys.take("rope.freq_base_swa")?.unwrap_or(DEFAULT_ROPE_BASE);
        architecture.window_rope = Some(Rope::new(base, rope_dims));
        architecture.activation = Activation::GeluTanh;
        architecture.embedding_scale = (dim as f32).sqrt();
        if architecture.windows.len() == GEMMA_27B_LAYERS {
            architecture.attention_scale = 1.0 / ((dim / q_heads) as f32).sqrt();
        }
    }
    if family == Family::Phi {
        keys.apply_long_rope(&mut architecture)?;
    }
    architecture.build(assets, &mut file.tensors, &str::to_string)
}

impl Hyperparameters<'_> {
    fn rope(&mut self, dims: usize) -> Result<Rope, Failure> {
        let mut rope = Rope::new(self.take("rope.freq_base")?.unwrap_or(DEFAULT_ROPE_BASE), dims);
        let (key, kinds) =
            (self.key("rope.scaling.type"), [("none", false), ("linear longrope", true)]);
        let is_scaled = self.0.metadata.take_choice(&key, &kinds)? != Some(false);
        let factor = self.take::<f64>("rope.scaling.factor")?.or(self.take("rope.scale_linear")?);
        if let Some(factor) = factor.filter(|factor| is_scaled && *factor != 0.0) {
            rope.frequencies.iter_mut().for_each(|frequency| *frequency /= factor);
        }
        rope.scale = self.take("rope.scaling.attn_factor")?.unwrap_or(1.0);
        self.divide_frequencies(&mut rope, "rope_freqs.weight")?;
        Ok(rope)
    }

    /// LongRoPE changes all frequencies when a sequence exceeds the original context length, so the
    /// context ends there.
    fn apply_long_rope(&mut self, architecture: &mut Architecture) -> Result<(), Failure> {
        if self.0.tensors.0.remove("rope_factors_long.weight").is_some() {
            let original = self.count("rope.scaling.original_context_length")?;
            architecture.context_length = architecture.context_length.min(original);
        }
        self.divide_frequencies(&mut architecture.rope, "rope_factors_short.weight")
    }

    /// Divides each frequency by its element of a tensor, if the model has that.
    fn divide_frequencies(&mut self, rope: &mut Rope, name: &str) -> Result<(), Failure> {
        if self.0.tensors.contains(name) {
            let divisors = self.0.tensors.take_vector(name, rope.frequencies.len())?;
            let pairs = rope.frequencies.iter_mut().zip(divisors);
            pairs.for_each(|(frequency, divisor)| *frequency /= f64::from(divisor));
        }
        Ok(())
    }

    /// Returns the sliding window of each layer. Qwen's files do not say which layers have one.
    fn windows(&mut self, family: Family) -> Result<Vec<Option<usize>>, Failure> {
        let layers = self.count("block_count")?.min(LAYERS_MAX + 1);
        let is_known = |window: &usize| *window == 0 || family != Family::Qwen;
        let window = self.take_if("attention.sliding_window", is_known)?.filter(|it| *it > 0);
        if family != Family::Gemma {
            return Ok(vec![window; layers]);
        }
        let pattern = self.optional_count("attention.sliding_window_pattern")?;
        let slides = |layer: usize| !layer.is_multiple_of(pattern.unwrap_or(GEMMA_WINDOW_PATTERN));
        Ok((1..=layers).map(|layer| window.filter(|_| slides(layer))).collect())
    }

    fn count(&mut self, name: &str) -> Result<usize, Failure> {
        self.optional_count(name)?.ok_or_else(|| self.missing(name))
    }

    fn optional_count(&mut self, name: &str) -> Result<Option<usize>, Failure> {
        self.take_if(name, |count| (1..=COUNT_MAX).contains(count))
    }

    fn take<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, Failure> {
        self.take_if(name, |_| true)
    }

    fn take_if<T: DeserializeOwned>(
        &mut self,
        name: &str,
        is_supported: impl FnOnce(&T) -> bool,
    ) -> Result<Option<T>, Failure> {
        let key = self.key(name);
        self.0.metadata.take_if(&key, is_supported)
    }

    fn missing(&self, name: &str) -> Failure {
        Metadata::missing(&self.key(name))
    }

    fn key(&self, name: &str) -> String {
        format!("{}.{name}", self.0.architecture)
    }
}
