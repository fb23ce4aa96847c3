//! Output of a guest in the web UI, shown by its type: an image, audio, video, JSON or text. It
//! never becomes a part of the document: text is escaped, and media get a media type.

use axum::http::HeaderMap;
use axum::http::header::{CONTENT_DISPOSITION, HeaderValue};
use axum::response::Response;
use maud::{Markup, html};
use serde_json::{Map, Value};

use super::runs::address;
use crate::base::text::printable;
use crate::digest::Digest;
use crate::routes::slices::media::media_type;
use compute_interface::figures::bytes;
use compute_interface::negotiate::BYTES;
use compute_interface::problem::HttpProblem;
use compute_interface::response::{ContentLocation, ImmutableContent};

/// Longest output that is shown as text.
const TEXT_BYTES_MAX: u64 = 256 << 10;

/// Largest table that JSON becomes.
const ROWS_MAX: usize = 500;
const COLUMNS_MAX: usize = 20;

/// Bytes by which media are recognised.
const HEAD_BYTES: usize = 16;

/// Renders the output of the run `id`.
pub fn show(id: &str, length: u64, found: Result<ContentLocation, HttpProblem>) -> Markup {
    let source = address("../runs/", id) + "/output";
    let content = match found {
        _ if length == 0 => return html! { p .none { "The output is empty." } },
        Err(problem) => return html! { p .none { (problem.detail()) "." } },
        Ok(content) => content,
    };
    let head = content.first(HEAD_BYTES).unwrap_or_default();
    let media = media_type(&head);
    let text = (media.is_none() && length <= TEXT_BYTES_MAX)
        .then(|| content.first(TEXT_BYTES_MAX as usize).ok())
        .flatten()
        .and_then(|bytes| String::from_utf8(bytes).ok())
        .filter(|text| !text.contains('\0'));
    html! {
        @match (media, &text) {
            (Some(media), _) if media.starts_with("image/") => {
                p .images { img src=(source) alt="The output, an image"; }
            }
            (Some(media), _) if media.starts_with("video/") => {
                p .images { video controls preload="metadata" src=(source) {} }
            }
            (Some(_), _) => p { audio controls preload="metadata" src=(source) {} }
            (None, Some(text)) => (self::text(text)),
            (None, None) => p .none { "These bytes are neither text, nor an image, nor audio." }
        }
        p { a href=(source) download { "Download the output" } " (" (bytes(length)) ")" }
    }
}

fn text(text: &str) -> Markup {
    let json: Option<Value> = serde_json::from_str(text).ok();
    if let Some(table) = json.as_ref().and_then(table) {
        return table;
    }
    let structured = json.filter(|json| json.is_object() || json.is_array());
    let indented = structured.and_then(|json| serde_json::to_string_pretty(&json).ok());
    let shown = indented.as_deref().unwrap_or(text);
    let shown = shown.lines().map(printable).collect::<Vec<_>>().join("\n");
    html! { pre tabindex="0" role="group" aria-label="Output" { (shown) } }
}

/// Renders a list of records, or one record, as a table. Returns `None` for all else.
fn table(json: &Value) -> Option<Markup> {
    let records: Vec<&Map<String, Value>> = match json {
        Value::Array(items) => items.iter().map(Value::as_object).collect::<Option<_>>()?,
        Value::Object(record) => vec![record],
        _ => return None,
    };
    let mut columns: Vec<&String> = Vec::new();
    for name in records.iter().flat_map(|record| record.keys()) {
        if !columns.contains(&name) {
            columns.push(name);
        }
        if columns.len() > COLUMNS_MAX {
            return None;
        }
    }
    let is_flat = |value: &Value| !value.is_object() && !value.is_array();
    let is_table = !columns.is_empty()
        && records.len() <= ROWS_MAX
        && records.iter().all(|record| record.values().all(is_flat));
    is_table.then(|| {
        html! {
            div .scrolls tabindex="0" role="group" aria-label="Output" {
                table {
                    caption { "JSON" }
                    thead { tr { @for name in &columns { th scope="col" { (printable(name)) } } } }
                    tbody {
                        @for record in &records {
                            tr { @for name in &columns { td { (cell(record.get(*name))) } } }
                        }
                    }
                }
            }
        }
    })
}

fn cell(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => printable(text),
        Some(value) => value.to_string(),
    }
}

/// Returns the output as a file: media with their type, and all else as bytes to save.
pub fn respond(
    digest: Digest,
    content: ContentLocation,
    headers: &HeaderMap,
) -> Result<Response, HttpProblem> {
    let head = content.first(HEAD_BYTES).map_err(|error| HttpProblem::of_host("store", &error))?;
    let media = media_type(&head);
    let content = ImmutableContent { media_type: media.unwrap_or(BYTES), digest, bytes: content };
    let mut response = content.respond(headers)?;
    if media.is_none() {
        let saved = HeaderValue::from_static("attachment; filename=\"output\"");
        response.headers_mut().insert(CONTENT_DISPOSITION, saved);
    }
    Ok(response)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn records_are_a_table_and_all_else_is_text() {
        let shown = |value: Value| text(&value.to_string()).into_string();
        let records = shown(json!([{"name": "<b>", "count": 3}, {"name": "x", "more": null}]));
        assert!(records.contains("<td>&lt;b&gt;</td><td>3</td><td></td>"), "{records}");
        for other in [json!([1, 2]), json!([{"a": [1]}]), json!("text"), json!([])] {
            assert!(shown(other.clone()).contains("<pre"), "{other}");
        }
        assert!(text("<script>alert(1)</script>").into_string().contains("&lt;script&gt;"));
    }
}
