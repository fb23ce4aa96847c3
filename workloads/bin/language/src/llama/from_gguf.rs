//! A model in GGUF. The defaults and the differences between architectures are those of llama.cpp.

use std::path::Path;

use runtime::Failure;

use crate::gguf::{Gguf, Metadata};
use crate::graph::{HostDecoder, RopePairs};
use crate::math::Activation;

use super::architecture::{
    Architecture, Attention, BlockStyle, DeltaNet, Experts, Extras, LAYERS_MAX, LayerShape, Mixer,
    Scales, Temperature, invalid,
};
use super::hyperparameters::{DEFAULT_ROPE_BASE, Hyperparameters, ORIGINAL_CONTEXT_LENGTH};
use super::model::build;
use super::rope::Rope;

/// The files of Mistral and Mixtral have the architecture `llama`.
const FAMILIES: [(&str, Family); 10] = [
    ("llama", Family::Llama),
    ("mistral3", Family::Mistral3),
    ("granite granitemoe", Family::Granite),
    ("smollm3", Family::SmolLm3),
    ("qwen2 qwen3 qwen3moe", Family::Qwen),
    ("qwen35 qwen35moe", Family::Qwen35),
    ("gemma3", Family::Gemma3),
    ("gemma4", Family::Gemma4),
    ("gpt-oss", Family::GptOss),
    ("phi3", Family::Phi),
];

const LAST_TOKEN_POOLING: u32 = 3;

const LONG_FACTORS: &str = "rope_factors_long.weight";

/// Gemma 3 27B has another scale of attention, and only the number of its layers shows that.
const GEMMA_27B_LAYERS: usize = 62;
const GEMMA_4_LOGIT_CAP: f32 = 30.0;

/// The last layer of each period attends to all tokens in Gemma, gpt-oss and Qwen3.5, and has no
/// RoPE in SmolLM3.
const GEMMA_PERIOD: usize = 6;
const GPT_OSS_PERIOD: usize = 2;
const QWEN_PERIOD: usize = 4;
const SMOLLM_PERIOD: usize = 4;

/// The converter writes the sizes of Mamba layers also for the models of Granite 4 that have none.
const GRANITE_UNUSED: [&str; 5] =
    ["conv_kernel", "state_size", "group_count", "inner_size", "time_step_rank"];

#[derive(Clone, Copy, PartialEq)]
enum Family {
    Llama,
    Mistral3,
    Granite,
    SmolLm3,
    Qwen,
    Qwen35,
    Gemma3,
    Gemma4,
    GptOss,
    Phi,
}

struct Loader<'a> {
    keys: Hyperparameters<'a>,
    family: Family,
    /// The number of layers in the file.
    blocks: usize,
    dim: usize,
    q_heads: usize,
    head_dim: usize,
    /// The size of a head in the layers with a sliding window.
    window_head_dim: usize,
    /// The context length before RoPE scaling.
    original_context_length: usize,
}

pub fn load(assets: &Path, file: &mut Gguf) -> Result<HostDecoder, Failure> {
    file.metadata.take_choice("general.type", &[("model", ())])?;
    let family = file.metadata.take_choice(Metadata::ARCHITECTURE, &FAMILIES)?;
    let family = family.ok_or_else(|| Metadata::missing(Metadata::ARCHITECTURE))?;
    let mut keys = Hyperparameters(file);
    let context_length = keys.count("context_length")?;
    let mut loader = Loader::new(keys, family, context_length)?;
    let mut architecture = loader.architecture(context_length)?;
    let pooling = loader.keys.take_if("pooling_type", |it: &u32| *it == LAST_TOKEN_POOLING)?;
    architecture.extras.is_embedder = pooling.is_some();
    // LongRoPE changes all frequencies when a sequence exceeds the original context length.
    let mut long = None;
    if loader.keys.0.tensors.contains(LONG_FACTORS) {
        let rope = loader.keys.divide_frequencies(architecture.rope.clone(), LONG_FACTORS)?;
        let tensors = &mut loader.keys.0.tensors.clone();
        long =
            Some(build(&Architecture { rope, ..architecture.clone() }, tensors, &str::to_string)?);
        architecture.context_length = context_length.min(loader.original_context_length);
    }
    let rope = architecture.rope;
    architecture.rope = loader.keys.divide_frequencies(rope, "rope_factors_short.weight")?;
    let short = build(&architecture, &mut file.tensors, &str::to_string)?;
    let mut decoder =
        HostDecoder::new(short, assets, architecture.vocab_size, architecture.context_length)?;
    if architecture.extras.is_embedder {
        decoder.output_width = architecture.dim;
        file.tensors.0.remove("output.weight");
    }
    match long {
        Some(long) => decoder.extended(long, context_length),
        None => Ok(decoder),
    }
}

impl<'a> Loader<'a> {
    fn new(
        mut keys: Hyperparameters<'a>,
        family: Family,
        context_length: usize,
    ) -> Result<Self, Failure> {
        keys.take_if("attention.causal", |is_causal: &bool| *is_causal)?;
        let dim = keys.count("embedding_length")?;
        let q_heads = keys.count("attention.head_count")?;
        let mut head_size = |suffix: &str, default: usize| {
            let size = keys.optional_count(&format!("attention.key_length{suffix}"))?;
            let size = size.unwrap_or(default);
            keys.take_if(&format!("attention.value_length{suffix}"), |it: &usize| *it == size)?;
            Ok::<_, Failure>(size)
        };
        let head_dim = head_size("", dim / q_heads)?;
        let window_head_dim = match family {
            Family::Gemma4 => head_size("_swa", head_dim)?,
            _ => head_dim,
        };
        Ok(Self {
            family,
            blocks: keys.count("block_count")?.min(LAYERS_MAX + 1),
            dim,
            q_heads,
            head_dim,
            window_head_dim,
            original_context_length: keys.size(ORIGINAL_CONTEXT_LENGTH)?.unwrap_or(context_length),
            keys,
        })
    }

    fn architecture(&mut self, context_length: usize) -> Result<Architecture, Failure> {
        let tensors = &self.keys.0.tensors;
        let embeddings = tensors.0.get("token_embd.weight").and_then(|it| it.shape.first());
        let vocab_size = embeddings.map_or(1, |rows| usize::try_from(*rows).unwrap_or(usize::MAX));
        let is_tied = !tensors.contains("output.weight");
        let epsilon = "attention.layer_norm_rms_epsilon";
        let base = self.keys.take("rope.freq_base")?.unwrap_or(DEFAULT_ROPE_BASE);
        let rope_dims = self.keys.optional_count("rope.dimension_count")?.unwrap_or(self.head_dim);
        let mut architecture = Architecture {
            vocab_size,
            context_length,
            dim: self.dim,
            epsilon: self.keys.take(epsilon)?.ok_or_else(|| self.keys.missing(epsilon))?,
            activation: Activation::Silu,
            scales: Scales::of_llama(self.head_dim),
            rope: self.keys.rope(base, rope_dims, self.original_context_length)?,
            window_rope: None,
            // The converter permutes the rows of Llama's queries and keys.
            rope_pairs: match self.family {
                Family::Llama | Family::Mistral3 | Family::Granite | Family::SmolLm3 => {
                    RopePairs::Interleaved
                }
                _ => RopePairs::Halves,
            },
            layers: self.layers()?,
            is_tied,
            extras: Extras::default(),
        };
        match self.family {
            Family::Llama | Family::SmolLm3 | Family::Qwen | Family::Phi => {}
            Family::Mistral3 => {
                let period = self.original_context_length;
                let scale = self.keys.factor("attention.temperature_scale")?;
                architecture.extras.temperature = scale.map(|scale| Temperature { scale, period });
            }
            Family::Granite => self.granite(&mut architecture.scales)?,
            Family::Qwen35 => self.qwen35(&mut architecture)?,
            Family::Gemma3 | Family::Gemma4 => self.gemma(&mut architecture, rope_dims)?,
            Family::GptOss => {
                self.keys.take_if("rope.freq_base_swa", |own: &f64| *own == base)?;
                architecture.extras.style = BlockStyle::GptOss;
            }
        }
        architecture.extras.experts = self.experts(&mut architecture.layers)?;
        Ok(architecture)
    }

    fn layers(&mut self) -> Result<Vec<LayerShape>, Failure> {
        let kv_heads = self.keys.per_layer("attention.head_count_kv", self.blocks)?;
        let ffn_dims = self.keys.per_layer("feed_forward_length", self.blocks)?;
        let windows = self.windows()?;
        let has_rope = match self.family {
            Family::SmolLm3 => self.pattern("attention.rope_pattern", SMOLLM_PERIOD)?,
            Family::Granite => {
                vec![self.keys.take("rope.scaling.finetuned")?.unwrap_or(true); self.blocks]
            }
            _ => vec![true; self.blocks],
        };
        let shared = match self.family {
            Family::Gemma4 => self.keys.size("attention.shared_kv_layers")?.unwrap_or_default(),
            _ => 0,
        };
        let layer = |index: usize| LayerShape {
            mixer: Mixer::Attention(Attention {
                q_heads: self.q_heads,
                kv_heads: kv_heads.as_ref().map_or(self.q_heads, |heads| heads[index]),
                head_dim: windows[index].map_or(self.head_dim, |_| self.window_head_dim),
                window: windows[index],
                has_rope: has_rope[index],
                shares_kv: index + shared >= self.blocks,
            }),
            ffn_dim: ffn_dims.as_ref().map(|dims| dims[index]),
        };
        Ok((0..self.blocks).map(layer).collect())
    }

    /// Returns the sliding window of each layer.
    fn windows(&mut self) -> Result<Vec<Option<usize>>, Failure> {
        const PATTERN: &str = "attention.sliding_window_pattern";
        let slides = match self.family {
            Family::Llama | Family::Phi => vec![true; self.blocks],
            Family::Gemma3 | Family::Gemma4 => self.pattern(PATTERN, GEMMA_PERIOD)?,
            Family::GptOss => self.pattern(PATTERN, GPT_OSS_PERIOD)?,
            // The files of the others do not say which layers have one.
            _ => return Ok(vec![None; self.blocks]),
        };
        let window = self.keys.size("attention.sliding_window")?;
        Ok(slides.into_iter().map(|slides| window.filter(|_| slides)).collect())
    }

    /// Returns a flag for each layer. The key is a list, or a period whose last flag is false.
    fn pattern(&mut self, name: &str, period: usize) -> Result<Vec<bool>, Failure> {
        if let Some(flags) = self.keys.list(name, self.blocks)? {
            return Ok(flags.into_iter().map(|flag| flag != 0).collect());
        }
        let period = self.keys.optional_count(name)?.unwrap_or(period);
        Ok((1..=self.blocks).map(|layer| !layer.is_multiple_of(period)).collect())
    }

    /// Also replaces the dense block of each layer by the shared expert, except in Gemma 4.
    fn experts(&mut self, layers: &mut [LayerShape]) -> Result<Option<Experts>, Failure> {
        let ffn_dim = self.keys.size("expert_feed_forward_length")?;
        let shared_dim = self.keys.size("expert_shared_feed_forward_length")?;
        let Some(count) = self.keys.size("expert_count")? else {
            return match self.family {
                Family::GptOss => Err(self.keys.missing("expert_count")),
                _ => Ok(None),
            };
        };
        let ffn_dim = ffn_dim.or(layers.first().and_then(|layer| layer.ffn_dim));
        let ffn_dim = ffn_dim.ok_or_else(|| self.keys.missing("expert_feed_forward_length"))?;
        match self.family {
            Family::Gemma4 => {}
            Family::Granite | Family::Qwen35 => {
                layers.iter_mut().for_each(|layer| layer.ffn_dim = shared_dim);
            }
            _ => layers.iter_mut().for_each(|layer| layer.ffn_dim = None),
        }
        Ok(Some(Experts { count, active: self.keys.count("expert_used_count")?, ffn_dim }))
    }

    fn granite(&mut self, scales: &mut Scales) -> Result<(), Failure> {
        for name in GRANITE_UNUSED {
            self.keys.size(&format!("ssm.{name}"))?;
        }
        *scales = Scales {
            embedding: self.keys.factor("embedding_scale")?.unwrap_or(1.0),
            attention: self.keys.factor("attention.scale")?.unwrap_or(scales.attention),
            residual: self.keys.factor("residual_scale")?.unwrap_or(1.0),
            logits: self.keys.factor("logit_scale")?.unwrap_or(1.0).recip(),
        };
        Ok(())
    }

    fn gemma(&mut self, architecture: &mut Architecture, rope_dims: usize) -> Result<(), Failure> {
        let base = self.keys.take("rope.freq_base_swa")?.unwrap_or(DEFAULT_ROPE_BASE);
        let dims = self.keys.optional_count("rope.dimension_count_swa")?;
        let dims = dims.unwrap_or(rope_dims.min(self.window_head_dim));
        let mut cap = self.keys.take("final_logit_softcapping")?;
        architecture.window_rope = Some(Rope::new(base, dims));
        architecture.activation = Activation::GeluTanh;
        architecture.scales.embedding = (self.dim as f32).sqrt();
        if self.family == Family::Gemma4 {
            cap = cap.or(Some(GEMMA_4_LOGIT_CAP));
            architecture.scales.attention = 1.0;
            architecture.extras.style = BlockStyle::Gemma4;
            architecture.extras.per_layer_dim =
                self.keys.size("embedding_length_per_layer_input")?;
        } else if self.blocks == GEMMA_27B_LAYERS {
            architecture.scales.attention = 1.0 / ((self.dim / self.q_heads) as f32).sqrt();
        }
        architecture.extras.logit_cap = cap.filter(|cap| *cap != 0.0);
        Ok(())
    }

    fn qwen35(&mut self, architecture: &mut Architecture) -> Result<(), Failure> {
        architecture.extras.style = BlockStyle::Qwen35;
        // The sections of multimodal RoPE all have the same position in a text.
        let sections = self.keys.key("rope.dimension_sections");
        let uses_three = |sections: &[f64]| sections.iter().skip(3).all(|size| *size == 0.0);
        self.keys.0.metadata.take_if_list(&sections, uses_three)?;
        let delta_net = DeltaNet {
            key_heads: self.keys.count("ssm.group_count")?,
            value_heads: self.keys.count("ssm.time_step_rank")?,
            head_dim: self.keys.count("ssm.state_size")?,
            kernel: self.keys.count("ssm.conv_kernel")?,
        };
        let width = delta_net.value_heads.saturating_mul(delta_net.head_dim);
        self.keys.take_if("ssm.inner_size", |size: &usize| *size == width)?;
        let period = self.keys.optional_count("full_attention_interval")?.unwrap_or(QWEN_PERIOD);
        let is_recurrent = self.pattern("attention.recurrent_layers", period)?;
        for (layer, _) in architecture.layers.iter_mut().zip(is_recurrent).filter(|it| it.1) {
            layer.mixer = Mixer::DeltaNet(delta_net);
        }
        // The layers for multi-token prediction only draft tokens for speculative decoding.
        let drafting = self.keys.size("nextn_predict_layers")?.unwrap_or_default();
        let layers = self.blocks.checked_sub(drafting).filter(|_| self.blocks <= LAYERS_MAX);
        let layers = layers.ok_or_else(|| invalid("number of layers"))?;
        architecture.layers.truncate(layers);
        for prefix in (layers..self.blocks).map(|index| format!("blk.{index}.")) {
            self.keys.0.tensors.0.retain(|name, _| !name.starts_with(&prefix));
        }
        Ok(())
    }
}
