//! Texts for a Hugging Face model: how many tokens it reads, and the embedding that its files want.
//! The embedding of each token is its number, and 1 for those of a second text.

use serde_json::{Value, json};

use super::graph;
use crate::support::{Ran, Workplace};

/// Writes the folder of a model whose tokens `w0` to `w99` have these numbers. A text begins with
/// 100 and ends with 101. Four tokens are left over as a limit from the training.
fn model(here: &Workplace, files: &[(&str, Value)]) {
    let special = |id: &str, number: u32| json!({ "id": id, "ids": [number], "tokens": [id] });
    let begin = json!({ "SpecialToken": { "id": "[CLS]", "type_id": 0 } });
    let end = |text: u32| json!({ "SpecialToken": { "id": "[SEP]", "type_id": text } });
    let text = |id: &str, text: u32| json!({ "Sequence": { "id": id, "type_id": text } });
    let mut vocab: serde_json::Map<String, Value> =
        (0..100).map(|number| (format!("w{number}"), number.into())).collect();
    vocab.extend([("[CLS]".to_owned(), 100.into()), ("[SEP]".to_owned(), 101.into())]);
    let added = |id: u32, content: &str| {
        json!({ "id": id, "content": content, "single_word": false, "lstrip": false,
            "rstrip": false, "normalized": false, "special": true })
    };
    let tokenizer = json!({
        "version": "1.0",
        "truncation": {
            "direction": "Right", "max_length": 4, "strategy": "LongestFirst", "stride": 0,
        },
        "padding": null,
        "added_tokens": [added(100, "[CLS]"), added(101, "[SEP]")],
        "normalizer": null,
        "pre_tokenizer": { "type": "Whitespace" },
        "post_processor": {
            "type": "TemplateProcessing",
            "single": [begin, text("A", 0), end(0)],
            "pair": [begin, text("A", 0), end(0), text("B", 1), end(1)],
            "special_tokens": { "[CLS]": special("[CLS]", 100), "[SEP]": special("[SEP]", 101) },
        },
        "decoder": null,
        "model": { "type": "WordLevel", "vocab": vocab, "unk_token": "w0" },
    });
    let _ = std::fs::remove_dir_all(here.path("model"));
    here.file("model/onnx/model.onnx", graph::embedder());
    here.file("model/tokenizer.json", tokenizer.to_string());
    for (name, content) in files {
        here.file(format!("model/{name}"), content.to_string());
    }
}

fn infer(here: &Workplace, text: &str, arguments: &[&str]) -> Ran {
    here.file("input.txt", text);
    let command = ["compute", "infer", "model", "input.txt", "--json"];
    here.node([&command[..], arguments].concat())
}

/// Asserts the embedding of a text.
#[track_caller]
fn assert_embedding(ran: &Ran, expected: &[f64]) {
    assert_eq!(ran.code, 0, "{ran:?}");
    let output = &ran.json()[0]["answer"]["outputs"][0]["data"];
    let found: Vec<f64> =
        output.as_array().unwrap().iter().map(|number| number.as_f64().unwrap()).collect();
    let is_near = found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-4 * b.abs().max(1.0));
    assert!(found.len() == expected.len() && is_near, "{found:?} and not {expected:?}");
}

/// The limit is that of sentence-transformers, then that of Transformers, then the one left over
/// from training; and never more than the model has positions.
#[test]
fn a_text_is_cut_where_its_model_ends_and_says_so() {
    let here = Workplace::new();
    let sentence = ("sentence_bert_config.json", json!({ "max_seq_length": 5 }));
    let tokenizer = ("tokenizer_config.json", json!({ "model_max_length": 8 }));
    let endless = ("tokenizer_config.json", json!({ "model_max_length": 1e30 }));
    let positions = ("config.json", json!({ "model_type": "bert", "max_position_embeddings": 6 }));
    let roberta =
        json!({ "model_type": "roberta", "max_position_embeddings": 9, "pad_token_id": 1 });
    for (files, limit) in [
        (vec![], 4),
        (vec![tokenizer.clone()], 8),
        (vec![tokenizer.clone(), sentence], 5),
        (vec![tokenizer, positions.clone()], 6),
        (vec![endless.clone(), positions], 6),
        (vec![endless, ("config.json", roberta)], 7),
    ] {
        model(&here, &files);
        let ran = infer(&here, &["w7"; 10].join(" "), &["--arg", "text raw"]);
        let tokens = limit - 2;
        let mean = f64::from(201 + 7 * tokens) / f64::from(limit);
        assert_embedding(&ran, &[mean, 0.0]);
        let note = format!("the text has 12 tokens, and is truncated to the model's {limit}");
        assert!(ran.stderr.contains(&note), "{files:?}: {ran:?}");
        assert!(ran.json()[0]["notes"][0].as_str().unwrap().contains(&note), "{ran:?}");
    }
    let whole = infer(&here, "w7 w8", &[]);
    assert!(whole.json()[0]["notes"].is_null() && whole.stderr.is_empty(), "{whole:?}");
}

/// Ways to make one embedding of the tokens 100, 10, 20, 101, in both formats of the file.
#[test]
fn token_embeddings_are_pooled_as_configured() {
    let here = Workplace::new();
    let (mean, weighted) = (231.0 / 4.0, (100.0 + 20.0 + 60.0 + 404.0) / 10.0);
    for (pooling, expected) in [
        (json!({ "pooling_mode_mean_tokens": true }), vec![mean, 0.0]),
        (json!({ "pooling_mode_cls_token": true }), vec![100.0, 0.0]),
        (json!({ "pooling_mode": "mean", "include_prompt": true }), vec![mean, 0.0]),
        (json!({ "pooling_mode": "mean_sqrt_len_tokens" }), vec![231.0 / 2.0, 0.0]),
        (json!({ "pooling_mode": ["weightedmean", "lasttoken"] }), vec![weighted, 0.0, 101.0, 0.0]),
        (
            json!({ "pooling_mode_mean_tokens": true, "pooling_mode_max_tokens": true }),
            vec![101.0, 0.0, mean, 0.0],
        ),
    ] {
        model(&here, &[("1_Pooling/config.json", pooling)]);
        assert_embedding(&infer(&here, "w10 w20", &["--arg", "text raw"]), &expected);
    }
}

/// Returns a file in the format safetensors with the weights of a layer.
fn safetensors(weights: &[f32]) -> Vec<u8> {
    let bytes: Vec<u8> = weights.iter().flat_map(|number| number.to_le_bytes()).collect();
    let tensor = json!({ "dtype": "F32", "shape": [1, 2], "data_offsets": [0, bytes.len()] });
    let header = json!({ "linear.weight": tensor }).to_string();
    [&(header.len() as u64).to_le_bytes()[..], header.as_bytes(), &bytes].concat()
}

/// Without `Normalize`, an embedding keeps its norm. `Dense` is a layer with weights of its own.
/// The default prompt stands before each text.
#[test]
fn the_modules_of_a_model_make_its_embedding() {
    let here = Workplace::new();
    let module = |class: &str, path: &str| {
        let class = format!("sentence_transformers.models.{class}");
        json!({ "type": class, "path": path })
    };
    let pooling =
        ("1_Pooling/config.json", json!({ "pooling_mode": "mean", "include_prompt": false }));
    let plain = json!([module("Transformer", ""), module("Pooling", "1_Pooling")]);
    let prompts = json!({ "prompts": { "query": "w50 " }, "default_prompt_name": "query" });
    model(&here, &[("modules.json", plain), pooling.clone()]);
    assert_embedding(&infer(&here, "w9", &[]), &[70.0, 0.0]);
    here.file("model/config_sentence_transformers.json", prompts.to_string());
    assert_embedding(&infer(&here, "w9", &[]), &[(9.0 + 101.0) / 2.0, 0.0]);

    let dense = json!([module("Pooling", "1_Pooling"), module("Dense", "2_Dense")]);
    let layer = json!({ "activation_function": "torch.nn.modules.linear.Identity" });
    model(&here, &[("modules.json", dense), pooling, ("2_Dense/config.json", layer)]);
    let ran = infer(&here, "w9", &[]);
    assert!(ran.code == 1 && ran.stderr.contains("`2_Dense/model.safetensors`"), "{ran:?}");
    assert_eq!(infer(&here, "w9", &["--arg", "text tokens"]).code, 0, "the remedy works");
    here.file("model/2_Dense/model.safetensors", safetensors(&[0.5, 1.0]));
    assert_embedding(&infer(&here, "w9", &[]), &[35.0]);
}

#[test]
fn two_texts_are_asked_together() {
    let here = Workplace::new();
    let classes = ["BertForSequenceClassification"];
    let reranker = json!({ "architectures": classes, "id2label": { "0": "LABEL_0" } });
    model(
        &here,
        &[("config.json", reranker), ("tokenizer_config.json", json!({ "model_max_length": 9 }))],
    );
    let pair = json!({ "text": "w1 w2", "text_pair": "w3 w4 w5" }).to_string();
    let ran = infer(&here, &pair, &["--arg", "text raw"]);
    assert_embedding(&ran, &[(100.0 + 3.0 + 101.0 + 12.0 + 101.0) / 8.0, 0.5]);
    assert!(ran.stderr.is_empty(), "{ran:?}");
    assert!(infer(&here, "w1", &[]).stderr.contains("text_pair"), "one text alone is explained");
}

#[test]
fn a_text_is_quoted_in_json_and_a_list_is_refused() {
    let here = Workplace::new();
    model(&here, &[]);
    assert_embedding(&infer(&here, r#"{"text": ""}"#, &["--arg", "text raw"]), &[100.5, 0.0]);
    let list = infer(&here, r#"["w1", "w2"]"#, &[]);
    assert!(list.code == 1 && list.stderr.contains("a list in JSON"), "{list:?}");
}

#[test]
fn a_vocabulary_stands_for_a_tokenizer() {
    let here = Workplace::new();
    here.file("model/model.onnx", graph::embedder());
    here.file("model/vocab.txt", "[UNK]\n[CLS]\n[SEP]\nanna");
    assert_embedding(&infer(&here, "Anna", &["--arg", "text raw"]), &[2.0, 0.0]);
}
