//! Text files as people save them: with a byte order mark, in UTF-16, or with line ends of Windows.

/// The reason why bytes cannot be read as text.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotText {
    #[error("the file is text in {0}, and damaged or not supported; save it as UTF-8")]
    Encoding(&'static str),
    /// The first invalid byte is in this line, from 1 on.
    #[error(
        "line {0} is not valid UTF-8, so the file has another encoding, such as Windows-1252; save \
        it as UTF-8"
    )]
    CodePage(usize),
    #[error("the file has zero bytes, and is no text; text in UTF-8 is expected")]
    Binary,
}

/// Decodes UTF-8 and UTF-16, with or without a byte order mark. Line ends become `\n`.
pub fn decoded(bytes: &[u8]) -> Result<String, NotText> {
    let text = match bytes {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => return Err(NotText::Encoding("UTF-32")),
        [0xff, 0xfe, rest @ ..] => utf_16(rest, u16::from_le_bytes)?,
        [0xfe, 0xff, rest @ ..] => utf_16(rest, u16::from_be_bytes)?,
        // No text in UTF-8 has a zero byte.
        [1..=u8::MAX, 0, ..] => utf_16(bytes, u16::from_le_bytes)?,
        [0, 1..=u8::MAX, ..] => utf_16(bytes, u16::from_be_bytes)?,
        _ => {
            let rest = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
            let text = std::str::from_utf8(rest).map_err(|error| {
                let before = &rest[..error.valid_up_to()];
                NotText::CodePage(before.iter().filter(|byte| **byte == b'\n').count() + 1)
            });
            text?.to_owned()
        }
    };
    match text.contains('\0') {
        true => Err(NotText::Binary),
        false => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}

/// Decodes text as [`decoded`] does, and all other as Windows-1252, of which only the sign of the
/// euro is told from control characters. For a reader to whom no other such character matters.
pub fn decoded_of_windows(bytes: &[u8]) -> Result<String, NotText> {
    match decoded(bytes) {
        Err(NotText::CodePage(_)) if !bytes.contains(&0) => {
            let character = |byte: &u8| if *byte == 0x80 { '€' } else { char::from(*byte) };
            decoded(bytes.iter().map(character).collect::<String>().as_bytes())
        }
        decoded => decoded,
    }
}

/// Returns text as plain UTF-8, and other bytes as they are.
pub fn plain(bytes: Vec<u8>) -> Vec<u8> {
    decoded(&bytes).map_or(bytes, String::into_bytes)
}

/// Returns the lines of `text` that are not empty, without the spaces around them, each with its
/// number from 1 on.
pub fn filled_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1..).zip(text.lines().map(str::trim)).filter(|(_, line)| !line.is_empty())
}

/// Returns text as plain UTF-8, with only its non-empty lines, and other bytes as they are.
pub fn plain_lines(bytes: Vec<u8>) -> Vec<u8> {
    let lines = |text: String| filled_lines(&text).map(|(_, line)| format!("{line}\n")).collect();
    decoded(&bytes).map(lines).map_or(bytes, String::into_bytes)
}

fn utf_16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, NotText> {
    let (pairs, rest) = bytes.as_chunks::<2>();
    let text = char::decode_utf16(pairs.iter().map(|pair| unit(*pair))).collect();
    let text: Result<String, _> = text;
    text.ok().filter(|_| rest.is_empty()).ok_or(NotText::Encoding("UTF-16"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_in_each_encoding_that_it_shows() {
        let text = "name = \"é €\"\nnext = 1\n";
        let windows = text.replace('\n', "\r\n");
        let units = |text: &str, to_bytes: fn(u16) -> [u8; 2]| {
            text.encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>()
        };
        let marked = format!("\u{feff}{windows}");
        for bytes in [
            text.as_bytes().to_vec(),
            windows.clone().into_bytes(),
            text.replace('\n', "\r").into_bytes(),
            marked.clone().into_bytes(),
            units(&marked, u16::to_le_bytes),
            units(&marked, u16::to_be_bytes),
            units(text, u16::to_le_bytes),
            units(text, u16::to_be_bytes),
        ] {
            assert_eq!(decoded(&bytes).as_deref(), Ok(text), "{bytes:x?}");
            assert_eq!(plain(bytes), text.as_bytes());
        }
        assert_eq!(decoded(b""), Ok(String::new()));
    }

    #[test]
    fn empty_lines_and_spaces_around_lines_do_not_count() {
        let text = "\n  a b \r\n\r\n\tc";
        assert_eq!(filled_lines(text).collect::<Vec<_>>(), [(2, "a b"), (4, "c")]);
        assert_eq!(plain_lines(text.into()), b"a b\nc\n");
        assert_eq!(plain_lines(b"\xff \n".to_vec()), b"\xff \n");
    }

    #[test]
    fn other_encodings_are_named() {
        let utf_32: Vec<u8> =
            "\u{feff}a".chars().flat_map(|c| u32::from(c).to_le_bytes()).collect();
        for (bytes, error) in [
            (&b"a = 1\nb = '\xe9'\n"[..], NotText::CodePage(2)),
            (b"\xff\xfea", NotText::Encoding("UTF-16")),
            (b"\xff\xfe\x00\xd8", NotText::Encoding("UTF-16")),
            (&utf_32, NotText::Encoding("UTF-32")),
            (b"SLCPROOF\x02\x00", NotText::Binary),
        ] {
            assert_eq!(decoded(bytes), Err(error.clone()));
            let windows = decoded_of_windows(bytes);
            match error {
                NotText::CodePage(_) => assert_eq!(windows.as_deref(), Ok("a = 1\nb = 'é'\n")),
                error => assert_eq!(windows, Err(error)),
            }
            assert_eq!(plain(bytes.to_vec()), bytes);
        }
    }
}
