//! Guesses whether a record is the header of the records below it.

use crate::dialect::{TableRow, is_most};

/// Usual spellings of a missing value. `\_` is MySQL's `\N` once escapes are masked.
const MISSING: [&str; 12] =
    ["", "-", "?", "na", "n/a", "#n/a", "nan", "inf", "null", "none", "\\n", "\\_"];

/// Numbers that often name the columns of statistics.
const YEARS: std::ops::Range<u16> = 1800..2200;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum HeaderGuess {
    /// Names stand above columns of numbers.
    Present,
    /// The record is like the others.
    Absent,
    /// There are signs of both.
    Doubtful,
    /// There is no sign of either, as in a table of text.
    Unknown,
}

impl HeaderGuess {
    /// Judges the first of `rows`.
    pub fn of(rows: &[TableRow]) -> Self {
        let [first, below @ ..] = rows else { return Self::Unknown };
        // Concatenated files repeat their header.
        let is_comparable =
            |row: &&TableRow| row.fields.len() == first.fields.len() && row.fields != first.fields;
        let below: Vec<_> = below.iter().filter(is_comparable).collect();
        let integers: Vec<u16> = first.fields.iter().filter_map(|it| it.parse().ok()).collect();
        let is_series =
            integers.len() > 1 && integers.windows(2).all(|pair| pair[0].abs_diff(pair[1]) == 1);
        let (mut names, mut years, mut numbers, mut recurring) = (0, 0, 0, 0);
        for (index, value) in first.fields.iter().enumerate().filter(|(_, it)| !is_missing(it)) {
            let column = below.iter().map(|row| row.fields[index].as_str());
            let column: Vec<_> = column.filter(|it| !is_missing(it)).collect();
            let are_most = |test: fn(&str) -> bool| {
                is_most(column.iter().filter(|it| test(it)).count(), column.len())
            };
            let recurs = || column.iter().any(|other| pattern(other).eq(pattern(value)));
            let is_rare_year = are_most(|it| !is_year(it)) || is_series && !are_most(is_year);
            match (are_most(is_number), is_number(value)) {
                (true, true) if is_year(value) && is_rare_year => years += 1,
                (true, true) => numbers += 1,
                _ if recurs() => recurring += 1,
                (true, false) => names += 1,
                (false, _) => {}
            }
        }
        // pandas names columns by their indices.
        let filled = first.fields.iter().filter(|it| !it.is_empty());
        let is_numbered = numbers > 1 && filled.zip(0..).all(|(it, index)| it.parse() == Ok(index));
        match (names > 0 || years > 1, numbers > 0) {
            (true, false) => Self::Present,
            (true, true) => Self::Doubtful,
            _ if is_numbered => Self::Doubtful,
            _ if years + numbers + recurring > 0 => Self::Absent,
            _ => Self::Unknown,
        }
    }
}

fn is_missing(value: &str) -> bool {
    MISSING.iter().any(|missing| missing.eq_ignore_ascii_case(value))
}

/// Returns true also for dates, times, and amounts with a currency sign.
fn is_number(value: &str) -> bool {
    let Some((sign, rest)) = value.split_once(|it: char| it.is_ascii_digit()) else { return false };
    !sign.contains(char::is_alphabetic)
        && rest.chars().all(|it| !it.is_alphabetic() || "eETZ".contains(it))
}

fn is_year(value: &str) -> bool {
    value.parse().is_ok_and(|year| YEARS.contains(&year))
}

/// Returns a value with one zero for each run of digits, so that `user7` is like `user12`.
fn pattern(value: &str) -> impl Iterator<Item = u8> {
    let runs = value.as_bytes().chunk_by(|one, next| one.is_ascii_digit() && next.is_ascii_digit());
    runs.map(|run| if run[0].is_ascii_digit() { b'0' } else { run[0] })
}
