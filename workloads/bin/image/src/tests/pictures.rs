//! Forms of pictures, turns, colours and metadata.

use super::{converted, difference, pixels_of, scene, written};
use image::metadata::Orientation;
use image::{DynamicImage, ImageFormat};
use pictures::PIXELS_MAX;

/// EXIF data with an orientation alone: a TIFF header and one entry.
fn exif(orientation: u8) -> Vec<u8> {
    let mut bytes = b"II*\0\x08\0\0\0\x01\0\x12\x01\x03\0\x01\0\0\0".to_vec();
    bytes.extend([orientation, 0, 0, 0, 0, 0, 0, 0]);
    bytes
}

fn jpeg(picture: &DynamicImage, exif: &[u8], profile: Option<&[u8]>) -> Vec<u8> {
    let mut file = vec![];
    let mut encoder = jpeg_encoder::Encoder::new(&mut file, 98);
    encoder.add_exif_metadata(exif).unwrap();
    if let Some(profile) = profile {
        encoder.add_icc_profile(profile).unwrap();
    }
    let (width, height) = (picture.width() as u16, picture.height() as u16);
    encoder.encode(&picture.to_rgb8(), width, height, jpeg_encoder::ColorType::Rgb).unwrap();
    file
}

#[test]
fn each_lossless_form_keeps_its_pixels() {
    let colour = DynamicImage::from(scene(31, 17));
    let mut glass = colour.to_rgba8();
    glass.pixels_mut().enumerate().for_each(|(index, pixel)| pixel[3] = (index % 256) as u8);
    let glass = DynamicImage::from(glass);
    let wide = DynamicImage::from(colour.to_rgb16());
    let wide_grey = DynamicImage::from(colour.to_luma_alpha16());
    for (format, pictures) in [
        (ImageFormat::Png, vec![&colour, &glass, &wide, &wide_grey]),
        (ImageFormat::WebP, vec![&colour, &glass]),
        (ImageFormat::Bmp, vec![&colour, &glass]),
        (ImageFormat::Qoi, vec![&colour, &glass]),
        (ImageFormat::Tiff, vec![&colour, &glass, &wide]),
    ] {
        for picture in pictures {
            let file = written(picture, format);
            for output in ["png", "webp lossless=yes", "webp quality=100"] {
                let name = format!("{format:?} {:?} to {output}", picture.color());
                let mut converted = pixels_of(&file, output);
                // libwebp may change colours that nobody can see.
                if output != "png" {
                    converted = seen(&converted);
                }
                let expected = if output == "png" { picture.clone() } else { seen(picture) };
                assert_eq!(difference(&converted, &expected), 0, "{name}");
            }
        }
    }
}

/// Makes invisible pixels black.
fn seen(picture: &DynamicImage) -> DynamicImage {
    let mut picture = picture.to_rgba8();
    for pixel in picture.pixels_mut().filter(|pixel| pixel[3] == 0) {
        pixel.0 = [0; 4];
    }
    picture.into()
}

#[test]
fn a_gif_becomes_its_first_frame() {
    let [first, second] = [[255, 0, 0, 255], [0, 0, 255, 255]]
        .map(|colour| image::RgbaImage::from_pixel(9, 5, image::Rgba(colour)));
    let mut file = vec![];
    let mut encoder = image::codecs::gif::GifEncoder::new(&mut file);
    encoder.encode_frames([first.clone(), second].map(image::Frame::new)).unwrap();
    drop(encoder);
    assert_eq!(difference(&pixels_of(&file, "png"), &first.into()), 0);
}

#[test]
fn each_orientation_is_turned_upright() {
    let upright = DynamicImage::from(scene(96, 64));
    for value in 1..=8 {
        // The stored picture is turned back by the opposite of its orientation.
        let mut stored = upright.clone();
        stored.apply_orientation(
            Orientation::from_exif(match value {
                6 => 8,
                8 => 6,
                same => same,
            })
            .unwrap(),
        );
        let file = jpeg(&stored, &exif(value), None);
        let turned = pixels_of(&file, "png");
        assert!(difference(&turned, &upright) < 12, "orientation {value}");
        let small = pixels_of(&file, "png 12x12 fit=cover crop=0,0,24x24");
        let expected =
            pixels_of(&written(&upright, ImageFormat::Png), "png 12x12 fit=cover crop=0,0,24x24");
        assert!(difference(&small, &expected) < 12, "small, orientation {value}");
    }
}

#[test]
fn metadata_stay_only_if_they_are_kept() {
    let file = jpeg(&scene(20, 10).into(), &exif(6), None);
    for format in ["jpg", "png", "webp", "webp lossless=yes", "avif"] {
        let plain = &converted(&file, &[format]).unwrap()[0].1;
        let kept = &converted(&file, &[&format!("{format} keep=metadata")]).unwrap()[0].1;
        let has = |file: &[u8], value| file.windows(26).any(|part| part == exif(value));
        assert!(!has(plain, 1) && !has(plain, 6), "{format}");
        assert!(has(kept, 1) && !has(kept, 6), "{format}: the picture is upright now");
        if format != "avif" {
            let [plain, kept] = [plain, kept].map(|file| pixels_of(file, "png"));
            assert_eq!(difference(&plain, &kept), 0, "{format}");
        }
    }
}

#[test]
fn a_profile_changes_colours_to_srgb() {
    let picture = DynamicImage::from(scene(64, 64));
    let adobe = moxcms::ColorProfile::new_adobe_rgb().encode().unwrap();
    let converted = pixels_of(&jpeg(&picture, &exif(1), Some(&adobe)), "png").to_rgb8();
    // Adobe RGB's green is beyond sRGB's, so its middle tones are stronger there.
    let [red, green, _] = converted.get_pixel(20, 40).0;
    let [red_before, green_before, _] = picture.to_rgb8().get_pixel(20, 40).0;
    assert!(red + 10 < red_before && green.abs_diff(green_before) < 10, "{red}, {green}");

    let srgb = moxcms::ColorProfile::new_srgb().encode().unwrap();
    let with = pixels_of(&jpeg(&picture, &exif(1), Some(&srgb)), "png");
    let without = pixels_of(&jpeg(&picture, &exif(1), None), "png");
    assert_eq!(difference(&with, &without), 0);
    let broken = pixels_of(&jpeg(&picture, &exif(1), Some(&adobe[..200])), "png");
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
    let grey_profile = |gamma| moxcms::ColorProfile::new_gray_with_gamma(gamma).encode().unwrap();
    let [linear, usual] = [1.0, 2.2].map(grey_profile);
    for is_wide in [false, true] {
        for color in [png::ColorType::Grayscale, png::ColorType::Rgb] {
            let is_grey = color == png::ColorType::Grayscale;
            let level = |set: &dyn Fn(&mut png::Info<'static>)| {
                let pixels = pixels_of(&flat_png(color, is_wide, set), "png");
                assert_eq!(pixels.color().bytes_per_pixel() > 3 * u8::from(!is_grey) + 1, is_wide);
                pixels.to_rgb8()[(2, 2)].0[1]
            };
            let gamma = |gamma| Some(png::ScaledFloat::new(gamma));
            assert_eq!(level(&|_| {}), 128);
            assert_eq!(level(&|info| info.source_gamma = gamma(1.0)), 188);
            assert_eq!(level(&|info| info.source_gamma = gamma(0.45455)), 128);
            assert_eq!(level(&|info| info.source_gamma = gamma(0.0)), 128);
            // A profile counts more than `gAMA`, but only one for the same channels.
            let expected = if is_grey { [188, 129] } else { [128, 128] };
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
    let colours = image::ImageBuffer::from_fn(60, 40, |x, y| {
        image::Rgb([x as u16 * 1001, y as u16 * 1501, (x + y) as u16 * 601])
    });
    let wide = DynamicImage::ImageRgb16(colours);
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

/// Writes a TIFF with a page for each grey.
pub fn tiff(greys: &[u8]) -> Vec<u8> {
    const ENTRIES: u32 = 9;
    let mut file = b"II*\0\x08\0\0\0".to_vec();
    for (page, grey) in greys.iter().enumerate() {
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
        let next = if page + 1 < greys.len() { pixel + 2 } else { 0 };
        file.extend(next.to_le_bytes());
        file.extend([*grey, 0]);
    }
    file
}

#[test]
fn each_page_of_a_tiff_can_be_chosen() {
    let file = tiff(&[10, 20, 30]);
    let outputs = ["c.png page=3", "a.png page=1", "b.png page=2", "also-c.png page=3"];
    let mut files = converted(&file, &outputs).unwrap();
    files.sort();
    let grey = |file: &Vec<u8>| image::load_from_memory(file).unwrap().to_luma8()[(0, 0)].0[0];
    let greys: Vec<(&str, u8)> = files.iter().map(|(name, file)| (&**name, grey(file))).collect();
    assert_eq!(greys, [("a.png", 10), ("also-c.png", 30), ("b.png", 20), ("c.png", 30)]);
    assert_eq!(grey(&converted(&file, &["png"]).unwrap()[0].1), 10);
    for (file, pages) in [(file, 3), (written(&scene(4, 4).into(), ImageFormat::Png), 1)] {
        let failure = converted(&file, &["png page=4"]).unwrap_err();
        assert!(failure.to_string().contains(&format!("has {pages};")), "{failure}");
        assert_eq!(failure.exit_code(), 2);
    }
}

#[test]
fn a_background_stands_behind_transparent_pixels() {
    let glass = image::RgbaImage::from_pixel(16, 16, image::Rgba([200, 0, 0, 0]));
    let file = written(&glass.into(), ImageFormat::Png);
    for (words, expected) in [("", [255; 3]), ("background=#204060", [32, 64, 96])] {
        let pixel = pixels_of(&file, &format!("jpg quality=100 {words}")).to_rgb8()[(8, 8)].0;
        let near = pixel.iter().zip(expected).all(|(one, other)| one.abs_diff(other) <= 2);
        assert!(near, "{words}: {pixel:?}");
    }
}

#[test]
fn a_jpeg_read_smaller_looks_the_same() {
    let picture = DynamicImage::from(scene(1600, 1200));
    let file = jpeg(&picture, &exif(1), None);
    let exact = written(&picture, ImageFormat::Png);
    for size in ["png 100", "png 200", "png 400", "png 799", "png 90x90 fit=cover"] {
        assert!(difference(&pixels_of(&file, size), &pixels_of(&exact, size)) <= 6, "{size}");
    }
}

#[test]
fn a_picture_of_too_many_pixels_is_refused_by_its_header() {
    let mut png = written(&scene(1, 1).into(), ImageFormat::Png);
    png[16..24].copy_from_slice(&[0, 1, 0x86, 0xa0, 0, 1, 0x86, 0xa0]);
    let crc = crc32(&png[12..29]);
    png[29..33].copy_from_slice(&crc.to_be_bytes());
    let message = converted(&png, &["webp 800"]).unwrap_err().to_string();
    assert!(message.contains("has 100000x100000 pixels"), "{message}");
    assert!(message.contains(&PIXELS_MAX.to_string()), "{message}");

    let small = written(&scene(8, 8).into(), ImageFormat::Png);
    let message = converted(&small, &["png 65535x65535 enlarge=yes"]).unwrap_err().to_string();
    assert!(message.contains("65535x65535 pixels is too large"), "{message}");
    let message = converted(&small, &["webp 16384x1 fit=cover enlarge=yes"]).unwrap_err();
    assert!(message.to_string().contains("at most 16383"), "{message}");
}

/// The checksum of PNG, bit by bit.
fn crc32(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| (crc >> 1) ^ (0xedb8_8320 * (crc & 1)))
    })
}
