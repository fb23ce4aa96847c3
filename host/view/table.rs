//! CSV and TSV as a table. Values stay text, so that no digit changes.

use csv::{ByteRecord, ReaderBuilder};
use maud::{Html, html};

use crate::text::exact;

const ROWS_MAX: usize = 200;
const COLUMNS_MAX: usize = 50;

/// Renders a table, if the text has a header and rows of equal length. Standard output has no
/// telling name, so its content decides.
pub fn table(name: &str, text: &[u8], is_whole: bool) -> Option<Html> {
    let extension = std::path::Path::new(name).extension().unwrap_or_default();
    let (delimiters, is_guessed): (&[u8], _) = match extension.to_ascii_lowercase().to_str()? {
        "tsv" => (b"\t", false),
        "csv" => (b"\t;,", false),
        "" | "output" => (b"\t,", true),
        _ => return None,
    };
    let records = delimiters.iter().find_map(|delimiter| records(text, *delimiter, is_whole))?;
    let (header, rows) = records.split_first()?;
    let is_prose_or_json = |title: &[u8]| matches!(title, [b' ' | b'{' | b'[' | b'(', ..]);
    if rows.is_empty() || is_guessed && header.iter().any(is_prose_or_json) {
        return None;
    }
    let shown = &rows[..rows.len().min(ROWS_MAX)];
    Some(html! {
        @if !is_whole || shown.len() < rows.len() {
            p .cut { "Truncated: the first " (shown.len()) " rows are shown." }
        }
        div .scrolls.values tabindex="0" role="group" aria-label="Table" {
            table {
                thead { tr { @for title in header {
                    @if title.is_empty() { td {} } @else { th scope="col" { (exact(title)) } }
                } } }
                tbody { @for row in shown { tr { @for value in row { td { (exact(value)) } } } } }
            }
        }
    })
}

/// Returns the header, the rows to show, and one more if there is one.
fn records(text: &[u8], delimiter: u8, is_whole: bool) -> Option<Vec<ByteRecord>> {
    let reader = ReaderBuilder::new()
        .delimiter(delimiter)
        .quoting(delimiter != b'\t')
        .has_headers(false)
        .flexible(true)
        .from_reader(text);
    let records: Result<Vec<_>, _> = reader.into_byte_records().take(ROWS_MAX + 2).collect();
    let mut records = records.ok()?;
    if !is_whole {
        // The cut may be within a number.
        records.pop();
    }
    let columns = records.first()?.len();
    let is_even = records.iter().all(|record| record.len() == columns);
    (is_even && (2..=COLUMNS_MAX).contains(&columns)).then_some(records)
}
