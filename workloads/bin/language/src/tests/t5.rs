//! T5 and its relative position bias.

use hf_model::config::Config;
use serde_json::{Value, json};

use crate::decoder::t5;
use crate::position_bias::{PositionBias, RelativePositionBias};
use crate::weights::Weights;

use super::reference::{Rows, added, attention, attention_with, each, gelu_tanh};
use super::tiny_model::{SPECIAL_TOKENS, TinyModel, byte_tokenizer};
use super::{assert_close, failure, text};

const VOCAB_SIZE: usize = 256 + SPECIAL_TOKENS.len();
const DIM: usize = 64;
const HEADS: usize = 3;
const HEAD_DIM: usize = 16;
const FFN_DIM: usize = 96;
const LAYERS: usize = 2;
const EPSILON: f64 = 1e-6;

/// Returns a T5 1.1 model, with a gated feed-forward network.
fn model() -> TinyModel {
    let mut model = TinyModel {
        config: json!({
            "model_type": "t5", "d_model": DIM, "num_heads": HEADS, "d_kv": HEAD_DIM,
            "d_ff": FFN_DIM, "num_layers": LAYERS, "feed_forward_proj": "gated-gelu",
            "vocab_size": VOCAB_SIZE, "decoder_start_token_id": 0, "eos_token_id": 256,
            "tie_word_embeddings": false,
        }),
        ..TinyModel::default()
    };
    model.files.insert("tokenizer.json", byte_tokenizer(&SPECIAL_TOKENS));
    model.weights("shared", &[VOCAB_SIZE, DIM]);
    model.weights("lm_head", &[VOCAB_SIZE, DIM]);
    for part in ["encoder", "decoder"] {
        for block in 0..LAYERS {
            let name = |sub: usize, kind: &str| format!("{part}.block.{block}.layer.{sub}.{kind}");
            let last = if part == "decoder" { 2 } else { 1 };
            for (sub, kind) in [(0, "SelfAttention"), (1, "EncDecAttention")] {
                if sub == last {
                    continue;
                }
                for proj in ["q", "k", "v"] {
                    model.weights(&name(sub, &format!("{kind}.{proj}")), &[HEADS * HEAD_DIM, DIM]);
                }
                // T5 folds the attention scale into the initialization of the queries.
                let queries = name(sub, &format!("{kind}.q.weight"));
                let queries = &mut model.tensors.get_mut(&queries).unwrap().1;
                queries.iter_mut().for_each(|one| *one /= (HEAD_DIM as f32).sqrt());
                model.weights(&name(sub, &format!("{kind}.o")), &[DIM, HEADS * HEAD_DIM]);
            }
            model.weights(&name(last, "DenseReluDense.wi_0"), &[FFN_DIM, DIM]);
            model.weights(&name(last, "DenseReluDense.wi_1"), &[FFN_DIM, DIM]);
            model.weights(&name(last, "DenseReluDense.wo"), &[DIM, FFN_DIM]);
            (0..=last).for_each(|sub| model.vector(&name(sub, "layer_norm.weight"), DIM, 1.0));
        }
        model.weights(
            &format!("{part}.block.0.layer.0.SelfAttention.relative_attention_bias"),
            &[32, HEADS],
        );
        model.vector(&format!("{part}.final_layer_norm.weight"), DIM, 1.0);
    }
    model
}

/// Returns the bucket of a distance, as in the paper.
fn bucket(distance: usize, buckets: usize) -> usize {
    let exact = buckets / 2;
    let far = (distance as f64 / exact as f64).ln() / (128.0 / exact as f64).ln();
    if distance < exact {
        distance
    } else {
        (exact + (far * exact as f64) as usize).min(buckets - 1)
    }
}

fn reference_stack(model: &TinyModel, part: &str, tokens: &[u32], encoded: Option<&Rows>) -> Rows {
    let mut rows: Rows =
        tokens.iter().map(|token| model.row("shared.weight", *token as usize)).collect();
    let name = format!("{part}.block.0.layer.0.SelfAttention.relative_attention_bias.weight");
    let table = model.elements(&name);
    let bias = |head: usize, query: usize, key: usize| {
        let bucket = match encoded {
            Some(_) => bucket(query - key, 32),
            None => bucket(query.abs_diff(key), 16) + if key > query { 16 } else { 0 },
        };
        table[bucket * HEADS + head]
    };
    // T5 does not scale the attention scores.
    let scaled = |rows: &Rows| each(rows, |one| one * (HEAD_DIM as f64).sqrt());
    for block in 0..LAYERS {
        let name = |sub: usize, kind: &str| format!("{part}.block.{block}.layer.{sub}.{kind}");
        let norm =
            |sub: usize, rows: &Rows| model.normalize(&name(sub, "layer_norm"), rows, EPSILON);
        let normed = norm(0, &rows);
        let of = |proj: &str| model.apply(&name(0, &format!("SelfAttention.{proj}")), &normed);
        let (queries, keys, values) = (scaled(&of("q")), of("k"), of("v"));
        let output = attention_with(&queries, &keys, &values, HEAD_DIM, encoded.is_some(), bias);
        rows = added(&rows, &model.apply(&name(0, "SelfAttention.o"), &output));
        if let Some(encoded) = encoded {
            let of = |proj: &str, rows: &Rows| {
                model.apply(&name(1, &format!("EncDecAttention.{proj}")), rows)
            };
            let queries = scaled(&of("q", &norm(1, &rows)));
            let output = attention(&queries, &of("k", encoded), &of("v", encoded), HEAD_DIM, false);
            rows = added(&rows, &of("o", &output));
        }
        let last = if encoded.is_some() { 2 } else { 1 };
        let normed = norm(last, &rows);
        let of = |proj: &str| model.apply(&name(last, &format!("DenseReluDense.{proj}")), &normed);
        let gates = each(&of("wi_0"), gelu_tanh);
        let both = gates.iter().zip(of("wi_1"));
        let gated = both.map(|(a, b)| a.iter().zip(b).map(|(a, b)| a * b).collect()).collect();
        rows = added(&rows, &model.apply(&name(last, "DenseReluDense.wo"), &gated));
    }
    model.normalize(&format!("{part}.final_layer_norm"), &rows, EPSILON)
}

/// Both sequences are long enough to reach the logarithmic buckets.
#[test]
fn t5_logits_match_the_reference() {
    let model = model();
    let folder = model.save();
    let config = Config::load(folder.path()).unwrap();
    let (encoder, decoder) = t5::load(&Weights::open(folder.path()).unwrap(), &config).unwrap();
    let input: Vec<u32> = (0..45).map(|at| at * 37 % 256).collect();
    let answer: Vec<u32> = (0..60).map(|at| at * 91 % 256).collect();
    let mut state = encoder.encode(&input, &decoder);
    let logits = decoder.logits(&decoder.forward(&answer, &mut state));
    let encoded = reference_stack(&model, "encoder", &input, None);
    let rows = reference_stack(&model, "decoder", &answer, Some(&encoded));
    assert_close(&logits, &model.apply("lm_head", &rows).concat(), 0.02);
}

/// The first distance of each logarithmic bucket, with PyTorch's rounding.
#[test]
fn position_buckets_match_transformers() {
    let mut model = TinyModel::default();
    let buckets = (0..32).map(|bucket| bucket as f32).collect();
    model.tensors.insert("bias".into(), (vec![32, 1], buckets));
    let weights = Weights::open(model.save().path()).unwrap();
    let relative_bias = RelativePositionBias::load(&weights, "bias", 1).unwrap();
    let starts = |values: &[f32], first: f32| -> Vec<usize> {
        let changes = (1..values.len()).filter(|at| values[*at] != values[at - 1]);
        changes.filter(|at| values[*at] > first).collect()
    };
    let from_the_last =
        |bias: &PositionBias| -> Vec<f32> { bias.row(0, 199).iter().rev().copied().collect() };
    let (all, far) = (relative_bias.bidirectional(200), [12, 16, 23, 32, 46, 64, 91]);
    assert_eq!(starts(all.row(0, 0), 24.0), far);
    assert_eq!(starts(&from_the_last(&all), 8.0), far);
    let before = from_the_last(&relative_bias.causal(200));
    let far = [19, 21, 24, 27, 31, 35, 40, 46, 52, 59, 67, 77, 87, 99, 113];
    assert_eq!(starts(&before, 16.0), far);
}

#[test]
fn system_is_the_task_prefix_of_t5() {
    let model = model();
    let arguments = |more: &'static [&str]| [&["tokens=20", "json"], more].concat();
    let named = text(&model, &arguments(&["system=summarize:"]), "Rain and wind.");
    assert_eq!(named, text(&model, &arguments(&[]), "summarize: Rain and wind."));
    let answer: Value = serde_json::from_str(&named).unwrap();
    assert_eq!(answer["prompt_tokens"], "summarize: Rain and wind.".len());
    let message = failure(&model, &["perplexity"], "Rain");
    assert!(message.contains("`perplexity` needs a decoder-only model"), "{message}");
}

#[test]
fn a_model_that_transformers_5_has_saved_is_the_same() {
    let logits = |settings: Value| {
        let mut model = model();
        model.config.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        let folder = model.save();
        let config = Config::load(folder.path()).unwrap();
        let (encoder, decoder) = t5::load(&Weights::open(folder.path()).unwrap(), &config).unwrap();
        decoder.logits(&decoder.forward(&[0], &mut encoder.encode(&[5, 6], &decoder)))
    };
    let old = logits(json!({}));
    assert_eq!(logits(json!({ "tie_word_embeddings": true, "scale_decoder_outputs": false })), old);
    assert_eq!(logits(json!({ "tie_word_embeddings": true, "model_type": "mt5" })), old);
    let scaled: Vec<f64> = old.iter().map(|x| f64::from(*x) / (DIM as f64).sqrt()).collect();
    assert_close(&logits(json!({ "tie_word_embeddings": true })), &scaled, 1e-3);
}
