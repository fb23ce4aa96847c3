//! Rules for showing the names and times of a stranger's proof, in a terminal or on a page.

/// RFC 3339 has only earlier times.
pub const YEAR_10000_MS: u64 = 253_402_300_800_000;

/// Returns whether a character is a control, ends a line, or changes the direction of writing.
pub fn is_hidden(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}')
        || matches!(letter, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Escapes the hidden characters of `text`. The result cannot control a terminal, imitate another
/// line, or be displayed backwards.
pub fn printable(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for letter in text.chars() {
        if is_hidden(letter) { line.extend(letter.escape_default()) } else { line.push(letter) }
    }
    line
}
