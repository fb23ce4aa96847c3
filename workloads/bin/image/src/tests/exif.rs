//! EXIF data that are kept: what they may still show, and what they say of the new picture.

use super::{converted, scene};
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

/// EXIF data of a camera: its make, the size, and the small picture in the second directory and in
/// the notes of the maker.
fn exif(small: &[u8]) -> Vec<u8> {
    let (first, inner, second) = (8, 8 + 54, 8 + 54 + 42);
    let note = second + 30;
    let small_at = note + 6 + small.len();
    let parts = [
        b"II*\0\x08\0\0\0".to_vec(),
        directory(
            &[
                entry(271, 2, 4, u32::from_le_bytes(*b"Cam\0") as usize),
                entry(274, 3, 1, 6),
                entry(282, 4, 1, 0),
                entry(34665, 4, 1, inner),
            ],
            second,
        ),
        directory(
            &[
                entry(37500, 7, 6 + small.len(), note),
                entry(40962, 4, 1, 999),
                entry(40963, 3, 1, 999),
            ],
            0,
        ),
        directory(&[entry(513, 4, 1, small_at), entry(514, 4, 1, small.len())], 0),
        b"Maker ".to_vec(),
        small.to_vec(),
        small.to_vec(),
    ];
    assert_eq!(parts[0].len(), first);
    parts.concat()
}

#[test]
fn kept_metadata_have_no_small_picture_of_the_whole() {
    let jpeg = |width: u16, height: u16, exif: Option<&[u8]>| {
        let mut file = vec![];
        let mut encoder = jpeg_encoder::Encoder::new(&mut file, 90);
        if let Some(exif) = exif {
            encoder.add_exif_metadata(exif).unwrap();
        }
        let picture = DynamicImage::from(scene(width.into(), height.into())).to_rgb8();
        encoder.encode(&picture, width, height, jpeg_encoder::ColorType::Rgb).unwrap();
        file
    };
    let small = jpeg(16, 12, None);
    let exif = exif(&small);
    let file = jpeg(160, 120, Some(&exif));
    let pixels = &small[small.len() - 60..];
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
    // Nothing is left behind the last value.
    assert!(kept.len() < file.len() - small.len());
}

#[test]
fn a_scan_keeps_its_date_if_metadata_are_kept() {
    let mut tiff = super::pictures::tiff(&[10]);
    // The last tag becomes the date, whose text is at the end.
    let at = tiff.windows(4).position(|entry| entry == [0x16, 1, 4, 0]).unwrap();
    let date = b"2026:07:14 12:30:00\0";
    let place = tiff.len();
    tiff.extend(date);
    tiff[at..at + 12].copy_from_slice(&entry(306, 2, date.len(), place));
    let kept = &converted(&tiff, &["webp keep=metadata"]).unwrap()[0].1;
    assert!(kept.windows(date.len()).any(|part| part == date));
    let plain = &converted(&tiff, &["webp"]).unwrap()[0].1;
    assert!(!plain.windows(date.len()).any(|part| part == date));
}
