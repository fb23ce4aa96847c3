//! T5: one half reads a text, and the other one writes a text about it.

use serde_json::{Value, json};

use super::plain::{Rows, added, attention, attention_with, each, gelu_tanh};
use super::tiny::{MARKS, Tiny, bytes_tokenizer};
use super::{assert_near, failure, text};
use crate::config::Config;
use crate::decoder::t5;
use crate::nearness::{Nearby, Nearness};
use crate::tensors::Tensors;

const VOCABULARY: usize = 256 + MARKS.len();
const WIDTH: usize = 64;
const HEADS: usize = 3;
const HEAD: usize = 16;
const INNER: usize = 96;
const LAYERS: usize = 2;
const EPSILON: f64 = 1e-6;

/// Returns a model whose halves have gates, as all newer ones.
fn model() -> Tiny {
    let mut model = Tiny {
        config: json!({
            "model_type": "t5", "d_model": WIDTH, "num_heads": HEADS, "d_kv": HEAD, "d_ff": INNER,
            "num_layers": LAYERS, "vocab_size": VOCABULARY, "feed_forward_proj": "gated-gelu",
            "decoder_start_token_id": 0, "eos_token_id": 256, "tie_word_embeddings": false,
        }),
        ..Tiny::default()
    };
    model.files.insert("tokenizer.json", bytes_tokenizer(&MARKS));
    model.weights("shared", &[VOCABULARY, WIDTH]);
    model.weights("lm_head", &[VOCABULARY, WIDTH]);
    for part in ["encoder", "decoder"] {
        for block in 0..LAYERS {
            let name =
                |step: usize, kind: &str| format!("{part}.block.{block}.layer.{step}.{kind}");
            let last = if part == "decoder" { 2 } else { 1 };
            for (step, kind) in [(0, "SelfAttention"), (1, "EncDecAttention")] {
                if step == last {
                    continue;
                }
                for side in ["q", "k", "v"] {
                    model.weights(&name(step, &format!("{kind}.{side}")), &[HEADS * HEAD, WIDTH]);
                }
                // Their training began with queries that are as small as if they were divided.
                let queries = name(step, &format!("{kind}.q.weight"));
                let queries = &mut model.tensors.get_mut(&queries).unwrap().1;
                queries.iter_mut().for_each(|one| *one /= (HEAD as f32).sqrt());
                model.weights(&name(step, &format!("{kind}.o")), &[WIDTH, HEADS * HEAD]);
            }
            model.weights(&name(last, "DenseReluDense.wi_0"), &[INNER, WIDTH]);
            model.weights(&name(last, "DenseReluDense.wi_1"), &[INNER, WIDTH]);
            model.weights(&name(last, "DenseReluDense.wo"), &[WIDTH, INNER]);
            (0..=last).for_each(|step| model.vector(&name(step, "layer_norm.weight"), WIDTH, 1.0));
        }
        model.weights(
            &format!("{part}.block.0.layer.0.SelfAttention.relative_attention_bias"),
            &[32, HEADS],
        );
        model.vector(&format!("{part}.final_layer_norm.weight"), WIDTH, 1.0);
    }
    model
}

/// Returns the group of a distance by the paper: half of the groups are for one step each.
fn group(distance: usize, groups: usize) -> usize {
    let near = groups / 2;
    let far = (distance as f64 / near as f64).ln() / (128.0 / near as f64).ln();
    if distance < near { distance } else { (near + (far * near as f64) as usize).min(groups - 1) }
}

fn plain_half(model: &Tiny, part: &str, tokens: &[u32], heard: Option<&Rows>) -> Rows {
    let mut rows: Rows =
        tokens.iter().map(|token| model.row("shared.weight", *token as usize)).collect();
    let near = format!("{part}.block.0.layer.0.SelfAttention.relative_attention_bias.weight");
    let near = model.numbers(&near);
    let bias = |head: usize, here: usize, there: usize| {
        let group = match heard {
            Some(_) => group(here - there, 32),
            None => group(here.abs_diff(there), 16) + if there > here { 16 } else { 0 },
        };
        near[group * HEADS + head]
    };
    // These models do not divide the products of queries and keys.
    let scaled = |rows: &Rows| each(rows, |one| one * (HEAD as f64).sqrt());
    for block in 0..LAYERS {
        let name = |step: usize, kind: &str| format!("{part}.block.{block}.layer.{step}.{kind}");
        let normed =
            |step: usize, rows: &Rows| model.normed(&name(step, "layer_norm"), rows, EPSILON);
        let own = normed(0, &rows);
        let of = |side: &str| model.apply(&name(0, &format!("SelfAttention.{side}")), &own);
        let (queries, keys, values) = (scaled(&of("q")), of("k"), of("v"));
        let found = attention_with(&queries, &keys, &values, HEAD, heard.is_some(), bias);
        rows = added(&rows, &model.apply(&name(0, "SelfAttention.o"), &found));
        if let Some(heard) = heard {
            let of = |side: &str, rows: &Rows| {
                model.apply(&name(1, &format!("EncDecAttention.{side}")), rows)
            };
            let queries = scaled(&of("q", &normed(1, &rows)));
            let found = attention(&queries, &of("k", heard), &of("v", heard), HEAD, false);
            rows = added(&rows, &of("o", &found));
        }
        let last = if heard.is_some() { 2 } else { 1 };
        let own = normed(last, &rows);
        let of = |side: &str| model.apply(&name(last, &format!("DenseReluDense.{side}")), &own);
        let gates = each(&of("wi_0"), gelu_tanh);
        let both = gates.iter().zip(of("wi_1"));
        let gated = both.map(|(a, b)| a.iter().zip(b).map(|(a, b)| a * b).collect()).collect();
        rows = added(&rows, &model.apply(&name(last, "DenseReluDense.wo"), &gated));
    }
    model.normed(&format!("{part}.final_layer_norm"), &rows, EPSILON)
}

/// Both texts are so long that far tokens share a group.
#[test]
fn t5_has_the_scores_of_plain_floats() {
    let model = model();
    let folder = model.save();
    let config = Config::read(folder.path()).unwrap();
    let (source, decoder) = t5::read(&mut Tensors::open(folder.path()).unwrap(), &config).unwrap();
    let asked: Vec<u32> = (0..45).map(|at| at * 37 % 256).collect();
    let answer: Vec<u32> = (0..60).map(|at| at * 91 % 256).collect();
    let mut page = source.begin(&asked, &decoder);
    let scores = decoder.scores(&decoder.read_tokens(&answer, &mut page));
    let heard = plain_half(&model, "encoder", &asked, None);
    let rows = plain_half(&model, "decoder", &answer, Some(&heard));
    assert_near(&scores, &model.apply("lm_head", &rows).concat(), 0.02);
}

/// The first distances of the groups that far tokens share, as PyTorch rounds them.
#[test]
fn far_tokens_are_in_the_groups_of_transformers() {
    let mut model = Tiny::default();
    let groups = (0..32).map(|group| group as f32).collect();
    model.tensors.insert("near".into(), (vec![32, 1], groups));
    let mut tensors = Tensors::open(model.save().path()).unwrap();
    let nearness = Nearness::read(&mut tensors, "near", 1).unwrap();
    let starts = |numbers: &[f32], first: f32| -> Vec<usize> {
        let changes = (1..numbers.len()).filter(|at| numbers[*at] != numbers[at - 1]);
        changes.filter(|at| numbers[*at] > first).collect()
    };
    let from_the_last =
        |nearby: &Nearby| -> Vec<f32> { nearby.line(0, 199).iter().rev().copied().collect() };
    let (all, far) = (nearness.of_all(200), [12, 16, 23, 32, 46, 64, 91]);
    assert_eq!(starts(all.line(0, 0), 24.0), far);
    assert_eq!(starts(&from_the_last(&all), 8.0), far);
    let before = from_the_last(&nearness.of_those_before(200));
    let far = [19, 21, 24, 27, 31, 35, 40, 46, 52, 59, 67, 77, 87, 99, 113];
    assert_eq!(starts(&before, 16.0), far);
}

#[test]
fn a_task_stands_before_the_text_that_it_is_about() {
    let model = model();
    let arguments = |more: &'static [&str]| [&["tokens=20", "json"], more].concat();
    let named = text(&model, &arguments(&["system=summarize:"]), "Rain and wind.");
    assert_eq!(named, text(&model, &arguments(&[]), "summarize: Rain and wind."));
    let answer: Value = serde_json::from_str(&named).unwrap();
    assert_eq!(answer["prompt_tokens"], "summarize: Rain and wind.".len());
    let refused = failure(&model, &["perplexity"], "Rain");
    assert!(refused.contains("has no `perplexity`"), "{refused}");
}
