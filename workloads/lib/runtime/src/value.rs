//! Parsers for option values. Each returns `None` for an invalid value.

use std::ops::RangeBounds;
use std::str::FromStr;

/// The longest time: a year.
pub const SECONDS_MAX: f64 = 366.0 * 86_400.0;

/// Parses a number in any notation of `str::parse`, including a sign and an exponent.
pub fn number<N: FromStr + PartialOrd>(text: &str, range: impl RangeBounds<N>) -> Option<N> {
    text.parse().ok().filter(|number| range.contains(number))
}

/// Parses a number that has only digits and, if `N` is a float, a decimal point.
pub fn decimal<N: FromStr + PartialOrd>(text: &str, range: impl RangeBounds<N>) -> Option<N> {
    number(text, range).filter(|_| text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.'))
}

pub fn choice<T: Copy>(text: &str, choices: &[(&str, T)]) -> Option<T> {
    choices.iter().find(|(name, _)| *name == text).map(|(_, value)| *value)
}

pub fn yes_or_no(text: &str) -> Option<bool> {
    choice(text, &[("yes", true), ("no", false)])
}

/// Parses `800x600`, `800x` or `x600` as width and height.
pub fn dimensions(
    text: &str,
    range: impl RangeBounds<u32> + Clone,
) -> Option<(Option<u32>, Option<u32>)> {
    let pixels = |digits| decimal(digits, range.clone());
    Some(match text.split_once(['x', 'X'])? {
        (width, "") => (Some(pixels(width)?), None),
        ("", height) => (None, Some(pixels(height)?)),
        (width, height) => (Some(pixels(width)?), Some(pixels(height)?)),
    })
}

/// Parses a time such as `12.5`, `1m30s` or `1:30`, up to [`SECONDS_MAX`].
pub fn seconds(text: &str) -> Option<f64> {
    const UNITS: [char; 3] = ['h', 'm', 's'];
    let float = |text: &str| decimal::<f64>(text, ..);
    let seconds = if text.ends_with(UNITS) {
        let terms = text.split_inclusive(UNITS).map(|term| {
            let (count, unit) = term.split_at(term.len() - 1);
            Some(float(count)? * choice(unit, &[("h", 3600.0), ("m", 60.0), ("s", 1.0)])?)
        });
        terms.sum::<Option<f64>>()?
    } else {
        text.splitn(3, ':').try_fold(0.0, |sum, field| Some(sum * 60.0 + float(field)?))?
    };
    (seconds <= SECONDS_MAX).then_some(seconds)
}
