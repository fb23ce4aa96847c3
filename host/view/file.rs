//! Files, each shown by its content: an image, audio, a video, a table or text.

pub use compute_layout::media_type;
use maud::{Html, html};

use crate::table::table;
use crate::text::{TEXT_BYTES_MAX, block, cut_mark, head, is_text, printable};

/// Most outputs whose content is shown, the text that they share, and most that are only named.
const SHOWN_MAX: usize = 50;
const ALL_TEXT_BYTES_MAX: usize = 4 * TEXT_BYTES_MAX;
const LISTED_MAX: usize = 1_000;

/// Most files on a card, and the longest text of each.
const BRIEF_FILES_MAX: usize = 4;
const BRIEF_BYTES_MAX: usize = 2 << 10;

/// Bytes that tell text from other data.
const SNIFFED_BYTES: usize = 4 << 10;

/// An input, a script or an output.
#[derive(Clone)]
pub struct ShownFile<'a> {
    /// Empty for an output without a name.
    pub name: &'a str,
    /// The whole file, or its first [`TEXT_BYTES_MAX`] bytes.
    pub bytes: &'a [u8],
    pub size: u64,
    /// The URL of the whole file. Without one, it can be neither played nor saved.
    pub address: Option<String>,
}

impl<'a> ShownFile<'a> {
    pub const fn whole(name: &'a str, bytes: &'a [u8], address: Option<String>) -> Self {
        Self { name, bytes, size: bytes.len() as u64, address }
    }

    /// Returns `image`, `audio`, `video`, `text` or `file`.
    pub fn kind(&self) -> &'static str {
        let head = head(self.bytes, self.size, SNIFFED_BYTES);
        // A text can begin with `GIF8` or `ID3`.
        let is_plain = !head.contains(&0) && str::from_utf8(head).is_ok();
        match media_type(head).and_then(|media| media.split_once('/')) {
            Some((kind, _)) if !is_plain => kind,
            _ if is_text(head) => "text",
            _ => "file",
        }
    }

    /// Renders the file under a heading. `role` is `Input`, `Script` or `Output`.
    pub(crate) fn panel(&self, role: &str, body: &Html) -> Html {
        let noun = role.to_ascii_lowercase();
        html! {
            div .panel.file.(noun) {
                h2 { (role) @if !self.name.is_empty() { ": " (printable(self.name)) } }
                (body)
                p .note { (self.link(&format!("Save the {noun}"))) }
            }
        }
    }

    pub(crate) fn preview(&self, bytes_max: usize) -> Html {
        let label = self.label();
        html! {
            @match (self.kind(), &self.address) {
                _ if self.size == 0 => p .none { "It is empty." },
                ("image", Some(source)) => { img src=(source) alt={ (label) ", an image" }; }
                ("video", Some(source)) => {
                    video controls preload="metadata" src=(source) aria-label=(label) {}
                }
                ("audio", Some(source)) => {
                    audio controls preload="metadata" src=(source) aria-label=(label) {}
                }
                ("text", _) => (self.table_or_text(bytes_max)),
                _ => p .none { "Binary data, without a preview." },
            }
        }
    }

    pub(crate) fn text(&self, bytes_max: usize) -> Html {
        let shown = head(self.bytes, self.size, bytes_max);
        html! { (cut_mark(shown, self.size)) (block(&self.label(), shown)) }
    }

    fn table_or_text(&self, bytes_max: usize) -> Html {
        let shown = head(self.bytes, self.size, bytes_max);
        let text = self.text(bytes_max);
        match table(self.name, shown, shown.len() as u64 == self.size) {
            Some(table) => html! { (table) details { summary { "Exact text" } (text) } },
            None => text,
        }
    }

    fn label(&self) -> String {
        printable(if self.name.is_empty() { "Output" } else { self.name })
    }

    pub(crate) fn link(&self, label: &str) -> Html {
        let saved = self.name.rsplit('/').next().filter(|name| !name.is_empty());
        html! {
            @if let Some(address) = &self.address {
                a href=(address) download=(printable(saved.unwrap_or("output"))) { (label) } " "
            }
            "(" (self.size) @if self.size == 1 { " byte)" } @else { " bytes)" }
        }
    }
}

/// Renders a file without a heading.
pub fn content(file: &ShownFile<'_>) -> Html {
    html! { (file.preview(TEXT_BYTES_MAX)) p .note { (file.link("Save")) } }
}

/// Renders the outputs of a job. Of very many, the later ones are only named, and then counted.
pub fn outputs(files: &[ShownFile<'_>]) -> Html {
    let (shown, rest) = files.split_at(files.len().min(SHOWN_MAX));
    let bytes_max = TEXT_BYTES_MAX.min(ALL_TEXT_BYTES_MAX / shown.len().max(1));
    html! {
        @for file in shown { (file.panel("Output", &file.preview(bytes_max))) }
        @if !rest.is_empty() {
            div .panel.file {
                h2 { "More outputs" }
                ul {
                    @for file in rest.iter().take(LISTED_MAX) {
                        li { (file.label()) " " (file.link("Save")) }
                    }
                }
                (omission_mark(files, SHOWN_MAX + LISTED_MAX))
            }
        }
    }
}

/// Renders the beginning of the outputs, for a card.
pub fn brief(files: &[ShownFile<'_>]) -> Html {
    html! {
        @for file in files.iter().take(BRIEF_FILES_MAX) {
            @if !file.name.is_empty() { p .note { (file.label()) " " (file.link("Save")) } }
            (file.preview(BRIEF_BYTES_MAX))
        }
        (omission_mark(files, BRIEF_FILES_MAX))
    }
}

fn omission_mark(files: &[ShownFile<'_>], shown: usize) -> Html {
    html! {
        @if files.len() > shown {
            p .cut { "Truncated: the first " (shown) " of " (files.len()) " files are shown." }
        }
    }
}
