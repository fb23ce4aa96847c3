//! The distance of two texts that differ only in decimal numbers.

use std::ops::Range;

/// Returns the least tolerance with which two texts are equal; `None` if there is none. It is
/// relative for numbers above 1, and absolute below. Two integers must be the same.
pub fn distance(mut one: &[u8], mut other: &[u8]) -> Option<f64> {
    let mut greatest: f64 = 0.0;
    while let (Some(here), Some(there)) = (next_number(one), next_number(other)) {
        if one[..here.start] != other[..there.start] {
            return None;
        }
        greatest = greatest.max(of_numbers(&one[here.clone()], &other[there.clone()])?);
        one = &one[here.end..];
        other = &other[there.end..];
    }
    (one == other).then_some(greatest)
}

fn of_numbers(one: &[u8], other: &[u8]) -> Option<f64> {
    if one == other {
        return Some(0.0);
    }
    one.iter().chain(other).find(|byte| b".eE".contains(byte))?;
    let parse = |text| str::from_utf8(text).ok()?.parse::<f64>().ok().filter(|it| it.is_finite());
    let [one, other] = [parse(one)?, parse(other)?];
    Some((one - other).abs() / one.abs().max(other.abs()).max(1.0))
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
        if is_at(end, b"eE") {
            end = digits_end(end + 1 + usize::from(is_at(end + 1, b"+-"))).unwrap_or(end);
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
            ("-2.5E-1", "0.25", Some(0.5)),
            ("1000000000", "1000000001", None),
            ("1.5 a", "1.5 b", None),
            ("1.5", "1.5 2.5", None),
            ("1.10.0", "1.1.0", None),
            ("f0e1", "f0e2", None),
            ("1e999", "2e999", None),
            ("NaN", "0.0", None),
        ] {
            assert_eq!(distance(one.as_bytes(), other.as_bytes()), expected, "{one}");
            assert_eq!(distance(other.as_bytes(), one.as_bytes()), expected, "{one}");
        }
    }
}
