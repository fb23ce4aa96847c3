//! Pixel values: lossless round trips, orientation, color, bit depth and pages.

use super::{converted, difference, gradient, pixels_of, written};
use image::metadata::Orientation;
use image::{DynamicImage, ImageFormat};
use image_decode::PIXELS_MAX;

/// EXIF data with an orientation alone: a TIFF header and one entry.
fn exif(orientation: u8) -> Vec<u8> {
    let mut bytes = b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0".to_vec();
    bytes.extend([orientation, 0, 0, 0, 0, 0, 0, 0]);
    bytes
}

fn jpeg(image: &DynamicImage, exif: &[u8], profile: Option<&[u8]>) -> Vec<u8> {
    let mut file = vec![];
    let mut encoder = jpeg_encoder::Encoder::new(&mut file, 98);
    encoder.add_exif_metadata(exif).unwrap();
    if let Some(profile) = profile {
        encoder.add_icc_profile(profile).unwrap();
    }
    let (width, height) = (image.width() as u16, image.height() as u16);
    encoder.encode(&image.to_rgb8(), width, height, jpeg_encoder::ColorType::Rgb).unwrap();
    file
}

#[test]
fn each_lossless_format_keeps_its_pixels() {
    let color = DynamicImage::from(gradient(31, 17));
    let mut translucent = color.to_rgba8();
    translucent.pixels_mut().enumerate().for_each(|(index, pixel)| pixel[3] = (index % 256) as u8);
    let translucent = DynamicImage::from(translucent);
    let wide = DynamicImage::from(color.to_rgb16());
    let wide_gray = DynamicImage::from(color.to_luma_alpha16());
    for (format, images) in [
        (ImageFormat::Png, vec![&color, &translucent, &wide, &wide_gray]),
        (ImageFormat::WebP, vec![&color, &translucent]),
        (ImageFormat::Bmp, vec![&color, &translucent]),
        (ImageFormat::Qoi, vec![&color, &translucent]),
        (ImageFormat::Tiff, vec![&color, &translucent, &wide]),
    ] {
        for image in images {
            let file = written(image, format);
            for output in ["png", "webp lossless=yes", "webp quality=100"] {
                let name = format!("{format:?} {:?} to {output}", image.color());
                let mut converted = pixels_of(&file, output);
                // libwebp may change the color of fully transparent pixels.
                if output != "png" {
                    converted = visible(&converted);
                }
                let expected = if output == "png" { image.clone() } else { visible(image) };
                assert_eq!(difference(&converted, &expected), 0, "{name}");
            }
        }
    }
}

/// Makes invisible pixels black.
fn visible(image: &DynamicImage) -> DynamicImage {
    let mut image = image.to_rgba8();
    for pixel in image.pixels_mut().filter(|pixel| pixel[3] == 0) {
        pixel.0 = [0; 4];
    }
    image.into()
}

#[test]
fn a_gif_becomes_its_first_frame() {
    let [first, second] = [[255, 0, 0, 255], [0, 0, 255, 255]]
        .map(|color| image::RgbaImage::from_pixel(9, 5, image::Rgba(color)));
    let mut file = vec![];
    let mut encoder = image::codecs::gif::GifEncoder::new(&mut file);
    encoder.encode_frames([first.clone(), second].map(image::Frame::new)).unwrap();
    drop(encoder);
    assert_eq!(difference(&pixels_of(&file, "png"), &first.into()), 0);
}

#[test]
fn each_exif_orientation_is_applied() {
    let original = DynamicImage::from(gradient(96, 64));
    for value in 1..=8 {
        // Store the image with the inverse of its orientation.
        let mut stored = original.clone();
        stored.apply_orientation(
            Orientation::from_exif(match value {
                6 => 8,
                8 => 6,
                same => same,
            })
            .unwrap(),
        );
        let file = jpeg(&stored, &exif(value), None);
        let oriented = pixels_of(&file, "png");
        assert!(difference(&oriented, &original) < 12, "orientation {value}");
        let small = pixels_of(&file, "png 12x12 fit=cover crop=0,0,24x24");
        let expected =
            pixels_of(&written(&original, ImageFormat::Png), "png 12x12 fit=cover crop=0,0,24x24");
        assert!(difference(&small, &expected) < 12, "small, orientation {value}");
    }
}

#[test]
fn metadata_is_stripped_unless_it_is_kept() {
    let file = jpeg(&gradient(20, 10).into(), &exif(6), None);
    for format in ["jpg", "png", "webp", "webp lossless=yes", "avif"] {
        let plain = &converted(&file, &[format]).unwrap()[0].1;
        let kept = &converted(&file, &[&format!("{format} keep=metadata")]).unwrap()[0].1;
        let has = |file: &[u8], value| file.windows(26).any(|part| part == exif(value));
        assert!(!has(plain, 1) && !has(plain, 6), "{format}");
        assert!(has(kept, 1) && !has(kept, 6), "{format}: the orientation is reset");
        if format != "avif" {
            let [plain, kept] = [plain, kept].map(|file| pixels_of(file, "png"));
            assert_eq!(difference(&plain, &kept), 0, "{format}");
        }
    }
}

#[test]
fn a_profile_changes_colors_to_srgb() {
    let image = DynamicImage::from(gradient(64, 64));
    let adobe = moxcms::ColorProfile::new_adobe_rgb().encode().unwrap();
    let converted = pixels_of(&jpeg(&image, &exif(1), Some(&adobe)), "png").to_rgb8();
    // Adobe RGB's green is beyond sRGB's, so its middle tones are stronger there.
    let [red, green, _] = converted.get_pixel(20, 40).0;
    let [red_before, green_before, _] = image.to_rgb8().get_pixel(20, 40).0;
    assert!(red + 10 < red_before && green.abs_diff(green_before) < 10, "{red}, {green}");

    let srgb = moxcms::ColorProfile::new_srgb().encode().unwrap();
    let with = pixels_of(&jpeg(&image, &exif(1), Some(&srgb)), "png");
    let without = pixels_of(&jpeg(&image, &exif(1), None), "png");
    assert_eq!(difference(&with, &without), 0);
    let broken = pixels_of(&jpeg(&image, &exif(1), Some(&adobe[..200])), "png");
    assert_eq!(difference(&broken, &without), 0);
}

/// Writes a PNG of 8 or 16 bits whose bytes are all 128.
fn flat_png(
    color: png::ColorType,
    is_wide: bool,
    set: impl Fn(&mut png::Info<'static>),
) -> Vec<u8> {
    let mut info = png::Info::with_size(4, 4);
    info.color_type = color;
    info.bit_depth = if is_wide { png::BitDepth::Sixteen } else { png::BitDepth::Eight };
    set(&mut info);
    let samples = vec![128; (info.raw_row_length() - 1) * 4];
    let mut file = vec![];
    let mut writer = png::Encoder::with_info(&mut file, info).unwrap().write_header().unwrap();
    writer.write_image_data(&samples).unwrap();
    writer.finish().unwrap();
    file
}

#[test]
fn a_png_has_the_brightness_of_its_profile_or_gamma() {
    let gray_profile = |gamma| moxcms::ColorProfile::new_gray_with_gamma(gamma).encode().unwrap();
    let [linear, usual] = [1.0, 2.2].map(gray_profile);
    for is_wide in [false, true] {
        for color in [png::ColorType::Grayscale, png::ColorType::Rgb] {
            let is_gray = color == png::ColorType::Grayscale;
            let level = |set: &dyn Fn(&mut png::Info<'static>)| {
                let pixels = pixels_of(&flat_png(color, is_wide, set), "png");
                assert_eq!(pixels.color().bytes_per_pixel() > 3 * u8::from(!is_gray) + 1, is_wide);
                pixels.to_rgb8()[(2, 2)].0[1]
            };
            let gamma = |gamma| Some(png::ScaledFloat::new(gamma));
            assert_eq!(level(&|_| {}), 128);
            assert_eq!(level(&|info| info.source_gamma = gamma(1.0)), 188);
            assert_eq!(level(&|info| info.source_gamma = gamma(0.45455)), 128);
            assert_eq!(level(&|info| info.source_gamma = gamma(0.0)), 128);
            // A profile overrides `gAMA`, but applies only to its own color space.
            let expected = if is_gray { [188, 129] } else { [128, 128] };
            let levels = [&linear, &usual].map(|profile| {
                level(&|info| {
                    info.icc_profile = Some(profile.clone().into());
                    info.source_gamma = gamma(0.3);
                })
            });
            assert_eq!(levels, expected);
        }
    }
}

#[test]
fn only_a_png_keeps_16_bits() {
    let colors = image::ImageBuffer::from_fn(60, 40, |x, y| {
        image::Rgb([x as u16 * 1001, y as u16 * 1501, (x + y) as u16 * 601])
    });
    let wide = DynamicImage::ImageRgb16(colors);
    for format in [ImageFormat::Png, ImageFormat::Tiff] {
        let file = written(&wide, format);
        assert_eq!(pixels_of(&file, "png"), wide);
        assert_eq!(pixels_of(&file, "png depth=8"), wide.to_rgb8().into());
        let small = pixels_of(&file, "png 30");
        let expected = written(&wide.to_rgb8().into(), ImageFormat::Png);
        assert_eq!(small.color(), image::ColorType::Rgb16);
        assert!(difference(&small, &pixels_of(&expected, "png 30")) <= 1);
        let jpeg = pixels_of(&file, "jpg quality=98");
        assert!(difference(&jpeg, &wide) <= 6);
    }
}

/// Writes a TIFF with a page for each gray.
pub fn tiff(grays: &[u8]) -> Vec<u8> {
    const ENTRIES: u32 = 9;
    let mut file = b"II*\0\x08\0\0\0".to_vec();
    for (page, gray) in grays.iter().enumerate() {
        let pixel = file.len() as u32 + 2 + ENTRIES * 12 + 4;
        file.extend((ENTRIES as u16).to_le_bytes());
        // Size, bits, compression, black is 0, and where the only pixel is.
        for (tag, value) in [
            (256_u16, 1),
            (257, 1),
            (258, 8),
            (259, 1),
            (262, 1),
            (273, pixel),
            (277, 1),
            (278, 1),
            (279, 1),
        ] {
            file.extend(tag.to_le_bytes());
            file.extend([4, 0, 1, 0, 0, 0]);
            file.extend(value.to_le_bytes());
        }
        let next = if page + 1 < grays.len() { pixel + 2 } else { 0 };
        file.extend(next.to_le_bytes());
        file.extend([*gray, 0]);
    }
    file
}

#[test]
fn each_page_of_a_tiff_can_be_chosen() {
    let file = tiff(&[10, 20, 30]);
    let outputs = ["c.png page=3", "a.png page=1", "b.png page=2", "also-c.png page=3"];
    let mut files = converted(&file, &outputs).unwrap();
    files.sort();
    let gray = |file: &Vec<u8>| image::load_from_memory(file).unwrap().to_luma8()[(0, 0)].0[0];
    let grays: Vec<(&str, u8)> = files.iter().map(|(name, file)| (&**name, gray(file))).collect();
    assert_eq!(grays, [("a.png", 10), ("also-c.png", 30), ("b.png", 20), ("c.png", 30)]);
    assert_eq!(gray(&converted(&file, &["png"]).unwrap()[0].1), 10);
    for (file, pages) in [(file, 3), (written(&gradient(4, 4).into(), ImageFormat::Png), 1)] {
        let failure = converted(&file, &["png page=4"]).unwrap_err();
        assert!(failure.to_string().contains(&format!("has {pages};")), "{failure}");
        assert_eq!(failure.exit_code(), 2);
    }
}

#[test]
fn the_background_replaces_transparency() {
    let translucent = image::RgbaImage::from_pixel(16, 16, image::Rgba([200, 0, 0, 0]));
    let file = written(&translucent.into(), ImageFormat::Png);
    for (options, expected) in [("", [255; 3]), ("background=#204060", [32, 64, 96])] {
        let pixel = pixels_of(&file, &format!("jpg quality=100 {options}")).to_rgb8()[(8, 8)].0;
        let near = pixel.iter().zip(expected).all(|(one, other)| one.abs_diff(other) <= 2);
        assert!(near, "{options}: {pixel:?}");
    }
}

#[test]
fn a_dct_scaled_jpeg_looks_the_same() {
    let image = DynamicImage::from(gradient(1600, 1200));
    let file = jpeg(&image, &exif(1), None);
    let exact = written(&image, ImageFormat::Png);
    for size in ["png 100", "png 200", "png 400", "png 799", "png 90x90 fit=cover"] {
        assert!(difference(&pixels_of(&file, size), &pixels_of(&exact, size)) <= 6, "{size}");
    }
}

#[test]
fn an_oversized_image_is_rejected_by_its_header() {
    let mut png = written(&gradient(1, 1).into(), ImageFormat::Png);
    png[16..24].copy_from_slice(&[0, 1, 0x86, 0xa0, 0, 1, 0x86, 0xa0]);
    let crc = crc32(&png[12..29]);
    png[29..33].copy_from_slice(&crc.to_be_bytes());
    let message = converted(&png, &["webp 800"]).unwrap_err().to_string();
    assert!(message.contains("has 100000x100000 pixels"), "{message}");
    assert!(message.contains(&PIXELS_MAX.to_string()), "{message}");

    let small = written(&gradient(8, 8).into(), ImageFormat::Png);
    let message = converted(&small, &["png 65535x65535 enlarge=yes"]).unwrap_err().to_string();
    assert!(message.contains("65535x65535 pixels is too large"), "{message}");
    let message = converted(&small, &["webp 16384x1 fit=cover enlarge=yes"]).unwrap_err();
    assert!(message.to_string().contains("at most 16383"), "{message}");
}

/// CRC-32, computed bit by bit.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1)))
    })
}
