//! Embedding models in GGUF.

use serde_json::{Value, json};

use super::encoders::{DIM, bert};
use super::generation::{llama, reference_llama};
use super::tiny_gguf::{F32, Field, TinyGguf};
use super::tiny_model::TinyModel;
use super::{assert_close, failure, run, text};

/// The parts of tensor names in Transformers and in GGUF.
const NAMES: [(&str, &str); 13] = [
    ("bert.embeddings.word_embeddings", "token_embd"),
    ("bert.embeddings.position_embeddings", "position_embd"),
    ("bert.embeddings.token_type_embeddings", "token_types"),
    ("bert.embeddings.LayerNorm", "token_embd_norm"),
    ("bert.encoder.layer", "blk"),
    ("attention.self.query", "attn_q"),
    ("attention.self.key", "attn_k"),
    ("attention.self.value", "attn_v"),
    ("attention.output.dense", "attn_output"),
    ("attention.output.LayerNorm", "attn_output_norm"),
    ("intermediate.dense", "ffn_up"),
    ("output.dense", "ffn_down"),
    ("output.LayerNorm", "layer_output_norm"),
];

/// Contains words, their parts, capitals, an accent, an unknown word and a special token.
const TEXT: &str = "Anna bäd zoo [MASK] berlin.";

fn converted(model: &TinyModel) -> TinyGguf {
    let mut file = TinyGguf::default();
    for (name, (shape, elements)) in &model.tensors {
        let name = NAMES.iter().fold(name.clone(), |name, (from, to)| name.replace(from, to));
        file.tensors.insert(name, (F32, shape.clone(), elements.clone()));
    }
    for (key, count) in [
        ("bert.embedding_length", DIM as u64),
        ("bert.attention.head_count", 3),
        ("bert.block_count", 2),
        ("bert.feed_forward_length", 80),
        ("bert.context_length", 60),
        ("tokenizer.ggml.token_type_count", 2),
        ("tokenizer.ggml.unknown_token_id", 1),
        ("tokenizer.ggml.bos_token_id", 2),
        ("tokenizer.ggml.seperator_token_id", 3),
    ] {
        file.set(key, Field::Count(count));
    }
    file.set("general.architecture", "bert");
    file.set("bert.attention.layer_norm_epsilon", Field::Float(1e-12));
    file.set("bert.attention.causal", Field::Flag(false));
    file.set("tokenizer.ggml.model", "bert");
    let tokens = model.files["vocab.txt"].lines().map(|token| match token.strip_prefix("##") {
        Some(part) => Field::from(part),
        None if token.starts_with('[') => Field::from(token),
        None => Field::Text(format!("▁{token}")),
    });
    file.set("tokenizer.ggml.tokens", Field::from_iter(tokens));
    let kinds = [3; 5].into_iter().chain([1; 35]).map(Field::Count);
    file.set("tokenizer.ggml.token_type", Field::from_iter(kinds));
    file
}

#[test]
fn a_gguf_file_has_the_embeddings_of_its_original() {
    let mut original = bert("MaskedLM", &[]);
    let mut file = converted(&original);
    let mut outputs = vec![];
    for (number, mode) in [(1, "mean"), (2, "cls"), (3, "lasttoken")] {
        original.files.insert("pooling.json", json!({ "pooling_mode": mode }).to_string());
        file.set("bert.pooling_type", Field::Count(number));
        outputs.push(text(&file.model(), &[], TEXT));
        assert_eq!(outputs.last(), Some(&text(&original, &[], TEXT)), "{mode}");
    }
    assert!(outputs[0] != outputs[1] && outputs[1] != outputs[2]);
    let rows = format!("anna\n{}\n", "a ".repeat(100));
    assert_eq!(text(&file.model(), &["lines"], &rows), text(&original, &["lines"], &rows));
}

#[test]
fn a_cased_model_keeps_capitals_and_accents() {
    let mut file = converted(&bert("MaskedLM", &[]));
    let tokens = |file: &TinyGguf, word: &str| {
        let output: Value = serde_json::from_str(&text(&file.model(), &[], word)).unwrap();
        output["parameters"]["tokens"].as_u64().unwrap() - 2
    };
    assert_eq!([tokens(&file, "Bad"), tokens(&file, "bäd")], [3, 3]);
    file.set("tokenizer.ggml.normalizer.lowercase", Field::Flag(false));
    assert_eq!([tokens(&file, "Bad"), tokens(&file, "bäd")], [1, 1]);
    file.set("tokenizer.ggml.normalizer.strip_accents", Field::Flag(true));
    assert_eq!([tokens(&file, "Bad"), tokens(&file, "bäd")], [1, 3]);
}

#[test]
fn qwen3_embeds_a_text_by_its_end_token() {
    const EOS: u32 = 256;
    let mut model = llama("qwen3");
    let mut file = TinyGguf::of(&model, F32);
    file.set("qwen3.pooling_type", Field::Count(3));
    file.set("qwen3.context_length", Field::Count(8));
    file.set("tokenizer.ggml.add_eos_token", Field::Flag(true));
    file.set("tokenizer.ggml.eos_token_id", Field::Count(EOS.into()));
    // With this head, the logits of the reference are its hidden states.
    let dim = model.tensors["model.norm.weight"].0[0];
    let identity = (0..dim * dim).map(|at| f32::from(at.is_multiple_of(dim + 1))).collect();
    model.tensors.insert("lm_head.weight".into(), (vec![dim, dim], identity));
    let expected = |text: &str| -> Vec<f64> {
        let tokens: Vec<u32> = text.bytes().map(u32::from).chain([EOS]).collect();
        let hidden = reference_llama(&model, &tokens).pop().unwrap();
        let norm = hidden.iter().map(|x| x * x).sum::<f64>().sqrt();
        hidden.iter().map(|x| x / norm).collect()
    };
    let output: Value = serde_json::from_str(&text(&file.model(), &[], "Ferry")).unwrap();
    let embedding: Vec<f32> = serde_json::from_value(output["outputs"][0]["data"].clone()).unwrap();
    assert_close(&embedding, &expected("Ferry"), 1e-3);
    assert_eq!(output["parameters"]["tokens"], 6);

    // The second line is truncated, and the model has no head.
    file.tensors.remove("output.weight");
    let matrix = run(&file.model(), &["lines", "npy"], b"Ferry\nNorthern pier\n").unwrap();
    let elements = matrix[matrix.len() - 2 * dim * 4..].as_chunks().0;
    let elements: Vec<f32> = elements.iter().copied().map(f32::from_le_bytes).collect();
    assert_close(&elements, &[expected("Ferry"), expected("Norther")].concat(), 1e-3);
    assert!(text(&file.model(), &["lines"], "Ferry").contains("vector"));

    file.set("qwen3.pooling_type", Field::Count(4));
    assert!(failure(&file.model(), &[], "Ferry").contains("`qwen3.pooling_type` (4)"));
}

#[test]
fn other_embedding_models_are_refused_by_name() {
    let plain = converted(&bert("MaskedLM", &[]));
    let refusal = |fields: &[(&str, Field)]| {
        let mut file = plain.clone();
        fields.iter().for_each(|(key, field)| file.set(key, field.clone()));
        failure(&file.model(), &[], TEXT)
    };
    let architecture = |name: &str| ("general.architecture", Field::from(name));
    for (fields, expected) in [
        (&[architecture("nomic-bert")][..], "of the architecture `nomic-bert`"),
        (&[architecture("qwen2"), ("qwen2.pooling_type", Field::Count(3))], "architecture `qwen2`"),
        (&[("bert.pooling_type", Field::Count(4))], "rerankers"),
        (&[("bert.pooling_type", Field::Count(5))], "`bert.pooling_type` (5)"),
        (&[("bert.attention.causal", Field::Flag(true))], "`bert.attention.causal`"),
        (&[("bert.expert_count", Field::Count(8))], "`bert.expert_count`"),
        (&[("bert.block_count", Field::Count(1))], "tensor `blk.1."),
        (&[("bert.context_length", Field::Count(61))], "`position_embd.weight` has the shape"),
        (&[("bert.embedding_length", Field::Count(1 << 30))], "`bert.embedding_length`"),
        (&[("bert.attention.head_count", Field::Count(0))], "`bert.attention.head_count`"),
        (&[("tokenizer.ggml.model", "t5".into())], "`t5`"),
        (&[("tokenizer.ggml.bos_token_id", Field::Count(40))], "`tokenizer.ggml.bos_token_id`"),
    ] {
        let message = refusal(fields);
        assert!(message.contains(expected), "{message}");
    }
    let message = failure(&plain.model(), &["temperature=1"], TEXT);
    assert!(message.contains("does not apply to a model for embeddings"), "{message}");
    let mut damaged = plain.clone();
    damaged.tensors.get_mut("blk.0.ffn_up.weight").unwrap().2[7] = f32::NAN;
    assert!(failure(&damaged.model(), &[], TEXT).contains("not finite"));
}
