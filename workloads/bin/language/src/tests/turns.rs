//! The parts of a turn, and the conversation before it.

use serde_json::{Value, json};

use super::scripted::{Scripted, bare, controls, gemma, harmony, hermes, nemo, xml};
use super::text;

const ANALYSIS: &str = "<|channel|>analysis<|message|>Hm.<|end|><|start|>assistant";

fn city() -> Value {
    json!({ "properties": { "city": { "type": "string" } }, "required": ["city"] })
}

fn number() -> Value {
    let schema = json!({ "type": "object", "properties": { "n": { "type": "integer" } } });
    json!({ "type": "json_schema", "json_schema": { "schema": schema } })
}

/// Returns each template with reasoning, and the text in which its model reasons `Hm.`.
fn reasoners() -> [(String, &'static str); 5] {
    [
        (hermes(), "<reason>\nHm.\n</reason>\n\n"),
        (xml(), "Hm.\n</reason>\n\n"),
        (controls(""), "[THINK]Hm.[/THINK]"),
        (gemma("~"), "<|channel>thought\nHm.\n<channel|>"),
        (
            harmony(),
            "<|channel|>analysis<|message|>Hm.<|end|><|start|>assistant<|channel|>final<|message|>",
        ),
    ]
}

fn call(id: &str, name: &str, arguments: &str) -> Value {
    json!({ "id": id, "type": "function", "function": { "name": name, "arguments": arguments } })
}

#[test]
fn reasoning_is_apart_from_the_content() {
    for (template, reasoning) in reasoners() {
        let model = Scripted::new(&template, &format!("{reasoning}Oslo <ü"));
        let output = model.output();
        assert_eq!(output.as_object().unwrap().keys().next().unwrap(), "reasoning_content");
        let count = |name: &str| output[name].as_u64().unwrap();
        assert!((4..=count("completion_tokens") - 8).contains(&count("reasoning_tokens")));
        assert_eq!(model.turn(), json!(["Hm.", "Oslo <ü", []]));
        let plain = text(&model.model, &[], "Hi.");
        assert_eq!(plain, "<think>\nHm.\n</think>\n\nOslo <ü");
        assert!(text(&model.model, &["column=a"], "a\nHi.\n").contains("Hi.,Oslo <ü"));
        assert_eq!(model.with_tools(&city()).turn(), json!(["Hm.", "Oslo <ü", []]));
    }
}

#[test]
fn tags_are_text_where_reasoning_cannot_start() {
    let turn = |script| Scripted::new(&hermes(), script).turn();
    assert_eq!(turn("Use <reason>a</reason>."), json!([null, "Use <reason>a</reason>.", []]));
    assert_eq!(turn("<reas"), json!([null, "<reas", []]));
    let tagged = || Scripted::new(&hermes(), "\n<reason>a</reason>b");
    assert_eq!(tagged().turn(), json!(["a", "b", []]));
    for model in [
        tagged().with("reasoning_effort", json!("none")),
        tagged().with("messages", Value::Null).with("raw_prompt", json!("Hi.")),
    ] {
        assert_eq!(model.turn(), json!([null, "\n<reason>a</reason>b", []]));
    }
    let cut = Scripted::new(&xml(), "Hm, well.</reason>").with("tokens", json!(3)).output();
    assert_eq!([&cut["reasoning_content"], &cut["text"]], ["Hm,", ""]);
}

#[test]
fn a_call_that_the_reasoning_mentions_is_text() {
    let json = "<call>\n{\"name\": \"f_now\", \"arguments\": {}}\n</call>";
    for (template, mention) in [(hermes(), json), (hermes(), "<call>, or"), (xml(), "<call>?")] {
        let start = if template == xml() { "" } else { "<reason>" };
        let model = Scripted::new(&template, &format!("{start}Maybe {mention}</reason>No."));
        let expected = json!([format!("Maybe {mention}"), "No.", []]);
        assert_eq!(model.with_tools(&city()).turn(), expected);
    }
}

#[test]
fn a_schema_applies_after_the_reasoning() {
    for (template, reasoning) in reasoners() {
        let model = |answer| {
            Scripted::new(&template, &format!("{reasoning}{answer}"))
                .with("response_format", number())
        };
        assert_eq!(model("{\"n\": 42}").turn(), json!(["Hm.", "{\"n\": 42}", []]));
        let prose = model("Well").with("tokens", json!(reasoning.len() + 8)).output();
        assert!(prose["text"].as_str().unwrap().starts_with('{'), "{prose}");
        let model = model("{\"n\": 42}");
        assert_eq!(text(&model.model, &[], &model.request.to_string()), "{\"n\": 42}");
    }
}

#[test]
fn a_stop_sequence_applies_to_the_content() {
    let model = Scripted::new(&hermes(), "<reason>a.b</reason>c.d").with("stop", json!("."));
    assert_eq!(model.turn(), json!(["a.b", "c", []]));
    assert_eq!(model.output()["stop_sequence"], ".");
    let model = || Scripted::new(&hermes(), "a<|file|>b");
    assert_eq!(model().turn(), json!([null, "ab", []]));
    assert_eq!(model().with("stop", json!("<|file|>")).turn(), json!([null, "a", []]));
}

#[test]
fn each_family_calls_in_its_own_syntax() {
    let oslo = r#"{"city": "Oslo"}"#;
    let two = json!([["f", { "city": "Oslo" }], ["f_now", {}]]);
    let one = json!([["f", { "city": "Oslo" }]]);
    let head = "<|channel|>commentary to=functions.f <|constrain|>json<|message|>";
    for (template, script, reasoning, calls) in [
        (
            nemo(),
            r#"[CALLS][{"name": "f", "arguments": @, "id": "abcdefgh1"}, {"name": "f_now", "arguments": {}, "id": "abcdefgh2"}]"#,
            None,
            &two,
        ),
        (controls(""), "[THINK]Hm.[/THINK][CALLS]f[ARGS]@[CALLS]f_now[ARGS]{}", Some("Hm."), &two),
        (controls("[ID]{{ c.id }}"), "[CALLS]f[ID]a1b2c3d4e[ARGS]@", None, &one),
        (bare(), r#"{"name": "f", "parameters": @}"#, None, &one),
        (
            xml(),
            "Hm.\n</reason>\n\n<call>\n<function=f>\n<parameter=city>\nOslo\n</parameter>\n\
             </function>\n</call>\n<call>\n<function=f_now>\n</function>\n</call>",
            Some("Hm."),
            &two,
        ),
        (gemma("~"), "<|call>call:f{city:~Oslo~}<call|><|call>call:f_now{}<call|>", None, &two),
        (gemma("<|\"|>"), "<|call>call:f{city:<|\"|>Oslo<|\"|>}<call|>", None, &one),
        (harmony(), &format!("{ANALYSIS}{head}@"), Some("Hm."), &one),
        (harmony(), " to=functions.f<|channel|>commentary json<|message|>@", None, &one),
    ] {
        for choice in ["auto", "required"] {
            let model = Scripted::new(&template, &script.replace('@', oslo)).with_tools(&city());
            let turn = model.with("tool_choice", json!(choice)).turn();
            assert_eq!(turn, json!([reasoning, "", calls]), "{script}");
        }
    }
    let announced = "<|channel|>commentary<|message|>Wait.<|end|><|start|>assistant";
    let model = Scripted::new(&harmony(), &format!("{announced}{ANALYSIS}{head}{oslo}"));
    assert_eq!(model.with_tools(&city()).turn(), json!(["Hm.", "Wait.", one]));
}

#[test]
fn a_bare_call_starts_with_the_name_of_a_function() {
    let model = |script: &str| Scripted::new(&bare(), script).with_tools(&city());
    for start in ["{\n  \"name\" : ", r#"{"type": "function", "name": "#, "\n{\"name\":"] {
        let turn = model(&format!(r#"{start}"f_now", "parameters": {{}}}}"#)).turn();
        assert_eq!(turn, json!([null, "", [["f_now", {}]]]));
    }
    for json in [r#"{"name": "fred"}"#, r#"{"n": 1}"#] {
        assert_eq!(model(json).turn(), json!([null, json, []]));
        let format = json!({ "type": "json_object" });
        assert_eq!(model(json).with("response_format", format).turn(), json!([null, json, []]));
    }
    let call = model(r#"{"name": "f_now", "parameters": {}}"#).with("response_format", number());
    assert_eq!(call.turn(), json!([null, "", [["f_now", {}]]]));
}

#[test]
fn only_an_allowed_tool_is_called() {
    let model = |mode: &str, name: &str| {
        let tools = json!([{ "type": "function", "function": { "name": name } }]);
        let subset = json!({ "mode": mode, "tools": tools });
        Scripted::new(&controls(""), "[CALLS]f[ARGS]{\"city\": \"Oslo\"}")
            .with_tools(&city())
            .with("parallel_tool_calls", json!(false))
            .with("tool_choice", json!({ "type": "allowed_tools", "allowed_tools": subset }))
    };
    assert_eq!(model("auto", "f").turn()[2][0][0], "f");
    assert_eq!(model("required", "f_now").turn()[2], json!([["f_now", {}]]));
    for model in [model("auto", "g"), model("none", "f")] {
        assert!(model.refusal().starts_with("invalid `tool_choice`"));
    }
}

#[test]
fn results_follow_the_order_of_their_calls() {
    let result = |id, text| json!({ "role": "tool", "tool_call_id": id, "content": text });
    let calls = [call("call_long_1", "f", ""), call("call_long_2", "g", "{}")];
    let mut messages = json!([
        { "role": "system", "content": "Be brief." },
        { "role": "user", "content": [{ "text": "12" }, { "text": "34" }] },
        { "role": "assistant", "content": null, "tool_calls": calls },
        result("call_long_2", "two"),
        result("call_long_1", "one"),
    ]);
    let model = |template: &str, messages: &Value| {
        Scripted::new(template, "OK").with("messages", messages.clone())
    };
    let prompt = model(&nemo(), &messages).prompt();
    assert!(prompt.starts_with("<|user|>Be brief.\n\n12\n34<|model|>[CALLS]"), "{prompt}");
    assert!(prompt.ends_with("(call00001 f: one)(call00002 g: two)"), "{prompt}");
    assert!(model(&hermes(), &messages).prompt().contains("one<|user|>two"));
    assert!(model(&bare(), &messages).prompt().contains(r#"one<|model|>{"name": "g""#));
    for cut in ["{\"ci", "[]"] {
        messages[2]["tool_calls"][1] = call("call_long_2", "g", cut);
        let refusal = model(&hermes(), &messages).refusal();
        assert!(refusal.starts_with("`messages`: the arguments of a call of g"), "{refusal}");
    }
}

#[test]
fn earlier_reasoning_reaches_each_template() {
    let messages = json!([
        { "role": "user", "content": "Hi." },
        { "role": "assistant", "reasoning_content": "Hm.", "tool_calls": [call("a", "f", "{}")] },
        { "role": "tool", "tool_call_id": "a", "content": "Rain." },
    ]);
    for (template, expected) in [
        (hermes(), "<reason>\nHm.\n</reason>"),
        (controls(""), "[THINK]Hm.[/THINK][CALLS]"),
        (harmony(), "analysis<|message|>Hm."),
    ] {
        let prompt = Scripted::new(&template, "").with("messages", messages.clone()).prompt();
        assert!(prompt.contains(expected), "{prompt}");
    }
    let hint = Scripted::new(&bare(), "OK").with("reasoning_effort_hint", json!("high"));
    assert_eq!(hint.turn(), json!([null, "OK", []]));
    let off = Scripted::new(&hermes(), "").with("reasoning_effort_hint", json!("none"));
    assert!(off.prompt().ends_with("</reason>"));
}

#[test]
fn a_final_message_of_the_assistant_is_continued() {
    let model = |template: &str, start: &str, script: &str| {
        let last = json!({ "role": "assistant", "content": start, "tool_calls": [] });
        let messages = json!([{ "role": "user", "content": "Hi." }, last]);
        Scripted::new(template, script).with("messages", messages)
    };
    for template in [hermes(), xml(), harmony()] {
        let once = model(&template, "Once", " upon");
        assert!(once.prompt().ends_with("Once"));
        assert_eq!(once.turn(), json!([null, " upon", []]));
        assert!(once.with("add_generation_prompt", json!(true)).prompt().contains("Once<"));
        let json = |start| model(&template, start, "42}").with("response_format", number());
        assert_eq!(json("{\"n\": ").turn(), json!([null, "42}", []]));
        assert!(json("Once").refusal().contains("is not the start of JSON"));
    }
    assert_eq!(model(&hermes(), "<reason>Hm", "on</reason>Yes").turn(), json!(["on", "Yes", []]));
}

#[test]
fn a_call_may_deviate_as_those_of_real_models_do() {
    for (template, script) in [
        (hermes(), "<call>\n{\"name\": \"f_now\", \"arguments\": {}}\n</call>\n"),
        (xml(), "</reason><call>\n<function=f_now>\n</function>\n</call>\n"),
        (xml(), "</reason>\n\n<function=f_now>\n</function>\n</call>"),
    ] {
        let turn = Scripted::new(&template, script).with_tools(&city()).turn();
        assert_eq!(turn, json!([null, "", [["f_now", {}]]]));
    }
}

/// The parser must read all that the grammar allows, and not only a script.
#[test]
fn a_random_call_matches_its_schema() {
    let list = json!({ "type": "array", "items": { "type": "boolean" } });
    let properties = json!({ "a": { "enum": ["x", 1, null] }, "b": list });
    let schema =
        json!({ "properties": properties, "required": ["a"], "additionalProperties": false });
    let templates = [hermes(), xml(), bare(), nemo(), controls(""), gemma("~"), gemma("<|\"|>")];
    for template in templates {
        // With tags for reasoning, the model would reason up to the token limit.
        let template = template.replace("<|model|>{{ '<reason>\\n' }}", "<|model|>");
        let template = template.replace("<reason>", "").replace("[/THINK]", "");
        let mut model = Scripted::new(&template.replace("<channel|>", ""), "")
            .with_tools(&schema)
            .with("tool_choice", json!("required"))
            .with("tokens", json!(900))
            .with("temperature", json!(100));
        model.model.files.remove("generation_config.json");
        for seed in 0..4 {
            model.request["seed"] = json!(seed);
            let turn = model.turn();
            assert!(turn[1] == "" && turn[2][0].is_array(), "{turn}");
            for call in turn[2].as_array().unwrap().iter().filter(|call| call[0] == "f") {
                assert!([json!("x"), json!(1), Value::Null].contains(call[1].get("a").unwrap()));
                assert!(call[1]["b"].as_array().into_iter().flatten().all(Value::is_boolean));
            }
        }
    }
}
