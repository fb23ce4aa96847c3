//! Corrupt images are rejected or decoded, and never cause a panic.

use super::formats::fixture;
use super::{converted, difference, gradient, pixels_of, written};
use image::{DynamicImage, ImageFormat};
use std::panic::catch_unwind;

/// Corrupt copies of each format.
const COPIES: usize = 150;

/// A xorshift generator, so that each run tries the same copies.
struct Random(u64);

impl Random {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % end as u64) as usize
    }
}

fn files() -> Vec<(&'static str, Vec<u8>)> {
    let color = DynamicImage::from(gradient(40, 30));
    let translucent = DynamicImage::from(color.to_rgba8());
    let jpeg =
        |argument| converted(&written(&color, ImageFormat::Png), &[argument]).unwrap().remove(0).1;
    let mut gif = vec![];
    image::codecs::gif::GifEncoder::new(&mut gif)
        .encode_frame(image::Frame::new(translucent.to_rgba8()))
        .unwrap();
    vec![
        ("jpg", jpeg("jpg")),
        ("lossy webp", jpeg("webp")),
        ("png", written(&translucent, ImageFormat::Png)),
        ("webp", written(&color, ImageFormat::WebP)),
        ("gif", gif),
        ("bmp", written(&color, ImageFormat::Bmp)),
        ("qoi", written(&color, ImageFormat::Qoi)),
        ("tiff", written(&color, ImageFormat::Tiff)),
        ("heic", fixture("iphone.heic")),
        ("jpeg in a tiff", fixture("colour-scanner-jpeg.tif")),
        ("fax", fixture("ink-fax-group-3-fine.tif")),
    ]
}

#[test]
fn no_corrupt_image_causes_a_panic() {
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    let mut rejected = 0;
    for (name, file) in files() {
        for copy in 0..COPIES {
            let mut corrupt = file.clone();
            if copy % 3 == 0 {
                corrupt.truncate(random.below(file.len()));
            } else {
                for _ in 0..1 + copy % 8 {
                    let at = random.below(corrupt.len());
                    corrupt[at] ^= 1 << random.below(8);
                }
            }
            let result = catch_unwind(|| converted(&corrupt, &["png 16"]));
            let Ok(result) = result else { panic!("copy {copy} of the {name} caused a panic") };
            rejected += usize::from(result.is_err());
        }
    }
    assert!(rejected > COPIES, "only {rejected} copies were rejected");
}

#[test]
fn a_truncated_file_is_reported_as_truncated() {
    for (name, file) in files() {
        // The tags of a TIFF may be at its end.
        let failure = converted(&file[..file.len() * 2 / 3], &["png"]);
        let message = failure.map(|_| ()).unwrap_err().to_string();
        assert!(message.contains("is truncated"), "{name}: {message}");
    }
}

/// Replaces the end marker of a JPEG by other bytes.
fn ending_with(jpeg: &[u8], bytes: &[u8]) -> Vec<u8> {
    [jpeg.strip_suffix(&[0xff, 0xd9]).unwrap(), bytes].concat()
}

#[test]
fn a_jpeg_without_its_end_marker_is_read() {
    let image = DynamicImage::from(gradient(200, 120));
    for is_progressive in [false, true] {
        let mut jpeg = vec![];
        let mut encoder = jpeg_encoder::Encoder::new(&mut jpeg, 90);
        encoder.set_progressive(is_progressive);
        encoder.encode(&image.to_rgb8(), 200, 120, jpeg_encoder::ColorType::Rgb).unwrap();
        for output in ["png", "png 20"] {
            let whole = pixels_of(&jpeg, output);
            for end in [&[][..], &[0; 2], &[0; 5000], b"\r\n", &[0xff, 0x37, 1, 2, 3]] {
                let read = pixels_of(&ending_with(&jpeg, end), output);
                assert_eq!(difference(&read, &whole), 0, "{is_progressive} {end:?}");
            }
        }
    }
}

#[test]
fn a_png_without_its_end_is_read() {
    let image = DynamicImage::from(gradient(50, 40));
    let png = written(&image, ImageFormat::Png);
    for missing in 1..=12 {
        let read = pixels_of(&png[..png.len() - missing], "png");
        assert_eq!(difference(&read, &image), 0, "{missing} bytes are missing");
    }
}

/// Such frames use the standard Huffman tables, which are the default of `jpeg-encoder`.
#[test]
fn a_frame_without_huffman_tables_is_read() {
    let image = DynamicImage::from(gradient(64, 48)).to_rgb8();
    let mut jpeg = vec![];
    let encoder = jpeg_encoder::Encoder::new(&mut jpeg, 90);
    encoder.encode(&image, 64, 48, jpeg_encoder::ColorType::Rgb).unwrap();
    let mut frame = jpeg.clone();
    while let Some(at) = frame.windows(2).position(|marker| marker == [0xff, 0xc4]) {
        let length = usize::from(u16::from_be_bytes([frame[at + 2], frame[at + 3]]));
        frame.drain(at..at + 2 + length);
    }
    assert!(frame.len() < jpeg.len() - 400);
    assert_eq!(difference(&pixels_of(&frame, "png"), &pixels_of(&jpeg, "png")), 0);
}

#[test]
fn a_jpeg_may_lack_only_its_last_pixels() {
    let image = DynamicImage::from(gradient(200, 200));
    let jpeg = converted(&written(&image, ImageFormat::Png), &["jpg quality=95"]).unwrap();
    let jpeg = &jpeg[0].1;
    let whole = pixels_of(jpeg, "png").to_rgb8();
    let read = pixels_of(&jpeg[..jpeg.len() - 30], "png").to_rgb8();
    for y in 0..184 {
        assert!((0..200).all(|x| read[(x, y)] == whole[(x, y)]), "row {y}");
    }
    assert_eq!(read[(199, 199)].0, [128; 3]);
    let message = converted(&jpeg[..jpeg.len() * 2 / 3], &["png"]).unwrap_err().to_string();
    assert!(message.contains("is truncated"), "{message}");
}

#[test]
fn the_error_identifies_other_file_types() {
    for (bytes, part) in [
        (&b""[..], "the slice is empty"),
        (b"%PDF-1.7 ...", "this is a PDF, not a supported image"),
        (b"\0\0\0\x18ftypheic", "the HEIC image is truncated"),
        (b"\0\0\0\x1cftypavif", "AVIF can only be written"),
        (b"\0\0\0\x18ftypisom", "this is a video"),
        (b"\0\0\0\x18ftypcrx \0\0\0\x01", "this is a camera RAW file"),
        (b"II*\0\x10\0\0\0CR\x02\0", "this is a camera RAW file"),
        (b"data:image/png;base64,???", "this is an invalid data URL"),
        (b"hello", "this is not a supported image"),
    ] {
        let failure = converted(bytes, &["png"]).unwrap_err();
        assert!(failure.to_string().contains(part), "{failure}");
        assert_eq!(failure.exit_code(), 1);
    }
}
