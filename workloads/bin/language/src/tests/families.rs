//! Tiny models of each family, against llama.cpp. `tests/language/families.py` records the keys and
//! the shapes that its converter writes, and the log probabilities that it computes.

use std::path::{Path, PathBuf};

use hf_model::tokenizer::AddSpecialTokens;
use serde_json::{Map, Value, json};

use crate::gguf::Gguf;
use crate::gguf_tokenizer::TokenizerFiles;
use crate::math::log_softmax;

use super::generation::{logits, logits_in_batches};
use super::tiny_gguf::{F32, Field, TinyGguf};
use super::{assert_close, failure, text};

const VOCAB_SIZE: usize = 256;

/// The mean difference from llama.cpp's log probabilities, which has other roundings.
const TOLERANCE: f64 = 0.005;

struct Record {
    file: TinyGguf,
    /// Those of the first tokens of the vocabulary, after the last of `some_tokens`.
    logprobs: Vec<f64>,
}

fn records() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/tests/families")
}

fn record(name: &str) -> Record {
    let text = std::fs::read(records().join(name).with_extension("json")).unwrap();
    let mut entries: Map<String, Value> = serde_json::from_slice(&text).unwrap();
    let logprobs = serde_json::from_value(entries.remove("logprobs").unwrap()).unwrap();
    let mut file = TinyGguf::default();
    for (name, value) in entries {
        let Ok(shape) = serde_json::from_value::<Vec<usize>>(value[0].clone()) else {
            file.set(&name, field(&value));
            continue;
        };
        let elements = match [&value[1], &value[2]].map(Value::as_f64) {
            [Some(center), Some(spread)] => {
                let noise = noise(&name).take(shape.iter().product());
                noise.map(|noise| (center + spread * noise) as f32).collect()
            }
            _ => serde_json::from_value(value[1].clone()).unwrap(),
        };
        file.tensors.insert(name, (F32, shape, elements));
    }
    file.add_byte_tokenizer();
    file.set("tokenizer.ggml.bos_token_id", Field::Count(33));
    Record { file, logprobs }
}

fn field(value: &Value) -> Field {
    match value {
        Value::Bool(flag) => Field::Flag(*flag),
        Value::String(text) => Field::Text(text.clone()),
        Value::Array(items) => items.iter().map(field).collect(),
        _ => value.as_u64().map_or_else(|| Field::Float(value.as_f64().unwrap()), Field::Count),
    }
}

/// Returns the numbers from -1 to 1 that the script derives from a tensor's name.
fn noise(name: &str) -> impl Iterator<Item = f64> {
    let seed = miniz_oxide::mz_adler32_oxide(1, name.as_bytes()).wrapping_mul(40_503);
    let mix = |bits: u32| (bits ^ (bits >> 15)).wrapping_mul(0x2c1b_3c6d);
    (0..).map(move |at| f64::from(mix(mix(mix(seed.wrapping_add(at))))) / 2f64.powi(31) - 1.0)
}

/// Replaces a part of the names of keys and tensors.
fn rename(file: &mut TinyGguf, old: &str, new: &str) {
    let TinyGguf { fields, tensors } = std::mem::take(file);
    file.fields = fields.into_iter().map(|(key, it)| (key.replace(old, new), it)).collect();
    file.tensors = tensors.into_iter().map(|(name, it)| (name.replace(old, new), it)).collect();
}

fn add_unused(file: &mut TinyGguf, tensors: &[&str]) {
    for name in tensors {
        file.tensors.insert(name.to_string(), (F32, vec![2], vec![1.0; 2]));
    }
}

#[test]
fn each_family_has_the_results_of_llama_cpp() {
    let files = std::fs::read_dir(records()).unwrap().map(|entry| entry.unwrap().file_name());
    let names: Vec<String> = files.map(|name| name.into_string().unwrap()).collect();
    assert!(names.len() > 1);
    for name in names {
        let Record { file, logprobs } = record(&name);
        let logits = logits(&file.model());
        let last = &logits[logits.len() - VOCAB_SIZE..];
        let errors = (0..).zip(&logprobs).map(|(id, it)| f64::from(log_softmax(last, id)) - it);
        let error = errors.map(f64::abs).sum::<f64>() / logprobs.len() as f64;
        assert!(error < TOLERANCE, "{name}: {error}");
    }
}

/// The long factors of LongRoPE start within a batch.
#[test]
fn logits_do_not_depend_on_the_batches() {
    for name in ["phi3-long", "qwen35moe", "gemma4"] {
        let model = record(name).file.model();
        assert!(logits_in_batches(&model, 7) == logits(&model), "{name}");
    }
}

#[test]
fn long_rope_changes_its_factors_after_the_original_context() {
    let mut file = record("phi3-long").file;
    let switching = logits(&file.model());
    file.tensors.remove("rope_factors_long.weight");
    let short = logits(&file.model());
    let first_difference = switching.iter().zip(&short).position(|(a, b)| a != b);
    assert_eq!(first_difference, Some(32 * VOCAB_SIZE));
}

/// The converter writes this setting for gpt-oss, but llama.cpp does not read it.
#[test]
fn yarn_can_blend_between_fractions_of_pairs() {
    let mut file = record("qwen3-yarn").file;
    let truncated = logits(&file.model());
    file.set("qwen3.rope.scaling.yarn_truncate", Field::Flag(false));
    let exact = logits(&file.model());
    // The blend goes from pair 0 to the pair that turns once in the original context.
    let end = 16.0 * (32.0 / std::f64::consts::TAU).ln() / 100f64.ln();
    let slowed = (0..16).map(|pair| (f64::from(pair) / end).min(1.0));
    let divisors = slowed.map(|slowed| (1.0 / (1.0 - slowed + slowed / 32.0)) as f32);
    file.fields.retain(|key, _| !key.contains("rope.scaling"));
    file.set("qwen3.rope.scaling.attn_factor", Field::Float(1.0 + 0.1 * 32f64.ln()));
    file.tensors.insert("rope_freqs.weight".into(), (F32, vec![16], divisors.collect()));
    let expected: Vec<f64> = logits(&file.model()).into_iter().map(f64::from).collect();
    assert_close(&exact, &expected, 1e-3);
    assert!(exact != truncated);
}

/// The first merge joins characters of two bytes, and the second a letter and a space.
#[test]
fn gemma_4_merges_characters_within_lines() {
    let names = ["<bos>", "<0x21>", "é", "a", "▁", "\n", "éé", "a▁", "\n\n\n", "a\n", "éa"];
    let mut file = TinyGguf::default();
    file.set("general.architecture", "gemma4");
    file.set("tokenizer.ggml.tokens", Field::from_iter(names));
    file.set("tokenizer.ggml.merges", Field::from_iter(["é é", "a ▁", "a \n", "é a"]));
    file.set("tokenizer.ggml.bos_token_id", Field::Count(0));
    file.set("tokenizer.ggml.add_bos_token", Field::Flag(false));
    // The second name is Ollama's.
    for model in ["gemma4", "llama"] {
        file.set("tokenizer.ggml.model", model);
        let folder = file.model().save();
        let mut file = Gguf::open(folder.path()).unwrap().unwrap();
        let tokenizer = TokenizerFiles::load(&mut file).unwrap().tokenizer;
        let tokens = tokenizer.encode("éééa a\n\n\n!", AddSpecialTokens::Yes);
        assert_eq!(tokens, [0, 6, 2, 7, 3, 8, 1]);
    }
}

#[test]
fn ollamas_gemma_3_is_that_of_llama_cpp() {
    let mut original = record("gemma3").file;
    let mut text_only = original.clone();
    rename(&mut text_only, "rope.freq_base_swa", "rope.local.freq_base");
    rename(&mut text_only, "rope.freq_base", "rope.global.freq_base");
    let pattern = (1..=6).map(|layer| Field::Flag(layer < 6));
    text_only.set("gemma3.attention.sliding_window_pattern", Field::from_iter(pattern));
    assert!(logits(&text_only.model()) == logits(&original.model()));

    let mut with_vision = original.clone();
    with_vision.fields.retain(|key, _| !key.contains("rope.") && !key.contains("epsilon"));
    with_vision.set("gemma3.vision.block_count", Field::Count(27));
    with_vision.set("gemma3.mm.tokens_per_image", Field::Count(256));
    add_unused(&mut with_vision, &["v.blk.0.attn_q.weight", "mm.mm_soft_emb_norm.weight"]);
    original.set("gemma3.rope.scaling.factor", Field::Float(8.0));
    assert!(logits(&with_vision.model()) == logits(&original.model()));

    // These files have no chat template.
    with_vision.fields.remove("tokenizer.chat_template");
    let generate = |fields: Value| {
        let arguments = ["json", "tokens=4"];
        text(&with_vision.model(), &arguments, &fields.to_string())
    };
    let message = |role, content| json!({ "role": role, "content": content });
    let prompt = "!<start_of_turn>user\nRhyme.\n\nHi<end_of_turn>\n<start_of_turn>model\n";
    assert_eq!(
        generate(json!({ "messages": [message("system", "Rhyme."), message("user", "Hi ")] })),
        generate(json!({ "raw_prompt": prompt }))
    );
}

#[test]
fn ollamas_other_files_are_those_of_llama_cpp() {
    let check = |name: &str, renamed: &[[&str; 2]], edit: &dyn Fn(&mut TinyGguf)| {
        let original = record(name).file;
        let mut file = original.clone();
        renamed.iter().for_each(|[old, new]| rename(&mut file, old, new));
        edit(&mut file);
        assert!(logits(&file.model()) == logits(&original.model()), "{name}");
    };
    let renamed = [
        ["gpt-oss", "gptoss"],
        ["attn_output", "attn_out"],
        ["attn_sinks.weight", "attn_sinks"],
        ["post_attention_norm", "ffn_norm"],
    ];
    check("gpt-oss", &renamed, &|file| {
        file.set("general.architecture", "gptoss");
        file.fields.retain(|key, _| !key.contains("scaling.type") && !key.contains("expert_feed"));
    });
    let renamed = [
        ["yarn_beta", "beta"],
        ["yarn_log_multiplier", "mscale_all_dim"],
        ["attention.temperature_scale", "rope.scaling_beta"],
    ];
    check("mistral3", &renamed, &|file| {
        file.set("mistral3.rope.scaling.mscale", Field::Float(1.0));
        file.set("mistral3.spatial_merge_size", Field::Count(2));
        add_unused(file, &["v.patch_conv.weight"]);
    });
    check("qwen35moe", &[["ssm_dt.bias", "ssm_dt"]], &|file| {
        let heads = Field::from_iter([0, 0, 0, 2].map(Field::Count));
        file.set("qwen35moe.attention.head_count_kv", heads);
        file.set("qwen35moe.feed_forward_length", Field::Count(0));
        file.set("qwen35moe.ssm.v_head_reordered", Field::Flag(true));
        add_unused(file, &["mtp.fc.weight"]);
    });
    check("gemma4-moe", &[["ffn_down_exps.scale", "ffn_gate_inp.per_expert_scale"]], &|file| {
        file.set("gemma4.audio.block_count", Field::Count(12));
        add_unused(file, &["a.blk.0.ln1.weight"]);
    });
}

#[test]
fn the_unset_keys_of_ollamas_converter_are_harmless() {
    const REQUEST: &str = r#"{"raw_prompt": "Hello"}"#;
    for name in ["gemma4", "mistral3", "llama"] {
        let mut file = record(name).file;
        let generate = |file: &TinyGguf| text(&file.model(), &["json", "tokens=4"], REQUEST);
        file.fields.retain(|key, _| !key.contains("rope.scaling."));
        let expected = generate(&file);
        for token in ["eos", "unknown", "seperator", "padding", "cls", "mask"] {
            file.set(&format!("tokenizer.ggml.add_{token}_token"), Field::Flag(false));
        }
        for token in ["bos", "padding"] {
            let ids = Field::from_iter([Field::Count(1)]);
            file.set(&format!("tokenizer.ggml.{token}_token_ids"), ids);
        }
        if name == "mistral3" {
            file.set("mistral3.rope.scaling.type", "");
            for key in ["factor", "beta_fast", "beta_slow"] {
                file.set(&format!("mistral3.rope.scaling.{key}"), Field::Float(0.0));
            }
        }
        assert_eq!(generate(&file), expected, "{name}");
        file.set("tokenizer.ggml.add_mask_token", Field::Flag(true));
        assert!(failure(&file.model(), &[], REQUEST).contains("add_mask_token` (true)"));
    }
}

#[test]
fn qwen35_may_fuse_projections_and_have_draft_layers() {
    let original = record("qwen35").file;
    let mut file = original.clone();
    let name = |part: &str| format!("blk.1.{part}.weight");
    file.fuse("attn_qkv_gate", "attn_qkv attn_gate", name);
    file.fuse("ssm_beta_alpha", "ssm_beta ssm_alpha", name);
    file.fields.remove("qwen35.attention.recurrent_layers");
    file.set("qwen35.block_count", Field::Count(5));
    file.set("qwen35.nextn_predict_layers", Field::Count(1));
    add_unused(&mut file, &["blk.4.attn_norm.weight", "blk.4.nextn.enorm.weight"]);
    assert!(logits(&file.model()) == logits(&original.model()));
}

#[test]
fn a_variant_that_is_not_implemented_is_refused() {
    let list = |sizes: &[u64]| sizes.iter().copied().map(Field::Count).collect::<Field>();
    for (name, key, field, reason) in [
        ("qwen3moe", "qwen3moe.expert_used_count", Field::Count(9), "number of experts"),
        ("qwen3moe", "qwen3moe.norm_top_k_prob", Field::Flag(false), "top_k_prob` (false)"),
        ("qwen3moe", "qwen3moe.expert_weights_scale", Field::Float(2.5), "weights_scale` (2.5)"),
        ("mixtral", "llama.expert_count", Field::Count(5), "but the settings imply [5, 64]"),
        ("mistral3", "mistral3.rope.scaling.mscale", Field::Float(0.5), "mscale` (0.5)"),
        ("gpt-oss", "gpt-oss.rope.scaling.yarn_attn_factor", Field::Float(2.0), "factor` (2.0)"),
        ("qwen35", "qwen35.ssm.v_head_reordered", Field::Flag(false), "reordered` (false)"),
        ("qwen35", "qwen35.ssm.group_count", Field::Count(3), "size of the recurrent layers"),
        ("gemma4", "gemma4.attention.shared_kv_layers", Field::Count(3), "shared KV cache"),
        ("gemma4", "gemma4.feed_forward_length", list(&[96, 96]), "length` (a list)"),
        ("granite", "general.architecture", "granitehybrid".into(), "is `granitehybrid`"),
    ] {
        let mut file = record(name).file;
        file.set(key, field);
        let refused = failure(&file.model(), &[], "Hi");
        assert!(refused.contains(reason), "{key}: {refused}");
    }
}

/// The tests' host panics on a graph that the real one would reject.
#[test]
fn an_extreme_size_causes_no_panic() {
    for name in ["gpt-oss", "mistral3", "qwen35moe", "gemma4", "gemma4-moe"] {
        let original = record(name).file;
        let keys = original.fields.keys().filter(|key| !key.starts_with("tokenizer."));
        for (key, size) in keys.flat_map(|key| [0, 1, 1 << 24].map(|size| (key, size))) {
            let mut file = original.clone();
            file.set(key, Field::Count(size));
            let _ = super::run(&file.model(), &["tokens=1"], br#"{"raw_prompt": "Hi"}"#);
        }
    }
}
