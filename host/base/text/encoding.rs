//! Text files as people save them: with a byte order mark, in UTF-16, or with line ends of Windows.

use std::borrow::Cow;

use encoding_rs::UTF_8;

/// The reason why bytes cannot be read as text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    /// The first invalid byte is in this line, from 1 on.
    #[error(
        "line {0} is not valid UTF-8, so the file has another encoding, such as Windows-1252; save \
        it as UTF-8"
    )]
    CodePage(usize),
    #[error("the file begins as UTF-16, and is damaged; save it as UTF-8")]
    DamagedUtf16,
    #[error(
        "the file has zero bytes, so it is binary, UTF-32, or UTF-16 without a byte order mark; \
        save it as UTF-8"
    )]
    ZeroBytes,
}

/// Decodes UTF-8, or UTF-16 with a byte order mark. Line ends become `\n`.
pub fn decoded(bytes: &[u8]) -> Result<String, NotText> {
    let (text, encoding, is_malformed) = UTF_8.decode(bytes);
    if text.contains('\0') {
        return Err(NotText::ZeroBytes);
    }
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    if !is_malformed {
        return Ok(text);
    }
    let valid = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
    let line = valid.split('\n').count();
    Err(if encoding == UTF_8 { NotText::CodePage(line) } else { NotText::DamagedUtf16 })
}

/// Decodes the same encodings, and replaces malformed bytes by U+FFFD. Line ends stay.
pub fn decoded_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Returns the lines of `text` that are not empty, without the spaces around them, each with its
/// number from 1 on.
pub fn filled_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty())
}

/// Returns the [`filled_lines`] of a file with a checksum, which finds malformed bytes.
pub fn plain_lines(bytes: &[u8]) -> String {
    let text = decoded_lossy(bytes).replace('\r', "\n");
    filled_lines(&text).map(|(_, line)| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf_16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn text_is_read_in_each_encoding_that_it_shows() {
        let text = "name = \"é €\"\nnext = 1\n";
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        for bytes in [
            text.into(),
            text.replace('\n', "\r").into(),
            marked.clone().into(),
            utf_16(&marked, u16::to_le_bytes),
            utf_16(&marked, u16::to_be_bytes),
        ] {
            assert_eq!(decoded(&bytes).as_deref(), Ok(text), "{bytes:x?}");
        }
    }

    #[test]
    fn empty_lines_and_spaces_around_lines_do_not_count() {
        let text = "\n  a b \r\n\r\n\tc";
        assert_eq!(filled_lines(text).collect::<Vec<_>>(), [(2, "a b"), (4, "c")]);
        assert_eq!(plain_lines(text.as_bytes()), "a b\nc\n");
    }

    #[test]
    fn other_encodings_are_named() {
        for (bytes, error) in [
            (&b"a = 1\nb = '\xe9'\n"[..], NotText::CodePage(2)),
            (b"\xff\xfea", NotText::DamagedUtf16),
            (b"\xff\xfe\0\0a\0\0\0", NotText::ZeroBytes),
            (&utf_16("é = 1", u16::to_le_bytes), NotText::ZeroBytes),
            (&utf_16("a = 1", u16::to_be_bytes), NotText::ZeroBytes),
        ] {
            assert_eq!(decoded(bytes), Err(error));
        }
    }
}
