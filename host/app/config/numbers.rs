//! Numbers that a config has as text, because they have a unit: `memory_bytes = "1GiB"`.

use std::ops::Range;

use compute_base::quantity;
use toml::de::{DeTable, DeValue};

use super::keys::settings_in;
use super::{COMMENTED, ConfigProblem};

/// The numbers of a token's table that the commented file does not have.
const TOKEN_NUMBERS: [&str; 2] = ["requests_per_second", "stored_bytes"];

type PlacedNumber = (Range<usize>, u64);

/// Returns `text` with plain digits in place of each number that is a string. Each value stays in
/// its line. Text that is not TOML is returned as it is.
pub fn in_digits(text: &str) -> Result<String, ConfigProblem> {
    let Ok(table) = DeTable::parse(text) else { return Ok(text.to_owned()) };
    let mut numbers = Vec::new();
    collect(table.get_ref(), "", &mut numbers)?;
    numbers.sort_unstable_by_key(|(place, _)| place.start);
    let mut digits = text.to_owned();
    for (place, number) in numbers.into_iter().rev() {
        digits.replace_range(place, &number.to_string());
    }
    Ok(digits)
}

fn collect(
    table: &DeTable<'_>,
    path: &str,
    numbers: &mut Vec<PlacedNumber>,
) -> Result<(), ConfigProblem> {
    for (key, value) in table {
        let (key, place) = (key.get_ref(), value.span());
        match value.get_ref() {
            // A price is exact text, although its key is `gas`.
            DeValue::Table(_) if path.is_empty() && key == "market" => {}
            DeValue::Table(table) => collect(table, &format!("{path}{key}."), numbers)?,
            DeValue::String(text) if is_number(key) => {
                let number = quantity::setting(key, text).map_err(|error| ConfigProblem {
                    at: place.start,
                    message: format!("`{path}{key}` is {text:?}: {error}"),
                })?;
                numbers.push((place, number));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Returns whether the value of `key` is a number. The commented file has a value for each key.
fn is_number(key: &str) -> bool {
    let is_digit = |value: &str| value.starts_with(|c: char| c.is_ascii_digit());
    TOKEN_NUMBERS.contains(&key)
        || settings_in(COMMENTED).any(|(known, value)| known == key && is_digit(value))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    #[test]
    fn each_number_can_be_a_text() {
        let is_number = |value: &str| value.bytes().all(|byte| byte.is_ascii_digit());
        let mut quoted = 0;
        let mut texts = [String::new(), String::new()];
        for line in COMMENTED.lines() {
            let setting = line.strip_prefix("# ").and_then(|line| line.split_once(" = "));
            let lines = match setting {
                Some((key, value)) if is_number(value) => {
                    quoted += 1;
                    [format!("{key} = {value}"), format!("{key} = \" {value}\"")]
                }
                _ => [line.to_owned(), line.to_owned()],
            };
            texts.iter_mut().zip(lines).for_each(|(text, line)| *text += &(line + "\n"));
        }
        assert!(quoted > 50, "only {quoted} numbers are found");
        let [numbers, strings] = texts.each_ref().map(|text| Config::parse(text).unwrap());
        assert_eq!(numbers, strings);
    }

    #[test]
    fn a_number_has_the_unit_of_its_key() {
        let text = "
            [limits]
            memory_bytes = '1GiB'
            gas = \"100M\"
            [compute]
            timeout_ms = '2m'
            [tokens.a]
            hash = '0000000000000000000000000000000000000000000000000000000000000000'
            permissions = ['run']
            requests_per_second = '1k'
            policy = { quorum = '2' }
        ";
        let config = Config::parse(text).unwrap();
        assert_eq!((config.limits.memory_bytes, config.limits.gas), (1 << 30, 100_000_000));
        assert_eq!(config.compute.timeout_ms, 120_000);
        assert_eq!(config.tokens["a"].requests_per_second.get(), 1_000);
        assert_eq!(config.tokens["a"].policy.quorum.map(u8::from), Some(2));
    }

    #[test]
    fn an_error_names_the_key_the_form_and_the_line() {
        let message = |text: &str| Config::parse(text).unwrap_err();
        let (line, why) = message("[limits]\ngas = '5'\nmemory_bytes = 'much'\n");
        assert_eq!(line, 3);
        assert!(why.starts_with("`limits.memory_bytes` is \"much\": a size is expected"), "{why}");
        let (line, why) = message("[limits]\ngas = '2e9'\nmemory_bytes = '5GiB'\n");
        assert_eq!((line, why.contains("it must be from 1 to 4294967296")), (3, true), "{why}");
        let (line, why) = message("[serve]\nlisten = 7700\n");
        assert_eq!((line, why.contains("a text is expected")), (2, true), "{why}");
    }
}
