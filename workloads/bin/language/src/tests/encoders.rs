//! Models that read a whole text at once, and their answers.

use serde_json::{Value, json};

use super::plain::{Rows, added, attention, each, gelu};
use super::tiny::{Tiny, bytes_tokenizer};
use super::{answer, assert_near, failure, text};
use crate::config::Config;
use crate::reader::Reader;
use crate::tensors::Tensors;
use crate::words::Part;

const WIDTH: usize = 48;
const HEAD: usize = 16;
const INNER: usize = 80;
const WORDS: usize = 40;
const EPSILON: f64 = 1e-12;

/// Returns a BERT with the head of a task, and a vocabulary of some letters and words.
pub fn bert(task: &str, labels: &[&str]) -> Tiny {
    let names = labels.iter().enumerate().map(|(at, label)| (at.to_string(), json!(label)));
    let mut model = Tiny {
        config: json!({
            "model_type": "bert", "architectures": [format!("BertFor{task}")], "vocab_size": WORDS,
            "hidden_size": WIDTH, "num_attention_heads": WIDTH / HEAD, "num_hidden_layers": 2,
            "intermediate_size": INNER, "hidden_act": "gelu", "max_position_embeddings": 60,
            "id2label": names.collect::<serde_json::Map<_, _>>(),
        }),
        ..Tiny::default()
    };
    let marks = ["[PAD]", "[UNK]", "[CLS]", "[SEP]", "[MASK]"].map(String::from);
    let letters = ('a'..='p').flat_map(|letter| [letter.to_string(), format!("##{letter}")]);
    let words = marks.into_iter().chain(letters).chain(["anna", "berlin", "."].map(String::from));
    model.files.insert("vocab.txt", words.collect::<Vec<_>>().join("\n"));
    for (part, count) in [("word", WORDS), ("position", 60), ("token_type", 2)] {
        model.weights(&format!("bert.embeddings.{part}_embeddings"), &[count, WIDTH]);
    }
    model.norm("bert.embeddings.LayerNorm", WIDTH);
    for layer in 0..2 {
        let name = |part: &str| format!("bert.encoder.layer.{layer}.{part}");
        for part in ["self.query", "self.key", "self.value", "output.dense"] {
            model.linear(&name(&format!("attention.{part}")), WIDTH, WIDTH);
        }
        model.linear(&name("intermediate.dense"), INNER, WIDTH);
        model.linear(&name("output.dense"), WIDTH, INNER);
        model.norm(&name("attention.output.LayerNorm"), WIDTH);
        model.norm(&name("output.LayerNorm"), WIDTH);
    }
    match task {
        "SequenceClassification" => {
            model.linear("bert.pooler.dense", WIDTH, WIDTH);
            model.linear("classifier", labels.len(), WIDTH);
        }
        "TokenClassification" => model.linear("classifier", labels.len(), WIDTH),
        "QuestionAnswering" => model.linear("qa_outputs", 2, WIDTH),
        _ => {}
    }
    model
}

fn plain_bert(model: &Tiny, tokens: &[u32]) -> Rows {
    let row =
        |part: &str, at: usize| model.row(&format!("bert.embeddings.{part}_embeddings.weight"), at);
    let words = tokens.iter().map(|token| row("word", *token as usize)).collect();
    let positions = (0..tokens.len()).map(|at| row("position", at)).collect();
    let texts = vec![row("token_type", 0); tokens.len()];
    let rows = added(&added(&words, &positions), &texts);
    let mut rows = model.normed("bert.embeddings.LayerNorm", &rows, EPSILON);
    for layer in 0..2 {
        let name = |part: &str| format!("bert.encoder.layer.{layer}.{part}");
        let of = |part: &str| model.apply(&name(&format!("attention.self.{part}")), &rows);
        let found = attention(&of("query"), &of("key"), &of("value"), HEAD, false);
        let sum = added(&rows, &model.apply(&name("attention.output.dense"), &found));
        rows = model.normed(&name("attention.output.LayerNorm"), &sum, EPSILON);
        let inner = each(&model.apply(&name("intermediate.dense"), &rows), gelu);
        let sum = added(&rows, &model.apply(&name("output.dense"), &inner));
        rows = model.normed(&name("output.LayerNorm"), &sum, EPSILON);
    }
    rows
}

/// 37 tokens fill neither a block of queries nor one of columns.
#[test]
fn bert_has_the_vectors_of_plain_floats() {
    let model = bert("MaskedLM", &[]);
    let folder = model.save();
    let mut tensors = Tensors::open(folder.path()).unwrap();
    let reader = Reader::read(&mut tensors, &Config::read(folder.path()).unwrap()).unwrap();
    let tokens: Vec<u32> = (0..37).map(|at| at * 11 % 40).collect();
    let part = Part { tokens: tokens.clone(), texts: vec![0; 37], places: vec![] };
    let rows = reader.vectors(&[part]).concat();
    assert_near(&rows, &plain_bert(&model, &tokens).concat(), 0.02);
}

#[test]
fn a_text_has_one_vector_of_length_one() {
    let model = bert("MaskedLM", &[]);
    let vector: Value = serde_json::from_str(&text(&model, &[], "Anna")).unwrap();
    let vector = &vector["outputs"][0];
    assert_eq!(
        (&vector["name"], &vector["shape"]),
        (&json!("sentence_embedding"), &json!([1, WIDTH]))
    );
    // [CLS] anna [SEP]
    let rows = plain_bert(&model, &[2, 37, 3]);
    let mean: Vec<f64> = (0..WIDTH).map(|at| rows.iter().map(|row| row[at]).sum()).collect();
    let length = mean.iter().map(|one| one * one).sum::<f64>().sqrt();
    let plain: Vec<f64> = mean.iter().map(|one| one / length).collect();
    let numbers = vector["data"].as_array().unwrap().iter();
    let numbers: Vec<f32> = numbers.map(|number| number.as_f64().unwrap() as f32).collect();
    assert_near(&numbers, &plain, 0.02);
    let file = answer(&model, &["output=npy"], b"Anna").unwrap();
    assert!(file.starts_with(b"\x93NUMPY\x01\0\x76\0{'descr': '<f4', "), "{file:?}");
    let (bytes, _) = file[128..].as_chunks();
    assert_eq!(bytes.iter().map(|four| f32::from_le_bytes(*four)).collect::<Vec<_>>(), numbers);
}

#[test]
fn classes_come_with_their_names_and_probabilities() {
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
    let refused = failure(&model, &["labels=travel,food"], "abc");
    assert!(
        refused.contains("take one whose labels in `config.json` have `entailment`"),
        "{refused}"
    );
}

#[test]
fn free_labels_are_tried_one_by_one() {
    let model = bert("SequenceClassification", &["contradiction", "entailment"]);
    let answer: Value =
        serde_json::from_str(&text(&model, &["labels=food, a job"], "abc")).unwrap();
    let labels: Vec<_> = answer.as_array().unwrap().iter().map(|one| &one["label"]).collect();
    assert!(labels.len() == 2 && labels.contains(&&json!("a job")), "{answer}");
    let sum = answer[0]["score"].as_f64().unwrap() + answer[1]["score"].as_f64().unwrap();
    assert!((sum - 1.0).abs() < 1e-5);
}

/// The last matrix of this model makes `B-LOC` of the word `berlin`, and `O` of all others.
#[test]
fn names_have_their_words_and_places_in_a_long_text() {
    let mut model = bert("TokenClassification", &["O", "B-LOC", "I-LOC"]);
    let positions = "bert.embeddings.position_embeddings.weight";
    model.tensors.get_mut(positions).unwrap().1.fill(0.0);
    // Each word sees others like those of the text below.
    let rows = plain_bert(&model, &[&[2], &[5; 20][..], &[38], &[5; 20], &[3]].concat());
    let (berlin, other) = (&rows[21], &rows[10]);
    let towards: Vec<f32> = berlin.iter().zip(other).map(|(a, b)| (a - b) as f32).collect();
    let middle: f32 =
        berlin.iter().zip(other).zip(&towards).map(|((a, b), t)| (a + b) as f32 / 2.0 * t).sum();
    let weights = [vec![0.0; WIDTH], towards, vec![0.0; WIDTH]].concat();
    model.tensors.insert("classifier.weight".into(), (vec![3, WIDTH], weights));
    model.tensors.insert("classifier.bias".into(), (vec![3], vec![0.0, -middle, -1e3]));
    // The accent has two bytes, and the text is longer than what the model reads at once.
    let slice = format!("Á {} Berlin {}Berlin", "a ".repeat(70), "a ".repeat(70));
    let names: Value = serde_json::from_str(&text(&model, &[], &slice)).unwrap();
    let places =
        |name: &Value| (name["label"].clone(), name["text"].clone(), name["start"].clone());
    let found: Vec<_> = names.as_array().unwrap().iter().map(places).collect();
    let name = |start: usize| (json!("LOC"), json!("Berlin"), json!(start));
    assert_eq!(found, [name(143), name(290)]);
}

#[test]
fn an_answer_is_a_passage_of_the_text() {
    let model = bert("QuestionAnswering", &[]);
    let slice =
        json!({ "question": "abc", "context": format!("Anna{} Berlin.", " abc".repeat(60)) });
    let answer: Value = serde_json::from_str(&text(&model, &[], &slice.to_string())).unwrap();
    let place = |key: &str| answer[key].as_u64().unwrap() as usize;
    let context = slice["context"].as_str().unwrap();
    assert_eq!(answer["answer"], context[place("start")..place("end")]);
    let refused = failure(&model, &[], "abc");
    assert!(refused.contains(r#"{"question": "...", "context": "..."}"#), "{refused}");
}

#[test]
fn a_model_without_a_tokenizer_is_refused() {
    let mut model = bert("MaskedLM", &[]);
    model.files.clear();
    assert!(failure(&model, &[], "abc").contains("`tokenizer.json` is missing; name it"));
    model.files.insert("tokenizer.json", bytes_tokenizer(&[]));
    assert!(failure(&model, &[], "~").contains("take both from the same model"));
}
