//! Words of an answer, shown in the terminal while the model still writes them.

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
    /// Returns `None` if nobody reads along: programs get an answer with its proof, or none.
    pub fn of(kind: Option<ModelKind>) -> Option<Self> {
        let writes = matches!(kind, Some(ModelKind::Generator | ModelKind::Transcriber));
        (writes && std::io::stdout().is_terminal()).then(Self::default)
    }

    /// Returns the words in the next part of the answer, for a terminal.
    pub fn add(&mut self, answer: &[u8]) -> String {
        let text = self.text.add(answer);
        self.shown += &text;
        for_terminal(&text)
    }

    /// Returns whether a line has begun, in which a message has no place.
    pub fn has_begun(&self) -> bool {
        !self.shown.is_empty()
    }

    /// Returns what is left of the words once the proof is there, with the end of the line.
    pub fn rest(&self, words: &str) -> String {
        let rest = words.strip_prefix(&*self.shown);
        // The end of the words has no space.
        let rest = rest.or_else(|| words.strip_prefix(self.shown.trim_end()));
        rest.map_or_else(
            || format!("\n{}\n", for_terminal(words)),
            |rest| for_terminal(rest) + "\n",
        )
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
    fn each_word_is_shown_once() {
        let mut words = TerminalStream::default();
        let parts = [&br#"{"text":"One\ntw"#[..], br"o\u001b[2J", b" three"];
        let shown: String = parts.map(|part| words.add(part)).concat();
        assert_eq!(shown, "One\ntwo\\u{1b}[2J three");
        assert_eq!(words.rest("One\ntwo\u{1b}[2J three four"), " four\n");
        assert_eq!(words.rest("Other"), "\nOther\n");
        assert_eq!(TerminalStream::default().rest("All"), "All\n");
    }
}
