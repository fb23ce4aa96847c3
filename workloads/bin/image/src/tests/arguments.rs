//! Arguments, and the outputs that they describe.

use super::{converted, gradient, written};
use crate::request::{Crop, Fit, Format, Output, parse};
use image::ImageFormat;
use runtime::Failure;

fn parsed(arguments: &[&str]) -> Result<Vec<Output>, Failure> {
    parse(&arguments.iter().map(|argument| argument.to_string()).collect::<Vec<_>>())
}

#[test]
fn an_argument_names_a_format_and_a_size() {
    for (argument, name, format, width, height) in [
        ("webp", "picture.webp", Format::Webp, None, None),
        ("JPEG 800", "picture.jpg", Format::Jpeg, Some(800), None),
        ("small.WebP 800x", "small.WebP", Format::Webp, Some(800), None),
        ("a.b.png x600", "a.b.png", Format::Png, None, Some(600)),
        ("  avif   800X600 ", "picture.avif", Format::Avif, Some(800), Some(600)),
    ] {
        let outputs = parsed(&[argument]).unwrap();
        let [output] = &outputs[..] else { panic!("{argument}") };
        assert_eq!(
            (&*output.name, output.format, output.width, output.height),
            (name, format, width, height),
            "{argument}"
        );
        assert_eq!((output.quality, output.speed, output.fit), (80, 9, Fit::Inside));
    }
}

#[test]
fn options_change_an_output_in_any_order() {
    let options = "png fit=cover quality=7 300x200 speed=3 lossless=yes enlarge=yes keep=metadata \
                 background=#0a1Bff crop=1,2,30x40 depth=8 page=2";
    let output = parsed(&[options]).unwrap().remove(0);
    let expected = Output {
        name: "picture.png".into(),
        format: Format::Png,
        width: Some(300),
        height: Some(200),
        fit: Fit::Cover,
        quality: 7,
        speed: 3,
        lossless: true,
        enlarge: true,
        keep_exif: true,
        background: [10, 27, 255],
        crop: Some(Crop { left: 1, top: 2, width: 30, height: 40 }),
        is_8_bit: true,
        page: Some(2),
    };
    assert_eq!(output, expected);
}

#[test]
fn an_invalid_argument_is_rejected_with_a_remedy() {
    for (argument, part) in [
        ("", "the formats are jpg, jpeg, png, webp, avif"),
        ("webpp", "unknown format `webpp`; the formats are jpg"),
        ("800 webp", "unknown format `800`"),
        ("photo.gif", "unknown format `gif`"),
        (".webp", "write `webp`"),
        ("a/b.webp", "is a path; write a name without a slash"),
        ("webp 0", "`0`; the options are a size (800 for the width"),
        ("webp x", "unknown option `x`"),
        ("webp 70000", "up to 65535"),
        ("webp 8e2", "unknown option `8e2`"),
        ("webp +800", "unknown option `+800`"),
        ("webp large", "unknown option `large`"),
        ("webp 800 600", "a size is given twice"),
        ("webp quality=5 quality=6", "quality is given twice"),
        ("webp quality=101", "invalid option `quality=101`; quality takes 0 to 100"),
        ("webp quality=+5", "invalid option `quality=+5`"),
        ("webp speed=0", "1 (slow) to 10"),
        ("webp fit=fill", "inside or cover"),
        ("webp 300 fit=cover", "needs a width and a height"),
        ("webp enlarge=true", "yes or no"),
        ("webp keep=exif", "keep takes metadata"),
        ("webp background=#ééé", "#rrggbb"),
        ("webp background=#+12345", "#rrggbb"),
        ("webp crop=1,2,3", "LEFT,TOP,WIDTHxHEIGHT"),
        ("webp qualty=5", "unknown option `qualty=5`"),
        ("webp qualty=5", "fit=, quality="),
        ("jpg lossless=yes", "use png or webp"),
    ] {
        match parsed(&[argument]) {
            Err(failure @ Failure::Usage(_)) => {
                let message = failure.to_string();
                assert!(message.contains(part), "{argument}: {message}");
            }
            other => panic!("{argument}: {other:?}"),
        }
    }
    assert!(parsed(&[]).unwrap_err().to_string().contains("such as `webp 800`"));
}

#[test]
fn each_output_has_a_name_of_its_own() {
    for (arguments, names) in [
        (&["webp", "jpg"][..], &["picture.webp", "picture.jpg"][..]),
        (
            &["webp 800", "webp 400x300", "webp x90"],
            &["picture-800.webp", "picture-400x300.webp", "picture-x90.webp"],
        ),
        (&["webp", "webp 800"], &["picture.webp", "picture-800.webp"]),
    ] {
        let outputs = parsed(arguments).unwrap();
        assert_eq!(outputs.iter().map(|output| &*output.name).collect::<Vec<_>>(), names);
    }
    for equal in [["webp", "webp"], ["a.png", "a.png 800"], ["webp 800", "webp 800 fit=inside"]] {
        let message = parsed(&equal).unwrap_err().to_string();
        assert!(message.starts_with("two outputs are called"), "{message}");
    }
}

#[test]
fn an_output_has_the_requested_size() {
    let image = written(&gradient(120, 80).into(), ImageFormat::Png);
    for (size, expected) in [
        ("", (120, 80)),
        ("60", (60, 40)),
        ("x20", (30, 20)),
        ("60x60", (60, 40)),
        ("60x20", (30, 20)),
        ("50x50 fit=cover", (50, 50)),
        ("1", (1, 1)),
        // Without `enlarge`, an image is not upscaled; `fit=cover` still crops it to the aspect
        // ratio.
        ("600", (120, 80)),
        ("160x160 fit=cover", (80, 80)),
        ("240 enlarge=yes", (240, 160)),
        ("160x160 fit=cover enlarge=yes", (160, 160)),
        ("crop=100,60,20x20", (20, 20)),
        ("10 crop=100,60,20x20", (10, 10)),
    ] {
        let files = converted(&image, &[&format!("png {size}")]).unwrap();
        let output = image::load_from_memory(&files[0].1).unwrap();
        assert_eq!((output.width(), output.height()), expected, "{size}");
    }
    let outside = converted(&image, &["png crop=101,60,20x20"]).unwrap_err();
    assert_eq!(outside.exit_code(), 2);
    assert!(outside.to_string().contains("which has 120x80 pixels"), "{outside}");
}

#[test]
fn every_size_covers_and_fits() {
    let image = written(&gradient(97, 61).into(), ImageFormat::Png);
    for width in (1..140).step_by(13) {
        for height in (1..90).step_by(7) {
            for options in ["fit=cover", "fit=cover enlarge=yes", "", "crop=30,11,67x50 fit=cover"]
            {
                let argument = format!("png {width}x{height} {options}");
                assert!(converted(&image, &[&argument]).is_ok(), "{argument}");
            }
        }
    }
}
