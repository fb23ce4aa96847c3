//! Images that are sent as text: a data URL, as from `canvas.toDataURL()`, or plain base64.

use data_encoding::{BASE64_NOPAD, Encoding};

/// Characters that are decoded to detect an image in plain base64.
const SAMPLE_CHARS: usize = 64;

/// Decodes an image that was sent as text. Returns any other input unchanged.
pub fn decode_text(input: Vec<u8>) -> Vec<u8> {
    decoded(&input).unwrap_or(input)
}

fn decoded(input: &[u8]) -> Option<Vec<u8>> {
    // PowerShell writes UTF-16.
    let narrow: Option<Vec<u8>> =
        input.strip_prefix(b"\xff\xfe").map(|text| text.iter().step_by(2).copied().collect());
    let text = trimmed(narrow.as_deref().unwrap_or(input));
    if text.get(..5).is_some_and(|scheme| scheme.eq_ignore_ascii_case(b"data:")) {
        let comma = text.iter().position(|byte| *byte == b',')?;
        let (head, body) =
            (text[..comma].to_ascii_lowercase(), percent_decoded(&text[comma + 1..]));
        return if head.ends_with(b";base64") {
            base64()?.decode(unpadded(&body)).ok()
        } else {
            Some(body)
        };
    }
    // Short texts and all other files end here.
    let sample: Vec<u8> = text
        .iter()
        .filter(|byte| !byte.is_ascii_whitespace())
        .take(SAMPLE_CHARS)
        .copied()
        .collect();
    let start = base64()?.decode(unpadded(&sample)).ok()?;
    let is_image = start.starts_with(crate::jpeg::MAGIC)
        || crate::ifd::Container::open(&start).is_some()
        || crate::heic::is_heic(&start)
        || image::guess_format(&start).is_ok_and(|format| format.reading_enabled());
    if !is_image {
        return None;
    }
    base64()?.decode(unpadded(text)).ok()
}

/// Removes a byte order mark, and surrounding whitespace and quotes.
fn trimmed(input: &[u8]) -> &[u8] {
    let is_padding = |byte: &u8| byte.is_ascii_whitespace() || matches!(byte, b'"' | b'\'');
    let text = input.strip_prefix("\u{feff}".as_bytes()).unwrap_or(input);
    let start = text.iter().position(|byte| !is_padding(byte)).unwrap_or(text.len());
    let end = text.iter().rposition(|byte| !is_padding(byte)).map_or(start, |at| at + 1);
    &text[start..end]
}

fn unpadded(text: &[u8]) -> &[u8] {
    let end = text.iter().rposition(|byte| *byte != b'=' && !byte.is_ascii_whitespace());
    &text[..end.map_or(0, |at| at + 1)]
}

/// Accepts both alphabets of RFC 4648, and line breaks.
fn base64() -> Option<Encoding> {
    let mut specification = BASE64_NOPAD.specification();
    specification.check_trailing_bits = false;
    specification.ignore.push_str(" \t\r\n");
    specification.translate.from.push_str("-_");
    specification.translate.to.push_str("+/");
    specification.encoding().ok()
}

/// Decodes percent-encoding.
fn percent_decoded(text: &[u8]) -> Vec<u8> {
    let digit = |at: usize| text.get(at).and_then(|digit| (*digit as char).to_digit(16));
    let mut plain = Vec::with_capacity(text.len());
    let mut at = 0;
    while at < text.len() {
        match (text[at], digit(at + 1).zip(digit(at + 2))) {
            (b'%', Some((high, low))) => {
                plain.push((high * 16 + low) as u8);
                at += 3;
            }
            (byte, _) => {
                plain.push(byte);
                at += 1;
            }
        }
    }
    plain
}
