//! The sentence-transformers pipeline, against values computed from the reference BERT.

use serde_json::{Value, json};

use super::encoders::{DIM, bert, reference_bert};
use super::reference::Rows;
use super::tiny_model::TinyModel;
use super::{assert_close, failure, run, text};

/// `[CLS] anna [SEP]`, and the same with the prompt `berlin`.
const ANNA: [u32; 3] = [2, 37, 3];
const BERLIN_ANNA: [u32; 4] = [2, 38, 37, 3];

/// Returns a BERT with a pooling config, followed by these modules.
fn model(pooling: Value, modules: &[&str]) -> TinyModel {
    let entry = |(at, class): (usize, &&str)| {
        let path = format!("{at}_{class}");
        json!({ "path": path, "type": format!("sentence_transformers.models.{class}") })
    };
    let classes = ["Transformer", "Pooling"].iter().chain(modules);
    let mut model = bert("MaskedLM", &[]);
    model.files.insert("modules", classes.enumerate().map(entry).collect::<Value>().to_string());
    model.files.insert("1_Pooling", pooling.to_string());
    model
}

fn embed(model: &TinyModel, input: &str) -> Vec<f32> {
    let response: Value = serde_json::from_str(&text(model, &[], input)).unwrap();
    serde_json::from_value(response["outputs"][0]["data"].clone()).unwrap()
}

fn mean(rows: &[Vec<f64>]) -> Vec<f64> {
    let column = |at: usize| rows.iter().map(|row| row[at]).sum::<f64>() / rows.len() as f64;
    (0..DIM).map(column).collect()
}

fn normalized(vector: &[f64]) -> Vec<f64> {
    let norm = vector.iter().map(|x| x * x).sum::<f64>().sqrt();
    vector.iter().map(|x| x / norm).collect()
}

#[test]
fn an_embedding_without_normalize_keeps_its_norm() {
    let model = model(json!({ "pooling_mode_mean_tokens": true }), &[]);
    assert_close(&embed(&model, "Anna"), &mean(&reference_bert(&model, &ANNA)), 0.02);
}

#[test]
fn a_dense_module_projects_the_embedding() {
    let mut model = model(json!({ "pooling_mode_cls_token": true }), &["Dense", "Normalize"]);
    let message = failure(&model, &[], "Anna");
    assert!(message.contains("download `2_Dense/model.safetensors`"), "{message}");
    let mut dense = TinyModel::default();
    dense.linear("linear", 10, DIM);
    model.binary_files.insert("2_Dense.safetensors", dense.safetensors(|_| true));
    let cls: Rows = reference_bert(&model, &ANNA)[..1].to_vec();
    let projected: Vec<f64> = dense.apply("linear", &cls)[0].iter().map(|x| x.tanh()).collect();
    assert_close(&embed(&model, "Anna"), &normalized(&projected), 0.02);
    // The empty row is padded to the dimension of the Dense module.
    let file = run(&model, &["column=a", "npy"], b"a,b\nanna,1\n,2\n").unwrap();
    assert_eq!(file.len(), 128 + 2 * 10 * 4);
    dense.linear("linear", 10, DIM / 2);
    model.binary_files.insert("2_Dense.safetensors", dense.safetensors(|_| true));
    let message = failure(&model, &["lines"], "Anna");
    assert!(message.contains("takes 24 features, but the embedding has 48"), "{message}");
}

#[test]
fn the_default_prompt_precedes_each_text() {
    let prompts = json!({ "default_prompt_name": "query", "prompts": { "query": "berlin " } });
    for (include_prompt, skipped) in [(true, 0), (false, 2)] {
        let mut model = model(json!({ "include_prompt": include_prompt }), &["Normalize"]);
        model.files.insert("config_sentence_transformers", prompts.to_string());
        let expected = normalized(&mean(&reference_bert(&model, &BERLIN_ANNA)[skipped..]));
        assert_close(&embed(&model, "Anna"), &expected, 0.02);
    }
}

#[test]
fn pooling_mode_names_one_mode_or_several() {
    let rows = reference_bert(&bert("MaskedLM", &[]), &ANNA);
    let max = (0..DIM).map(|at| rows.iter().map(|row| row[at]).fold(f64::MIN, f64::max));
    let weighted = [0, 1, 1, 2, 2, 2].map(|at| rows[at].clone());
    for (mode, expected) in [
        (json!("mean"), mean(&rows)),
        (json!("max"), max.collect()),
        (json!("weightedmean"), mean(&weighted)),
        (json!("mean_sqrt_len_tokens"), mean(&rows).iter().map(|x| x * 3f64.sqrt()).collect()),
        (json!(["lasttoken", "cls"]), [&rows[2][..], &rows[0]].concat()),
    ] {
        assert_close(&embed(&model(json!({ "pooling_mode": mode }), &[]), "Anna"), &expected, 0.02);
    }
    let message = failure(&model(json!({ "pooling_mode": "median" }), &[]), &[], "Anna");
    assert!(message.contains("\"median\" is not supported"), "{message}");
}

#[test]
fn a_model_without_modules_has_one_mode_and_unit_length() {
    let mut bare = bert("MaskedLM", &[]);
    let pooling = json!({ "pooling_mode_cls_token": true, "pooling_mode_mean_tokens": true });
    bare.files.insert("pooling", pooling.to_string());
    let listed = model(json!({ "pooling_mode": "mean" }), &["Normalize"]);
    assert_eq!(embed(&bare, "Anna"), embed(&listed, "Anna"));
}

#[test]
fn truncation_follows_the_settings() {
    let mut model = model(json!({}), &["Normalize"]);
    let whole = embed(&model, "Anna");
    model.files.insert("config_sentence_transformers", json!({ "truncate_dim": 8 }).to_string());
    let left = json!({ "truncation_side": "left", "model_max_length": 4 });
    assert_eq!(embed(&model, "Anna"), whole[..8]);
    model.files.insert("tokenizer_config.json", left.to_string());
    assert_eq!(embed(&model, "a b berlin anna"), embed(&model, "berlin anna"));
}
