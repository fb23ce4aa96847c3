//! Damaged pictures: each is refused or read, and none ends in a panic.

use super::forms::form;
use super::{converted, difference, pixels_of, scene, written};
use image::{DynamicImage, ImageFormat};
use std::panic::catch_unwind;

/// Damaged copies of each form.
const COPIES: usize = 150;

/// A small generator of numbers (xorshift), so that each run tries the same copies.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % end as u64) as usize
    }
}

fn files() -> Vec<(&'static str, Vec<u8>)> {
    let colour = DynamicImage::from(scene(40, 30));
    let glass = DynamicImage::from(colour.to_rgba8());
    let jpeg =
        |argument| converted(&written(&colour, ImageFormat::Png), &[argument]).unwrap().remove(0).1;
    let mut gif = vec![];
    image::codecs::gif::GifEncoder::new(&mut gif)
        .encode_frame(image::Frame::new(glass.to_rgba8()))
        .unwrap();
    vec![
        ("jpg", jpeg("jpg")),
        ("lossy webp", jpeg("webp")),
        ("png", written(&glass, ImageFormat::Png)),
        ("webp", written(&colour, ImageFormat::WebP)),
        ("gif", gif),
        ("bmp", written(&colour, ImageFormat::Bmp)),
        ("qoi", written(&colour, ImageFormat::Qoi)),
        ("tiff", written(&colour, ImageFormat::Tiff)),
        ("heic", form("iphone.heic")),
        ("jpeg in a tiff", form("colour-scanner-jpeg.tif")),
        ("fax", form("ink-fax-group-3-fine.tif")),
    ]
}

#[test]
fn no_damaged_picture_causes_a_panic() {
    let mut numbers = Numbers(0x9e37_79b9_7f4a_7c15);
    let mut refused = 0;
    for (name, file) in files() {
        for copy in 0..COPIES {
            let mut damaged = file.clone();
            if copy % 3 == 0 {
                damaged.truncate(numbers.below(file.len()));
            } else {
                for _ in 0..1 + copy % 8 {
                    let at = numbers.below(damaged.len());
                    damaged[at] ^= 1 << numbers.below(8);
                }
            }
            let result = catch_unwind(|| converted(&damaged, &["png 16"]));
            let Ok(result) = result else { panic!("copy {copy} of the {name} caused a panic") };
            refused += usize::from(result.is_err());
        }
    }
    assert!(refused > COPIES, "only {refused} copies were refused");
}

#[test]
fn a_file_that_ends_early_is_explained() {
    for (name, file) in files() {
        // The tags of a TIFF may be at its end.
        let failure = converted(&file[..file.len() * 2 / 3], &["png"]);
        let message = failure.map(|_| ()).unwrap_err().to_string();
        assert!(message.contains("ends too early"), "{name}: {message}");
    }
}

/// Replaces the end marker of a JPEG by other bytes.
fn ending_with(jpeg: &[u8], bytes: &[u8]) -> Vec<u8> {
    [jpeg.strip_suffix(&[0xff, 0xd9]).unwrap(), bytes].concat()
}

#[test]
fn a_jpeg_without_its_end_marker_is_read() {
    let picture = DynamicImage::from(scene(200, 120));
    for is_progressive in [false, true] {
        let mut jpeg = vec![];
        let mut encoder = jpeg_encoder::Encoder::new(&mut jpeg, 90);
        encoder.set_progressive(is_progressive);
        encoder.encode(&picture.to_rgb8(), 200, 120, jpeg_encoder::ColorType::Rgb).unwrap();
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
    let picture = DynamicImage::from(scene(50, 40));
    let png = written(&picture, ImageFormat::Png);
    for missing in 1..=12 {
        let read = pixels_of(&png[..png.len() - missing], "png");
        assert_eq!(difference(&read, &picture), 0, "{missing} bytes are missing");
    }
}

/// Such frames have the tables of the standard, as `jpeg-encoder` has them unless told otherwise.
#[test]
fn a_frame_without_tables_of_codes_is_read() {
    let picture = DynamicImage::from(scene(64, 48)).to_rgb8();
    let mut jpeg = vec![];
    let encoder = jpeg_encoder::Encoder::new(&mut jpeg, 90);
    encoder.encode(&picture, 64, 48, jpeg_encoder::ColorType::Rgb).unwrap();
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
    let picture = DynamicImage::from(scene(200, 200));
    let jpeg = converted(&written(&picture, ImageFormat::Png), &["jpg quality=95"]).unwrap();
    let jpeg = &jpeg[0].1;
    let whole = pixels_of(jpeg, "png").to_rgb8();
    let read = pixels_of(&jpeg[..jpeg.len() - 30], "png").to_rgb8();
    for y in 0..184 {
        assert!((0..200).all(|x| read[(x, y)] == whole[(x, y)]), "row {y}");
    }
    assert_eq!(read[(199, 199)].0, [128; 3]);
    let message = converted(&jpeg[..jpeg.len() * 2 / 3], &["png"]).unwrap_err().to_string();
    assert!(message.contains("ends too early"), "{message}");
}

#[test]
fn other_files_are_named() {
    for (bytes, part) in [
        (&b""[..], "the slice is empty"),
        (b"%PDF-1.7 ...", "this is a PDF, not a picture"),
        (b"\0\0\0\x18ftypheic", "the HEIC photo ends too early"),
        (b"\0\0\0\x1cftypavif", "AVIF can only be written"),
        (b"\0\0\0\x18ftypisom", "this is a video"),
        (b"\0\0\0\x18ftypcrx \0\0\0\x01", "this is a RAW file of a camera"),
        (b"II*\0\x10\0\0\0CR\x02\0", "this is a RAW file of a camera"),
        (b"data:image/png;base64,???", "this is a data URL that is damaged"),
        (b"hello", "this is no picture of a known form"),
    ] {
        let failure = converted(bytes, &["png"]).unwrap_err();
        assert!(failure.to_string().contains(part), "{failure}");
        assert_eq!(failure.exit_code(), 1);
    }
}
