//! Translates the files of Ollama's own converter to the layout of llama.cpp's. They have other
//! names, leave out settings that Ollama knows, and contain the encoders for images and audio.

use serde_json::Value;

use crate::tensors::Tensors;

use super::metadata::{Entry, Metadata};

const PRE_TOKENIZER: &str = "tokenizer.ggml.pre";

/// The prefixes of the tensors that generating text from text does not use.
const UNUSED_TENSORS: [&str; 5] = ["v.", "a.", "mm.", "mtp.", "model.vision_tower."];

/// The same for keys, in the namespace of the architecture.
const UNUSED_KEYS: [&str; 8] = [
    "vision.",
    "audio.",
    "mm.",
    "image_token_index",
    "spatial_merge_size",
    "mrope_sections",
    "rope.mrope_section",
    "rope.mrope_interleaved",
];

/// Keys in the namespace of the architecture, and their names in llama.cpp.
const KEYS: [(&str, &str); 7] = [
    ("rope.global.freq_base", "rope.freq_base"),
    ("rope.local.freq_base", "rope.freq_base_swa"),
    ("rope.scaling.beta_fast", "rope.scaling.yarn_beta_fast"),
    ("rope.scaling.beta_slow", "rope.scaling.yarn_beta_slow"),
    ("rope.scaling.extrapolation_factor", "rope.scaling.yarn_ext_factor"),
    ("rope.scaling.mscale_all_dim", "rope.scaling.yarn_log_multiplier"),
    ("rope.scaling_beta", "attention.temperature_scale"),
];

/// Keys in the namespace of the architecture, and the only value that llama.cpp's layout implies.
/// Ollama writes 0 for a parameter of YaRN that the model does not have.
const IMPLIED: [(&str, f64); 5] = [
    ("rope.scaling.mscale", 1.0),
    ("rope.scaling.yarn_beta_fast", 0.0),
    ("rope.scaling.yarn_beta_slow", 0.0),
    ("norm_top_k_prob", 1.0),
    ("ssm.v_head_reordered", 1.0),
];

/// The ends of tensor names, and those in llama.cpp.
const TENSORS: [(&str, &str); 5] = [
    (".attn_out.weight", ".attn_output.weight"),
    (".attn_out.bias", ".attn_output.bias"),
    (".attn_sinks", ".attn_sinks.weight"),
    (".ssm_dt", ".ssm_dt.bias"),
    (".ffn_gate_inp.per_expert_scale", ".ffn_down_exps.scale"),
];

/// The models of Gemma 3 with an image encoder have a context of this length, and scale RoPE.
const GEMMA_SCALED_CONTEXT: f64 = 131_072.0;
const GEMMA_ROPE_FACTOR: f64 = 8.0;

/// Gemma 3 has no system role, so a system message starts the first turn.
const GEMMA_TEMPLATE: &str = concat!(
    "{{ bos_token }}{% for message in messages %}",
    "{% if loop.first or messages[loop.index0 - 1].role != 'system' %}",
    "{{ '<start_of_turn>' + ('model' if message.role == 'assistant' else 'user') + '\n' }}",
    "{% endif %}{% if message.role == 'system' %}{{ message.content + '\n\n' }}",
    "{% else %}{{ message.content | trim }}{{ '<end_of_turn>\n' }}{% endif %}{% endfor %}",
    "{% if add_generation_prompt %}{{ '<start_of_turn>model\n' }}{% endif %}",
);

/// Leaves a file of llama.cpp as it is.
pub fn translate(metadata: &mut Metadata, tensors: &mut Tensors) {
    let has_encoder = tensors.0.keys().any(|name| name.starts_with("v."));
    match metadata.architecture().as_str() {
        "gptoss" => gpt_oss(metadata, tensors),
        "gemma3" if has_encoder || metadata.0.contains_key("gemma3.rope.local.freq_base") => {
            let context = metadata.number("gemma3.context_length");
            if has_encoder || context >= Some(GEMMA_SCALED_CONTEXT) {
                metadata.set_default("gemma3.rope.scaling.factor", GEMMA_ROPE_FACTOR);
            }
            metadata.rename("gemma3.rope.global.freq_base", "gemma3.rope.freq_base");
            metadata.set_default("gemma3.rope.freq_base", 1e6);
            metadata.set_default("gemma3.attention.layer_norm_rms_epsilon", 1e-6);
            metadata.set_default("tokenizer.chat_template", GEMMA_TEMPLATE);
        }
        "gemma4" => metadata.replace("tokenizer.ggml.model", "llama", "gemma4"),
        "mistral3" if has_encoder => set_pre_tokenizer(metadata, "tekken"),
        "gemma3" | "mistral3" | "qwen3moe" | "qwen35" | "qwen35moe" => {}
        _ => return,
    }
    let architecture = metadata.architecture();
    let key = |name: &str| format!("{architecture}.{name}");
    let unused_keys = UNUSED_KEYS.map(key);
    metadata.0.retain(|name, _| !unused_keys.iter().any(|unused| name.starts_with(unused)));
    tensors.0.retain(|name, _| !UNUSED_TENSORS.iter().any(|unused| name.starts_with(unused)));
    KEYS.iter().for_each(|(old, new)| metadata.rename(&key(old), &key(new)));
    TENSORS.iter().for_each(|(old, new)| rename_tensors(tensors, old, new));
    for unscaled in ["", "default"] {
        metadata.replace(&key("rope.scaling.type"), unscaled, "none");
    }
    for (name, value) in IMPLIED {
        if metadata.number(&key(name)) == Some(value) {
            metadata.0.remove(&key(name));
        }
    }
}

fn gpt_oss(metadata: &mut Metadata, tensors: &mut Tensors) {
    metadata.replace(Metadata::ARCHITECTURE, "gptoss", "gpt-oss");
    let keys: Vec<String> = metadata.0.keys().cloned().collect();
    for name in keys.iter().filter_map(|key| key.strip_prefix("gptoss.")) {
        metadata.rename(&format!("gptoss.{name}"), &format!("gpt-oss.{name}"));
    }
    metadata.set_default("gpt-oss.rope.scaling.type", "yarn");
    set_pre_tokenizer(metadata, "gpt-4o");
    rename_tensors(tensors, ".ffn_norm.weight", ".post_attention_norm.weight");
}

/// Ollama names a pre-tokenizer that it does not know `default`.
fn set_pre_tokenizer(metadata: &mut Metadata, name: &str) {
    metadata.replace(PRE_TOKENIZER, "default", name);
    metadata.set_default(PRE_TOKENIZER, name);
}

/// Replaces the end of names. A tensor keeps its name if the new one is taken, and is refused.
fn rename_tensors(tensors: &mut Tensors, old: &str, new: &str) {
    let names: Vec<String> = tensors.0.keys().filter(|it| it.ends_with(old)).cloned().collect();
    for name in names {
        let renamed = [&name[..name.len() - old.len()], new].concat();
        if !tensors.contains(&renamed) {
            let tensor = tensors.0.remove(&name);
            tensors.0.extend(tensor.map(|tensor| (renamed, tensor)));
        }
    }
}

impl Metadata {
    /// Returns a number, or a boolean as 0 or 1.
    fn number(&self, key: &str) -> Option<f64> {
        let Entry::Value(value) = self.0.get(key)? else { return None };
        value.as_f64().or(value.as_bool().map(f64::from))
    }

    fn set_default(&mut self, key: &str, value: impl Into<Value>) {
        self.0.entry(key.into()).or_insert(Entry::Value(value.into()));
    }

    fn replace(&mut self, key: &str, old: &str, new: &str) {
        match self.0.get_mut(key) {
            Some(Entry::Value(value)) if *value == old => *value = new.into(),
            _ => {}
        }
    }

    /// A key keeps its name if the new one is taken.
    fn rename(&mut self, old: &str, new: &str) {
        if !self.0.contains_key(new) {
            let entry = self.0.remove(old);
            self.0.extend(entry.map(|entry| (new.to_string(), entry)));
        }
    }
}
