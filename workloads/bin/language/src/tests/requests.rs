//! The fields of a request in JSON, and the settings in `generation_config.json`.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::chat::ChatTemplate;
use crate::prompt::{Ending, TemplateOptions};

use super::generation::llama;
use super::tiny_model::TinyModel;
use super::{failure, text};

const END: u32 = 256;

/// Lists the tools, and writes calls as Qwen does.
const HERMES: &str = "{% if tools %}{{ tools | map(attribute='function.name') | join }}{% endif %}\
    {% for message in messages %}<|user|>{{ message.content }}\
    {% for call in message.tool_calls %}{{ '' if loop.first else '\\n' }}\
    {{ '<call>\\n' + call.function | tojson + '\\n</call>' }}{% endfor %}<|end|>{% endfor %}\
    {% if add_generation_prompt %}<|model|>{% endif %}";

/// Writes one bare call, as Llama 3 does.
const LLAMA_3: &str = "{% if tools is not none %}tools{% endif %}\
    {% for message in messages %}<|user|>{% if message.tool_calls %}\
    {% set call = message.tool_calls[0].function %}\
    {\"name\": \"{{ call.name }}\", \"parameters\": {{ call.arguments | tojson }}}\
    {% else %}{{ message.content }}{% endif %}<|end|>{% endfor %}";

/// Returns a model that writes ASCII, with these settings and this chat template.
fn model(settings: &Value, template: Option<&str>) -> TinyModel {
    let mut model = llama("llama");
    let mut settings = settings.clone();
    let non_ascii = (128..256).chain(257..259).map(|token| json!([[token], -100.0]));
    settings["sequence_bias"] = non_ascii.collect();
    model.files.insert("generation_config.json", settings.to_string());
    model.files.extend(template.map(|template| ("chat_template.jinja", template.to_string())));
    model
}

fn plain() -> TinyModel {
    model(&json!({}), None)
}

fn slice(fields: &Value) -> String {
    let mut slice = fields.clone();
    if slice["messages"].is_null() && slice["raw_prompt"].is_null() {
        slice["question"] = json!("What now?");
    }
    slice.to_string()
}

/// Generates an output, and checks that `check` accepts it and nothing else.
fn generate(model: &TinyModel, fields: Value) -> Value {
    let output = text(model, &["json", "tokens=40"], &slice(&fields));
    let mut model = model.clone();
    let changed = output.replacen("\"finish_reason\":\"", "\"finish_reason\":\" ", 1);
    for (given, is_answer) in [(output.clone(), true), (changed, false)] {
        model.files.insert("answer", given);
        let report = text(&model, &["json", "tokens=40", "check"], &slice(&fields));
        assert_eq!(serde_json::from_str::<Value>(&report).unwrap()["is_answer"], is_answer);
    }
    serde_json::from_str(&output).unwrap()
}

fn completion(model: &TinyModel, fields: Value) -> String {
    generate(model, fields)["text"].as_str().unwrap().to_string()
}

fn refusal(model: &TinyModel, fields: Value) -> String {
    failure(model, &["json"], &slice(&fields))
}

fn format_of(schema: Value, strict: bool) -> Value {
    json!({ "type": "json_schema", "json_schema": { "schema": schema, "strict": strict } })
}

fn tools() -> Value {
    let city = json!({
        "properties": { "city": { "enum": ["Oslo", "Rome"] } }, "required": ["city"],
        "additionalProperties": false,
    });
    json!([
        { "type": "function", "function": { "name": "weather", "parameters": city } },
        { "type": "function", "function": { "name": "weather_now" } },
    ])
}

/// Returns the settings that make a model write `text` after the token `<|model|>`.
fn writing(text: &str) -> Value {
    let tokens: Vec<u32> = [258].into_iter().chain(text.bytes().map(u32::from)).collect();
    let biases = (2..=tokens.len()).map(|end| json!([tokens[..end], 200.0]));
    json!({ "sequence_bias": biases.collect::<Vec<_>>() })
}

#[test]
fn a_random_model_writes_json_of_the_schema() {
    let schema = json!({
        "$defs": { "Age": { "type": "integer", "minimum": 10, "maximum": 19 } },
        "type": "object", "required": ["city", "ages"], "additionalProperties": false,
        "properties": {
            "city": { "enum": ["Oslo", "Zürich"] },
            "ages": { "type": "array", "items": { "$ref": "#/$defs/Age" }, "maxItems": 2 },
        },
    });
    let mut cities = BTreeSet::new();
    for seed in 0..6 {
        let format = format_of(schema.clone(), true);
        let fields = json!({ "response_format": format, "seed": seed, "temperature": 50 });
        let output = generate(&llama("llama"), fields);
        assert_eq!(output["finish_reason"], "stop");
        let value: Value = serde_json::from_str(output["text"].as_str().unwrap()).unwrap();
        let ages = value["ages"].as_array().unwrap();
        assert!(ages.len() <= 2 && ages.iter().all(|age| age.as_u64().unwrap() / 10 == 1));
        cities.insert(value["city"].as_str().unwrap().to_string());
    }
    assert_eq!(Vec::from_iter(cities), ["Oslo", "Zürich"]);
    let any = completion(&plain(), json!({ "response_format": { "type": "json_object" } }));
    assert!(any.starts_with("{\"") || any == "{}", "{any}");
}

#[test]
fn a_strict_schema_is_enforced_or_refused() {
    let schema = json!({ "type": "array", "uniqueItems": true, "maxItems": 0 });
    let refused = refusal(&plain(), json!({ "response_format": format_of(schema.clone(), true) }));
    assert!(
        refused.starts_with("`response_format`") && refused.contains("uniqueItems"),
        "{refused}"
    );
    assert_eq!(completion(&plain(), json!({ "response_format": format_of(schema, false) })), "[]");
}

#[test]
fn the_bounds_of_64_bit_integers_refuse_only_a_strict_schema() {
    let signed = json!({ "type": "integer", "minimum": i64::MIN, "maximum": i64::MAX });
    let unsigned = json!({ "type": "integer", "minimum": 0, "maximum": u64::MAX });
    let schema = json!({ "type": "array", "prefixItems": [signed, unsigned], "minItems": 2 });
    let request = |strict| json!({ "response_format": format_of(schema.clone(), strict) });
    assert!(refusal(&plain(), request(true)).contains("cannot enforce"));
    assert!(completion(&plain(), request(false)).starts_with('['));
}

#[test]
fn a_required_call_has_the_syntax_of_the_template() {
    for template in [HERMES, LLAMA_3] {
        let model = model(&json!({}), Some(template));
        let call = |name: &str| {
            let choice = json!({ "type": "function", "function": { "name": name } });
            let output =
                generate(&model, json!({ "tools": tools(), "tool_choice": choice, "tokens": 99 }));
            assert_eq!([&output["text"], &output["finish_reason"]], ["", "tool_calls"]);
            assert_eq!(output["tool_calls"].as_array().unwrap().len(), 1);
            assert_eq!(output["tool_calls"][0]["name"], name);
            output["tool_calls"][0]["arguments"].as_str().unwrap().to_string()
        };
        assert_eq!(call("weather_now"), "{}");
        assert!([r#"{"city": "Oslo"}"#, r#"{"city": "Rome"}"#].contains(&&*call("weather")));
    }
}

#[test]
fn a_model_chooses_between_text_and_calls() {
    let call = |city: &str| {
        format!(
            "<call>\n{{\"name\": \"weather\", \"arguments\": {{\"city\": \"{city}\"}}}}\n</call>"
        )
    };
    let run = |text: &str, mut fields: Value| {
        let mut model = model(&json!({}), Some(HERMES));
        let mut settings = writing(text);
        settings["sequence_bias"].as_array_mut().unwrap().push(json!([[END], 100.0]));
        model.files.insert("generation_config.json", settings.to_string());
        (fields["tools"], fields["tokens"]) =
            (tools(), fields["tokens"].as_u64().or(Some(160)).into());
        generate(&model, fields)
    };
    let two = format!("Wait. {}\n{}", call("Oslo"), call("Rome"));
    let output = run(&two, json!({}));
    assert_eq!([&output["text"], &output["finish_reason"]], ["Wait. ", "tool_calls"]);
    assert_eq!(
        output["tool_calls"][1],
        json!({ "name": "weather", "arguments": "{\"city\": \"Rome\"}" })
    );
    let single = run(&two, json!({ "parallel_tool_calls": false }));
    assert_eq!(single["tool_calls"].as_array().unwrap().len(), 1);
    let cut = run(&two, json!({ "tokens": 50 }));
    assert_eq!([&cut["finish_reason"], &cut["tool_calls"][0]["arguments"]], ["length", "{\"ci"]);
    // The grammar corrects a call that does not match the schema.
    assert_eq!(run(&call("Ox"), json!({}))["tool_calls"][0]["arguments"], r#"{"city": "Oslo"}"#);
    assert_eq!(run("a <cal", json!({}))["text"], "a <cal");
    assert_eq!(run(&two, json!({ "tool_choice": "none" }))["text"], two);
    let with_format = json!({ "response_format": { "type": "json_object" } });
    assert_eq!(run("{}", with_format.clone())["text"], "{}");
    assert_eq!(run(&call("Oslo"), with_format)["finish_reason"], "tool_calls");
}

#[test]
fn a_part_that_the_template_would_omit_is_refused() {
    let only_users = "{% for it in messages if it.role == 'user' %}{{ it.content }}{% endfor %}";
    let call = json!({ "function": { "name": "weather", "arguments": "{}" } });
    let after_user = |message: Value| json!([{ "role": "user", "content": "Hi" }, message]);
    let with_call =
        after_user(json!({ "role": "assistant", "content": null, "tool_calls": [call] }));
    let with_result = after_user(json!({ "role": "ipython", "content": "Rain." }));
    let misplaced = json!({ "name": "a", "type": "object", "properties": {} });
    let bare_schema = json!({ "type": "json_schema", "json_schema": misplaced });
    let bare_parameters = json!({ "type": "function", "function": misplaced });
    for (template, fields, reason) in [
        (None, json!({ "tools": tools() }), "`tools` needs a model"),
        (None, json!({ "messages": with_call }), "the tool call of message 2"),
        (Some(only_users), json!({ "messages": with_result }), "role \"ipython\" of message 2"),
        (None, json!({ "reasoning_effort": "high" }), "`reasoning_effort` needs a reasoning"),
        (Some(HERMES), json!({ "tools": tools(), "tool_choice": "any" }), "invalid `tool_choice`"),
        (None, json!({ "response_format": bare_schema }), "for `response_format`"),
        (Some(HERMES), json!({ "tools": [bare_parameters] }), "for `tools`"),
        (None, json!({ "n": 0 }), "invalid value 0 for `n`"),
        (None, json!({ "logit_bias": { "999": 1 } }), "invalid token 999 in `logit_bias`"),
    ] {
        let refused = refusal(&model(&json!({}), template), fields);
        assert!(refused.contains(reason), "{refused}");
    }
    assert!(failure(&plain(), &[], &slice(&json!({ "n": 2 }))).contains("needs `output=json`"));
    generate(&model(&json!({}), Some(HERMES)), json!({ "messages": with_call }));
}

/// The expected texts are those of Jinja in Transformers.
#[test]
fn a_template_gets_what_transformers_gives_it() {
    let render = |template: &str, options: &TemplateOptions| {
        let folder = model(&json!({}), Some(template)).save_without_weights();
        let chat = ChatTemplate::load(folder.path()).unwrap().unwrap();
        chat.render(&[json!({ "role": "user", "content": "Hi" })], &[], options).unwrap()
    };
    let variables = json!({ "x": { "b": [1, {}], "a": "ü" } }).as_object().unwrap().clone();
    let options = TemplateOptions { variables, ..TemplateOptions::default() };
    for (template, expected) in [
        ("{{ [tools, documents] | select('none') | list | length }}", "2"),
        ("{{ strftime_now('%d %b %Y') }}", "01 Jan 2026"),
        ("{{ x | tojson }}", r#"{"b": [1, {}], "a": "ü"}"#),
        ("{{ x.b | tojson(indent=2) }}", "[\n  1,\n  {}\n]"),
        ("{{ x | tojson(sort_keys=true, separators=(',', ':')) }}", r#"{"a":"ü","b":[1,{}]}"#),
        ("{{ x.a | tojson(ensure_ascii=true) }}", r#""\u00fc""#),
    ] {
        assert_eq!(render(template, &options), expected);
    }
    let options = TemplateOptions { reasoning_effort: Some("none".into()), ..options };
    assert_eq!(render("{% if enable_thinking is false %}off{% endif %}", &options), "off");
}

#[test]
fn a_continued_message_is_not_closed() {
    let folder = model(&json!({}), Some(HERMES)).save_without_weights();
    let chat = ChatTemplate::load(folder.path()).unwrap().unwrap();
    let prompt = |ending| {
        let options = TemplateOptions { ending, ..TemplateOptions::default() };
        chat.prompt(&[json!({ "role": "assistant", "content": "Once" })], &[], &options).unwrap()
    };
    assert_eq!(prompt(Ending::Continued), "<|user|>Once");
    assert_eq!(prompt(Ending::Closed), "<|user|>Once<|end|>");
    assert_eq!(generate(&plain(), json!({ "raw_prompt": "Once" }))["prompt_tokens"], 4);
}

#[test]
fn each_choice_is_that_of_a_request_with_the_next_seed() {
    let one =
        |prompt: &str, seed| completion(&plain(), json!({ "raw_prompt": prompt, "seed": seed }));
    let output = generate(&plain(), json!({ "raw_prompt": ["a", "bc"], "seed": 5, "n": 2 }));
    let more = output["more_choices"].as_array().unwrap();
    let texts: Vec<_> = [&output].into_iter().chain(more).map(|choice| &choice["text"]).collect();
    assert_eq!(json!(texts), json!([one("a", 5), one("a", 6), one("bc", 5), one("bc", 6)]));
    assert!(texts[0] != texts[1] && output["prompt_tokens"] == 3);
}

#[test]
fn log_probabilities_agree_with_the_perplexity() {
    let output = generate(&plain(), json!({ "raw_prompt": "a", "top_logprobs": 3, "tokens": 8 }));
    let tokens = output["logprobs"].as_array().unwrap();
    let text: String = tokens.iter().map(|token| token["token"].as_str().unwrap()).collect();
    assert_eq!(output["text"], text);
    let logprob = |token: &Value| token["logprob"].as_f64().unwrap();
    for token in tokens {
        let top: Vec<f64> = token["top_logprobs"].as_array().unwrap().iter().map(logprob).collect();
        assert!(top.len() == 3 && top.is_sorted_by(|a, b| a >= b) && logprob(token) <= top[0]);
    }
    let fields = json!({ "raw_prompt": "a", "logprobs": true, "logit_bias": { "98": 100 } });
    let forced = generate(&plain(), fields);
    assert_eq!(forced["text"], "b".repeat(40));
    let mean = forced["logprobs"].as_array().unwrap().iter().map(logprob).sum::<f64>() / 40.0;
    let perplexity = super::text(&plain(), &["perplexity"], &format!("a{}", "b".repeat(40)));
    assert!((perplexity.trim().parse::<f64>().unwrap().ln() + mean).abs() < 1e-3);
}

#[test]
fn penalties_and_filters_change_the_choice_of_tokens() {
    let distinct = |fields| completion(&plain(), fields).chars().collect::<BTreeSet<_>>().len();
    let usual = distinct(json!({}));
    assert!(distinct(json!({ "frequency_penalty": 2 })) > usual);
    assert!(distinct(json!({ "presence_penalty": 2 })) > usual);
    assert!(distinct(json!({ "frequency_penalty": -2 })) < usual);
    let greedy = completion(&plain(), json!({}));
    assert_eq!(completion(&plain(), json!({ "temperature": 2, "min_p": 1 })), greedy);
    assert_ne!(completion(&plain(), json!({ "temperature": 2, "min_p": 0.1 })), greedy);
}

#[test]
fn the_settings_of_the_model_apply() {
    let with = |settings: Value, fields: Value| completion(&model(&settings, None), fields);
    let ab = || json!({ "logit_bias": { "97": 90, "98": 60, "256": 30 }, "tokens": 6 });
    assert_eq!(with(json!({}), ab()), "aaaaaa");
    assert_eq!(with(json!({ "no_repeat_ngram_size": 2 }), ab()), "aaba");
    assert_eq!(with(json!({ "suppress_tokens": [97] }), ab()), "bbbbbb");
    assert_eq!(with(json!({ "begin_suppress_tokens": [97] }), ab()), "baaaaa");
    assert_eq!(with(json!({ "bad_words_ids": [[97, 97]] }), ab()), "ababab");
    assert_eq!(with(json!({ "forced_eos_token_id": END }), ab()), "aaaaa");
    assert_eq!(with(json!({ "stop_strings": "aaa" }), ab()), "");
    let ending = || json!({ "logit_bias": { "97": 60, "256": 90 } });
    assert_eq!(with(json!({ "min_new_tokens": 2 }), ending()), "aa");
    // The prompt has 11 tokens.
    assert_eq!(with(json!({ "min_length": 14 }), ending()), "aaa");
    for (settings, length) in
        [(json!({ "max_new_tokens": 3 }), 3), (json!({ "max_length": 15 }), 4)]
    {
        assert_eq!(text(&model(&settings, None), &[], "What now?").len(), length);
    }
    let sampled = json!({ "do_sample": true, "temperature": 5.0, "top_k": 3 });
    assert_eq!(with(sampled.clone(), json!({})), with(json!({}), json!({})));
    let explicit = json!({ "seed": 1, "temperature": 5.0, "top_k": 3 });
    assert_eq!(with(sampled, json!({ "seed": 1 })), with(json!({}), explicit));
}
