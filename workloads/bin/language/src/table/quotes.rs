//! Stray quotation marks. Databases export text without quoting, and a CSV reader would join all
//! rows up to the next quotation mark into one field.

use csv::StringRecord;
use runtime::Failure;

/// Quotes each field that starts with a quotation mark but is no quoted field, so that the mark is
/// part of its text.
pub fn repair(text: &str, delimiter: u8) -> String {
    let ends = [char::from(delimiter), '\r', '\n'];
    let (mut repaired, mut rest, mut is_noted) = (String::with_capacity(text.len()), text, false);
    while !rest.is_empty() {
        let quoted = quoted_length(rest, ends);
        let length = quoted.or_else(|| rest.find(ends)).unwrap_or(rest.len());
        let (field, after) = rest.split_at(length);
        if quoted.is_none() && field.starts_with('"') {
            if !std::mem::replace(&mut is_noted, true) {
                let line = repaired.matches('\n').count() + 1;
                eprintln!(
                    "note: a quotation mark in line {line} of the table does not enclose a field; \
                     such marks were read as text"
                );
            }
            repaired += &format!("\"{}\"", field.replace('"', "\"\""));
        } else {
            repaired += field;
        }
        let (end, after) = after.split_at(after.len().min(1));
        repaired += end;
        rest = after;
    }
    repaired
}

/// Returns the length of the quoted field at the start of `text`, with any spaces after it.
fn quoted_length(text: &str, ends: [char; 3]) -> Option<usize> {
    let mut rest = text.strip_prefix('"')?;
    loop {
        (_, rest) = rest.split_once('"')?;
        let Some(after_escape) = rest.strip_prefix('"') else { break };
        rest = after_escape;
    }
    let rest = rest.trim_start_matches(' ');
    (rest.is_empty() || rest.starts_with(ends)).then_some(text.len() - rest.len())
}

/// Checks for a record whose lines could each be a row: two stray marks may have joined them. Prose
/// has commas and semicolons, so with those delimiters there is only a note.
pub fn check_joined(rows: &[StringRecord], delimiter: u8, width: usize) -> Result<(), Failure> {
    let delimiter = char::from(delimiter);
    let is_joined = |row: &&StringRecord| {
        let text = row.iter().collect::<Vec<_>>().join(&delimiter.to_string());
        let mut lines = text.split(['\r', '\n']).filter(|line| !line.is_empty());
        lines.clone().count() > 1 && lines.all(|line| line.split(delimiter).count() == width)
    };
    let Some(row) = rows.iter().filter(|_| width > 1).find(is_joined) else { return Ok(()) };
    let message = format!(
        "a quoted field in line {} of the table spans lines that look like rows; if they are, \
         quote that text, and double its quotation marks",
        row.position().map_or(0, csv::Position::line)
    );
    if !matches!(delimiter, ',' | ';') {
        return Err(Failure::Input(message + "; otherwise save the table with commas"));
    }
    eprintln!("note: {message}");
    Ok(())
}
