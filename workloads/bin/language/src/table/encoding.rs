//! Detection and decoding of character encodings.

use std::borrow::Cow;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};
use runtime::Failure;

/// The UTF-8 byte order mark.
pub const BOM: &[u8] = b"\xef\xbb\xbf";

/// Bytes that are probed for UTF-16 without a BOM, in which every other byte of Latin text is zero.
const PROBED_BYTES: usize = 1024;

/// Decodes text, with the encoding `name` or a detected one. Also returns whether the UTF-8 output
/// needs a BOM for spreadsheets.
pub fn decode(bytes: &[u8], name: Option<&str>) -> Result<(String, bool), Failure> {
    let named = name.map(|name| {
        Encoding::for_label(name.as_bytes()).ok_or_else(|| {
            Failure::Usage(format!(
                "unknown encoding `{name}`; use a WHATWG label such as `windows-1252`"
            ))
        })
    });
    let from_bom = Encoding::for_bom(bytes).map(|(encoding, _)| encoding);
    let encoding = match (named.transpose()?, from_bom) {
        (Some(encoding), _) | (None, Some(encoding)) => encoding,
        (None, None) => detect(bytes),
    };
    let (text, encoding, has_errors) = encoding.decode(bytes);
    if text.contains('\0') || has_errors && name.is_some() {
        return Err(Failure::Input(format!(
            "the input is not {} text; save it as UTF-8, or give its encoding, for example \
             encoding=windows-1252",
            encoding.name()
        )));
    }
    if encoding != UTF_8 && from_bom.is_none() && name.is_none() {
        let (code, example) = (encoding.name(), example(&text));
        eprintln!(
            "note: the text was read as {code}, as in {example:?}; if that is wrong, name another \
             encoding, such as encoding=windows-1250"
        );
    }
    Ok((text.into_owned(), encoding != UTF_8 || bytes.starts_with(BOM)))
}

fn detect(bytes: &[u8]) -> &'static Encoding {
    if std::str::from_utf8(bytes).is_ok() && !bytes.contains(&0) {
        return UTF_8;
    }
    let probed = &bytes[..bytes.len().min(PROBED_BYTES)];
    let zeros =
        |first: usize| probed.iter().skip(first).step_by(2).filter(|one| **one == 0).count();
    match (zeros(0), zeros(1)) {
        (0, zeros) if zeros > probed.len() / 4 => return UTF_16LE,
        (zeros, 0) if zeros > probed.len() / 4 => return UTF_16BE,
        _ => {}
    }
    let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
    detector.feed(bytes, true);
    detector.guess(None, Utf8Detection::Allow)
}

/// Returns the first non-ASCII word, which shows whether the encoding is right.
fn example(text: &str) -> Cow<'_, str> {
    let mut words = text.split(|next: char| !next.is_alphanumeric());
    words.find(|word| !word.is_ascii()).map_or("".into(), |word| word.chars().take(30).collect())
}
