//! A model in the format of Transformers: `config.json` and safetensors files.

use std::f64::consts::TAU;
use std::path::Path;

use hf_model::config::Config;
use runtime::Failure;
use serde_json::Value;

use crate::graph::{HostDecoder, RopePairs};
use crate::math::Activation;
use crate::tensors::Tensors;

use super::architecture::{Architecture, Attention, Extras, LAYERS_MAX, LayerShape, Mixer, Scales};
use super::model::build;
use super::rope::Rope;

/// The parts of tensor names in GGUF and in Transformers. `@` is the name of the base model.
const NAMES: [(&str, &str); 15] = [
    ("token_embd", "@embed_tokens"),
    ("output_norm", "@norm"),
    ("output", "lm_head"),
    ("blk", "@layers"),
    ("attn_norm", "input_layernorm"),
    ("attn_q", "self_attn.q_proj"),
    ("attn_k", "self_attn.k_proj"),
    ("attn_v", "self_attn.v_proj"),
    ("attn_q_norm", "self_attn.q_norm"),
    ("attn_k_norm", "self_attn.k_norm"),
    ("attn_output", "self_attn.o_proj"),
    ("ffn_norm", "post_attention_layernorm"),
    ("ffn_gate", "mlp.gate_proj"),
    ("ffn_up", "mlp.up_proj"),
    ("ffn_down", "mlp.down_proj"),
];

/// Qwen's default for the number of layers before the first one with a sliding window.
const MAX_WINDOW_LAYERS: u64 = 28;

pub fn load(assets: &Path, config: &Config) -> Result<HostDecoder, Failure> {
    let mut tensors = Tensors::of_safetensors(assets)?;
    let (dim, q_heads) = (config.count("hidden_size")?, config.count("num_attention_heads")?);
    let head_dim = config.optional_count("head_dim")?.unwrap_or(dim / q_heads);
    let is_tied = config.value("tie_word_embeddings").as_bool();
    let kv_heads = config.optional_count("num_key_value_heads")?.unwrap_or(q_heads);
    let ffn_dim = Some(config.count("intermediate_size")?);
    let attention = |window| Attention {
        q_heads,
        kv_heads,
        head_dim,
        window,
        has_rope: true,
        shares_kv: false,
    };
    let layer = |window| LayerShape { mixer: Mixer::Attention(attention(window)), ffn_dim };
    let architecture = Architecture {
        vocab_size: config.count("vocab_size")?,
        context_length: config.count("max_position_embeddings")?,
        dim,
        epsilon: config.float("rms_norm_eps", 1e-6),
        activation: Activation::from_name(config.text("hidden_act"))?,
        scales: Scales::of_llama(head_dim),
        rope: rope(config, head_dim)?,
        window_rope: None,
        rope_pairs: RopePairs::Halves,
        layers: windows(config)?.into_iter().map(layer).collect(),
        extras: Extras::default(),
        is_tied: is_tied.unwrap_or(!tensors.contains("lm_head.weight")),
    };
    let base = if tensors.contains("embed_tokens.weight") { "" } else { "model." };
    let graph = build(&architecture, &mut tensors, &|name| {
        let translate = |part| NAMES.iter().find(|(own, _)| *own == part).map_or(part, |it| it.1);
        name.split('.').map(translate).collect::<Vec<_>>().join(".").replace('@', base)
    })?;
    HostDecoder::new(graph, assets, architecture.vocab_size, architecture.context_length)
}

/// Returns the sliding window of each layer.
fn windows(config: &Config) -> Result<Vec<Option<usize>>, Failure> {
    let first = match config.text("model_type") {
        "mistral" => 0,
        "qwen2" | "qwen3" if config.value("use_sliding_window") == true => {
            config.value("max_window_layers").as_u64().unwrap_or(MAX_WINDOW_LAYERS)
        }
        _ => u64::MAX,
    };
    let window = config.optional_count("sliding_window")?;
    let slides = |layer: usize| match config.value("layer_types")[layer].as_str() {
        Some(kind) => kind == "sliding_attention",
        None => layer as u64 >= first,
    };
    let layers = config.count("num_hidden_layers")?.min(LAYERS_MAX + 1);
    Ok((0..layers).map(|layer| window.filter(|_| slides(layer))).collect())
}

fn rope(config: &Config, head_dim: usize) -> Result<Rope, Failure> {
    // Transformers 5 writes all parameters to `rope_parameters`.
    let (new, old) = (config.value("rope_parameters"), config.value("rope_scaling"));
    let scaling = if new.is_object() { new } else { old };
    let parameter = |name: &str| scaling[name].as_f64();
    let base = parameter("rope_theta").or_else(|| config.value("rope_theta").as_f64());
    let mut rope = Rope::new(base.unwrap_or(10_000.0), head_dim);
    let (frequencies, factor) = (rope.frequencies.iter_mut(), parameter("factor"));
    // `hf-settings` refuses other types.
    match [&scaling["rope_type"], &scaling["type"]].into_iter().find_map(Value::as_str) {
        Some("linear") => frequencies.for_each(|frequency| *frequency /= factor.unwrap_or(1.0)),
        Some("llama3") => {
            let names = ["low_freq_factor", "high_freq_factor", "original_max_position_embeddings"];
            let (Some(factor), [Some(low), Some(high), Some(context)]) =
                (factor, names.map(parameter))
            else {
                return Err(Failure::input(
                    "`config.json`: `rope_scaling` of the type `llama3` lacks a parameter",
                ));
            };
            // Scales down the frequencies whose wavelength exceeds the original context length.
            for frequency in frequencies {
                let smooth = ((context * *frequency / TAU - low) / (high - low)).clamp(0.0, 1.0);
                *frequency *= (1.0 - smooth) / factor + smooth;
            }
        }
        _ => {}
    }
    Ok(rope)
}
