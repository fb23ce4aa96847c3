//! The conventions of llama.cpp for generation with a GGUF file.

use serde_json::{Value, json};

use super::generation::llama;
use super::text;
use super::tiny_gguf::{F32, Field, TinyGguf};
use super::tiny_model::TinyModel;

fn file() -> TinyGguf {
    TinyGguf::of(&llama("llama"), F32)
}

fn output(model: &TinyModel, request: &Value) -> Value {
    serde_json::from_str(&text(model, &["json", "tokens=1"], &request.to_string())).unwrap()
}

#[test]
fn a_token_ends_the_completion_by_its_name() {
    const NORMAL: u64 = 1;
    const CONTROL: u64 = 3;
    // The token 256 is `<|end|>`, and 257 gets the name.
    let ends = |name: &str, kind: u64, token: &str| {
        let mut file = file();
        for (key, field) in [("tokens", name.into()), ("token_type", Field::Count(kind))] {
            let list = file.fields.get_mut(&format!("tokenizer.ggml.{key}"));
            let Some(Field::List(list)) = list else { panic!() };
            list[257] = field;
        }
        let request = json!({ "raw_prompt": "a", "logit_bias": { token: 100 } });
        output(&file.model(), &request)["finish_reason"] == "stop"
    };
    for name in ["<|file_sep|>", "<|fim_pad|>", "<turn|>", "<|return|>", "</s>"] {
        assert!(ends(name, CONTROL, "257"), "{name}");
    }
    assert!(ends("<|repo_name|>", NORMAL, "257"));
    assert!(!ends("</s>", NORMAL, "257") && !ends("<|other|>", CONTROL, "257"));
    assert!(ends("<|other|>", CONTROL, "256") && !ends("<|return|>", CONTROL, "256"));
}

#[test]
fn the_repetition_penalty_sees_the_last_64_tokens() {
    let repeats = |model: &TinyModel, distance: usize| {
        let request = json!({
            "raw_prompt": format!("a{}", "-".repeat(distance - 1)), "repetition_penalty": 10,
            "logit_bias": { "97": 100, "98": 60 },
        });
        output(model, &request)["text"] == "a"
    };
    let mut file = file();
    assert!(!repeats(&file.model(), 64) && repeats(&file.model(), 65));
    file.set("general.sampling.penalty_last_n", Field::Count(8));
    assert!(!repeats(&file.model(), 8) && repeats(&file.model(), 9));
    assert!(!repeats(&llama("llama"), 100));
}

#[test]
fn a_template_beside_the_file_replaces_its_own() {
    let mut file = file();
    file.set("tokenizer.chat_template.tool_use", "{{ broken");
    let mut model = file.model();
    model.files.insert("chat_template.jinja", "12345{{ messages[0].content }}".into());
    assert_eq!(output(&model, &json!({ "question": "ab" }))["prompt_tokens"], 7);
}
