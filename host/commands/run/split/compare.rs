//! Compares two results, apart from rounding and from the order of their lines.

/// Relative error that sums of 32-bit floats can have.
const FLOAT_ERROR: f64 = 1e-6;

/// Largest relative difference that the rounding of printed decimals excuses.
const PRINTED_ERROR: f64 = 1e-4;

/// Characters of a result that a message shows.
const SHOWN_CHARS: usize = 80;

pub fn are_alike(one: &str, other: &str) -> bool {
    let sorted = |text: &str| {
        let mut lines: Vec<_> = text.lines().collect();
        lines.sort_unstable();
        lines.join("\n")
    };
    have_alike_tokens(one, other) || have_alike_tokens(&sorted(one), &sorted(other))
}

/// Returns the part of `text` in which it first differs from `other`.
pub fn excerpt(text: &str, other: &str) -> String {
    let same = text.chars().zip(other.chars()).take_while(|(one, other)| one == other).count();
    let skipped = same.saturating_sub(SHOWN_CHARS / 2);
    let mut rest = text.trim_end().chars().skip(skipped);
    let shown: String = rest.by_ref().take(SHOWN_CHARS).collect();
    let before = if skipped > 0 { "..." } else { "" };
    let after = if rest.next().is_some() { "..." } else { "" };
    format!("`{before}{}{after}`", shown.replace('\n', "\\n"))
}

fn have_alike_tokens(one: &str, other: &str) -> bool {
    tokens(one).count() == tokens(other).count()
        && tokens(one).zip(tokens(other)).all(|(one, other)| one == other || are_close(one, other))
}

/// Splits a text into unsigned decimals and the runs between them.
fn tokens(text: &str) -> impl Iterator<Item = &[u8]> {
    let is_numeric = |byte: &u8| byte.is_ascii_digit() || *byte == b'.';
    text.as_bytes().chunk_by(move |one, next| is_numeric(one) == is_numeric(next))
}

/// Returns false for two integers, because nothing rounds a count.
fn are_close(one: &[u8], other: &[u8]) -> bool {
    let decimals = |token: &[u8]| token.iter().rev().position(|byte| *byte == b'.');
    let Some(decimals @ 1..) = decimals(one).max(decimals(other)) else { return false };
    let value = |token: &[u8]| str::from_utf8(token).ok()?.trim_end_matches('.').parse().ok();
    let Some((one, other)): Option<(f64, f64)> = value(one).zip(value(other)) else { return false };
    let last_digits = 2.0 * 0.1_f64.powf(decimals as f64);
    (one - other).abs() <= last_digits.min(one * PRINTED_ERROR).max(one * FLOAT_ERROR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rounding_and_the_order_of_lines_are_excused() {
        for (one, other, is_alike) in [
            ("{\"a\": 0.30000000000000004}", "{\"a\": 0.3}", true),
            ("sum 1234.57", "sum 1234.56", true),
            ("3", "2.9999999999", true),
            ("a 1\nb 2\n", "b 2\na 1\n", true),
            ("30000000", "30000001", false),
            ("30000.0", "30001.0", false),
            ("4.5", "4.6", false),
            ("-1.5", "1.5", false),
            ("1", "1 1", false),
        ] {
            assert_eq!(are_alike(one, other), is_alike, "{one} and {other}");
        }
    }
}
