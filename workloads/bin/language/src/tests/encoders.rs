//! BERT and the encoder pipelines.

use hf_model::config::Config;
use hf_model::tokenizer::{AddSpecialTokens, Tokenizer, Window};
use serde_json::{Value, json};

use crate::bert::Bert;
use crate::weights::Weights;

use super::reference::{Rows, added, attention, each, gelu};
use super::tiny_model::{TinyModel, byte_tokenizer};
use super::{assert_close, failure, run, text};

pub const DIM: usize = 48;
const HEAD_DIM: usize = 16;
const FFN_DIM: usize = 80;
const VOCAB_SIZE: usize = 40;
const EPSILON: f64 = 1e-12;

/// Returns a BERT with a task head, and a vocabulary of some letters and words.
pub fn bert(task: &str, labels: &[&str]) -> TinyModel {
    let names = labels.iter().enumerate().map(|(at, label)| (at.to_string(), json!(label)));
    let mut model = TinyModel {
        config: json!({
            "model_type": "bert", "architectures": [format!("BertFor{task}")],
            "hidden_size": DIM, "num_attention_heads": DIM / HEAD_DIM, "num_hidden_layers": 2,
            "intermediate_size": FFN_DIM, "hidden_act": "gelu", "max_position_embeddings": 60,
            "vocab_size": VOCAB_SIZE, "id2label": names.collect::<serde_json::Map<_, _>>(),
        }),
        ..TinyModel::default()
    };
    let special = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]"].map(String::from);
    let letters = ('a'..='p').flat_map(|letter| [letter.to_string(), format!("##{letter}")]);
    let tokens =
        special.into_iter().chain(letters).chain(["anna", "berlin", "."].map(String::from));
    model.files.insert("vocab.txt", tokens.collect::<Vec<_>>().join("\n"));
    for (part, count) in [("word", VOCAB_SIZE), ("position", 60), ("token_type", 2)] {
        model.weights(&format!("bert.embeddings.{part}_embeddings"), &[count, DIM]);
    }
    model.norm("bert.embeddings.LayerNorm", DIM);
    for layer in 0..2 {
        let name = |part: &str| format!("bert.encoder.layer.{layer}.{part}");
        for part in ["self.query", "self.key", "self.value", "output.dense"] {
            model.linear(&name(&format!("attention.{part}")), DIM, DIM);
        }
        model.linear(&name("intermediate.dense"), FFN_DIM, DIM);
        model.linear(&name("output.dense"), DIM, FFN_DIM);
        model.norm(&name("attention.output.LayerNorm"), DIM);
        model.norm(&name("output.LayerNorm"), DIM);
    }
    match task {
        "SequenceClassification" => {
            model.linear("bert.pooler.dense", DIM, DIM);
            model.linear("classifier", labels.len(), DIM);
        }
        "TokenClassification" => model.linear("classifier", labels.len(), DIM),
        "QuestionAnswering" => model.linear("qa_outputs", 2, DIM),
        _ => {}
    }
    model
}

pub fn reference_bert(model: &TinyModel, tokens: &[u32]) -> Rows {
    let row =
        |part: &str, at: usize| model.row(&format!("bert.embeddings.{part}_embeddings.weight"), at);
    let embedded = tokens.iter().map(|token| row("word", *token as usize)).collect();
    let positions = (0..tokens.len()).map(|at| row("position", at)).collect();
    let types = vec![row("token_type", 0); tokens.len()];
    let rows = added(&added(&embedded, &positions), &types);
    let mut rows = model.normalize("bert.embeddings.LayerNorm", &rows, EPSILON);
    for layer in 0..2 {
        let name = |part: &str| format!("bert.encoder.layer.{layer}.{part}");
        let of = |part: &str| model.apply(&name(&format!("attention.self.{part}")), &rows);
        let output = attention(&of("query"), &of("key"), &of("value"), HEAD_DIM, false);
        let sum = added(&rows, &model.apply(&name("attention.output.dense"), &output));
        rows = model.normalize(&name("attention.output.LayerNorm"), &sum, EPSILON);
        let inner = each(&model.apply(&name("intermediate.dense"), &rows), gelu);
        let sum = added(&rows, &model.apply(&name("output.dense"), &inner));
        rows = model.normalize(&name("output.LayerNorm"), &sum, EPSILON);
    }
    rows
}

/// 37 tokens fill neither a tile of queries nor a tile of keys.
#[test]
fn bert_hidden_states_match_the_reference() {
    let model = bert("MaskedLM", &[]);
    let folder = model.save();
    let weights = Weights::open(folder.path()).unwrap();
    let bert = Bert::load(&weights, &Config::load(folder.path()).unwrap()).unwrap();
    let tokens: Vec<u32> = (0..37).map(|at| at * 11 % 40).collect();
    let window = Window { tokens: tokens.clone(), type_ids: vec![0; 37], spans: vec![] };
    let rows = bert.hidden_states(&[window]).concat();
    assert_close(&rows, &reference_bert(&model, &tokens).concat(), 0.02);
}

#[test]
fn the_default_embedding_is_the_normalized_mean() {
    let model = bert("MaskedLM", &[]);
    let embedding: Value = serde_json::from_str(&text(&model, &[], "Anna")).unwrap();
    let embedding = &embedding["outputs"][0];
    assert_eq!(
        (&embedding["name"], &embedding["shape"]),
        (&json!("sentence_embedding"), &json!([1, DIM]))
    );
    // [CLS] anna [SEP]
    let rows = reference_bert(&model, &[2, 37, 3]);
    let mean: Vec<f64> = (0..DIM).map(|at| rows.iter().map(|row| row[at]).sum()).collect();
    let length = mean.iter().map(|one| one * one).sum::<f64>().sqrt();
    let reference: Vec<f64> = mean.iter().map(|one| one / length).collect();
    let elements = embedding["data"].as_array().unwrap().iter();
    let elements: Vec<f32> = elements.map(|number| number.as_f64().unwrap() as f32).collect();
    assert_close(&elements, &reference, 0.02);
    let file = run(&model, &["output=npy"], b"Anna").unwrap();
    assert!(file.starts_with(b"\x93NUMPY\x01\0\x76\0{'descr': '<f4', "), "{file:?}");
    let (bytes, _) = file[128..].as_chunks();
    assert_eq!(bytes.iter().map(|four| f32::from_le_bytes(*four)).collect::<Vec<_>>(), elements);
}

#[test]
fn a_classifier_returns_labels_and_probabilities() {
    let model = bert("SequenceClassification", &["bad", "fair", "good"]);
    let classes = |arguments: &[&str], slice: &str| -> Value {
        serde_json::from_str(&text(&model, arguments, slice)).unwrap()
    };
    let all = classes(&[], "abc");
    let scores: Vec<f64> =
        all.as_array().unwrap().iter().map(|class| class["score"].as_f64().unwrap()).collect();
    assert!((scores.iter().sum::<f64>() - 1.0).abs() < 1e-5 && scores.is_sorted_by(|a, b| a >= b));
    assert_eq!(classes(&["top=1"], "abc")[0], all[0]);
    let pair = classes(&[], r#"{"text": "abc", "text_pair": "anna"}"#);
    assert_ne!(pair[0]["score"], all[0]["score"]);
    let message = failure(&model, &["labels=travel,food"], "abc");
    assert!(message.contains("need an NLI model, whose `id2label`"), "{message}");
}

#[test]
fn zero_shot_labels_share_one_softmax() {
    let model = bert("SequenceClassification", &["contradiction", "entailment"]);
    let answer: Value =
        serde_json::from_str(&text(&model, &["labels=food, a job"], "abc")).unwrap();
    let labels: Vec<_> = answer.as_array().unwrap().iter().map(|one| &one["label"]).collect();
    assert!(labels.len() == 2 && labels.contains(&&json!("a job")), "{answer}");
    let sum = answer[0]["score"].as_f64().unwrap() + answer[1]["score"].as_f64().unwrap();
    assert!((sum - 1.0).abs() < 1e-5);
}

/// The classification head predicts `B-LOC` for the word `berlin`, and `O` for all others.
#[test]
fn entities_keep_their_offsets_across_windows() {
    let mut model = bert("TokenClassification", &["O", "B-LOC", "I-LOC"]);
    let positions = "bert.embeddings.position_embeddings.weight";
    model.tensors.get_mut(positions).unwrap().1.fill(0.0);
    // The same neighbors as in the text below.
    let rows = reference_bert(&model, &[&[2], &[5; 20][..], &[38], &[5; 20], &[3]].concat());
    let (berlin, other) = (&rows[21], &rows[10]);
    let direction: Vec<f32> = berlin.iter().zip(other).map(|(a, b)| (a - b) as f32).collect();
    let threshold: f32 =
        berlin.iter().zip(other).zip(&direction).map(|((a, b), t)| (a + b) as f32 / 2.0 * t).sum();
    let weights = [vec![0.0; DIM], direction, vec![0.0; DIM]].concat();
    model.tensors.insert("classifier.weight".into(), (vec![3, DIM], weights));
    model.tensors.insert("classifier.bias".into(), (vec![3], vec![0.0, -threshold, -1e3]));
    // The accented letter has two bytes, and the text is longer than one window.
    let slice = format!("Á {} Berlin {}Berlin", "a ".repeat(70), "a ".repeat(70));
    let names: Value = serde_json::from_str(&text(&model, &[], &slice)).unwrap();
    let summary =
        |name: &Value| (name["label"].clone(), name["text"].clone(), name["start"].clone());
    let output: Vec<_> = names.as_array().unwrap().iter().map(summary).collect();
    let name = |start: usize| (json!("LOC"), json!("Berlin"), json!(start));
    assert_eq!(output, [name(143), name(290)]);
}

#[test]
fn an_answer_is_a_span_of_the_context() {
    let model = bert("QuestionAnswering", &[]);
    let slice =
        json!({ "question": "abc", "context": format!("Anna{} Berlin.", " abc".repeat(60)) });
    let answer: Value = serde_json::from_str(&text(&model, &[], &slice.to_string())).unwrap();
    let offset = |key: &str| answer[key].as_u64().unwrap() as usize;
    let context = slice["context"].as_str().unwrap();
    assert_eq!(answer["answer"], context[offset("start")..offset("end")]);
    let message = failure(&model, &[], "abc");
    assert!(message.contains(r#"{"question": "...", "context": "..."}"#), "{message}");
}

#[test]
fn a_model_without_a_tokenizer_is_refused() {
    let mut model = bert("MaskedLM", &[]);
    model.files.clear();
    assert!(failure(&model, &[], "abc").contains("`tokenizer.json` is missing"));
    model.files.insert("tokenizer.json", byte_tokenizer(&[]));
    assert!(failure(&model, &[], "~").contains("take both from the same model"));
}

fn scores(model: &TinyModel, arguments: &[&str], slice: &str) -> Vec<f64> {
    let mut classes: Vec<Value> = serde_json::from_str(&text(model, arguments, slice)).unwrap();
    classes.sort_by_key(|class| class["index"].as_u64());
    classes.iter().map(|class| class["score"].as_f64().unwrap()).collect()
}

#[test]
fn a_regression_keeps_its_value() {
    let mut model = bert("SequenceClassification", &["stars"]);
    let probability = scores(&model, &[], "abc")[0];
    model.config["problem_type"] = "regression".into();
    let logit = (probability / (1.0 - probability)).ln();
    assert!((scores(&model, &[], "abc")[0] - logit).abs() < 1e-4);
}

#[test]
fn a_single_zero_shot_label_leaves_neutral_out() {
    let model = bert("SequenceClassification", &["entailment", "neutral", "contradiction"]);
    let all = scores(&model, &[], r#"{"text": "abc", "text_pair": "This example is anna."}"#);
    let single = scores(&model, &["labels=anna"], "abc")[0];
    assert!((single - all[0] / (all[0] + all[2])).abs() < 1e-5);
}

/// The expected IDs are those of `BertTokenizer`.
#[test]
fn the_settings_of_the_tokenizer_apply() {
    let encode = |file: &'static str, settings: Value, text: &str| {
        let mut model = bert("MaskedLM", &[]);
        model.files.insert(file, settings.to_string());
        let tokenizer = Tokenizer::load(model.save_without_weights().path()).unwrap();
        tokenizer.encode(text, AddSpecialTokens::No).unwrap()
    };
    let config = "tokenizer_config.json";
    assert_eq!(encode(config, json!({}), "Ánna a東"), [37, 5, 1]);
    assert_eq!(encode(config, json!({ "strip_accents": false }), "Ánna"), [1]);
    assert_eq!(encode(config, json!({ "tokenize_chinese_chars": false }), "a東"), [1]);
    let added = json!({ "added_tokens_decoder": { "40": { "content": "<e1>" } } });
    assert_eq!(encode(config, added, "<e1>anna"), [40, 37]);
    assert_eq!(encode("added_tokens.json", json!({ "xyz": 40 }), "anna XYZ"), [37, 40]);
}

#[test]
fn an_option_or_an_input_of_another_task_is_refused() {
    let model = bert("MaskedLM", &[]);
    for option in ["tokens=5", "top=1", "language=de", "temperature=1", "encoding=utf-8"] {
        let name = option.split('=').next().unwrap();
        assert!(failure(&model, &[option], "a").contains(&format!("`{name}`")), "{option}");
    }
    assert!(failure(&model, &[], r#"{"text": "a", "text_pair": "b"}"#).contains("`text_pair`"));
    for list in [r#"["a", "b"]"#, r#"{"input": ["a"]}"#, "{\"text\": \"a\"}\n{\"text\": \"b\"}"] {
        assert!(failure(&model, &[], list).contains("a list in JSON"), "{list}");
    }
}
