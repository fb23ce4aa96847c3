//! Decoder-only models and text generation.

use hf_model::config::Config;
use serde_json::{Value, json};

use crate::decoder::DecoderState;
use crate::generator::{LanguageModel, Network};
use crate::gguf::Gguf;

use super::reference::{Rows, added, attention, attention_with, each, gelu, gelu_tanh, rope, silu};
use super::tiny_model::{SPECIAL_TOKENS, TEMPLATE, TinyModel, byte_tokenizer};
use super::{assert_close, failure, text};

const VOCAB_SIZE: usize = 256 + SPECIAL_TOKENS.len();
const DIM: usize = 64;
const HEAD_DIM: usize = 16;
const FFN_DIM: usize = 96;
const LAYERS: usize = 2;
const ROPE_THETA: f64 = 10_000.0;
const EPSILON: f64 = 1e-5;

fn add_tokenizer(model: &mut TinyModel) {
    let settings = json!({ "eos_token": "<|end|>", "chat_template": TEMPLATE });
    model.files.insert("tokenizer_config.json", settings.to_string());
    model.files.insert("tokenizer.json", byte_tokenizer(&SPECIAL_TOKENS));
}

/// Returns a model of the Llama family, with four query heads and two key-value heads.
pub fn llama(kind: &str) -> TinyModel {
    let mut model = TinyModel {
        config: json!({
            "model_type": kind, "hidden_size": DIM, "num_attention_heads": DIM / HEAD_DIM,
            "num_key_value_heads": 2, "intermediate_size": FFN_DIM, "num_hidden_layers": LAYERS,
            "vocab_size": VOCAB_SIZE, "max_position_embeddings": 200, "hidden_act": "silu",
            "rms_norm_eps": EPSILON, "rope_theta": ROPE_THETA,
            "tie_word_embeddings": kind == "qwen2", "head_dim": HEAD_DIM,
            "sliding_window": (kind == "mistral").then_some(7),
        }),
        ..TinyModel::default()
    };
    add_tokenizer(&mut model);
    model.weights("model.embed_tokens", &[VOCAB_SIZE, DIM]);
    if kind != "qwen2" {
        model.weights("lm_head", &[VOCAB_SIZE, DIM]);
    }
    for layer in 0..LAYERS {
        let name = |part: &str| format!("model.layers.{layer}.{part}");
        for (part, rows) in [("q", DIM), ("k", 2 * HEAD_DIM), ("v", 2 * HEAD_DIM)] {
            match kind {
                "qwen2" => model.linear(&name(&format!("self_attn.{part}_proj")), rows, DIM),
                _ => model.weights(&name(&format!("self_attn.{part}_proj")), &[rows, DIM]),
            }
        }
        if kind == "qwen3" {
            model.vector(&name("self_attn.q_norm.weight"), HEAD_DIM, 1.0);
            model.vector(&name("self_attn.k_norm.weight"), HEAD_DIM, 1.0);
        }
        model.weights(&name("self_attn.o_proj"), &[DIM, DIM]);
        model.weights(&name("mlp.gate_proj"), &[FFN_DIM, DIM]);
        model.weights(&name("mlp.up_proj"), &[FFN_DIM, DIM]);
        model.weights(&name("mlp.down_proj"), &[DIM, FFN_DIM]);
        model.vector(&name("input_layernorm.weight"), DIM, 1.0);
        model.vector(&name("post_attention_layernorm.weight"), DIM, 1.0);
    }
    model.vector("model.norm.weight", DIM, 1.0);
    model
}

pub fn reference_llama(model: &TinyModel, tokens: &[u32]) -> Rows {
    let config = &model.config;
    let factor = config["rope_scaling"]["factor"].as_f64().unwrap_or(1.0);
    let activation = match config["hidden_act"].as_str().unwrap() {
        "relu" => |x: f64| x.max(0.0),
        "tanh" => f64::tanh,
        "gelu" => gelu,
        _ => silu,
    };
    let embedding = "model.embed_tokens.weight";
    let mut rows: Rows = tokens.iter().map(|token| model.row(embedding, *token as usize)).collect();
    for layer in 0..LAYERS {
        let name = |part: &str| format!("model.layers.{layer}.{part}");
        let normed = model.normalize(&name("input_layernorm"), &rows, EPSILON);
        let of = |part: &str| model.apply(&name(&format!("self_attn.{part}_proj")), &normed);
        let [queries, keys] = ["q", "k"].map(|part| {
            let (mut rows, norm) = (of(part), name(&format!("self_attn.{part}_norm")));
            for row in rows.iter_mut().filter(|_| config["model_type"] == "qwen3") {
                let heads = row.chunks(HEAD_DIM).map(<[f64]>::to_vec).collect();
                *row = model.normalize(&norm, &heads, EPSILON).concat();
            }
            rope(&rows, HEAD_DIM, ROPE_THETA, factor)
        });
        let slides = layer as u64 >= config["max_window_layers"].as_u64().unwrap_or_default();
        let window = config["sliding_window"].as_u64().filter(|_| slides).unwrap_or(u64::MAX);
        let mask = |_, query, key| if ((query - key) as u64) < window { 0.0 } else { f64::MIN };
        let output = attention_with(&queries, &keys, &of("v"), HEAD_DIM, true, mask);
        rows = added(&rows, &model.apply(&name("self_attn.o_proj"), &output));
        let normed = model.normalize(&name("post_attention_layernorm"), &rows, EPSILON);
        let gates = each(&model.apply(&name("mlp.gate_proj"), &normed), activation);
        let up_proj = model.apply(&name("mlp.up_proj"), &normed);
        let gated = gates.iter().zip(&up_proj);
        let gated = gated.map(|(a, b)| a.iter().zip(b).map(|(a, b)| a * b).collect()).collect();
        rows = added(&rows, &model.apply(&name("mlp.down_proj"), &gated));
    }
    let rows = model.normalize("model.norm", &rows, EPSILON);
    let head =
        if model.tensors.contains_key("lm_head.weight") { "lm_head" } else { "model.embed_tokens" };
    model.apply(head, &rows)
}

fn gpt2() -> TinyModel {
    let mut model = TinyModel {
        config: json!({
            "model_type": "gpt2", "n_embd": DIM, "n_head": DIM / HEAD_DIM, "n_layer": LAYERS,
            "n_positions": 200, "vocab_size": VOCAB_SIZE, "layer_norm_epsilon": EPSILON,
            "activation_function": "gelu_new", "eos_token_id": 256,
        }),
        ..TinyModel::default()
    };
    model.files.insert("tokenizer.json", byte_tokenizer(&SPECIAL_TOKENS));
    model.weights("wte", &[VOCAB_SIZE, DIM]);
    model.weights("wpe", &[200, DIM]);
    for layer in 0..LAYERS {
        let name = |part: &str| format!("h.{layer}.{part}");
        model.norm(&name("ln_1"), DIM);
        model.norm(&name("ln_2"), DIM);
        for (part, columns, rows) in [
            ("attn.c_attn", DIM, 3 * DIM),
            ("attn.c_proj", DIM, DIM),
            ("mlp.c_fc", DIM, 4 * DIM),
            ("mlp.c_proj", 4 * DIM, DIM),
        ] {
            // `Conv1D` weights are transposed.
            model.weights(&name(part), &[columns, rows]);
            model.vector(&name(&format!("{part}.bias")), rows, 0.0);
        }
    }
    model.norm("ln_f", DIM);
    model
}

/// Returns a copy whose `Conv1D` weights have the layout of linear layers.
fn transposed_gpt2(model: &TinyModel) -> TinyModel {
    let mut model = model.clone();
    for (name, (shape, elements)) in &mut model.tensors {
        if name.starts_with("h.") && shape.len() == 2 {
            let [columns, rows] = [shape[0], shape[1]];
            let transposed =
                (0..rows * columns).map(|at| elements[at % columns * rows + at / columns]);
            *elements = transposed.collect();
            *shape = vec![rows, columns];
        }
    }
    model
}

fn reference_gpt2(model: &TinyModel, tokens: &[u32]) -> Rows {
    let model = &transposed_gpt2(model);
    let embedded = tokens.iter().map(|token| model.row("wte.weight", *token as usize)).collect();
    let positions = (0..tokens.len()).map(|at| model.row("wpe.weight", at)).collect();
    let mut rows = added(&embedded, &positions);
    for layer in 0..LAYERS {
        let name = |part: &str| format!("h.{layer}.{part}");
        let all =
            model.apply(&name("attn.c_attn"), &model.normalize(&name("ln_1"), &rows, EPSILON));
        let part = |kind: usize| -> Rows {
            all.iter().map(|row| row[kind * DIM..][..DIM].to_vec()).collect()
        };
        let output = attention(&part(0), &part(1), &part(2), HEAD_DIM, true);
        rows = added(&rows, &model.apply(&name("attn.c_proj"), &output));
        let inner = model.apply(&name("mlp.c_fc"), &model.normalize(&name("ln_2"), &rows, EPSILON));
        rows = added(&rows, &model.apply(&name("mlp.c_proj"), &each(&inner, gelu_tanh)));
    }
    model.apply("wte", &model.normalize("ln_f", &rows, EPSILON))
}

fn network(model: &TinyModel) -> Network {
    let folder = model.save();
    let assets = folder.path();
    match Gguf::open(assets).unwrap() {
        Some(file) => LanguageModel::of_gguf(assets, file).unwrap().network,
        None => Network::load(assets, &Config::load(assets).unwrap()).unwrap(),
    }
}

pub fn some_tokens() -> Vec<u32> {
    (0..75).map(|at| at * 37 % 256).collect()
}

/// Returns the logits after each of [`some_tokens`], which are evaluated `batch` at a time.
pub fn logits_in_batches(model: &TinyModel, batch: usize) -> Vec<f32> {
    let (network, tokens, mut state) = (network(model), some_tokens(), DecoderState::default());
    let ends = (0..tokens.len()).step_by(batch).map(|at| (at, tokens.len().min(at + batch)));
    ends.flat_map(|(at, end)| network.logits(&tokens[..end], end - at, &mut state).unwrap())
        .collect()
}

pub fn logits(model: &TinyModel) -> Vec<f32> {
    logits_in_batches(model, 64)
}

#[test]
fn each_architecture_matches_the_reference_logits() {
    let with = |kind, settings: Value| {
        let mut model = llama(kind);
        model.config.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        model
    };
    let window = json!({ "use_sliding_window": true, "sliding_window": 5, "max_window_layers": 1 });
    let activations = ["relu", "tanh", "gelu"].map(|it| with("llama", json!({ "hidden_act": it })));
    let families = ["llama", "mistral", "qwen2", "qwen3"].map(llama);
    for model in families.into_iter().chain(activations).chain([with("qwen2", window)]) {
        assert_close(&logits(&model), &reference_llama(&model, &some_tokens()).concat(), 1e-3);
    }
    assert_close(&logits(&gpt2()), &reference_gpt2(&gpt2(), &some_tokens()).concat(), 0.02);
}

#[test]
fn a_window_that_covers_the_context_is_not_in_the_graph() {
    let graph = |window: Value| {
        let mut model = llama("mistral");
        model.config["sliding_window"] = window;
        let decoder = format!("{:?}", network(&model));
        decoder.split_once("assets").unwrap().0.to_string()
    };
    let without = graph(Value::Null);
    assert!(graph(200.into()) == without && graph(262_144.into()) == without);
    assert!(graph(199.into()) != without);
}

#[test]
fn shards_are_one_model() {
    let model = llama("llama");
    let mut sharded = TinyModel { tensors: Default::default(), ..model.clone() };
    sharded.binary_files.insert("a.safetensors", model.safetensors(|index| index % 2 == 0));
    sharded.binary_files.insert("b.safetensors", model.safetensors(|index| index % 2 == 1));
    assert_eq!(logits(&sharded), logits(&model));
}

/// Verification of a completion in one pass depends on this.
#[test]
fn prefill_and_decoding_are_bit_identical() {
    for model in [llama("llama"), gpt2()] {
        let bits = |batch| logits_in_batches(&model, batch).into_iter().map(f32::to_bits);
        assert!(bits(64).eq(bits(1)));
    }
}

#[test]
fn llama_3_rope_scaling_changes_the_logits() {
    let mut model = llama("llama");
    let reference = logits(&model);
    let scaling = |factor: f64| {
        json!({
            "rope_type": "llama3", "factor": factor, "low_freq_factor": 1.0,
            "high_freq_factor": 4.0, "original_max_position_embeddings": 64,
        })
    };
    model.config["rope_scaling"] = scaling(1.0);
    assert_eq!(logits(&model), reference);
    model.config["rope_scaling"] = scaling(8.0);
    assert_ne!(logits(&model), reference);
    model.config["rope_scaling"] = json!({ "type": "yarn", "factor": 4.0 });
    let refused = failure(&model, &[], "hello");
    assert!(refused.contains("`type` is `yarn`, which is not supported"), "{refused}");
}

#[test]
fn json_output_has_the_text_and_the_token_counts() {
    let output = text(&llama("llama"), &["tokens=40"], "What now?");
    let json = text(&llama("llama"), &["tokens=40", "output=json"], "What now?");
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["text"], output);
    assert!(!output.is_empty());
    // The prompt and two special tokens.
    assert_eq!(json["prompt_tokens"], 2 + "What now?".len());
    let (count, reason) = (json["completion_tokens"].as_u64().unwrap(), &json["finish_reason"]);
    assert!(count == 40 && reason == "length" || count < 40 && reason == "stop", "{json}");
}

#[test]
fn a_completion_ends_before_a_stop_sequence() {
    let (model, arguments) = (llama("llama"), ["tokens=40", "output=json"]);
    let generate = |slice: &Value, arguments: &[&str]| -> Value {
        serde_json::from_str(&text(&model, arguments, &slice.to_string())).unwrap()
    };
    let whole = generate(&json!({ "question": "What now?" }), &arguments);
    let whole = whole["text"].as_str().unwrap();
    let characters: Vec<char> = whole.chars().collect();
    let stop: String = characters[5..8].iter().collect();
    let (before, _) = whole.split_once(&stop).unwrap();
    let mut slice = json!({ "question": "What now?", "stop": ["no such text", stop] });
    let output = generate(&slice, &arguments);
    assert_eq!((&output["text"], &output["finish_reason"]), (&json!(before), &json!("stop")));
    slice["answer"] = json!(before);
    assert_eq!(generate(&slice, &["tokens=40", "json", "check"]), json!({ "is_answer": true }));
    slice["stop"] = json!("no such text");
    assert_eq!(generate(&slice, &["tokens=40", "json", "check"])["is_answer"], false);
}

#[test]
fn a_conversation_has_the_tokens_of_its_template() {
    let count = |arguments: &[&str], slice: &str| {
        let output = text(&llama("llama"), &[&["json", "tokens=1"], arguments].concat(), slice);
        serde_json::from_str::<Value>(&output).unwrap()["prompt_tokens"].as_u64().unwrap()
    };
    let prompt = count(&[], "abc");
    assert_eq!(count(&[], "\u{feff} abc\r\n"), prompt);
    assert_eq!(count(&[], r#"[{"role": "user", "content": "abc"}]"#), prompt);
    let parts = r#"{"messages": [{"role": "user", "content": [{"type": "text", "text": "abc"}]}]}"#;
    assert_eq!(count(&[], parts), prompt);
    // `<|system|>` is not a special token of this tokenizer.
    assert_eq!(count(&["system=be kind"], "abc"), prompt + 10 + 7);
}

#[test]
fn a_check_finds_the_first_token_that_differs() {
    let mut model = llama("qwen2");
    // Make the non-ASCII bytes unlikely.
    model.tensors.get_mut("model.embed_tokens.weight").unwrap().1[128 * DIM..].fill(0.0);
    for arguments in [&["tokens=30"][..], &["tokens=30", "temperature=1.5", "top_k=3", "seed=4"]] {
        let mut completions = (0..100).map(|at| {
            let prompt = format!("What now, {at}?");
            let output = text(&model, arguments, &prompt);
            (prompt, output)
        });
        let is_long = |output: &str| output.chars().take_while(char::is_ascii_graphic).count() > 8;
        let (prompt, output) = completions.find(|(_, output)| is_long(output)).unwrap();
        let check = |output: &str| {
            let slice = json!({ "question": prompt, "answer": output }).to_string();
            let report = text(&model, &[arguments, &["check", "json"]].concat(), &slice);
            serde_json::from_str::<Value>(&report).unwrap()
        };
        assert_eq!(check(&output), json!({ "is_answer": true }));
        let cut: String = output.chars().take(5).collect();
        let report = check(&cut);
        assert_eq!(
            (&report["is_answer"], &report["difference"]["given"]),
            (&json!(false), &json!(""))
        );
        let other = check(&format!("{cut}~~{output}"));
        assert_eq!(other["difference"]["given"], "~", "{other}");
        assert_eq!(other["difference"]["token"], report["difference"]["token"]);
    }
}

/// The output of another run is compared byte for byte, in either format.
#[test]
fn a_check_compares_the_whole_output_of_a_run() {
    let mut model = llama("qwen2");
    model.tensors.get_mut("model.embed_tokens.weight").unwrap().1[128 * DIM..].fill(0.0);
    for arguments in [&["tokens=20"][..], &["tokens=20", "json"], &["tokens=9", "seed=3"]] {
        model.files.remove("answer");
        let output = text(&model, arguments, "What now?");
        assert!(output.trim().len() > 2, "{output:?}");
        let mut is_answer = |output: String| {
            model.files.insert("answer", output);
            let report = text(&model, &[arguments, &["check"]].concat(), "What now?");
            serde_json::from_str::<Value>(&report).unwrap()["is_answer"] == true
        };
        assert!(is_answer(output.clone()));
        assert!(!is_answer(format!("{output} ")));
        assert!(!is_answer(output.chars().skip(1).collect()));
        assert!(!is_answer(output.replace("length", "stop") + "x"));
    }
}

#[test]
fn values_in_the_slice_replace_those_of_the_arguments() {
    let model = llama("llama");
    let generate = |values: &str| {
        text(&model, &["tokens=30"], &format!(r#"{{"question": "What now?"{values}}}"#))
    };
    assert_eq!(
        generate(r#", "max_tokens": null, "model": "any""#),
        text(&model, &["tokens=30"], "What now?")
    );
    assert!(generate(r#", "max_tokens": 3"#).len() <= 12);
    assert_ne!(
        generate(r#", "temperature": 1.5, "seed": 1"#),
        generate(r#", "temperature": 1.5, "seed": 2"#)
    );
    assert_eq!(generate(r#", "top_k": 1"#), generate(""));
    let wrong = failure(&model, &[], r#"{"question": "What now?", "top_p": 7}"#);
    assert_eq!(wrong, "invalid value 7 for `top_p` in the input");
}

#[test]
fn an_invalid_prompt_is_refused_with_a_remedy() {
    let refused = |model: &TinyModel, arguments: &[&str], slice: &str, reason: &str| {
        let failure = failure(model, arguments, slice);
        assert!(failure.contains(reason), "{failure}");
    };
    let (chat, base) = (llama("llama"), gpt2());
    refused(&chat, &[], " \n", "the text is empty; send at least one character");
    refused(&chat, &[], r#"{"messages": [{"role": "user""#, "the conversation is not valid JSON");
    refused(&chat, &[], r#"{"messages": [{"role": "user"}]}"#, "needs a `role` and text `content`");
    refused(&chat, &["check"], "What now?", "`check` needs an `answer` to verify; send");
    refused(&chat, &["srt"], "What now?", "does not support the output format Srt");
    refused(&chat, &[], &"a".repeat(300), "302 tokens, but this model accepts 1 to 199");
    refused(&base, &["system=be kind"], "What now?", "no chat template, so `messages` and");
}

#[test]
fn perplexity_matches_the_reference() {
    let (model, text) = (gpt2(), "It may rain in the afternoon, so take a coat.");
    let tokens: Vec<u32> = text.bytes().map(u32::from).collect();
    let rows = reference_gpt2(&model, &tokens);
    let loss = |(row, next): (&Vec<f64>, &u32)| {
        row.iter().map(|logit| logit.exp()).sum::<f64>().ln() - row[*next as usize]
    };
    let sum: f64 = rows.iter().zip(&tokens[1..]).map(loss).sum();
    let reference = (sum / (tokens.len() - 1) as f64).exp();
    let output: f32 = super::text(&model, &["perplexity"], text).trim().parse().unwrap();
    assert_close(&[output], &[reference], 0.01);
    let refused = failure(&model, &["perplexity"], "I");
    assert!(refused.contains("needs at least two tokens; send a longer text"), "{refused}");
}
