//! Short excerpts of two outputs at their first difference, and of logs. All lines are printable.

use compute_base::text::printable;
use similar::TextDiff;

/// Characters of a line, so that it fits 100 columns with its indentation.
const LINE_CHARS_MAX: usize = 84;
/// Characters before the first difference in a long line.
const LEAD_CHARS: usize = 30;

const CONTEXT_LINES: usize = 2;
/// Lines of each text that are diffed. The cost of a diff is quadratic in them.
const DIFFED_LINES_MAX: usize = 500;
/// Consecutive removed or added lines that are shown, and all lines.
const RUN_LINES_MAX: usize = 4;
const SHOWN_LINES_MAX: usize = 14;
/// Longest text whose lines are sorted to recognise a permutation.
const SORTED_BYTES_MAX: usize = 4 << 20;

const SHOWN_BYTES: usize = 16;
const LOG_LINES_MAX: usize = 4;

pub struct Excerpt {
    /// The place of the first difference, such as `at line 3, column 1`.
    pub place: String,
    pub lines: Vec<String>,
}

impl Excerpt {
    pub fn of(old: &[u8], new: &[u8]) -> Self {
        let offset = old.iter().zip(new).take_while(|(old, new)| old == new).count();
        match (as_text(old), as_text(new)) {
            (Some(old), Some(new)) => Self::of_texts(old, new, old.floor_char_boundary(offset)),
            _ => Self::of_bytes(old, new, offset),
        }
    }

    fn of_bytes(old: &[u8], new: &[u8], offset: usize) -> Self {
        let line = |(sign, bytes): (char, &[u8])| {
            let shown = bytes[offset..].iter().take(SHOWN_BYTES);
            let hex: String = shown.map(|byte| format!("{byte:02x} ")).collect();
            format!("{sign}{hex}(length {})", bytes.len())
        };
        let lines = [('-', old), ('+', new)].map(line).into();
        Self { place: format!("at byte offset {offset}"), lines }
    }

    fn of_texts(old: &str, new: &str, offset: usize) -> Self {
        let common = &old[..offset];
        let line = common.matches('\n').count();
        let column = common.chars().rev().take_while(|it| *it != '\n').count();
        let mut place = format!("at line {}, column {}", line + 1, column + 1);
        if old.len() == new.len() && old.len() <= SORTED_BYTES_MAX && sorted(old) == sorted(new) {
            place += "; the same lines are in another order";
        }
        let [old, new] = [old, new].map(|text| {
            let lines = text.split_inclusive('\n').skip(line.saturating_sub(CONTEXT_LINES));
            lines.take(DIFFED_LINES_MAX).collect::<Vec<_>>()
        });
        let diff = TextDiff::from_slices(&old, &new);
        let hunks = diff.grouped_ops(CONTEXT_LINES);
        let first_hunk = hunks.iter().take(1).flatten();
        let changes: Vec<_> = first_hunk.flat_map(|edit| diff.iter_changes(edit)).collect();
        let skipped = if column > 2 * LEAD_CHARS { column - LEAD_CHARS } else { 0 };
        let mut lines = Vec::new();
        let mut has_more = hunks.len() > 1;
        for run in changes.chunk_by(|one, other| one.tag() == other.tag()) {
            for change in run.iter().take(RUN_LINES_MAX) {
                let text = change.value();
                lines.push(format!("{}{}", change.tag(), clipped(text, skipped)));
                if !text.ends_with('\n') {
                    lines.push("\\ no line break at the end".to_owned());
                }
            }
            has_more |= run.len() > RUN_LINES_MAX;
        }
        if has_more || lines.len() > SHOWN_LINES_MAX {
            lines.truncate(SHOWN_LINES_MAX);
            lines.push("\\ more lines differ".to_owned());
        }
        Self { place, lines }
    }
}

fn as_text(bytes: &[u8]) -> Option<&str> {
    if bytes.contains(&0) { None } else { str::from_utf8(bytes).ok() }
}

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<_> = text.split('\n').collect();
    lines.sort_unstable();
    lines
}

/// Returns a line without its first `skipped` characters, unless it is short. Invisible characters
/// are escaped, because they may be the whole difference.
fn clipped(line: &str, skipped: usize) -> String {
    let line = line.strip_suffix('\n').unwrap_or(line);
    let skipped = if line.chars().nth(skipped).is_some() { skipped } else { 0 };
    let mut shown = String::from(if skipped > 0 { "..." } else { "" });
    let mut characters = line.chars().skip(skipped).peekable();
    while let Some(character) = characters.next() {
        let escaped = match character {
            ' ' if characters.peek().is_none() => "\\x20".to_owned(),
            '\u{a0}' | '\u{200b}' | '\u{feff}' => character.escape_default().to_string(),
            _ => printable(character.encode_utf8(&mut [0; 4])),
        };
        let width = textwrap::core::display_width(&escaped);
        if textwrap::core::display_width(&shown) + width > LINE_CHARS_MAX {
            return shown + "...";
        }
        shown += &escaped;
    }
    shown
}

/// Returns the last lines of a log.
pub fn end_of_log(log: &[u8]) -> Vec<String> {
    let log = String::from_utf8_lossy(log);
    let lines: Vec<_> = log.lines().map(str::trim_end).filter(|line| !line.is_empty()).collect();
    let last = &lines[lines.len().saturating_sub(LOG_LINES_MAX)..];
    last.iter().map(|line| clipped(line, 0)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(old: impl AsRef<[u8]>, new: impl AsRef<[u8]>) -> String {
        let Excerpt { place, lines } = Excerpt::of(old.as_ref(), new.as_ref());
        format!("{place}|{}", lines.join("|"))
    }

    #[test]
    fn invisible_differences_are_shown() {
        assert_eq!(shown("a\n", "a\r\n"), r"at line 1, column 2|-a|+a\r");
        assert_eq!(shown("a\n", "a \n"), r"at line 1, column 2|-a|+a\x20");
        assert_eq!(shown("a\n", "\u{feff}a\n"), r"at line 1, column 1|-a|+\u{feff}a");
        assert_eq!(shown("a\n", "a"), r"at line 1, column 2|-a|+a|\ no line break at the end");
        assert_eq!(shown("é\n", "è\x1b\n"), r"at line 1, column 1|-é|+è\u{1b}");
        assert_eq!(shown("a\0b", "a\0"), "at byte offset 2|-62 (length 3)|+(length 2)");
        assert!(shown("a\nb\n", "b\na\n").contains("another order"));
    }

    #[test]
    fn a_late_difference_in_a_long_line_is_shown() {
        let text = |middle| format!("{}{1}{middle}{1}\n", "x\n".repeat(9_000), "y".repeat(5_000));
        let shown = shown(text("old"), text("new"));
        assert!(shown.starts_with("at line 9001, column 5001| x| x|-...y"), "{shown}");
        assert!(shown.contains("yoldy") && shown.contains("ynewy") && shown.len() < 230);
    }

    #[test]
    fn both_sides_of_a_long_difference_are_shown() {
        let shown = shown("a\n".repeat(900), "b\n".repeat(900));
        assert!(shown.ends_with(r"|-a|-a|-a|-a|+b|+b|+b|+b|\ more lines differ"), "{shown}");
    }
}
