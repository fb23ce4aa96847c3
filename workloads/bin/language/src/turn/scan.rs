//! Searches a text that may still grow.

use serde_json::json;

/// Whether further tokens can follow a text.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Progress {
    Open,
    Ended,
}

impl Progress {
    /// Splits a text at `marker`. Without it, an open text loses a suffix that may become one.
    pub fn split<'a>(self, text: &'a str, marker: &str) -> (&'a str, Option<&'a str>) {
        match text.split_once(marker) {
            Some((before, after)) => (before, Some(after)),
            None if self == Self::Open => (&text[..length_before(&[marker], text)], None),
            None => (text, None),
        }
    }
}

/// Returns the length of the text before the first of `sequences`, or before a suffix that may
/// become one.
pub fn length_before(sequences: &[&str], text: &str) -> usize {
    let prefixes = sequences.iter().flat_map(|it| it.char_indices().map(|(end, _)| &it[..end]));
    let suffix = prefixes.filter(|prefix| text.ends_with(prefix)).map(str::len).max();
    let end = text.len() - suffix.unwrap_or_default();
    sequences.iter().filter_map(|sequence| text.find(sequence)).fold(end, usize::min)
}

/// Returns a text as a JSON string without the closing quote.
pub fn open_string(text: &str) -> String {
    let mut quoted = json!(text).to_string();
    quoted.pop();
    quoted
}
