//! Streams generated text to the terminal.

use std::io::IsTerminal as _;

use crate::streamed_text::StreamedText;
use crate::transformers::ModelKind;
use compute_base::text::printable;

#[derive(Default)]
pub struct TerminalStream {
    text: StreamedText,
    shown: String,
}

impl TerminalStream {
    /// Returns `None` unless standard output is a terminal: programs get only proven output.
    pub fn of(kind: Option<ModelKind>) -> Option<Self> {
        let writes = matches!(kind, Some(ModelKind::Generator | ModelKind::Transcriber));
        (writes && std::io::stdout().is_terminal()).then(Self::default)
    }

    /// Returns the text in the next chunk of the output, escaped for a terminal.
    pub fn add(&mut self, chunk: &[u8]) -> String {
        let text = self.text.add(chunk).text;
        self.shown += &text;
        for_terminal(&text)
    }

    /// Returns whether a line has begun, which a message must not interrupt.
    pub fn has_begun(&self) -> bool {
        !self.shown.is_empty()
    }

    /// Returns the rest of the text once the proof exists, with a line break.
    pub fn rest(&self, text: &str) -> String {
        let rest = text.strip_prefix(&*self.shown);
        // The final text has no trailing space.
        let rest = rest.or_else(|| text.strip_prefix(self.shown.trim_end()));
        rest.map_or_else(|| format!("\n{}\n", for_terminal(text)), |rest| for_terminal(rest) + "\n")
    }
}

/// Escapes all that could control a terminal, but keeps lines and tabs.
fn for_terminal(text: &str) -> String {
    let parts = text.split_inclusive(['\n', '\t']);
    parts
        .map(|part| match part.strip_suffix(['\n', '\t']) {
            Some(line) => printable(line) + &part[line.len()..],
            None => printable(part),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streamed_text_is_shown_once() {
        let mut stream = TerminalStream::default();
        let parts =
            [&br#"{"reasoning_content":"Hm.","text":"One\ntw"#[..], br"o\u001b[2J", b" three"];
        let shown: String = parts.map(|part| stream.add(part)).concat();
        assert_eq!(shown, "One\ntwo\\u{1b}[2J three");
        assert_eq!(stream.rest("One\ntwo\u{1b}[2J three four"), " four\n");
        assert_eq!(stream.rest("Other"), "\nOther\n");
        assert_eq!(TerminalStream::default().rest("All"), "All\n");
    }
}
