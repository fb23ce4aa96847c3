//! Texts in the encodings in which people save them.

use std::borrow::Cow;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

use crate::failure::Failure;

/// First bytes by which spreadsheets know UTF-8.
pub const MARK: &[u8] = b"\xef\xbb\xbf";

/// Bytes by which UTF-16 without a mark is known: every other one of Latin letters is zero.
const PROBED: usize = 1024;

/// Returns the text, and whether a spreadsheet needs a mark to read it as UTF-8. `name` is that of
/// the encoding, if the user knows it.
pub fn decode(bytes: &[u8], name: Option<&str>) -> Result<(String, bool), Failure> {
    let named = name.map(|name| {
        Encoding::for_label(name.as_bytes()).ok_or_else(|| {
            Failure::Request(format!(
                "the encoding `{name}` is unknown; it is one of the Web, such as `windows-1252`"
            ))
        })
    });
    let marked = Encoding::for_bom(bytes).map(|(encoding, _)| encoding);
    let encoding = match (named.transpose()?, marked) {
        (Some(encoding), _) | (None, Some(encoding)) => encoding,
        (None, None) => found(bytes),
    };
    let (text, encoding, has_faults) = encoding.decode(bytes);
    if text.contains('\0') || has_faults && name.is_some() {
        return Err(Failure::Slice(format!(
            "the slice is no text in {}; save it as UTF-8, or name its encoding, such as \
             encoding=windows-1252",
            encoding.name()
        )));
    }
    if encoding != UTF_8 && marked.is_none() && name.is_none() {
        let (code, example) = (encoding.name(), example(&text));
        eprintln!(
            "note: the text was read as {code}, as in {example:?}; if that is wrong, name another \
             encoding, such as encoding=windows-1250"
        );
    }
    Ok((text.into_owned(), encoding != UTF_8 || bytes.starts_with(MARK)))
}

fn found(bytes: &[u8]) -> &'static Encoding {
    if std::str::from_utf8(bytes).is_ok() && !bytes.contains(&0) {
        return UTF_8;
    }
    let probed = &bytes[..bytes.len().min(PROBED)];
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

/// Returns the first word that another encoding would change.
fn example(text: &str) -> Cow<'_, str> {
    let mut words = text.split(|next: char| !next.is_alphanumeric());
    words.find(|word| !word.is_ascii()).map_or("".into(), |word| word.chars().take(30).collect())
}
