//! Arguments as Gemma 4 writes them: `{city:<|"|>Oslo<|"|>,days:[1,2]}`. This is JSON without
//! whitespace, with bare keys, and with a token in place of the quote, so a string has no escapes.

use std::collections::BTreeMap;

use runtime::Failure;
use serde_json::{Value, json};

use super::rules::{MemberRule, Rules, literal};
use super::scan::open_string;
use super::schema::{Members, Parameters, Variant};

/// Most levels of nested values in a schema, which references can chain without a limit.
const DEPTH_MAX: usize = 32;

#[derive(Debug)]
pub struct Quoted {
    pub quote: String,
}

/// Translates the schema of one function.
struct Translation<'a> {
    syntax: &'a Quoted,
    parameters: &'a Parameters<'a>,
    rules: &'a mut Rules,
    /// The rule for each subschema so far, so that a recursive schema becomes a recursive rule.
    known: BTreeMap<String, String>,
}

impl Quoted {
    pub fn rule(&self, parameters: &Parameters<'_>, rules: &mut Rules) -> Result<String, Failure> {
        Translation { syntax: self, parameters, rules, known: BTreeMap::new() }
            .value(&parameters.root, 0)
    }

    /// Returns the arguments in JSON, and the text after them. If the text ends before they do, the
    /// JSON is incomplete too.
    pub fn parse<'a>(&self, mut text: &'a str) -> (String, &'a str) {
        let mut json = String::new();
        let mut brackets = vec![];
        while let Some(next) = text.chars().next() {
            if let Some(rest) = text.strip_prefix(&self.quote) {
                let Some((string, rest)) = rest.split_once(&self.quote) else {
                    return (json + &open_string(rest), "");
                };
                json += &json!(string).to_string();
                text = rest;
                continue;
            }
            text = &text[next.len_utf8()..];
            json.push(next);
            match next {
                '{' | '[' => brackets.push(next),
                '}' | ']' => drop(brackets.pop()),
                ',' => json.push(' '),
                _ => {}
            }
            if brackets.is_empty() {
                break;
            }
            if "{,".contains(next) && brackets.last() == Some(&'{') && !text.starts_with('}') {
                let Some((key, rest)) = text.split_once(':') else { return (json, "") };
                json += &format!("{}: ", json!(key));
                text = rest;
            }
        }
        (json, text)
    }

    fn format(&self, value: &Value) -> String {
        match value {
            Value::String(text) => format!("{0}{text}{0}", self.quote),
            Value::Array(items) => {
                format!("[{}]", Vec::from_iter(items.iter().map(|it| self.format(it))).join(","))
            }
            Value::Object(members) => {
                let members = members.iter().map(|(key, it)| format!("{key}:{}", self.format(it)));
                format!("{{{}}}", Vec::from_iter(members).join(","))
            }
            value => value.to_string(),
        }
    }
}

impl Translation<'_> {
    fn value(&mut self, schema: &Value, depth: usize) -> Result<String, Failure> {
        if let Some(name) = self.known.get(&schema.to_string()) {
            return Ok(name.clone());
        }
        if depth > DEPTH_MAX {
            return Err(self.parameters.refusal(&format!("has more than {DEPTH_MAX} levels")));
        }
        let name = self.rules.reserve();
        self.known.insert(schema.to_string(), name.clone());
        let mut variants = self.parameters.variants(schema)?;
        // The lexer would follow a listed string, and lose the free one that starts like it.
        if variants.iter().any(|it| matches!(it, Variant::Typed("string", _))) {
            variants.retain(|it| !matches!(it, Variant::Constant(Value::String(_))));
        }
        let options = variants.into_iter().map(|variant| self.variant(variant, depth + 1));
        let options: Vec<_> = options.collect::<Result<_, _>>()?;
        self.rules.define(&name, &options.join(" | "));
        Ok(name)
    }

    fn variant(&mut self, variant: Variant, depth: usize) -> Result<String, Failure> {
        let (kind, mut keywords) = match variant {
            Variant::Constant(value) => return Ok(literal(&self.syntax.format(&value))),
            Variant::Typed(kind, keywords) => (kind, keywords),
        };
        self.parameters.check_enforced(kind, &keywords)?;
        let quote = &self.syntax.quote;
        Ok(match kind {
            "string" => format!("{} {}", literal(quote), self.rules.text_until(quote)),
            "array" => {
                let item = self.value(keywords.get("items").unwrap_or(&json!(true)), depth)?;
                format!(r#""[" ({item} ("," {item})*)? "]""#)
            }
            "object" => {
                let members = self.members(self.parameters.members(&keywords)?, depth)?;
                format!(r#""{{" {members} "}}""#)
            }
            _ => {
                keywords.insert("type".into(), kind.into());
                self.rules.add(&self.parameters.json_rule(&keywords.into()))
            }
        })
    }

    fn members(&mut self, members: Members, depth: usize) -> Result<String, Failure> {
        let members = match members {
            Members::Named(members) => members,
            Members::Free(schema) => {
                let member = format!(r"/[\w.-]+:/ {}", self.value(&schema, depth)?);
                return Ok(format!(r#"({member} ("," {member})*)?"#));
            }
        };
        let mut all = vec![];
        for member in members {
            if member.name.contains([':', '}']) {
                return Err(self.parameters.refusal("has a property with : or } in its name"));
            }
            let value = self.value(&member.schema, depth)?;
            let rule = self.rules.add(&format!("{} {value}", literal(&(member.name + ":"))));
            all.push(MemberRule { rule, is_required: member.is_required });
        }
        Ok(self.rules.members(all, ","))
    }
}
