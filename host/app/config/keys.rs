//! Known config keys, and the error messages for unknown ones.

use std::borrow::Cow;

use toml::Spanned;
use toml::de::{DeTable, DeValue};

use super::{COMMENTED, ConfigProblem};

pub const GATE: &str = "gate";

/// Table of the tokens: one table each, with the token's name as its key.
const TOKENS: &str = "tokens";
const TOKEN_KEYS: &[&str] =
    &["hash", "permissions", "requests_per_second", "policy", "limits", "account", "expires"];

/// Names of tables and keys in a stored config, each with its present name.
const STORED_NAMES: [(&str, &str); 2] = [("films", "videos"), ("rights", "permissions")];

/// Former keys of the gate's table. They are accepted, and have no effect.
const FORMER_GATE_KEYS: [&str; 10] = [
    "blocks",
    "nesting",
    "loop_nesting",
    "stack_values",
    "branch_targets",
    "joins",
    "block_values",
    "call_values",
    "function_cost",
    "compile_cost",
];

/// Returns the known keys, by table. The commented file has them all.
pub fn keys() -> impl Iterator<Item = (&'static str, Vec<&'static str>)> {
    let tables = COMMENTED.split("\n[").skip(1).filter_map(|table| table.split_once(']'));
    tables.map(|(table, text)| (table, settings_in(text).map(|(key, _)| key).collect()))
}

/// Returns the keys and the values in a part of the commented file.
pub fn settings_in(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let settings = text.lines().filter_map(|line| line.strip_prefix("# ")?.split_once(" = "));
    settings.filter(|(key, _)| !key.contains(' '))
}

fn standard(name: &str) -> &str {
    STORED_NAMES.iter().find(|(stored, _)| *stored == name).map_or(name, |(_, standard)| standard)
}

/// Refuses unknown keys.
pub fn check_keys(file: &DeTable<'_>) -> Result<(), ConfigProblem> {
    for (name, value) in file {
        if name.get_ref() == TOKENS {
            check_token_keys(value.get_ref())?;
            continue;
        }
        let Some((_, keys)) = keys().find(|(table, _)| *table == standard(name.get_ref())) else {
            return Err(unknown(
                name,
                "",
                keys().map(|(table, _)| table).chain([TOKENS]).map(str::to_owned),
            ));
        };
        let Some(table) = value.get_ref().as_table() else {
            let name = name.get_ref();
            let message = format!("`{name}` is a table; write its keys below a line `[{name}]`");
            return Err(ConfigProblem { at: value.span().start, message });
        };
        for key in table.keys() {
            let is_former = name.get_ref() == GATE && FORMER_GATE_KEYS.contains(&&**key.get_ref());
            if !is_former && !keys.contains(&&**key.get_ref()) {
                return Err(unknown(
                    key,
                    &format!("{}.", name.get_ref()),
                    keys.iter().map(|key| (*key).to_owned()),
                ));
            }
        }
    }
    Ok(())
}

fn check_token_keys(tokens: &DeValue<'_>) -> Result<(), ConfigProblem> {
    for (name, token) in tokens.as_table().into_iter().flatten() {
        for key in token.get_ref().as_table().into_iter().flat_map(|token| token.keys()) {
            if !TOKEN_KEYS.contains(&standard(key.get_ref())) {
                let table = format!("{TOKENS}.{}.", name.get_ref());
                return Err(unknown(key, &table, TOKEN_KEYS.iter().map(|key| (*key).to_owned())));
            }
        }
    }
    Ok(())
}

/// Names the unknown key in full, and suggests the nearest known one: first from the same table,
/// then from any table.
fn unknown(
    key: &Spanned<Cow<'_, str>>,
    table: &str,
    siblings: impl Iterator<Item = String>,
) -> ConfigProblem {
    let found = key.get_ref();
    let everywhere = keys()
        .flat_map(|(table, keys)| keys.into_iter().map(move |key| (format!("{table}.{key}"), key)));
    let candidates = siblings.map(|key| (format!("{table}{key}"), key));
    let candidates = candidates.chain(everywhere.map(|(full, key)| (full, key.to_owned())));
    let nearest = candidates
        .map(|(full, key)| (strsim::damerau_levenshtein(found, &key), full))
        .min_by_key(|(distance, _)| *distance);
    let hint = match nearest {
        Some((distance, full)) if distance <= 2 + found.len() / 4 => {
            format!("; did you mean `{full}`?")
        }
        _ => String::new(),
    };
    ConfigProblem { at: key.span().start, message: format!("unknown key `{table}{found}`{hint}") }
}

/// Returns the byte offset of the value of a key.
pub fn span_start(file: &DeTable<'_>, table: &str, key: &str) -> usize {
    let value = file
        .iter()
        .find(|(name, _)| standard(name.get_ref()) == table)
        .map(|(_, table)| table.get_ref())
        .and_then(DeValue::as_table)
        .and_then(|table| table.get(key));
    value.map_or(0, |value| value.span().start)
}
