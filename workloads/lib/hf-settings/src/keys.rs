//! The rules for the keys of one JSON object.

use serde_json::Value;

/// Longest value in a message.
const VALUE_CHARS_MAX: usize = 60;

/// Keys of tokenizers and embeddings, by the type of their values.
const FLAGS: &str = "do_lower_case strip_accents tokenize_chinese_chars add_prefix_space \
    include_prompt pooling_mode_*";
const NUMBERS: &str = "max_seq_length model_max_length truncate_dim";

/// Lists of patterns, separated by spaces. In a pattern, `*` stands for any text.
#[derive(Clone, Copy, Debug)]
pub struct Keys {
    /// Keys that the workload follows.
    pub implemented: &'static str,
    /// Keys that do not affect the output.
    pub harmless: &'static str,
    /// Keys of which only these values are supported.
    pub limited: &'static [(&'static str, &'static str)],
}

/// Returns the reason why the first unsupported key of an object is refused. A null or empty value
/// counts as no key.
pub fn refusal(object: &Value, rules: &[Keys]) -> Option<String> {
    let mut entries = object.as_object()?.iter().filter(|(_, value)| !is_unset(value));
    entries.find_map(|(key, value)| {
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_string);
        let shown = || text.chars().take(VALUE_CHARS_MAX).collect::<String>();
        let mut limits = rules.iter().flat_map(|keys| keys.limited);
        if let Some((_, values)) = limits.find(|(name, _)| name == key) {
            let text = if value.is_f64() { text.trim_end_matches(".0") } else { &text };
            return (!is_listed(values, text)).then(|| {
                let values = values.split(' ').collect::<Vec<_>>().join(", ");
                format!("`{key}` is `{}`, which is not supported; supported: {values}", shown())
            });
        }
        let knows = |keys: &Keys| is_listed(keys.implemented, key) || is_listed(keys.harmless, key);
        (!rules.iter().any(knows)).then(|| {
            format!(
                "the setting `{key}` (`{}`) is not supported; if it does not affect the output, \
                 remove it from a copy of the model's folder",
                shown()
            )
        })
    })
}

/// Describes the first value whose type would make a reader take the default, such as `"false"`.
pub fn wrong_type(object: &Value) -> Option<String> {
    let mut entries = object.as_object()?.iter().filter(|(_, value)| !is_unset(value));
    entries.find_map(|(key, value)| {
        let expected = if is_listed(FLAGS, key) && !value.is_boolean() {
            "true or false"
        } else if is_listed(NUMBERS, key) && !value.is_number() {
            "a number"
        } else if key == "truncation_side" && value != "left" && value != "right" {
            r#""left" or "right""#
        } else {
            return None;
        };
        Some(format!("`{key}` is {value}; set it to {expected}"))
    })
}

/// Returns whether one of the patterns matches a text.
pub fn is_listed(patterns: &str, text: &str) -> bool {
    patterns.split_whitespace().any(|pattern| matches(pattern, text))
}

fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, pattern)) = pattern.split_once('*') else { return pattern == text };
    let Some(text) = text.strip_prefix(prefix) else { return false };
    (0..=text.len()).filter_map(|at| text.get(at..)).any(|rest| matches(pattern, rest))
}

fn is_unset(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        value => value.is_null(),
    }
}
