//! Arguments in XML tags, as Qwen3-Coder and Qwen3.5 write them: `<parameter=city>`, the value, and
//! `</parameter>`. A string has no quotes, so only the schema tells `42` from `"42"`.

use runtime::Failure;
use serde_json::{Value, json};

use super::rules::{MemberRule, Rules, literal};
use super::scan::open_string;
use super::schema::{Members, Parameters, Variant};

/// An argument is `open`, its name, `before_value`, its value and `close`.
#[derive(Debug)]
pub struct Tagged {
    pub open: String,
    pub before_value: String,
    pub close: String,
}

impl Tagged {
    pub fn rule(&self, parameters: &Parameters<'_>, rules: &mut Rules) -> Result<String, Failure> {
        let mut options = vec![];
        for variant in parameters.variants(&parameters.root)? {
            let Variant::Typed("object", keywords) = variant else {
                return Err(parameters.refusal("is not an object with properties"));
            };
            parameters.check_enforced("object", &keywords)?;
            options.push(match parameters.members(&keywords)? {
                Members::Free(schema) => {
                    let value = self.value_rule(parameters, &schema, rules)?;
                    let open = literal(&self.open);
                    format!("({open} /[\\w.-]+/ {} {value})*", literal(&self.before_value))
                }
                Members::Named(members) => {
                    let mut all = vec![];
                    for member in members {
                        let Self { open, before_value, .. } = self;
                        if member.name.contains(before_value) {
                            return Err(parameters.refusal("has a property with a tag in its name"));
                        }
                        let head = literal(&format!("{open}{}{before_value}", member.name));
                        let value = self.value_rule(parameters, &member.schema, rules)?;
                        let rule = rules.add(&format!("{head} {value}"));
                        all.push(MemberRule { rule, is_required: member.is_required });
                    }
                    rules.members(all, "")
                }
            });
        }
        Ok(rules.any(&options))
    }

    /// Returns the rule for a value and its closing tag.
    fn value_rule(
        &self,
        parameters: &Parameters<'_>,
        schema: &Value,
        rules: &mut Rules,
    ) -> Result<String, Failure> {
        let variants = parameters.variants(schema)?;
        if variants.iter().any(is_text) {
            for variant in &variants {
                let Variant::Typed(kind, keywords) = variant else { continue };
                parameters.check_enforced(kind, keywords)?;
                if ["properties", "items"].iter().any(|it| keywords.contains_key(*it)) {
                    parameters.skip("a structure as the alternative to a string")?;
                }
            }
            let text = rules.text_until(&self.close);
            return Ok(rules.add(&text));
        }
        let mut options = vec![];
        let mut others = vec![];
        for variant in variants {
            match variant {
                Variant::Constant(Value::String(text)) => {
                    options.push(literal(&(text + &self.close)))
                }
                Variant::Constant(value) => others.push(json!({ "const": value })),
                Variant::Typed(kind, _) => others.push(json!({ "type": kind })),
            }
        }
        if !others.is_empty() {
            let schema = match options.is_empty() {
                true => schema.clone(),
                false => json!({ "allOf": [schema, { "anyOf": others }] }),
            };
            let json = rules.add(&parameters.json_rule(&schema));
            options.push(format!("{json} {}", literal(&self.close)));
        }
        Ok(rules.any(&options))
    }

    /// Returns the arguments in JSON, and the text after them. If the text ends before they do, the
    /// JSON is incomplete too.
    pub fn parse<'a>(&self, parameters: &Parameters<'_>, mut text: &'a str) -> (String, &'a str) {
        let mut json = String::from("{");
        while let Some(rest) = text.strip_prefix(&self.open) {
            let Some((name, rest)) = rest.split_once(&self.before_value) else { return (json, "") };
            json += &format!("{}{}: ", if json == "{" { "" } else { ", " }, json!(name));
            let variants = variants_of(parameters, name).unwrap_or_default();
            let Some((value, rest)) = rest.split_once(&self.close) else {
                let is_text = variants.iter().any(is_text);
                return (json + &if is_text { open_string(rest) } else { rest.into() }, "");
            };
            json += &to_json(value, &variants);
            text = rest;
        }
        if self.open.starts_with(text) { (json, "") } else { (json + "}", text) }
    }
}

fn is_text(variant: &Variant) -> bool {
    matches!(variant, Variant::Typed("string", _))
}

/// Returns the variants of the argument `name`.
fn variants_of(parameters: &Parameters<'_>, name: &str) -> Result<Vec<Variant>, Failure> {
    let mut all = vec![];
    for variant in parameters.variants(&parameters.root)? {
        let Variant::Typed(_, keywords) = variant else { continue };
        let schema = match parameters.members(&keywords)? {
            Members::Free(schema) => Some(schema),
            Members::Named(all) => all.into_iter().find(|it| it.name == name).map(|it| it.schema),
        };
        all.extend(schema.map(|it| parameters.variants(&it)).transpose()?.into_iter().flatten());
    }
    Ok(all)
}

/// Returns a value as the JSON of a variant other than a string, if it is one, or else as a string.
fn to_json(text: &str, variants: &[Variant]) -> String {
    let is_listed = |it: &Variant| matches!(it, Variant::Constant(constant) if *constant == text);
    if variants.iter().any(is_listed) {
        return json!(text).to_string();
    }
    if !variants.iter().any(is_text) {
        return text.into();
    }
    // The templates show these three to the model as Python writes them.
    let python = [("None", "null"), ("True", "true"), ("False", "false")];
    let json = python.iter().find(|it| it.0 == text).map_or(text, |it| it.1);
    let is_variant = |value: Value| {
        variants.iter().any(|variant| match variant {
            Variant::Constant(constant) => *constant == value && !value.is_string(),
            Variant::Typed("object", _) => value.is_object(),
            Variant::Typed("array", _) => value.is_array(),
            Variant::Typed("number", _) => value.is_number(),
            Variant::Typed("integer", _) => value.is_i64() || value.is_u64(),
            Variant::Typed("boolean", _) => value.is_boolean(),
            Variant::Typed(kind, _) => *kind == "null" && value.is_null(),
        })
    };
    match serde_json::from_str(json).is_ok_and(is_variant) {
        true => json.into(),
        false => json!(text).to_string(),
    }
}
