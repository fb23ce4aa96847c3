//! Stored models, and the routes that OpenAI clients use. `tests/openai/check.py` runs published
//! models through those clients.

mod files;
pub mod gguf;
mod requests;
mod text;

use std::path::PathBuf;

use serde_json::{Value, json};

use crate::page::permissions::{get_as, request_as, tokens};
use crate::support::{Message, TestNode, Workplace, root};

const ALPHABET: &str = "abcdefghijklmnopqrstuvwxyz";

/// Hidden size of the model: one dimension per token, rounded up to whole groups of weights.
const TOKENS: usize = 259;
const WIDTH: usize = 320;
const INNER: usize = 64;

const TEMPLATE: &str =
    "{% for message in messages %}<|user|>{{ message.content }}{% endfor %}<|model|>";

/// The names of a tensor in Transformers and in GGUF, its shape, and its elements.
type AlphabetTensor = (&'static str, &'static str, (Vec<usize>, Vec<f32>));

/// Returns a model that completes each prompt with the alphabet: each token leads to the next one.
fn alphabet_tensors() -> Vec<AlphabetTensor> {
    let one_in_row = |column_of: &dyn Fn(usize) -> Option<usize>| {
        let mut numbers = vec![0.0_f32; TOKENS * WIDTH];
        for row in 0..TOKENS {
            if let Some(column) = column_of(row) {
                numbers[row * WIDTH + column] = 1.0;
            }
        }
        (vec![TOKENS, WIDTH], numbers)
    };
    let [end, model] = [256, 258];
    let before = |token: usize| match u8::try_from(token) {
        Ok(b'a') => Some(model),
        Ok(letter) if ALPHABET.contains(char::from(letter)) => Some(token - 1),
        _ if token == end => Some(usize::from(b'z')),
        _ => None,
    };
    let small = |rows: usize, columns: usize| (vec![rows, columns], vec![0.001; rows * columns]);
    let ones = || (vec![WIDTH], vec![1.0; WIDTH]);
    vec![
        ("model.embed_tokens", "token_embd", one_in_row(&Some)),
        ("lm_head", "output", one_in_row(&before)),
        ("model.norm", "output_norm", ones()),
        ("model.layers.0.self_attn.q_proj", "blk.0.attn_q", small(INNER, WIDTH)),
        ("model.layers.0.self_attn.k_proj", "blk.0.attn_k", small(INNER, WIDTH)),
        ("model.layers.0.self_attn.v_proj", "blk.0.attn_v", small(INNER, WIDTH)),
        ("model.layers.0.self_attn.o_proj", "blk.0.attn_output", small(WIDTH, INNER)),
        ("model.layers.0.mlp.gate_proj", "blk.0.ffn_gate", small(INNER, WIDTH)),
        ("model.layers.0.mlp.up_proj", "blk.0.ffn_up", small(INNER, WIDTH)),
        ("model.layers.0.mlp.down_proj", "blk.0.ffn_down", small(WIDTH, INNER)),
        ("model.layers.0.input_layernorm", "blk.0.attn_norm", ones()),
        ("model.layers.0.post_attention_layernorm", "blk.0.ffn_norm", ones()),
    ]
}

/// Writes that model in the format of Transformers.
pub fn alphabet(here: &Workplace) -> PathBuf {
    let (mut header, mut data) = (json!({}), Vec::new());
    for (name, _, (shape, numbers)) in alphabet_tensors() {
        let start = data.len();
        data.extend(numbers.iter().flat_map(|number: &f32| number.to_le_bytes()));
        let offsets = [start, data.len()];
        header[format!("{name}.weight")] =
            json!({ "dtype": "F32", "shape": shape, "data_offsets": offsets });
    }
    let header = header.to_string();
    let length = (header.len() as u64).to_le_bytes();
    here.file("alphabet/model.safetensors", [&length, header.as_bytes(), &data].concat());
    let config = json!({
        "model_type": "llama", "hidden_size": WIDTH, "num_attention_heads": 1, "head_dim": INNER,
        "intermediate_size": INNER, "num_hidden_layers": 1, "vocab_size": TOKENS,
        "max_position_embeddings": 500, "hidden_act": "silu", "eos_token_id": 256,
    });
    here.file("alphabet/config.json", config.to_string());
    here.file("alphabet/tokenizer.json", tokenizer(&["<|end|>", "<|user|>", "<|model|>"]));
    let settings = json!({ "eos_token": "<|end|>", "chat_template": TEMPLATE });
    here.file("alphabet/tokenizer_config.json", settings.to_string());
    here.path("alphabet")
}

/// Yields the name that GPT-2 gives each byte.
fn byte_names() -> impl Iterator<Item = char> {
    let is_printed = |byte: u8| matches!(byte, b'!'..=b'~' | 0xa1..=0xac | 0xae..=0xff);
    let mut others = '\u{100}'..;
    (0..=u8::MAX).filter_map(move |it| if is_printed(it) { Some(it.into()) } else { others.next() })
}

/// Returns a tokenizer whose tokens are the 256 bytes, and special tokens.
fn tokenizer(special_tokens: &[&str]) -> String {
    let tokens = byte_names().zip(0..);
    let vocabulary: serde_json::Map<String, Value> =
        tokens.map(|(name, token)| (name.to_string(), Value::from(token))).collect();
    let mark = |(content, id): (&&str, u32)| {
        json!({
            "id": id, "content": content, "special": true, "single_word": false, "lstrip": false,
            "rstrip": false, "normalized": false,
        })
    };
    let bytes = json!({
        "type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true, "use_regex": false,
    });
    json!({
        "version": "1.0",
        "added_tokens": special_tokens.iter().zip(256..).map(mark).collect::<Vec<_>>(),
        "pre_tokenizer": bytes,
        "decoder": bytes,
        "model": { "type": "BPE", "vocab": vocabulary, "merges": [] },
    })
    .to_string()
}

fn chat(node: &TestNode, more: &Value) -> Message {
    let messages = [json!({ "role": "user", "content": "Spell the alphabet." })];
    let mut body = json!({ "model": "alphabet", "messages": messages });
    for (name, value) in more.as_object().unwrap() {
        body[name] = value.clone();
    }
    node.post("/v1/chat/completions", body.to_string().as_bytes())
}

#[test]
fn a_stored_model_runs_by_its_name() {
    let here = Workplace::new();
    let folder = alphabet(&here);
    let digits = root().join("examples/digits");
    let add = |model: &str, name: &str| {
        let added = here.node(["compute", "model", "add", model, "--name", name, "--json"]);
        assert_eq!(added.code, 0, "{added:?}");
    };
    add(digits.join("digits.onnx").to_str().unwrap(), "digits");
    add(folder.to_str().unwrap(), "some/alphabet");
    std::fs::remove_dir_all(folder).unwrap();
    here.file("prompt.txt", "Spell the alphabet.");
    let image = digits.join("drawn-7.png");
    let infer = || {
        let seen = here.node(["compute", "infer", "digits", image.to_str().unwrap(), "--top=1"]);
        assert!(seen.stdout.ends_with("seven 0.991\n"), "{seen:?}");
        let spelled = here.run("compute infer some/alphabet prompt.txt");
        assert_eq!(spelled.stdout, format!("{ALPHABET}\n"), "{spelled:?}");
    };
    infer();
    here.run("compute infer some/alphabet prompt.txt --out .").is_error("would replace the inputs");
    let limited = here.run("compute infer some/alphabet prompt.txt --gas 1000");
    assert!(limited.code == 1 && limited.stderr.contains("gas"), "{limited:?}");
    let node = TestNode::start_in(&here);
    infer();
    let listed = node.get("/v1/models").json();
    let name = |model: &Value| format!("{} {}", model["id"], model["task"]).replace('"', "");
    let names: Vec<String> = listed["data"].as_array().unwrap().iter().map(name).collect();
    assert_eq!(names, ["digits other", "some/alphabet write"]);
    assert_eq!(node.get("/v1/models/some/alphabet").json(), listed["data"][1]);
    // The running node sees the change at once.
    assert_eq!(here.run("compute model remove digits").code, 0);
    node.get("/v1/models/digits").is_error(404, "model_not_found");
}

#[test]
fn a_token_cannot_tell_that_another_stored_a_prompt() {
    let here = Workplace::new();
    here.config(tokens(&[("alice", "'run'"), ("bob", "'run'"), ("me", "'admin'")]));
    here.node(["compute", "model", "add", alphabet(&here).to_str().unwrap()]).output();
    let node = TestNode::start_in(&here);
    let shows_prompt = |token: &str, store: bool| {
        let messages = [json!({ "role": "user", "content": "A secret" })];
        let body = json!({ "model": "alphabet", "messages": messages, "seed": 1, "store": store });
        let line = "POST /v1/chat/completions";
        let id = &request_as(&node, token, line, body.to_string().as_bytes()).headers["slice-id"];
        let for_admin = get_as(&node, "me", &format!("/runs/{id}/output?token={token}"));
        assert_eq!(for_admin.status(), if store { 200 } else { 410 });
        [format!("/v1/runs/{id}/input"), format!("/runs/{id}")]
            .map(|path| get_as(&node, token, &path).text().contains("A secret"))
    };
    assert_eq!(shows_prompt("alice", true), [true; 2]);
    assert_eq!(shows_prompt("bob", false), [false; 2]);
}

#[test]
fn only_a_stored_completion_outlives_a_restart() {
    let here = Workplace::new();
    here.node(["compute", "model", "add", alphabet(&here).to_str().unwrap()]).output();
    let node = TestNode::start_in(&here);
    let [stored, unstored] = [json!({}), json!({ "store": false, "max_tokens": 3 })]
        .map(|more| format!("/v1/runs/{}/output", chat(&node, &more).headers["slice-id"]));
    let node = node.restart();
    assert!(node.get(&stored).text().contains(ALPHABET));
    node.get(&unstored).is_error(410, "output_gone");
    let cached = here.run("cache --json").json()[0]["output_bytes"].clone();
    assert_eq!(cached, node.get(&stored).text().len(), "the cache has only the stored output");
}

#[test]
fn a_conversation_has_a_completion_with_a_proof() {
    let here = Workplace::new();
    let folder = alphabet(&here);
    let added = here.node(["compute", "model", "add", folder.to_str().unwrap()]);
    assert_eq!(added.code, 0, "{added:?}");
    let node = TestNode::start_in(&here);
    let response = chat(&node, &json!({}));
    assert_eq!(response.status(), 200, "{response:?}");
    let (id, body) = (response.headers["slice-id"].clone(), response.json());
    assert_eq!(body["choices"][0]["message"]["content"], ALPHABET);
    assert_eq!(
        (&body["choices"][0]["finish_reason"], &body["slice_id"]),
        (&"stop".into(), &json!(id))
    );
    assert_eq!(body["usage"]["completion_tokens"], 26);
    assert_eq!(node.get(&format!("/v1/proofs/{id}")).json()["outcome"]["code"], "done");
    let page = node.get(&format!("/runs/{id}")).text();
    assert!(page.contains("<dd>Spell the alphabet.</dd>") && page.contains(ALPHABET), "{page}");
    let buyer = Workplace::new();
    buyer.file("chat.proof", node.get(&format!("/v1/proofs/{id}")).text());
    for part in ["input", "output"] {
        buyer.file(format!("chat.{part}"), node.get(&format!("/v1/runs/{id}/{part}")).text());
    }
    let verify = format!("compute verify chat.proof chat.input --model {}", folder.display());
    buyer.run(&format!("{verify} --arg output=json")).is(0, "agree\n", "");
    let unstored = chat(&node, &json!({ "store": false, "seed": 7 })).headers["slice-id"].clone();
    node.get(&format!("/v1/runs/{unstored}/input")).is_error(410, "input_gone");

    let streamed = chat(&node, &json!({ "stream": true, "stop": "xyz", "max_tokens": 99 }));
    assert_eq!(streamed.headers["content-type"], "text/event-stream");
    let text = streamed.text();
    let events: Vec<&str> =
        text.split("\n\n").filter_map(|event| event.strip_prefix("data: ")).collect();
    let (last, events) = events.split_last().unwrap();
    let events: Vec<Value> =
        events.iter().map(|event| serde_json::from_str(event).unwrap()).collect();
    let deltas = events.iter().filter_map(|event| event["choices"][0]["delta"]["content"].as_str());
    assert_eq!(deltas.collect::<String>(), ALPHABET[..23]);
    assert_eq!(events.last().unwrap()["choices"][0]["finish_reason"], "stop");
    assert_eq!(*last, "[DONE]");
    assert_eq!(events[0]["slice_id"], streamed.headers["slice-id"]);
}

#[test]
fn clients_of_openai_read_each_error() {
    let here = Workplace::new();
    let image = root().join("examples/digits/digits.onnx");
    let added = here.node(["compute", "model", "add", image.to_str().unwrap(), "--name=alphabet"]);
    assert_eq!(added.code, 0, "{added:?}");
    let node = TestNode::start_in(&here);
    for (more, status, code, param) in [
        (json!({ "model": "other" }), 404, "model_not_found", "model"),
        (json!({}), 400, "unsupported", "model"),
        (json!({ "tools": [{}] }), 400, "unsupported", "tools"),
        (json!({ "messages": "Hello" }), 400, "malformed", "messages"),
        (json!({ "temperature": "hot" }), 400, "malformed", "temperature"),
    ] {
        let response = chat(&node, &more);
        response.is_error(status, code);
        let error = &response.json()["error"];
        assert_eq!(error["code"], code);
        assert_eq!(error["param"].as_str().unwrap_or_default(), param, "{error}");
        assert_eq!(error["message"], response.json()["detail"]);
        assert_eq!(error["type"], "invalid_request_error");
    }
    let tokens = json!({ "model": "alphabet", "input": [[1, 2]] });
    let refused = node.post("/v1/embeddings", tokens.to_string().as_bytes());
    assert_eq!(refused.json()["error"]["param"], "input");
    node.post("/v1/audio/transcriptions", b"x").is_error(422, "malformed");
    // Other routes have no such field.
    assert!(node.get("/v1/proofs/none").json()["error"].is_null());
}
