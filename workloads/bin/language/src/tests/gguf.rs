//! Models in GGUF: their logits, their settings, and damaged files.

use std::io::{Seek as _, SeekFrom, Write as _};

use serde_json::{Value, json};

use crate::gguf::Gguf;

use super::generation::{llama, logits, reference_llama, some_tokens};
use super::tiny_gguf::{F32, Field, Q8_0, TinyGguf, with_files};
use super::tiny_model::noise;
use super::{assert_close, failure, run, text};

fn tiny() -> TinyGguf {
    TinyGguf::of(&llama("llama"), Q8_0)
}

#[test]
fn each_architecture_matches_the_reference_logits() {
    for kind in ["llama", "mistral", "qwen2", "qwen3"] {
        let model = llama(kind);
        let reference = reference_llama(&model, &some_tokens()).concat();
        assert_close(&logits(&TinyGguf::of(&model, F32).model()), &reference, 1e-3);
        assert_close(&logits(&TinyGguf::of(&model, Q8_0).model()), &reference, 0.03);
    }
}

#[test]
fn a_file_answers_as_its_original_does() {
    let model = llama("qwen2");
    let file = TinyGguf::of(&model, F32).model();
    let schema =
        json!({ "type": "json_schema", "json_schema": { "schema": { "enum": ["ü", 7] } } });
    for fields in
        [json!({ "question": "What now?" }), json!({ "question": "?", "response_format": schema })]
    {
        let answer = |model| text(model, &["json", "tokens=12"], &fields.to_string());
        assert_eq!(answer(&file), answer(&model));
    }
}

#[test]
fn rope_is_scaled_by_a_factor_or_by_a_tensor() {
    let mut model = llama("llama");
    let (mut by_factor, mut by_tensor) = (TinyGguf::of(&model, F32), TinyGguf::of(&model, F32));
    by_factor.set("llama.rope.scaling.type", "linear");
    by_factor.set("llama.rope.scaling.factor", Field::Float(4.0));
    by_tensor.tensors.insert("rope_freqs.weight".into(), (F32, vec![8], vec![4.0; 8]));
    model.config["rope_scaling"] = json!({ "type": "linear", "factor": 4.0 });
    let reference = reference_llama(&model, &some_tokens()).concat();
    for scaled in [by_factor.model(), by_tensor.model(), model] {
        assert_close(&logits(&scaled), &reference, 1e-3);
    }
}

#[test]
fn fused_projections_are_ranges_of_rows() {
    let separate = TinyGguf::of(&llama("qwen2"), Q8_0);
    let mut fused = separate.clone();
    for (layer, kind) in [(0, "weight"), (0, "bias"), (1, "weight"), (1, "bias")] {
        let name = |part: &str| format!("blk.{layer}.{part}.{kind}");
        fused.fuse("attn_qkv", "attn_q attn_k attn_v", name);
        fused.fuse("ffn_up", "ffn_gate ffn_up", name);
    }
    assert_eq!(logits(&fused.model()), logits(&separate.model()));
}

#[test]
fn a_split_model_needs_all_its_files() {
    let (mut first, mut second) = (tiny(), TinyGguf::default());
    second.tensors = first.tensors.split_off("blk.1");
    let [first, second] = [(0, first), (1, second)].map(|(number, mut file)| {
        file.set("split.no", Field::Count(number));
        file.set("split.count", Field::Count(2));
        file.parts().concat()
    });
    let both = with_files([("b.gguf", first.clone()), ("a.gguf", second)]);
    assert_eq!(logits(&both), logits(&tiny().model()));
    let refused = failure(&with_files([("b.gguf", first)]), &[], "Hi");
    assert!(refused.contains("consists of 2 GGUF files, but the assets have 1"), "{refused}");
}

#[test]
fn a_tensor_can_lie_beyond_4_gib() {
    let mut file = TinyGguf::default();
    file.tensors.insert("x".into(), (F32, vec![2], vec![1.5, -2.0]));
    let [mut header, data] = file.parts();
    header[49..57].copy_from_slice(&(5u64 << 30).to_le_bytes());
    let folder = with_files([]).save_without_weights();
    let mut sparse = std::fs::File::create(folder.path().join("model.gguf")).unwrap();
    sparse.write_all(&header).unwrap();
    sparse.seek(SeekFrom::Current(5 << 30)).unwrap();
    sparse.write_all(&data).unwrap();
    let mut file = Gguf::open(folder.path()).unwrap().unwrap();
    assert_eq!(file.tensors.take_vector("x", 2).unwrap(), [1.5, -2.0]);
}

#[test]
fn the_file_names_the_first_and_the_last_tokens() {
    let generate = |file: &TinyGguf, fields: &Value| -> Value {
        serde_json::from_str(&text(&file.model(), &["json", "tokens=3"], &fields.to_string()))
            .unwrap()
    };
    let fields = json!({ "question": "Hi", "logit_bias": { "97": 100 } });
    let mut file = tiny();
    let plain = generate(&file, &fields);
    assert_eq!((&plain["text"], &plain["prompt_tokens"]), (&json!("aaa"), &json!(4)));
    file.set("tokenizer.ggml.eot_token_id", Field::Count(97));
    file.set("tokenizer.ggml.add_bos_token", Field::Flag(true));
    // The template starts with the token 257.
    for (bos, prompt_tokens) in [(256, 5), (257, 4)] {
        file.set("tokenizer.ggml.bos_token_id", Field::Count(bos));
        let output = generate(&file, &fields);
        assert_eq!(
            (&output["text"], &output["prompt_tokens"]),
            (&json!(""), &json!(prompt_tokens))
        );
    }
}

#[test]
fn a_setting_is_harmless_or_refused_by_name() {
    let with = |key: &str, field: Field| {
        let mut file = tiny();
        file.set(key, field);
        run(&file.model(), &["tokens=1"], b"Hi").err().map(|failure| failure.to_string())
    };
    for key in ["general.name", "publisher.date", "llama.expert_count", "llama.vocab_size"] {
        assert_eq!(with(key, Field::Count(0)), None);
    }
    for (key, field, reason) in [
        (
            "general.architecture",
            "mamba".into(),
            "is `mamba`, which is not supported; supported: llama",
        ),
        ("general.type", "adapter".into(), "is `adapter`"),
        ("tokenizer.ggml.model", "t5".into(), "is `t5`"),
        (
            "tokenizer.ggml.pre",
            "new".into(),
            "is `new`, which is not supported; supported: default",
        ),
        ("llama.rope.scaling.type", "dynamic".into(), "is `dynamic`"),
        ("llama.rope.scaling.yarn_beta_fast", Field::Float(8.0), "yarn_beta_fast` (8.0)"),
        ("prism.hadamard.version", Field::Count(1), "`prism.hadamard.version` (1)"),
        ("prism.hadamard.weight_names", Field::from_iter(["output"]), "weight_names` (a list)"),
        ("llama.expert_gating_func", Field::Count(2), "`llama.expert_gating_func` (2)"),
        ("llama.expert_count", Field::Count(8), "has no `llama.expert_used_count`"),
        ("llama.logit_scale", Field::Count(0), "`llama.logit_scale` (0)"),
        ("llama.attention.causal", Field::Flag(false), "causal` (false)"),
        ("tokenizer.ggml.add_eos_token", Field::Flag(true), "add_eos_token` (true)"),
        ("tokenizer.ggml.eos_token_id", Field::Count(259), "eos_token_id` (259)"),
        ("tokenizer.ggml.scores", Field::from_iter([Field::Float(0.0)]), "259 tokens, but 1 in"),
        ("llama.rope.freq_base", Field::Float(f64::NAN), "freq_base` (\"NaN\")"),
        ("llama.rope.freq_base", Field::Float(-1.0), "base, scaling or size of RoPE"),
        ("llama.attention.head_count_kv", Field::Count(3), "number of key-value heads"),
        ("llama.block_count", Field::Count(3), "`blk.2.attn_norm.weight` is missing"),
        ("llama.block_count", Field::Count(1), "`blk.1.attn_k.weight` is not supported"),
        (
            "llama.feed_forward_length",
            Field::Count(32),
            "[96, 64], but the settings imply [32, 64]",
        ),
    ] {
        let refused = with(key, field).unwrap_or_default();
        assert!(refused.contains(reason), "{key}: {refused}");
    }
}

#[test]
fn unusable_weights_are_refused_with_a_remedy() {
    for (name, format, element, reason) in [
        ("output.weight", 21, 0.0, "has the format IQ3_S, which is not supported; supported are"),
        ("output.weight", 12, 0.0, "has an invalid shape for `output.weight`"),
        ("output.weight", F32, f32::NAN, "its weights are probably damaged; download it again"),
        ("output_norm.weight", F32, f32::INFINITY, "has a number that is infinite or too large"),
    ] {
        let mut file = tiny();
        let tensor = file.tensors.get_mut(name).unwrap();
        (tensor.0, tensor.2[0]) = (format, element);
        let refused = failure(&file.model(), &[], "Hi");
        assert!(refused.contains(reason), "{refused}");
    }
}

#[test]
fn a_truncated_file_is_refused() {
    let bytes = tiny().parts().concat();
    for length in (4..bytes.len()).step_by(997).chain([bytes.len() - 33]) {
        let refused = failure(&with_files([("a.gguf", bytes[..length].into())]), &[], "Hi");
        assert!(refused.contains("the model's file is truncated"), "{length}: {refused}");
    }
    for (start, reason) in [(&b"<html>"[..], "is not a GGUF file"), (b"GGUF\x01", "GGUF version 1")]
    {
        let other = [start, &bytes[start.len()..]].concat();
        assert!(failure(&with_files([("a.gguf", other)]), &[], "Hi").contains(reason));
    }
}

/// The tests' host panics on a graph that the real one would reject.
#[test]
fn a_changed_header_causes_no_panic() {
    let [header, data] = tiny().parts();
    let (mut refused, random) = (0, noise(1, 600));
    for [place, value] in random.as_chunks().0 {
        let mut header = header.clone();
        // The tokens are at the end of the keys, and would get most changes.
        let at = ((place * 1500.0) as isize).rem_euclid(header.len() as isize);
        header[at as usize] = (value * 128.0) as i8 as u8;
        let model = with_files([("a.gguf", [&header[..], &data].concat())]);
        refused += usize::from(run(&model, &["tokens=1"], b"Hi").is_err());
    }
    assert!((100..300).contains(&refused), "{refused}");
}
