//! Comparison of the library with the lines of its releases.

use std::collections::BTreeSet;

use super::surface::{ALL_FIELDS, ALL_REQUIRED, ALL_VARIANTS, Surface};

/// Each list of members, and the code that a further member breaks.
const CLOSED_LISTS: [(&str, &str); 3] = [
    (ALL_FIELDS, "a new field breaks each literal and pattern"),
    (ALL_VARIANTS, "a new variant breaks each exhaustive `match`"),
    (ALL_REQUIRED, "a new item without a default breaks each `impl`"),
];

/// Describes each released line that the library does not keep.
pub fn breaks(released: &str, now: &Surface) -> Vec<String> {
    let mut breaks = Vec::new();
    for line in released.lines() {
        if now.reachable.contains(line) || now.reachable.contains(&with_new_names(line, now)) {
            continue;
        }
        let (path, fact) = line.split_once(": ").expect("a line is `path: fact`");
        let prefix = format!("{path}: ");
        let facts = now.reachable.range(prefix.clone()..).map_while(|it| it.strip_prefix(&prefix));
        let facts: Vec<&str> = facts.collect();
        if facts.is_empty() || fact.starts_with("impl ") {
            breaks.push(format!("lost: {line}"));
        } else if let Some((list, rule)) = CLOSED_LISTS.iter().find(|it| fact.starts_with(it.0)) {
            let Some(current) = facts.iter().find(|it| it.starts_with(list)) else {
                breaks.push(format!("no longer exhaustive: {path}; {rule}"));
                continue;
            };
            // A lost member has its own line.
            for member in members(current).difference(&members(fact)) {
                breaks.push(format!("added: {path}::{member}; {rule}"));
            }
        } else {
            breaks.push(format!("changed: {line}\n    now: {}", facts.join("; ")));
        }
    }
    breaks
}

/// Returns the documented lines that no release has.
pub fn additions<'a>(released: &str, now: &'a Surface) -> Vec<&'a str> {
    let mut known = BTreeSet::new();
    for line in released.lines() {
        known.extend([line.to_owned(), with_new_names(line, now)]);
    }
    now.documented.iter().filter(|line| !known.contains(*line)).map(String::as_str).collect()
}

fn members(list: &str) -> BTreeSet<&str> {
    list.split(['{', ',', '}']).skip(1).map(str::trim).collect()
}

/// Replaces the name of each type that has become an alias.
fn with_new_names(line: &str, now: &Surface) -> String {
    let (path, fact) = line.split_once(": ").expect("a line is `path: fact`");
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    let mut line = format!("{path}: ");
    for piece in fact.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator);
        line += now.renamed.get(word).map_or(word, String::as_str);
        line += &piece[word.len()..];
    }
    line
}
