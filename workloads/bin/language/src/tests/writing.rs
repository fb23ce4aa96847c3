//! Language models, and answers in words.

use serde_json::{Value, json};

use super::plain::{Rows, added, attention, each, gelu_tanh, silu, turned};
use super::tiny::{MARKS, Tiny, bytes_tokenizer};
use super::{assert_near, failure, text};
use crate::config::Config;
use crate::decoder::{Decoder, Text};

const VOCABULARY: usize = 256 + MARKS.len();
const WIDTH: usize = 64;
const HEAD: usize = 16;
const INNER: usize = 96;
const LAYERS: usize = 2;
const BASE: f64 = 10_000.0;
const EPSILON: f64 = 1e-5;

/// Writes each message behind the mark of its role.
const TEMPLATE: &str = "{% for message in messages %}\n\
    {{ '<|' + message['role'] + '|>' + message.content.strip() }}{% endfor %}\n\
    {% if add_generation_prompt %}<|model|>{% endif %}";

fn add_words(model: &mut Tiny) {
    let settings = json!({ "eos_token": "<|end|>", "chat_template": TEMPLATE });
    model.files.insert("tokenizer_config.json", settings.to_string());
    model.files.insert("tokenizer.json", bytes_tokenizer(&MARKS));
}

/// Returns a Llama with two heads of keys for four of queries; Qwen2 adds to their products.
fn llama(kind: &str) -> Tiny {
    let mut model = Tiny {
        config: json!({
            "model_type": kind, "hidden_size": WIDTH, "num_attention_heads": WIDTH / HEAD,
            "num_key_value_heads": 2, "intermediate_size": INNER, "num_hidden_layers": LAYERS,
            "vocab_size": VOCABULARY, "max_position_embeddings": 200, "hidden_act": "silu",
            "rms_norm_eps": EPSILON, "rope_theta": BASE, "tie_word_embeddings": kind == "qwen2",
        }),
        ..Tiny::default()
    };
    add_words(&mut model);
    model.weights("model.embed_tokens", &[VOCABULARY, WIDTH]);
    if kind == "llama" {
        model.weights("lm_head", &[VOCABULARY, WIDTH]);
    }
    for layer in 0..LAYERS {
        let name = |part: &str| format!("model.layers.{layer}.{part}");
        for (part, rows) in [("q", WIDTH), ("k", 2 * HEAD), ("v", 2 * HEAD)] {
            match kind {
                "qwen2" => model.linear(&name(&format!("self_attn.{part}_proj")), rows, WIDTH),
                _ => model.weights(&name(&format!("self_attn.{part}_proj")), &[rows, WIDTH]),
            }
        }
        model.weights(&name("self_attn.o_proj"), &[WIDTH, WIDTH]);
        model.weights(&name("mlp.gate_proj"), &[INNER, WIDTH]);
        model.weights(&name("mlp.up_proj"), &[INNER, WIDTH]);
        model.weights(&name("mlp.down_proj"), &[WIDTH, INNER]);
        model.vector(&name("input_layernorm.weight"), WIDTH, 1.0);
        model.vector(&name("post_attention_layernorm.weight"), WIDTH, 1.0);
    }
    model.vector("model.norm.weight", WIDTH, 1.0);
    model
}

fn plain_llama(model: &Tiny, tokens: &[u32]) -> Rows {
    let embedding = "model.embed_tokens.weight";
    let mut rows: Rows = tokens.iter().map(|token| model.row(embedding, *token as usize)).collect();
    for layer in 0..LAYERS {
        let name = |part: &str| format!("model.layers.{layer}.{part}");
        let normed = model.normed(&name("input_layernorm"), &rows, EPSILON);
        let of = |part: &str| model.apply(&name(&format!("self_attn.{part}_proj")), &normed);
        let [queries, keys] = ["q", "k"].map(|part| turned(&of(part), HEAD, BASE));
        let found = attention(&queries, &keys, &of("v"), HEAD, true);
        rows = added(&rows, &model.apply(&name("self_attn.o_proj"), &found));
        let normed = model.normed(&name("post_attention_layernorm"), &rows, EPSILON);
        let gates = each(&model.apply(&name("mlp.gate_proj"), &normed), silu);
        let up = model.apply(&name("mlp.up_proj"), &normed);
        let gated = gates.iter().zip(&up);
        let gated = gated.map(|(a, b)| a.iter().zip(b).map(|(a, b)| a * b).collect()).collect();
        rows = added(&rows, &model.apply(&name("mlp.down_proj"), &gated));
    }
    let rows = model.normed("model.norm", &rows, EPSILON);
    let head =
        if model.tensors.contains_key("lm_head.weight") { "lm_head" } else { "model.embed_tokens" };
    model.apply(head, &rows)
}

fn gpt2() -> Tiny {
    let mut model = Tiny {
        config: json!({
            "model_type": "gpt2", "n_embd": WIDTH, "n_head": WIDTH / HEAD, "n_layer": LAYERS,
            "n_positions": 200, "vocab_size": VOCABULARY, "layer_norm_epsilon": EPSILON,
            "activation_function": "gelu_new", "eos_token_id": 256,
        }),
        ..Tiny::default()
    };
    model.files.insert("tokenizer.json", bytes_tokenizer(&MARKS));
    model.weights("wte", &[VOCABULARY, WIDTH]);
    model.weights("wpe", &[200, WIDTH]);
    for layer in 0..LAYERS {
        let name = |part: &str| format!("h.{layer}.{part}");
        model.norm(&name("ln_1"), WIDTH);
        model.norm(&name("ln_2"), WIDTH);
        for (part, columns, rows) in [
            ("attn.c_attn", WIDTH, 3 * WIDTH),
            ("attn.c_proj", WIDTH, WIDTH),
            ("mlp.c_fc", WIDTH, 4 * WIDTH),
            ("mlp.c_proj", 4 * WIDTH, WIDTH),
        ] {
            // These lie with their columns first.
            model.weights(&name(part), &[columns, rows]);
            model.vector(&name(&format!("{part}.bias")), rows, 0.0);
        }
    }
    model.norm("ln_f", WIDTH);
    model
}

/// Returns a copy in which the matrices of layers lie like all others.
fn turned_gpt2(model: &Tiny) -> Tiny {
    let mut model = model.clone();
    for (name, (shape, numbers)) in &mut model.tensors {
        if name.starts_with("h.") && shape.len() == 2 {
            let [columns, rows] = [shape[0], shape[1]];
            let turned = (0..rows * columns).map(|at| numbers[at % columns * rows + at / columns]);
            *numbers = turned.collect();
            *shape = vec![rows, columns];
        }
    }
    model
}

fn plain_gpt2(model: &Tiny, tokens: &[u32]) -> Rows {
    let model = &turned_gpt2(model);
    let words = tokens.iter().map(|token| model.row("wte.weight", *token as usize)).collect();
    let positions = (0..tokens.len()).map(|at| model.row("wpe.weight", at)).collect();
    let mut rows = added(&words, &positions);
    for layer in 0..LAYERS {
        let name = |part: &str| format!("h.{layer}.{part}");
        let all = model.apply(&name("attn.c_attn"), &model.normed(&name("ln_1"), &rows, EPSILON));
        let part = |kind: usize| -> Rows {
            all.iter().map(|row| row[kind * WIDTH..][..WIDTH].to_vec()).collect()
        };
        let found = attention(&part(0), &part(1), &part(2), HEAD, true);
        rows = added(&rows, &model.apply(&name("attn.c_proj"), &found));
        let inner = model.apply(&name("mlp.c_fc"), &model.normed(&name("ln_2"), &rows, EPSILON));
        rows = added(&rows, &model.apply(&name("mlp.c_proj"), &each(&inner, gelu_tanh)));
    }
    model.apply("wte", &model.normed("ln_f", &rows, EPSILON))
}

fn decoder(model: &Tiny) -> Decoder {
    let folder = model.save();
    Decoder::read(folder.path(), &Config::read(folder.path()).unwrap()).unwrap()
}

fn some_tokens() -> Vec<u32> {
    (0..75).map(|at| at * 37 % 256).collect()
}

#[test]
fn each_family_has_the_scores_of_plain_floats() {
    for (model, plain) in [
        (llama("llama"), plain_llama as fn(&Tiny, &[u32]) -> Rows),
        (llama("qwen2"), plain_llama),
        (gpt2(), plain_gpt2),
    ] {
        let (decoder, tokens) = (decoder(&model), some_tokens());
        let scores = decoder.scores(&decoder.read_tokens(&tokens, &mut Text::default()));
        assert_near(&scores, &plain(&model, &tokens).concat(), 0.02);
    }
}

/// A long answer can be checked in one pass because of this.
#[test]
fn one_pass_has_the_bits_of_many_steps() {
    for model in [llama("llama"), gpt2()] {
        let (decoder, tokens) = (decoder(&model), some_tokens());
        let once = decoder.scores(&decoder.read_tokens(&tokens, &mut Text::default()));
        let mut text = Text::default();
        let steps = tokens.iter().flat_map(|token| {
            let vectors = decoder.read_tokens(&[*token], &mut text);
            decoder.last_scores(&vectors)
        });
        assert!(once.iter().map(|score| score.to_bits()).eq(steps.map(f32::to_bits)));
    }
}

#[test]
fn positions_of_llama_3_are_stretched_as_published() {
    let mut model = llama("llama");
    let scores = |model: &Tiny| {
        let decoder = decoder(model);
        let vectors = decoder.read_tokens(&some_tokens(), &mut Text::default());
        decoder.last_scores(&vectors)
    };
    let plain = scores(&model);
    let scaling = |factor: f64| {
        json!({
            "rope_type": "llama3", "factor": factor, "low_freq_factor": 1.0,
            "high_freq_factor": 4.0, "original_max_position_embeddings": 64,
        })
    };
    model.config["rope_scaling"] = scaling(1.0);
    assert_eq!(scores(&model), plain);
    model.config["rope_scaling"] = scaling(8.0);
    assert_ne!(scores(&model), plain);
    model.config["rope_scaling"] = json!({ "type": "yarn", "factor": 4.0 });
    let refused = failure(&model, &[], "hello");
    assert!(refused.contains("by `yarn`, which this program cannot do; take a model"), "{refused}");
}

#[test]
fn an_answer_comes_in_pieces_of_whole_characters() {
    let answer = text(&llama("llama"), &["tokens=40"], "What now?");
    let json = text(&llama("llama"), &["tokens=40", "output=json"], "What now?");
    let json: Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["text"], answer);
    assert!(!answer.is_empty());
    // The question with its two marks.
    assert_eq!(json["prompt_tokens"], 2 + "What now?".len());
    let (count, reason) = (json["completion_tokens"].as_u64().unwrap(), &json["finish_reason"]);
    assert!(count == 40 && reason == "length" || count < 40 && reason == "stop", "{json}");
}

#[test]
fn an_answer_ends_before_a_stop_text() {
    let (model, arguments) = (llama("llama"), ["tokens=40", "output=json"]);
    let ask = |slice: &Value, arguments: &[&str]| -> Value {
        serde_json::from_str(&text(&model, arguments, &slice.to_string())).unwrap()
    };
    let whole = ask(&json!({ "question": "What now?" }), &arguments);
    let whole = whole["text"].as_str().unwrap();
    let characters: Vec<char> = whole.chars().collect();
    let stop: String = characters[5..8].iter().collect();
    let (before, _) = whole.split_once(&stop).unwrap();
    let mut slice = json!({ "question": "What now?", "stop": ["no such text", stop] });
    let answer = ask(&slice, &arguments);
    assert_eq!((&answer["text"], &answer["finish_reason"]), (&json!(before), &json!("stop")));
    slice["answer"] = json!(before);
    assert_eq!(ask(&slice, &["tokens=40", "json", "check"]), json!({ "is_answer": true }));
    slice["stop"] = json!("no such text");
    assert_eq!(ask(&slice, &["tokens=40", "json", "check"])["is_answer"], false);
}

#[test]
fn a_conversation_has_the_tokens_of_its_template() {
    let count = |arguments: &[&str], slice: &str| {
        let answer = text(&llama("llama"), &[&["json", "tokens=1"], arguments].concat(), slice);
        serde_json::from_str::<Value>(&answer).unwrap()["prompt_tokens"].as_u64().unwrap()
    };
    let question = count(&[], "abc");
    assert_eq!(count(&[], "\u{feff} abc\r\n"), question);
    assert_eq!(count(&[], r#"[{"role": "user", "content": "abc"}]"#), question);
    let parts = r#"{"messages": [{"role": "user", "content": [{"type": "text", "text": "abc"}]}]}"#;
    assert_eq!(count(&[], parts), question);
    // `<|system|>` is no mark of this tokenizer.
    assert_eq!(count(&["system=be kind"], "abc"), question + 10 + 7);
}

#[test]
fn a_check_finds_the_first_token_that_differs() {
    let mut model = llama("qwen2");
    // Of 256 bytes, only letters and signs shall be likely.
    model.tensors.get_mut("model.embed_tokens.weight").unwrap().1[128 * WIDTH..].fill(0.0);
    for arguments in [&["tokens=30"][..], &["tokens=30", "temperature=1.5", "top_k=3", "seed=4"]] {
        let mut answers = (0..100).map(|at| {
            let question = format!("What now, {at}?");
            let answer = text(&model, arguments, &question);
            (question, answer)
        });
        let is_long = |answer: &str| answer.chars().take_while(char::is_ascii_graphic).count() > 8;
        let (question, answer) = answers.find(|(_, answer)| is_long(answer)).unwrap();
        let check = |answer: &str| {
            let slice = json!({ "question": question, "answer": answer }).to_string();
            let report = text(&model, &[arguments, &["check", "json"]].concat(), &slice);
            serde_json::from_str::<Value>(&report).unwrap()
        };
        assert_eq!(check(&answer), json!({ "is_answer": true }));
        let cut: String = answer.chars().take(5).collect();
        let report = check(&cut);
        assert_eq!(
            (&report["is_answer"], &report["difference"]["given"]),
            (&json!(false), &json!(""))
        );
        let other = check(&format!("{cut}~~{answer}"));
        assert_eq!(other["difference"]["given"], "~", "{other}");
        assert_eq!(other["difference"]["token"], report["difference"]["token"]);
    }
}

/// The output of another run is compared to its last byte, in the form that it has.
#[test]
fn a_check_compares_the_whole_output_of_a_run() {
    let mut model = llama("qwen2");
    model.tensors.get_mut("model.embed_tokens.weight").unwrap().1[128 * WIDTH..].fill(0.0);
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
    let ask = |values: &str| {
        text(&model, &["tokens=30"], &format!(r#"{{"question": "What now?"{values}}}"#))
    };
    assert_eq!(
        ask(r#", "max_tokens": null, "model": "any""#),
        text(&model, &["tokens=30"], "What now?")
    );
    assert!(ask(r#", "max_tokens": 3"#).len() <= 12);
    assert_ne!(
        ask(r#", "temperature": 1.5, "seed": 1"#),
        ask(r#", "temperature": 1.5, "seed": 2"#)
    );
    assert_eq!(ask(r#", "top_k": 1"#), ask(""));
    let wrong = failure(&model, &[], r#"{"question": "What now?", "top_p": 7}"#);
    assert_eq!(wrong, "`top_p` cannot be 7 in the slice");
}

#[test]
fn a_question_that_cannot_be_read_is_refused_with_a_remedy() {
    let refused = |model: &Tiny, arguments: &[&str], slice: &str, reason: &str| {
        let failure = failure(model, arguments, slice);
        assert!(failure.contains(reason), "{failure}");
    };
    let (chat, plain) = (llama("llama"), gpt2());
    refused(&chat, &[], " \n", "the text is empty; write something in it");
    refused(&chat, &[], r#"{"messages": [{"role": "user""#, "the conversation is no JSON");
    refused(
        &chat,
        &[],
        r#"{"messages": [{"role": "user"}]}"#,
        "has a `role` and a text as `content`",
    );
    refused(&chat, &["check"], "What now?", "there is no answer to check; the slice is");
    refused(&chat, &["srt"], "What now?", "no answer of the form Srt");
    refused(
        &chat,
        &[],
        &"a".repeat(300),
        "has 302 tokens, and this model reads 1 to 199; shorten it",
    );
    refused(&plain, &["system=be kind"], "What now?", "no chat template, so it knows neither");
}

#[test]
fn the_perplexity_of_a_text_is_that_of_plain_floats() {
    let (model, text) = (gpt2(), "It may rain in the afternoon, so take a coat.");
    let tokens: Vec<u32> = text.bytes().map(u32::from).collect();
    let rows = plain_gpt2(&model, &tokens);
    let loss = |(row, next): (&Vec<f64>, &u32)| {
        row.iter().map(|score| score.exp()).sum::<f64>().ln() - row[*next as usize]
    };
    let sum: f64 = rows.iter().zip(&tokens[1..]).map(loss).sum();
    let plain = (sum / (tokens.len() - 1) as f64).exp();
    let found: f32 = super::text(&model, &["perplexity"], text).trim().parse().unwrap();
    assert_near(&[found], &[plain], 0.01);
    let refused = failure(&model, &["perplexity"], "I");
    assert!(refused.contains("of one token is unknown; send a longer text"), "{refused}");
}
