//! The fields of a request. Each one is implemented, known to be harmless, or refused by name.
//!
//! A body declares the fields that it implements, collects the others in a flattened map, and
//! passes that map to [`KnownFields::check_all`].

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use compute_base::text::explained;
use compute_interface::problem::HttpProblem;

/// Maximum number of characters of a field's name that an error repeats.
const NAME_CHARS_MAX: usize = 64;

/// Fields of all routes that do not affect the response.
const HARMLESS: [&str; 1] = ["user"];

/// The fields that a route knows, but does not implement.
pub struct KnownFields {
    /// Fields that do not affect the response.
    pub harmless: &'static [&'static str],
    /// Fields that are accepted only with their default: the name, the default as JSON without
    /// quotes, and the reason.
    pub unsupported: &'static [(&'static str, &'static str, &'static str)],
}

impl KnownFields {
    /// Refuses the first of `fields` that might affect the response.
    pub fn check_all(&self, fields: &Map<String, Value>) -> Result<(), HttpProblem> {
        fields.iter().try_for_each(|(name, value)| self.check(name, value))
    }

    /// Refuses a field that might affect the response. A part of a form has a string as its value.
    pub fn check(&self, name: &str, value: &Value) -> Result<(), HttpProblem> {
        if value.is_null() || HARMLESS.contains(&name) || self.harmless.contains(&name) {
            return Ok(());
        }
        let reason = match self.unsupported.iter().find(|(known, ..)| *known == name) {
            Some((_, default, _)) if is_default(value, default) => return Ok(()),
            Some((.., reason)) => reason,
            None => "this node does not know the field; remove it",
        };
        Err(unsupported(name, format!("`{name:.NAME_CHARS_MAX$}` is not supported: {reason}")))
    }
}

fn is_default(value: &Value, default: &str) -> bool {
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    match (text.parse::<f64>(), default.parse::<f64>()) {
        (Ok(number), Ok(default)) => number.total_cmp(&default).is_eq(),
        _ => text == default,
    }
}

/// Returns the error for an unsupported feature. `param` is the field that asks for it.
pub fn unsupported(param: &str, detail: impl Into<String>) -> HttpProblem {
    bad_request("unsupported", param, detail)
}

/// Returns the error for a field with an invalid value.
pub fn malformed(param: &str, detail: impl Into<String>) -> HttpProblem {
    bad_request("malformed", param, detail)
}

/// Returns an error with status 400 that names a field.
pub fn bad_request(code: &'static str, param: &str, detail: impl Into<String>) -> HttpProblem {
    let param = format!("{param:.NAME_CHARS_MAX$}");
    HttpProblem::new(400, code, detail.into()).with(|body| body.param = Some(param))
}

/// Parses a JSON body. An error names the field that is at fault.
pub fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, HttpProblem> {
    let body = serde_json::from_slice(&without_lone_surrogates(body.to_vec()));
    typed(&body.map_err(|error| malformed_body(&error))?)
}

/// Converts a parsed body, like [`parse`].
pub fn typed<T: DeserializeOwned>(body: &Value) -> Result<T, HttpProblem> {
    serde_path_to_error::deserialize(body).map_err(|error| match error.path().iter().next() {
        Some(field) => {
            let (path, reason) = (error.path().to_string(), explained(&error.inner().to_string()));
            malformed(&field.to_string(), format!("`{path:.NAME_CHARS_MAX$}`: {reason}"))
        }
        None => malformed_body(error.inner()),
    })
}

fn malformed_body(error: &serde_json::Error) -> HttpProblem {
    HttpProblem::new(400, "malformed", format!("the body: {}", explained(&error.to_string())))
}

/// Replaces each escaped surrogate without a partner by U+FFFD, as `toWellFormed` of JavaScript
/// does. Programs in that language send one when they cut a text inside an emoji.
fn without_lone_surrogates(mut json: Vec<u8>) -> Vec<u8> {
    const REPLACEMENT: &[u8] = br"\ufffd";
    let unit_at = |json: &[u8], at: usize| {
        let digits = json.get(at..at + REPLACEMENT.len())?.strip_prefix(br"\u")?;
        u16::from_str_radix(str::from_utf8(digits).ok()?, 16).ok()
    };
    let mut at = 0;
    while at < json.len() {
        at += match (unit_at(&json, at), unit_at(&json, at + REPLACEMENT.len())) {
            (Some(0xd800..=0xdbff), Some(0xdc00..=0xdfff)) => 2 * REPLACEMENT.len(),
            (Some(0xd800..=0xdfff), _) => {
                json[at..][..REPLACEMENT.len()].copy_from_slice(REPLACEMENT);
                REPLACEMENT.len()
            }
            _ if json[at] == b'\\' => 2,
            _ => 1,
        };
    }
    json
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde_json::json;

    use super::*;

    #[test]
    fn a_field_that_might_affect_the_response_is_refused() {
        let known = KnownFields {
            harmless: &["metadata"],
            unsupported: &[("best_of", "1", "use `n`"), ("modalities", r#"["text"]"#, "no audio")],
        };
        let check = |fields: Value| known.check_all(fields.as_object().unwrap());
        check(json!({ "user": "u", "metadata": { "a": "b" }, "new": null })).unwrap();
        check(json!({ "best_of": 1.0, "modalities": ["text"] })).unwrap();
        check(json!({ "best_of": "1" })).unwrap();
        let refused = |fields| check(fields).unwrap_err().detail().to_owned();
        assert_eq!(refused(json!({ "best_of": 2 })), "`best_of` is not supported: use `n`");
        assert!(refused(json!({ "new": false })).starts_with("`new` is not supported"));
    }

    #[test]
    fn an_invalid_value_is_named_by_its_path() {
        let refused = parse::<BTreeMap<String, Vec<u8>>>(br#"{"a": [1, "2"]}"#).unwrap_err();
        assert!(refused.detail().starts_with("`a[1]`: "), "{refused:?}");
        assert!(parse::<Value>(b"{} {}").unwrap_err().detail().starts_with("the body: "));
    }

    #[test]
    fn half_an_emoji_becomes_a_replacement_character() {
        let json = br#"["a\ud83d", "\ude00\ud83d\ude00", "\\ud83d", "\ud83d\u0041"]"#;
        let texts: Vec<String> = parse(json).unwrap();
        assert_eq!(texts, ["a\u{fffd}", "\u{fffd}😀", "\\ud83d", "\u{fffd}A"]);
    }
}
