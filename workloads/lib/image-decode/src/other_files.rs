//! Files that are often sent in place of a picture.

use crate::unreadable::Unreadable;

const FORMS: &str = "jpg, png, webp, heic, gif, bmp, qoi and tiff can be read";

/// First bytes, their offset, a name and a remedy.
const OTHER_FILES: &[(usize, &[u8], &str, &str)] = &[
    (0, b"%PDF", "a PDF", "make a picture of a page first"),
    (0, b"<svg", "an SVG drawing", "render it first"),
    (0, b"<?xml", "a text in XML", "if it is an SVG drawing, render it first"),
    (0, b"<!", "a web page", "download the picture itself"),
    (0, b"<html", "a web page", "download the picture itself"),
    (0, b"PK\x03\x04", "a ZIP archive", "unpack it first"),
    (0, b"\x1f\x8b", "compressed by gzip", "unpack it first"),
    (0, b"8BPS", "a Photoshop file", "export it as PNG or TIFF"),
    (0, b"\xff\x0a", "a JPEG XL picture", "convert it to PNG first"),
    (4, b"JXL ", "a JPEG XL picture", "convert it to PNG first"),
    (4, b"ftypavi", "an AVIF picture", "AVIF can only be written; send PNG or JPEG"),
    (4, b"ftyp", "a video", "save one of its frames first"),
    (0, b"data:", "a data URL that is damaged or holds no picture", "send the picture itself"),
];

/// Says what a file is that is no picture of a known form.
pub fn explained(input: &[u8]) -> Unreadable {
    if input.is_empty() {
        return Unreadable(format!("the slice is empty, not a picture; {FORMS}"));
    }
    let starts = |offset, bytes| input.get(offset..).is_some_and(|rest| rest.starts_with(bytes));
    let other = OTHER_FILES.iter().find(|(offset, bytes, ..)| starts(*offset, bytes));
    Unreadable(match other {
        Some((_, _, name, remedy)) => {
            format!("this is {name}, not a picture that can be read; {remedy}")
        }
        None => format!("this is no picture of a known form; {FORMS}"),
    })
}
