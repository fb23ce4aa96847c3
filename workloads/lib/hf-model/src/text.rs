//! Decodes text files: UTF-8, or UTF-16 with a byte order mark.

use runtime::Failure;

/// Decodes a model's input. Trims it and normalizes line breaks, as Python's libraries do.
pub fn decode(bytes: &[u8]) -> Result<String, Failure> {
    let text = match utf16_units(bytes) {
        Some(units) => String::from_utf16(&units).ok(),
        None => std::str::from_utf8(without_bom(bytes)).ok().map(str::to_string),
    };
    let text = text.filter(|text| !text.contains('\0'));
    match text.as_deref().map(str::trim) {
        None => Err(Failure::input("the input is not UTF-8 text; save it as UTF-8")),
        Some("") => Err(Failure::input("the text is empty; send at least one character")),
        Some(text) => Ok(text.replace("\r\n", "\n").replace('\r', "\n")),
    }
}

/// Decodes text, and replaces invalid sequences.
pub fn decode_lossy(bytes: &[u8]) -> String {
    match utf16_units(bytes) {
        Some(units) => String::from_utf16_lossy(&units),
        None => String::from_utf8_lossy(without_bom(bytes)).into(),
    }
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
