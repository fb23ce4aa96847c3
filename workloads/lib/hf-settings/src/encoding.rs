//! Text and JSON as editors and Python save them.

use std::borrow::Cow;

use serde_json::Value;

/// Decodes UTF-8, or UTF-16 with a byte order mark.
pub fn decode(bytes: &[u8]) -> Option<Cow<'_, str>> {
    match utf16_units(bytes) {
        Some(units) => String::from_utf16(&units).ok().map(Cow::Owned),
        None => std::str::from_utf8(without_bom(bytes)).ok().map(Cow::Borrowed),
    }
}

/// Decodes text, and replaces invalid sequences.
pub fn decode_lossy(bytes: &[u8]) -> String {
    match utf16_units(bytes) {
        Some(units) => String::from_utf16_lossy(&units),
        None => String::from_utf8_lossy(without_bom(bytes)).into(),
    }
}

/// Parses a file of settings. The error is the reason why it is invalid.
pub fn parse_json(bytes: &[u8]) -> Result<Value, String> {
    let text = decode(bytes).ok_or("it is neither UTF-8 nor UTF-16")?;
    serde_json::from_str(&text).or_else(|error| {
        serde_json::from_str(&without_python_floats(&text)).map_err(|_| error.to_string())
    })
}

/// Replaces `Infinity` and `NaN` outside strings. Python writes them, but JSON has neither.
fn without_python_floats(text: &str) -> String {
    let mut json = String::with_capacity(text.len());
    let mut is_string = false;
    for piece in text.split_inclusive('"') {
        if is_string {
            json += piece;
            let backslashes = piece.bytes().rev().skip(1).take_while(|byte| *byte == b'\\');
            is_string = backslashes.count() % 2 == 1;
        } else {
            json += &piece.replace("Infinity", "1e308").replace("NaN", "null");
            is_string = true;
        }
    }
    json
}

/// Returns the code units after a UTF-16 byte order mark. A last single byte is padded with zero.
fn utf16_units(bytes: &[u8]) -> Option<Vec<u16>> {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return None,
    };
    Some(bytes[2..].chunks(2).map(|pair| unit([pair[0], *pair.get(1).unwrap_or(&0)])).collect())
}

fn without_bom(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes)
}
