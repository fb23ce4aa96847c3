//! Error messages for files that are often sent instead of an image.

use runtime::Failure;

const FORMATS: &str = "the supported formats are jpg, png, webp, heic, gif, bmp, qoi and tiff";

/// Offset, magic bytes, description and remedy.
const OTHER_FILES: &[(usize, &[u8], &str, &str)] = &[
    (0, b"%PDF", "a PDF", "render a page first"),
    (0, b"<svg", "an SVG drawing", "render it first"),
    (0, b"<?xml", "an XML file", "if it is an SVG drawing, render it first"),
    (0, b"<!", "a web page", "download the image itself"),
    (0, b"<html", "a web page", "download the image itself"),
    (0, b"PK\x03\x04", "a ZIP archive", "unpack it first"),
    (0, b"\x1f\x8b", "a gzip file", "unpack it first"),
    (0, b"8BPS", "a Photoshop file", "export it as PNG or TIFF"),
    (0, b"\xff\x0a", "a JPEG XL image", "convert it to PNG first"),
    (4, b"JXL ", "a JPEG XL image", "convert it to PNG first"),
    (4, b"ftypavi", "an AVIF image", "AVIF can only be written; send PNG or JPEG"),
    (4, b"ftyp", "a video", "save one of its frames first"),
    (0, b"data:", "an invalid data URL", "send the image itself"),
];

/// Identifies a file that is not in a supported image format.
pub fn failure(input: &[u8]) -> Failure {
    if input.is_empty() {
        return Failure::Input(format!("the slice is empty, not an image; {FORMATS}"));
    }
    let starts = |offset, bytes| input.get(offset..).is_some_and(|rest| rest.starts_with(bytes));
    let other = OTHER_FILES.iter().find(|(offset, bytes, ..)| starts(*offset, bytes));
    Failure::Input(match other {
        Some((_, _, name, remedy)) => {
            format!("this is {name}, not a supported image; {remedy}")
        }
        None => format!("this is not a supported image; {FORMATS}"),
    })
}
