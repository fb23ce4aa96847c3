//! The numbers in which two texts differ, and the tolerance for them.

use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// The greatest difference of equal numbers: a part of the greater one, or else a fixed amount.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Tolerance {
    pub relative: f64,
    /// By default the same as `relative`.
    pub absolute: Option<f64>,
}

impl Tolerance {
    pub fn admits(self, pair: NumberPair) -> bool {
        let [one, other] = pair.values;
        let absolute = self.absolute.unwrap_or(self.relative);
        // Rounding may have hidden so much of the difference.
        let difference = (one - other).abs().max(one.abs() * f64::EPSILON).max(f64::MIN_POSITIVE);
        pair.relative() <= self.relative || difference <= absolute
    }
}

impl FromStr for Tolerance {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rule = "a number from 0 to below 1 is expected, such as 1e-9, or two, such as 1e-9,0";
        let number =
            |text: &str, end| text.parse().ok().filter(|it| (0.0..end).contains(it)).ok_or(rule);
        let (relative, absolute) = text.split_once(',').unzip();
        let is_integer = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        if relative == Some("0") && absolute.is_some_and(|it| is_integer(it) && it != "0") {
            return Err("the comma separates two tolerances; write a fraction as 0.5, and an \
                absolute tolerance of 5 as 0,5.0");
        }
        let absolute = absolute.map(|text| number(text, f64::INFINITY)).transpose()?;
        Ok(Self { relative: number(relative.unwrap_or(text), 1.0)?, absolute })
    }
}

impl fmt::Display for Tolerance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |number: f64| if number == 0.0 { "0".to_owned() } else { format!("{number:e}") };
        let absolute = self.absolute.map(|number| format!(",{}", text(number)));
        write!(f, "{}{}", text(self.relative), absolute.unwrap_or_default())
    }
}

/// Two numbers at the same place of two texts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct NumberPair {
    /// The nearest floats, which may be equal although the numbers are not.
    pub values: [f64; 2],
    are_equal: bool,
}

impl NumberPair {
    /// Returns the difference as a part of the greater number; 0 only for equal numbers.
    pub fn relative(self) -> f64 {
        let [one, other] = self.values;
        let greater = one.abs().max(other.abs());
        if self.are_equal {
            0.0
        } else if greater < f64::MIN_POSITIVE {
            // Such floats have lost their digits.
            1.0
        } else {
            ((one - other).abs() / greater).max(f64::EPSILON)
        }
    }

    /// Returns the pair with the greatest relative difference.
    pub fn worst(pairs: impl IntoIterator<Item = Self>) -> Option<Self> {
        pairs.into_iter().max_by(|one, other| one.relative().total_cmp(&other.relative()))
    }
}

/// Returns the numbers that two texts write differently; `None` if anything else differs. Two
/// integers must be the same.
pub fn differing_numbers(mut one: &[u8], mut other: &[u8]) -> Option<Vec<NumberPair>> {
    let mut pairs = Vec::new();
    while let (Some(here), Some(there)) = (next_number(one), next_number(other)) {
        if one[..here.start] != other[..there.start] {
            return None;
        }
        let texts = [&one[here.clone()], &other[there.clone()]];
        (one, other) = (&one[here.end..], &other[there.end..]);
        if texts[0] == texts[1] {
            continue;
        }
        pairs.push(pair_of(texts)?);
        // NumPy ends `1.` with a point. One that both texts have ends a sentence instead.
        match (one, other) {
            ([b'.', ..], [b'.', ..]) => {}
            ([b'.', rest @ ..], _) if !texts[0].contains(&b'.') => one = rest,
            (_, [b'.', rest @ ..]) if !texts[1].contains(&b'.') => other = rest,
            _ => {}
        }
    }
    (one == other).then_some(pairs)
}

fn pair_of([one, other]: [&[u8]; 2]) -> Option<NumberPair> {
    one.iter().chain(other).find(|byte| b".eE".contains(byte))?;
    let [one, other] = [str::from_utf8(one).ok()?, str::from_utf8(other).ok()?];
    let parse = |text: &str| text.parse::<f64>().ok().filter(|it| it.is_finite());
    let are_equal = ExactDecimal::of(one)? == ExactDecimal::of(other)?;
    Some(NumberPair { values: [parse(one)?, parse(other)?], are_equal })
}

/// A number in the one form that its value has. Zero has no digits.
#[derive(Default, PartialEq, Eq)]
struct ExactDecimal {
    is_negative: bool,
    /// Without zeros at either end.
    digits: String,
    /// The power of ten of the last digit.
    exponent: i64,
}

impl ExactDecimal {
    fn of(text: &str) -> Option<Self> {
        let unsigned = text.trim_start_matches('-');
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        // No program writes a number as `0e4612`, but a hash can look so.
        let is_hexadecimal = !mantissa.contains('.') && !exponent.starts_with(['+', '-']);
        let exponent: i64 = exponent.parse().ok()?;
        if is_hexadecimal && mantissa.starts_with('0') && exponent != 0 {
            return None;
        }
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let all = [whole, fraction].concat();
        let digits = all.trim_matches('0').to_owned();
        if digits.is_empty() {
            return Some(Self::default());
        }
        let zeros = all.len() - all.trim_end_matches('0').len();
        let exponent = exponent.checked_add(zeros as i64 - fraction.len() as i64)?;
        Some(Self { is_negative: text.starts_with('-'), digits, exponent })
    }
}

/// Finds a number such as `-1.5e3`. The digits in `a1e5` and `1.2.3` are parts of words.
fn next_number(text: &[u8]) -> Option<Range<usize>> {
    let is_at = |at: usize, bytes: &[u8]| text.get(at).is_some_and(|byte| bytes.contains(byte));
    let digits_end = |from: usize| {
        let count = text.get(from..)?.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(from + count)
    };
    let fraction_end = |from| is_at(from, b".").then(|| digits_end(from + 1)).flatten();
    let mut end = 0;
    loop {
        let start = (end..text.len()).find(|at| text[*at].is_ascii_digit())?;
        end = digits_end(start)?;
        end = fraction_end(end).unwrap_or(end);
        let exponent = end + usize::from(is_at(end, b".") && !text[start..end].contains(&b'.'));
        if is_at(exponent, b"eE") {
            let digits = exponent + 1 + usize::from(is_at(exponent + 1, b"+-"));
            end = digits_end(digits).unwrap_or(end);
        }
        let before = text[..start].last().copied().unwrap_or(b' ');
        if !before.is_ascii_alphabetic() && before != b'.' && fraction_end(end).is_none() {
            return Some(start - usize::from(before == b'-')..end);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_numbers_with_a_fraction_have_a_distance() {
        for (one, other, expected) in [
            ("x=0.25, 8.0ms.", "x=0.5, 4ms.", Some(0.5)),
            ("-0.0 1e3\n", "0 1000.0\n", Some(0.0)),
            ("-2.5E-1", "0.25", Some(2.0)),
            ("[1. 2.e-05] is 4.", "[1.0 0.00002] is 4.0.", Some(0.0)),
            ("5.", "6.", None),
            ("1000000000", "1000000001", None),
            ("1.5 a", "1.5 b", None),
            ("1.5", "1.5 2.5", None),
            ("1.10.0", "1.1.0", None),
            ("f0e1", "f0e2", None),
            ("1e999", "2e999", None),
            ("NaN", "0.0", None),
            ("0e4612", "0e8304", None),
            ("0e0 0E-8 0.0e+00", "0.0 0.0 0", Some(0.0)),
            ("1e-400", "2e-400", Some(1.0)),
            ("634866135153775564", "6.348661351537756e+17", Some(f64::EPSILON)),
        ] {
            for [one, other] in [[one, other], [other, one]] {
                let pairs = differing_numbers(one.as_bytes(), other.as_bytes());
                let distance = pairs.and_then(NumberPair::worst).map(NumberPair::relative);
                assert_eq!(distance, expected, "{one}");
            }
        }
    }

    #[test]
    fn a_tolerance_of_0_admits_only_equal_values() {
        let mut rng = fastrand::Rng::with_seed(0);
        for _ in 0..2_000 {
            let value = rng.u128(1..u128::MAX) >> rng.u32(..100);
            let step = rng.u128(0..2);
            let exponent = rng.i32(-400..200);
            let mut notation = |value: u128| {
                let zeros = rng.usize(..5);
                let digits = format!("{value}{}", "0".repeat(zeros));
                let (whole, fraction) = digits.split_at(rng.usize(1..=digits.len()));
                format!("{whole}.{fraction}0e{}", exponent + fraction.len() as i32 - zeros as i32)
            };
            let [one, other] = [notation(value), notation(value + step)];
            let pairs = differing_numbers(one.as_bytes(), other.as_bytes()).unwrap();
            for tolerance in ["0", "0,0"].map(|it| it.parse::<Tolerance>().unwrap()) {
                let are_equal = pairs.iter().all(|pair| tolerance.admits(*pair));
                assert_eq!(are_equal, step == 0, "{one} {other}");
            }
        }
    }

    #[test]
    fn a_decimal_comma_is_no_pair_of_tolerances() {
        for (text, is_valid) in
            [("0,001", false), ("0,5", false), ("0,5.0", true), ("0,1e-9", true)]
        {
            assert_eq!(text.parse::<Tolerance>().is_ok(), is_valid, "{text}");
        }
    }
}
