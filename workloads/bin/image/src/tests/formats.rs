//! Input formats. `tests/image/forms` has the same image in many variants.

use super::{converted, gradient, pixels_of, written};
use image::{DynamicImage, ImageFormat};
use std::path::PathBuf;

fn fixtures() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../../../tests/image/forms")
}

/// Reads a file from that directory.
pub fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(fixtures().join(name)).unwrap()
}

/// Each `colour-NAME.tif` has the pixels of `colour.png`, and so on. JPEG and L*a*b* change them a
/// little.
#[test]
fn each_tiff_variant_has_the_same_pixels() {
    let mut names: Vec<String> = std::fs::read_dir(fixtures())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.ends_with(".tif"))
        .collect();
    names.sort();
    assert!(names.len() > 20, "{names:?}");
    let mut wrong = vec![];
    for name in names {
        let expected = fixture(&format!("{}.png", name.split('-').next().unwrap()));
        let expected = image::load_from_memory(&expected).unwrap().to_rgb8();
        let actual = match converted(&fixture(&name), &["png depth=8"]) {
            Ok(files) => image::load_from_memory(&files[0].1).unwrap().to_rgb8(),
            Err(failure) => {
                wrong.push(format!("{name}: {failure}"));
                continue;
            }
        };
        assert_eq!(actual.dimensions(), expected.dimensions(), "{name}");
        let differences =
            || actual.iter().zip(expected.iter()).map(|(one, two)| one.abs_diff(*two));
        let mean = differences().map(f64::from).sum::<f64>() / expected.len() as f64;
        let max = differences().max().unwrap();
        if mean > 3.0 || max > 6 && !name.contains("jpeg") {
            wrong.push(format!("{name}: {mean:.1} levels, at most {max}"));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// The photo is tiled and rotated, with a Display P3 profile, as an iPhone stores it.
#[test]
fn an_iphone_photo_is_auto_oriented_and_in_srgb() {
    let photo = pixels_of(&fixture("iphone.heic"), "png").to_rgb8();
    assert_eq!(photo.dimensions(), (240, 180));
    // Reference values from LittleCMS.
    for (x, y, expected) in [
        (20, 20, [218, 0, 27]),
        (220, 160, [17, 61, 198]),
        (20, 160, [240, 240, 240]),
        (220, 20, [20, 20, 20]),
        (120, 90, [122, 129, 137]),
    ] {
        let actual = photo[(x, y)].0;
        let near = actual.iter().zip(expected).all(|(one, other)| one.abs_diff(other) < 14);
        assert!(near, "{x},{y}: {actual:?}, not {expected:?}");
    }
}

#[test]
fn a_thumbnail_page_is_skipped() {
    let file = super::pixels::tiff(&[10, 20, 30]);
    let mut marked = file.clone();
    // Width (256) becomes the type of the page (254), and the next tag the width.
    let gray = |file: &[u8], output: &str| pixels_of(file, output).to_luma8()[(0, 0)].0[0];
    assert_eq!(gray(&file, "png"), 10);
    let resolution = marked.windows(4).position(|entry| entry == [1, 1, 4, 0]).unwrap() - 12;
    marked[resolution..resolution + 2].copy_from_slice(&254_u16.to_le_bytes());
    assert_eq!(gray(&marked, "png"), 20);
}

#[test]
fn an_image_in_base64_is_read() {
    let image = DynamicImage::from(gradient(40, 30));
    let file = written(&image, ImageFormat::Png);
    let text = data_encoding::BASE64.encode(&file);
    let lines = text.as_bytes().chunks(76).map(|line| [line, b"\r\n"].concat());
    let wide = text.encode_utf16().flat_map(u16::to_le_bytes);
    let wide: Vec<u8> = [0xff, 0xfe].into_iter().chain(wide).collect();
    assert!(image_decode::decode_text(wide) == file);
    for sent in [
        format!("data:image/png;base64,{text}"),
        format!("\u{feff}\"data:image/png;base64,{}\"\n", text.replace('+', "%2B")),
        text.clone(),
        String::from_utf8(lines.collect::<Vec<_>>().concat()).unwrap(),
        data_encoding::BASE64URL_NOPAD.encode(&file),
    ] {
        let bytes = image_decode::decode_text(sent.clone().into_bytes());
        assert!(bytes == file, "{}...", &sent[..60]);
    }
    assert_eq!(image_decode::decode_text(b"hello".to_vec()), b"hello");
}

#[test]
fn a_scan_keeps_its_resolution() {
    let scan = converted(&fixture("colour-scanner-jpeg.tif"), &["png"]).unwrap().remove(0).1;
    assert!(png_resolution(&scan).is_none());
    let mut info = png::Info::with_size(4, 4);
    info.pixel_dims =
        Some(png::PixelDimensions { xppu: 11811, yppu: 11811, unit: png::Unit::Meter });
    let mut file = vec![];
    let mut writer = png::Encoder::with_info(&mut file, info).unwrap().write_header().unwrap();
    writer.write_image_data(&[128; 16]).unwrap();
    writer.finish().unwrap();
    let jpeg = converted(&file, &["jpg"]).unwrap().remove(0).1;
    // JFIF: 300 by 300 pixels per inch.
    assert_eq!(jpeg[13..18], [1, 1, 44, 1, 44]);
    let of = |output: &str| png_resolution(&converted(&jpeg, &[output]).unwrap()[0].1);
    assert_eq!(of("png"), Some(11811));
    assert_eq!(of("png 2"), None);
    assert_eq!(of("png 2 keep=metadata"), Some(11811));
    let webp = converted(&jpeg, &["webp keep=metadata"]).unwrap().remove(0).1;
    // 300000 / 1000 pixels per inch.
    let dots = [[0xe0, 0x93, 4, 0], 1000_u32.to_le_bytes()].concat();
    assert!(webp.windows(8).any(|part| part == dots));
}

fn png_resolution(file: &[u8]) -> Option<u32> {
    let reader = png::Decoder::new(std::io::Cursor::new(file)).read_info().unwrap();
    reader.info().pixel_dims.map(|dots| dots.xppu)
}

#[test]
fn the_frames_of_an_animation_are_counted() {
    let frames = [0_u8, 90, 180].map(|gray| {
        image::Frame::new(image::RgbaImage::from_pixel(9, 5, image::Rgba([gray, 9, 9, 255])))
    });
    let mut gif = vec![];
    image::codecs::gif::GifEncoder::new(&mut gif).encode_frames(frames).unwrap();
    assert_eq!(image_decode::frame_count(&gif), 3);
    let still = written(&gradient(4, 4).into(), ImageFormat::Png);
    assert_eq!(image_decode::frame_count(&still), 1);
    let mut info = png::Info::with_size(1, 1);
    info.animation_control = Some(png::AnimationControl { num_frames: 7, num_plays: 0 });
    info.frame_control = Some(png::FrameControl { width: 1, height: 1, ..Default::default() });
    let mut animated = vec![];
    let mut writer = png::Encoder::with_info(&mut animated, info).unwrap().write_header().unwrap();
    writer.write_image_data(&[0]).unwrap();
    drop(writer);
    assert_eq!(image_decode::frame_count(&animated), 7);
}

/// `cICP` takes precedence over all other color chunks.
#[test]
fn a_png_may_have_cicp_code_points() {
    let color = |primaries, transfer| {
        let mut info = png::Info::with_size(4, 4);
        info.color_type = png::ColorType::Rgb;
        info.source_gamma = Some(png::ScaledFloat::new(1.0));
        let mut file = vec![];
        let mut writer = png::Encoder::with_info(&mut file, info).unwrap().write_header().unwrap();
        writer.write_chunk(png::chunk::ChunkType(*b"cICP"), &[primaries, transfer, 0, 1]).unwrap();
        writer.write_image_data(&[200, 30, 40].repeat(16)).unwrap();
        writer.finish().unwrap();
        pixels_of(&file, "png").to_rgb8()[(2, 2)].0
    };
    let near =
        |one: [u8; 3], other: [u8; 3]| one.iter().zip(other).all(|(a, b)| a.abs_diff(b) <= 2);
    assert_eq!(color(1, 13), [200, 30, 40]);
    let p3 = color(12, 13);
    assert!(near(p3, [218, 0, 27]), "{p3:?}");
    // In PQ, reference white is 148 of 255.
    let hdr = color(9, 16);
    assert!(hdr[0] > 240 && hdr[1] < 60, "{hdr:?}");
}
