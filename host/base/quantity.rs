//! Quantities as people write them: sizes, counts, durations and times. The command line, the
//! config and requests all read them here, so each accepts the same formats.

use std::ops::RangeInclusive;
use std::time::Duration;

use crate::time::{millis, unix_ms};

/// Units of a size. All are binary, as for memory, and upper and lower case are the same.
const SIZE_UNITS: [(&[&str], u64); 5] = [
    (&["", "b", "byte", "bytes"], 1),
    (&["k", "kb", "kib"], 1 << 10),
    (&["m", "mb", "mib"], 1 << 20),
    (&["g", "gb", "gib"], 1 << 30),
    (&["t", "tb", "tib"], 1 << 40),
];

const COUNT_UNITS: [(&[&str], u64); 5] = [
    (&[""], 1),
    (&["k"], 1_000),
    (&["m"], 1_000_000),
    (&["g"], 1_000_000_000),
    (&["t"], 1_000_000_000_000),
];

/// Reason why a text is not the expected quantity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotAQuantity {
    #[error(
        "a size is expected: bytes, or a number with KiB, MiB, GiB or TiB, such as 1GiB or 64 MiB"
    )]
    Size,
    #[error("a whole number is expected, such as 5000, 1_000_000, 100M or 2e9")]
    Count,
    #[error("a time with its unit is expected, such as 500ms, 5s, 2m or 1h 30m")]
    Duration,
    #[error("a time such as 2026-01-31T12:00:00Z is expected")]
    Time,
    #[error("it must be from {min} to {max}")]
    Range { min: u64, max: u64 },
}

/// Parses a size in bytes, such as `65536`, `1GiB`, `64 MiB`, `10MB` or `500k`. A part of a byte is
/// dropped.
pub fn size(text: &str) -> Result<u64, NotAQuantity> {
    let bytes = Scaled::parse(text, &SIZE_UNITS).map(|Scaled { amount, parts }| amount / parts);
    bytes.and_then(|bytes| bytes.try_into().ok()).ok_or(NotAQuantity::Size)
}

/// Parses a whole number, such as `5000`, `1_000_000`, `100M`, `1.5G` or `2e9`.
pub fn count(text: &str) -> Result<u64, NotAQuantity> {
    let whole =
        Scaled::parse(text, &COUNT_UNITS).filter(|scaled| scaled.amount % scaled.parts == 0);
    let number = whole.and_then(|Scaled { amount, parts }| (amount / parts).try_into().ok());
    number.ok_or(NotAQuantity::Count)
}

/// Parses a duration, such as `500ms`, `5s`, `2m` or `1h 30m`.
pub fn duration(text: &str) -> Result<Duration, NotAQuantity> {
    humantime::parse_duration(text.trim()).map_err(|_| NotAQuantity::Duration)
}

/// Parses a duration, and returns its milliseconds.
pub fn duration_ms(text: &str) -> Result<u64, NotAQuantity> {
    duration(text).map(millis)
}

/// Parses a time, such as `2026-01-31T12:00:00Z`, and returns its milliseconds since 1970.
pub fn time_ms(text: &str) -> Result<u64, NotAQuantity> {
    humantime::parse_rfc3339_weak(text).map(unix_ms).map_err(|_| NotAQuantity::Time)
}

/// Parses the value of a setting whose name says its unit: bytes, milliseconds (`_ms`), or a count.
/// A plain number has that unit.
pub fn setting(name: &str, text: &str) -> Result<u64, NotAQuantity> {
    if name.contains("bytes") {
        return size(text);
    }
    if !name.ends_with("_ms") {
        return count(text);
    }
    let is_plain = !text.contains(|c: char| c.is_alphabetic() && !matches!(c, 'e' | 'E'));
    match duration(text) {
        Err(_) if is_plain => count(text).map_err(|_| NotAQuantity::Duration),
        duration => duration.map(millis),
    }
}

pub fn within(number: u64, range: &RangeInclusive<u64>) -> Result<u64, NotAQuantity> {
    let (min, max) = (*range.start(), *range.end());
    if range.contains(&number) { Ok(number) } else { Err(NotAQuantity::Range { min, max }) }
}

/// Returns a parser of sizes in `range`, for an option of the command line.
pub fn sizes(
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, NotAQuantity> + Clone + Send + Sync {
    move |text| within(size(text)?, &range)
}

/// Returns a parser of counts in `range`, for an option of the command line.
pub fn counts<T>(
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<T, NotAQuantity> + Clone + Send + Sync
where
    T: TryFrom<u64>,
{
    move |text| {
        let number = within(count(text)?, &range)?;
        number.try_into().map_err(|_| NotAQuantity::Count)
    }
}

/// A number with a unit: `amount` divided by `parts`.
struct Scaled {
    amount: u128,
    parts: u128,
}

impl Scaled {
    /// Parses digits with underscores between them, a fraction, an exponent and a unit. Only the
    /// digits are required. Without an exponent and a unit, a fraction must be zero, as in `120.0`,
    /// and not have three digits, because `1.000` can mean a thousand.
    fn parse(text: &str, units: &[(&[&str], u64)]) -> Option<Self> {
        let text = text.trim();
        let (whole, rest) = digits(text.strip_prefix('+').unwrap_or(text))?;
        let (fraction, rest) = match rest.strip_prefix('.') {
            Some(rest) => digits(rest)?,
            None => (String::new(), rest),
        };
        let exponent =
            rest.strip_prefix(['e', 'E']).map(|rest| rest.strip_prefix('+').unwrap_or(rest));
        let (exponent, unit) = match exponent.and_then(digits) {
            Some((exponent, unit)) => (Some(exponent.parse::<u32>().ok()?), unit),
            None => (None, rest),
        };
        let unit = unit.trim_start().to_ascii_lowercase();
        let is_clear = fraction.len() != 3 && fraction.bytes().all(|digit| digit == b'0');
        if exponent.is_none() && unit.is_empty() && !is_clear {
            return None;
        }
        let (_, factor) = units.iter().find(|(names, _)| names.contains(&&*unit))?;
        let amount: u128 = format!("{whole}{fraction}").parse().ok()?;
        let amount = amount.checked_mul(10_u128.checked_pow(exponent.unwrap_or(0))?)?;
        let parts = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
        Some(Self { amount: amount.checked_mul((*factor).into())?, parts })
    }
}

/// Splits off digits, and removes the underscores between them.
fn digits(text: &str) -> Option<(String, &str)> {
    let end = text.find(|c: char| !c.is_ascii_digit() && c != '_').unwrap_or(text.len());
    let (digits, rest) = text.split_at(end);
    let is_number = !digits.is_empty() && !digits.starts_with('_') && !digits.ends_with('_');
    is_number.then(|| (digits.replace('_', ""), rest))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_size_has_the_units_of_memory() {
        for (text, bytes) in [
            ("65536", 65_536),
            ("64KiB", 65_536),
            ("64 kib", 65_536),
            (" 64K ", 65_536),
            ("64\u{a0}KB", 65_536),
            ("500k", 512_000),
            ("10MB", 10 << 20),
            ("1GiB", 1 << 30),
            ("1.5GiB", 3 << 29),
            ("0.3KiB", 307),
            ("2T", 2 << 40),
            ("1_000 bytes", 1_000),
            ("1e6", 1_000_000),
            ("+7B", 7),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(size(text), Ok(bytes), "{text}");
        }
        let wrong =
            ["", "KiB", "-1", "1.5", "1,5GB", "1 000", "64KiBs", "1 Mbit", "16777216TiB", "._"];
        for text in wrong {
            assert_eq!(size(text), Err(NotAQuantity::Size), "{text}");
        }
    }

    #[test]
    fn a_count_is_whole() {
        for (text, number) in [
            ("0", 0),
            ("007", 7),
            ("+5", 5),
            ("120.0", 120),
            ("100M", 100_000_000),
            ("100 m", 100_000_000),
            ("1_000_000", 1_000_000),
            ("2e9", 2_000_000_000),
            ("2.5E+3", 2_500),
            ("1.5G", 1_500_000_000),
            ("3k", 3_000),
            ("18446744073709551615", u64::MAX),
        ] {
            assert_eq!(count(text), Ok(number), "{text}");
        }
        for text in [
            "",
            "-1",
            "1.000",
            "1,000",
            "1 000",
            "_1",
            "1_",
            "1__",
            "1.2345k",
            "2e",
            "e9",
            "1e99",
            "1e4294967296",
            "10MB",
            "0x10",
            "18446744073709551616",
            "\u{661}",
        ] {
            assert_eq!(count(text), Err(NotAQuantity::Count), "{text}");
        }
    }

    #[test]
    fn the_name_of_a_setting_says_its_unit() {
        for (name, text, value) in [
            ("memory_bytes", "1GiB", Ok(1 << 30)),
            ("bytes_max", "10k", Ok(10_240)),
            ("gas", "10k", Ok(10_000)),
            ("timeout_ms", "2m", Ok(120_000)),
            ("timeout_ms", "5 s", Ok(5_000)),
            ("timeout_ms", "5000", Ok(5_000)),
            ("timeout_ms", "5_000", Ok(5_000)),
            ("timeout_ms", "5e3", Ok(5_000)),
            ("timeout_ms", "5x", Err(NotAQuantity::Duration)),
            ("timeout_ms", "5k", Err(NotAQuantity::Duration)),
            ("timeout_ms", "", Err(NotAQuantity::Duration)),
        ] {
            assert_eq!(setting(name, text), value, "{name} = {text}");
        }
        assert_eq!(duration("1h 30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(duration("5"), Err(NotAQuantity::Duration));
    }

    #[test]
    fn a_parser_of_an_option_has_a_range() {
        assert_eq!(sizes(1..=10)("10"), Ok(10));
        assert_eq!(sizes(1..=10)("1k"), Err(NotAQuantity::Range { min: 1, max: 10 }));
        assert_eq!(counts::<u8>(0..=200)("2e2"), Ok(200));
        assert_eq!(counts::<u8>(0..=1_000)("1k"), Err(NotAQuantity::Count));
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(256))]

        #[test]
        fn each_number_is_read_in_each_format(number in any::<u64>(), spaces in " {0,3}") {
            let grouped = number.to_string().chars().map(String::from).collect::<Vec<_>>().join("_");
            for text in [number.to_string(), grouped, format!("{number}e0")] {
                let text = format!("{spaces}{text}{spaces}");
                prop_assert_eq!(count(&text), Ok(number));
                prop_assert_eq!(size(&text), Ok(number));
                prop_assert_eq!(setting("timeout_ms", &text), Ok(number));
            }
            let [kib, thousand] = [number >> 10, number / 1_000];
            prop_assert_eq!(size(&format!("{kib}{spaces}KiB")), Ok(kib << 10));
            prop_assert_eq!(count(&format!("{thousand}{spaces}k")), Ok(thousand * 1_000));
        }

        #[test]
        fn no_text_causes_a_panic(text in "[0-9eE+_.,kKmMgGtTiIbBs \\-]{0,40}|\\PC{0,12}") {
            let _ = (size(&text), count(&text), duration(&text), setting("a_ms", &text));
        }
    }
}
