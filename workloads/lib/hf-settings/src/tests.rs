use std::path::Path;

use serde_json::{Value, json};

use crate::encoding::parse_json;
use crate::{ModelFiles, Task, check, config, sentence_transformers, tokenizer, whisper};

/// An object with the content of each asset. A string is the text of a file.
impl ModelFiles for Value {
    fn read(&self, name: &str) -> Option<Vec<u8>> {
        let file = self.get(name)?;
        Some(file.as_str().map_or_else(|| file.to_string(), str::to_string).into_bytes())
    }
}

fn model(model_type: &str, asset: &str, content: Value) -> Value {
    let mut files = json!({ "config": {}, "tokenizer": {} });
    files[asset] = content;
    files["config"]["model_type"] = model_type.into();
    files
}

#[test]
fn a_setting_that_changes_the_output_is_refused_by_name() {
    for (model_type, asset, key, value) in [
        ("gpt2", "config", "scale_attn_by_inverse_layer_idx", json!(true)),
        ("gpt2", "config", "scale_attn_weights", json!(false)),
        ("gpt2", "config", "typical_p", json!(0.5)),
        ("t5", "generation_config", "penalty_alpha", json!(0.6)),
        ("t5", "config", "relative_attention_max_distance", json!(64)),
        ("llama", "config", "a_future_key", json!(false)),
        ("llama", "config", "partial_rotary_factor", json!(0.5)),
        ("llama", "config", "auto_map", json!({ "AutoModel": "own.Model" })),
        ("qwen2", "config", "quantization_config", json!({ "bits": 4 })),
        ("bert", "config", "is_decoder", json!(true)),
        ("bert", "config", "pruned_heads", json!({ "0": [1] })),
        ("bert", "config", "position_embedding_type", json!("relative_key")),
        ("bert", "tokenizer_config", "split_special_tokens", json!(true)),
        ("bert", "sentence_bert_config", "query_length", json!(32)),
        ("bert", "config_sentence_transformers", "model_type", json!("SparseEncoder")),
        ("bert", "tokenizer_config", "do_lower_case", json!("false")),
        ("bert", "tokenizer_config", "truncation_side", json!("start")),
        ("bert", "sentence_bert_config", "max_seq_length", json!("128")),
        ("bert", "pooling", "pooling_mode_cls_token", json!(1)),
        ("bert", "pooling", "pooling_mode_median", json!(true)),
        ("whisper", "generation_config", "repetition_penalty", json!(1.2)),
        ("whisper", "preprocessor_config", "sampling_rate", json!(8000)),
    ] {
        let reason = check(&model(model_type, asset, json!({ key: value }))).unwrap_err().0;
        assert!(reason.contains(&format!("`{key}`")), "{reason}");
    }
    let yarn = json!({ "rope_parameters": { "rope_type": "yarn" } });
    assert!(check(&model("qwen3", "config", yarn)).unwrap_err().0.contains("`yarn`"));
    let cut = check(&model("bert", "tokenizer_config", "{\"do_lower".into())).unwrap_err().0;
    assert!(cut.contains("`tokenizer_config.json` is not valid JSON"), "{cut}");
}

#[test]
fn defaults_and_metadata_are_accepted() {
    let config = json!({
        "_name_or_path": "a/b", "unsloth_version": "1", "attention_dropout": 0.1, "pruned_heads": {},
        "partial_rotary_factor": 1.0, "rope_scaling": null, "repetition_penalty": 1.0, "top_k": 50,
    });
    assert_eq!(check(&model("llama", "config", config)), Ok(Task::Generation));
}

#[test]
fn the_architecture_and_the_modules_select_the_task() {
    let task = |model_type: &str, class: &str, modules: &Value| {
        let mut files = model(model_type, "modules", modules.clone());
        files["config"]["architectures"] = json!([class]);
        check(&files).ok()
    };
    let (none, pooling) = (json!([]), json!([{ "type": "sentence_transformers.models.Pooling" }]));
    assert_eq!(task("qwen3", "Qwen3ForCausalLM", &none), Some(Task::Generation));
    assert_eq!(task("qwen3", "Qwen3ForCausalLM", &pooling), None);
    assert_eq!(task("qwen2", "Qwen2ForSequenceClassification", &none), None);
    assert_eq!(task("t5", "T5EncoderModel", &none), None);
    assert_eq!(task("bert", "BertForMultipleChoice", &none), None);
    assert_eq!(task("bert", "BertForSequenceClassification", &none), Some(Task::Classification));
    assert_eq!(task("bert", "BertForSequenceClassification", &pooling), Some(Task::Embedding));
}

#[test]
fn only_the_tokenizer_of_bert_follows_from_a_vocabulary() {
    let mut files = json!({ "config": { "model_type": "bert" }, "vocab.txt": "[PAD]" });
    assert_eq!(check(&files), Ok(Task::Embedding));
    files["tokenizer_config"] = json!({ "tokenizer_class": "BertJapaneseTokenizer" });
    assert!(check(&files).unwrap_err().0.contains("`BertJapaneseTokenizer`"));
}

fn sources(folder: &Path) -> String {
    let paths = std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: std::path::PathBuf| match path.is_dir() {
        true => sources(&path),
        false => std::fs::read_to_string(path).unwrap(),
    };
    paths.filter(|path| path.file_stem().unwrap() != "tests").map(read).collect()
}

#[test]
fn the_workload_reads_each_implemented_key() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = ["src", "../hf-model/src", "../../bin/language/src"];
    let code = folders.map(|folder| sources(&here.join(folder))).concat();
    use {config::*, sentence_transformers::*, tokenizer::*, whisper::*};
    let configs = [COMMON, LLAMA, ROPE, GPT2, T5, WHISPER, BERT];
    let others = [GENERATION, TOKENIZER, MODEL, TRANSFORMER, MODULE, POOLING];
    for key in configs.iter().chain(&others).flat_map(|keys| keys.implemented.split(' ')) {
        assert!(code.contains(&format!("\"{key}\"")), "no source reads `{key}`");
    }
}

#[test]
fn settings_are_read_as_editors_and_python_save_them() {
    let text = "\u{feff}{\"é\\\"NaN\\\\\": [NaN, -Infinity, \"Infinity\"]}\r\n";
    let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    for file in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(parse_json(&file), Ok(json!({ "é\"NaN\\": [null, -1e308, "Infinity"] })));
    }
    assert_eq!(parse_json(b"\"\xe9\""), Err("it is neither UTF-8 nor UTF-16".into()));
    for (asset, content) in [("tokenizer_config", "[]"), ("modules", "{}"), ("pooling", "null")] {
        let reason = check(&model("bert", asset, content.into())).unwrap_err().0;
        assert!(reason.contains("is not a JSON"), "{reason}");
    }
}
