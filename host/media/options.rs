//! Checks the options of an output before any file is read or accepted. The parsers are those of
//! the workloads.

#[expect(dead_code, reason = "only the workload reads all that it parses")]
#[path = "../../workloads/bin/image/src/request.rs"]
mod image;

use request::check;
use request::conversion::{Request, Target};
use runtime::Failure;

use compute_layout::format_of;

/// The options of an image that apply to some formats only. The workload ignores them for others.
const LIMITED: [(&str, &[&str]); 4] = [
    ("quality", &["jpg", "jpeg", "webp", "avif"]),
    ("speed", &["avif"]),
    ("background", &["jpg", "jpeg"]),
    ("depth", &["png"]),
];

const IMAGE_SIZES: &str = "800 for the width, x600 for the height, or 800x600, from 1 to 65535";

/// Checks the outputs of one image, and returns the names that the workload gives them.
pub fn check_images(all: &[String]) -> Result<Vec<String>, Failure> {
    for to in all {
        let (format, options) = (format_of(to), to.split_whitespace().skip(1));
        let is_size = |size: &str| image::parse(&[format!("png {size}")]).is_ok();
        check::numbers(options.clone(), "size", IMAGE_SIZES, is_size)?;
        check::apply_to(options.clone(), &format, &LIMITED)?;
        let has = |option| options.clone().any(|given| given == option);
        if format == "png" && has("lossless=no") {
            return Err(Failure::usage("png is always lossless; omit `lossless`, or write webp"));
        }
        if has("lossless=yes") && check::has(options.clone(), "quality") {
            return Err(Failure::usage("`lossless` and `quality` exclude each other; omit one"));
        }
    }
    Ok(image::parse(all)?.into_iter().map(|output| output.name).collect())
}

/// Checks an output of a video: another video, the audio track or a frame.
pub fn check_conversion(to: &str) -> Result<(), Failure> {
    let Request { target, options, .. } = Request::parse(to)?;
    if let Target::Image { name, .. } = target {
        let frame = format!("{name} {}", options.join(" "));
        check_images(&[frame]).map_err(check::also_listing("at="))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_option_without_effect_is_refused() {
        for (to, expected) in [
            ("png quality=50", "`quality` does not apply to png, only to jpg, jpeg, webp, avif"),
            ("small.JPG speed=3", "`speed` does not apply to jpg"),
            ("webp background=black", "`background` does not apply to webp"),
            ("png lossless=no", "png is always lossless"),
            ("webp lossless=yes quality=50", "exclude each other"),
            ("webp 0", "invalid size `0`; write 800 for the width"),
            ("jpg 640x0", "invalid size `640x0`"),
            ("jpg time=3s", "unknown option `time=3s`"),
        ] {
            let of_frame = check_conversion(&format!("{to} at=1s")).unwrap_err().to_string();
            let of_image = check_images(&[to.to_owned()]).unwrap_err().to_string();
            assert!(of_image.contains(expected) && of_frame.starts_with(&of_image), "{of_frame}");
        }
        let valid = ["png lossless=yes", "avif 64 speed=3 quality=1", "avif x32"];
        let names = check_images(&valid.map(str::to_owned)).unwrap();
        assert_eq!(names, ["picture.png", "picture-64.avif", "picture-x32.avif"]);
    }
}
