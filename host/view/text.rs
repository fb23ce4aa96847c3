//! Text as it was signed. Only bytes that a browser would hide or obey are shown as escapes.

use compute_proof::shown::is_hidden;
pub use compute_proof::shown::printable;
use maud::{Html, ToHtml as _, html};

/// Longest part of a file that is shown as text.
pub const TEXT_BYTES_MAX: usize = 256 << 10;

/// Text in an older encoding has at most one invalid byte in this many.
const BYTES_PER_INVALID: usize = 5;

/// Renders code, a log or any other text. `label` is for screen readers.
pub fn text(label: &str, bytes: &[u8]) -> Html {
    let size = bytes.len() as u64;
    let shown = head(bytes, size, TEXT_BYTES_MAX);
    html! { (cut_mark(shown, size)) (block(label, shown)) }
}

pub fn is_text(bytes: &[u8]) -> bool {
    let invalid = || bytes.utf8_chunks().map(|chunk| chunk.invalid().len()).sum::<usize>();
    !bytes.contains(&0) && invalid() <= bytes.len() / BYTES_PER_INVALID
}

/// Returns the first bytes of a file of `size` bytes, without half a character at a cut.
pub fn head(bytes: &[u8], size: u64, bytes_max: usize) -> &[u8] {
    let head = &bytes[..bytes.len().min(bytes_max)];
    let last = head.utf8_chunks().last().filter(|_| (head.len() as u64) < size);
    &head[..head.len() - last.map_or(0, |chunk| chunk.invalid().len())]
}

pub fn cut_mark(shown: &[u8], size: u64) -> Html {
    html! {
        @if (shown.len() as u64) < size {
            p .cut { "Truncated: the first " (shown.len()) " of " (size) " bytes are shown." }
        }
    }
}

pub fn block(label: &str, bytes: &[u8]) -> Html {
    html! {
        pre tabindex="0" role="group" aria-label=(label) {
            // HTML drops the first line break of this element.
            @if bytes.starts_with(b"\n") || bytes.starts_with(b"\r\n") { "\n" }
            (exact(bytes))
        }
    }
}

/// Renders each byte. Escapes are highlighted, which tells them from text that looks like one.
pub fn exact(bytes: &[u8]) -> Html {
    let mut html = String::new();
    for chunk in bytes.utf8_chunks() {
        let mut rest = chunk.valid();
        let is_escaped = |letter| !matches!(letter, '\t' | '\n') && is_hidden(letter);
        while let Some((at, letter)) = rest.match_indices(is_escaped).next() {
            push_text(&mut html, &rest[..at]);
            rest = &rest[at + letter.len()..];
            match letter {
                "\r" if rest.starts_with('\n') => {}
                // Interpreters end a comment at these, so the code after it gets its own line.
                "\r" | "\u{2028}" | "\u{2029}" => {
                    push_escape(&mut html, &printable(letter));
                    html.push('\n');
                }
                _ => push_escape(&mut html, &printable(letter)),
            }
        }
        push_text(&mut html, rest);
        if !chunk.invalid().is_empty() {
            push_escape(&mut html, &chunk.invalid().escape_ascii().to_string());
        }
    }
    Html::from_already_escaped(html)
}

fn push_text(html: &mut String, text: &str) {
    html.push_str(&text.to_html().into_string());
}

fn push_escape(html: &mut String, escape: &str) {
    match html.strip_suffix("</mark>") {
        Some(open) => html.truncate(open.len()),
        None => html.push_str("<mark>"),
    }
    push_text(html, escape);
    html.push_str("</mark>");
}
