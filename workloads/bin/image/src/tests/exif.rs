//! EXIF data with `keep=metadata`: no thumbnails, and the geometry of the output.

use super::{converted, gradient};
use image::DynamicImage;

/// Makes an entry of a directory: a tag, a type, a count, and a value or its offset.
fn entry(tag: u16, kind: u16, count: usize, value: usize) -> Vec<u8> {
    let mut bytes = [tag.to_le_bytes(), kind.to_le_bytes()].concat();
    bytes.extend((count as u32).to_le_bytes());
    bytes.extend((value as u32).to_le_bytes());
    bytes
}

fn directory(entries: &[Vec<u8>], next: usize) -> Vec<u8> {
    let count = (entries.len() as u16).to_le_bytes();
    [&count[..], &entries.concat(), &(next as u32).to_le_bytes()].concat()
}

/// Returns a camera's EXIF data: make, dimensions, and a thumbnail in both the second directory and
/// the maker note.
fn exif(thumbnail: &[u8]) -> Vec<u8> {
    let (first, exif_ifd, second) = (8, 8 + 54, 8 + 54 + 42);
    let note = second + 30;
    let thumbnail_at = note + 6 + thumbnail.len();
    let parts = [
        b"II*\0\x08\0\0\0".to_vec(),
        directory(
            &[
                entry(271, 2, 4, u32::from_le_bytes(*b"Cam\0") as usize),
                entry(274, 3, 1, 6),
                entry(282, 4, 1, 0),
                entry(34665, 4, 1, exif_ifd),
            ],
            second,
        ),
        directory(
            &[
                entry(37500, 7, 6 + thumbnail.len(), note),
                entry(40962, 4, 1, 999),
                entry(40963, 3, 1, 999),
            ],
            0,
        ),
        directory(&[entry(513, 4, 1, thumbnail_at), entry(514, 4, 1, thumbnail.len())], 0),
        b"Maker ".to_vec(),
        thumbnail.to_vec(),
        thumbnail.to_vec(),
    ];
    assert_eq!(parts[0].len(), first);
    parts.concat()
}

#[test]
fn kept_metadata_has_no_thumbnail() {
    let jpeg = |width: u16, height: u16, exif: Option<&[u8]>| {
        let mut file = vec![];
        let mut encoder = jpeg_encoder::Encoder::new(&mut file, 90);
        if let Some(exif) = exif {
            encoder.add_exif_metadata(exif).unwrap();
        }
        let image = DynamicImage::from(gradient(width.into(), height.into())).to_rgb8();
        encoder.encode(&image, width, height, jpeg_encoder::ColorType::Rgb).unwrap();
        file
    };
    let thumbnail = jpeg(16, 12, None);
    let exif = exif(&thumbnail);
    let file = jpeg(160, 120, Some(&exif));
    let pixels = &thumbnail[thumbnail.len() - 60..];
    let has = |file: &[u8], part: &[u8]| file.windows(part.len()).any(|found| found == part);
    assert!(has(&file, pixels));
    for output in ["jpg crop=0,0,60x50", "webp", "png 40", "avif 20"] {
        let kept = &converted(&file, &[&format!("{output} keep=metadata")]).unwrap()[0].1;
        assert!(!has(kept, pixels), "{output}");
        assert!(has(kept, b"Cam\0") && has(kept, b"Maker "), "{output}");
    }
    let kept = &converted(&file, &["jpg crop=0,0,60x50 keep=metadata"]).unwrap()[0].1;
    assert!(has(kept, &entry(274, 3, 1, 1)));
    assert!(has(kept, &entry(40962, 4, 1, 60)) && has(kept, &entry(40963, 3, 1, 50)));
    // The trailing thumbnail is removed, not only zeroed.
    assert!(kept.len() < file.len() - thumbnail.len());
}

#[test]
fn a_scan_keeps_its_date_if_metadata_is_kept() {
    let mut tiff = super::pixels::tiff(&[10]);
    // The last tag becomes the date, whose text is at the end.
    let at = tiff.windows(4).position(|entry| entry == [0x16, 1, 4, 0]).unwrap();
    let date = b"2026:07:14 12:30:00\0";
    let offset = tiff.len();
    tiff.extend(date);
    tiff[at..at + 12].copy_from_slice(&entry(306, 2, date.len(), offset));
    let kept = &converted(&tiff, &["webp keep=metadata"]).unwrap()[0].1;
    assert!(kept.windows(date.len()).any(|part| part == date));
    let plain = &converted(&tiff, &["webp"]).unwrap()[0].1;
    assert!(!plain.windows(date.len()).any(|part| part == date));
}
