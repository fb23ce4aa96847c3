//! Arguments that a model does not write in JSON.

use serde_json::{Value, json};

use super::scripted::{Scripted, gemma, xml};

/// Returns a model that calls `f` with these arguments in XML.
fn tagged(schema: &Value, arguments: &[[&str; 2]]) -> Scripted {
    let tag = |[name, value]: &[&str; 2]| format!("<parameter={name}>\n{value}\n</parameter>\n");
    let arguments = String::from_iter(arguments.iter().map(tag));
    let script = format!("Hm.</reason><call>\n<function=f>\n{arguments}</function>\n</call>");
    Scripted::new(&xml(), &script).with_tools(schema).with("parallel_tool_calls", json!(false))
}

/// Returns a model that calls `f` with these arguments in Gemma's syntax.
fn quoted(schema: &Value, arguments: &str) -> Scripted {
    let script = format!("<|call>call:f{arguments}<call|>").replace('~', "<|\"|>");
    Scripted::new(&gemma("<|\"|>"), &script).with_tools(schema)
}

fn arguments(model: &Scripted) -> Value {
    model.turn()[2][0][1].clone()
}

#[test]
fn the_schema_gives_each_value_its_type() {
    let schema = json!({
        "$defs": { "Point": { "properties": { "x": { "type": "number" } } } },
        "properties": {
            "text": { "type": "string" },
            "zip": { "type": "string" },
            "count": { "type": "integer" },
            "points": { "type": "array", "items": { "$ref": "#/$defs/Point" } },
            "unit": { "enum": ["1", "c", 2] },
            "note": { "anyOf": [{ "type": "string" }, { "type": "null" }] },
            "unused": { "type": "boolean" },
        },
        "required": ["count"],
    });
    let text = " a \"b\",\n\\ </parameter> {c:d}\n";
    let expected = json!({
        "zip": "0150", "count": 42, "text": text, "points": [{ "x": 1.5 }], "unit": "1",
        "note": null,
    });
    let tags = [
        ["zip", "0150"],
        ["count", "42"],
        ["text", text],
        ["points", "[{\"x\": 1.5}]"],
        ["unit", "1"],
        ["note", "null"],
    ];
    assert_eq!(arguments(&tagged(&schema, &tags)), expected);
    let script =
        format!("{{zip:~0150~,count:42,text:~{text}~,points:[{{x:1.5}}],unit:~1~,note:null}}");
    assert_eq!(arguments(&quoted(&schema, &script)), expected);
}

#[test]
fn no_argument_is_lost_behind_a_reference() {
    let a = json!({ "properties": { "a": { "type": "integer" } } });
    let b = json!({ "properties": { "b": { "type": "string" } } });
    let both = json!({ "allOf": [{ "$ref": "#/$defs/A" }, b] });
    for schema in [
        json!({ "$defs": { "A": a, "Both": both }, "$ref": "#/$defs/Both" }),
        json!({ "allOf": [a, b] }),
        json!({ "anyOf": [{ "properties": { "c": {} } }, { "allOf": [a, b] }] }),
        json!({ "required": ["a", "b"] }),
        json!({ "type": "object" }),
    ] {
        let expected = json!({ "a": 1, "b": "x" });
        assert_eq!(arguments(&tagged(&schema, &[["a", "1"], ["b", "x"]])), expected, "{schema}");
        assert_eq!(arguments(&quoted(&schema, "{a:1,b:~x~}")), expected, "{schema}");
    }
    let tree = json!({ "properties": { "next": { "$ref": "#" } }, "additionalProperties": false });
    let expected = json!({ "next": { "next": {} } });
    assert_eq!(arguments(&tagged(&tree, &[["next", "{\"next\": {}}"]])), expected);
    assert_eq!(arguments(&quoted(&tree, "{next:{next:{}}}")), expected);
}

#[test]
fn the_grammar_demands_each_required_argument_once() {
    let properties = json!({ "a": { "const": 1 }, "b": { "const": "x" } });
    let schema = json!({ "properties": properties, "required": ["a", "b"] });
    for model in [
        tagged(&schema, &[["b", "x"]]),
        tagged(&schema, &[["a", "1"], ["a", "2"]]),
        quoted(&schema, "{b:~y~}").with("parallel_tool_calls", json!(false)),
    ] {
        assert_eq!(arguments(&model), json!({ "a": 1, "b": "x" }));
    }
}

#[test]
fn a_cut_call_is_never_complete_json() {
    let schema = json!({ "properties": { "a": { "type": "string" }, "b": { "type": "integer" } } });
    let models = [tagged(&schema, &[["a", "xy"], ["b", "12"]]), quoted(&schema, "{a:~xy~,b:12}")];
    for mut model in models {
        let tokens = model.output()["completion_tokens"].as_u64().unwrap();
        let mut incomplete = 0;
        for limit in (1..tokens).step_by(3) {
            model.request["tokens"] = limit.into();
            let output = super::text(&model.model, &["json"], &model.request.to_string());
            let output: Value = serde_json::from_str(&output).unwrap();
            assert_eq!(output["finish_reason"], "length");
            let Some(json) = output["tool_calls"][0]["arguments"].as_str() else { continue };
            match serde_json::from_str::<Value>(json) {
                Ok(value) => assert_eq!(value, json!({ "a": "xy", "b": 12 })),
                Err(_) => incomplete += 1,
            }
        }
        assert!(incomplete > 2);
    }
}

#[test]
fn a_schema_that_cannot_be_enforced_is_refused() {
    let many = Value::from_iter((0..65).map(|index| (index.to_string(), json!({}))));
    let pattern = json!({ "properties": { "a": { "type": "string", "pattern": "x+" } } });
    for (schema, reason) in [
        (json!({ "patternProperties": { "x+": {} } }), "has `patternProperties`"),
        (json!({ "$ref": "#" }), "a cycle of references"),
        (json!({ "$ref": "other.json" }), "refers to \"other.json\""),
        (json!({ "properties": many }), "more than 64 properties"),
        (pattern.clone(), "is strict, and has `pattern`"),
    ] {
        for mut model in [tagged(&schema, &[]), quoted(&schema, "{}")] {
            model.request["tools"][0]["function"]["strict"] = json!(true);
            let refusal = model.refusal();
            assert!(refusal.starts_with("`tools`") && refusal.contains(reason), "{refusal}");
        }
    }
    assert_eq!(arguments(&tagged(&pattern, &[["a", "x"]])), json!({ "a": "x" }));
}
