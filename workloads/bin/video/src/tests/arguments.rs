//! Parsing of arguments.

use crate::request::{Format, Output, Size, parse};
use container::segment::Codec;
use runtime::Failure;

fn parsed(arguments: &[&str]) -> Result<Vec<Output>, Failure> {
    parse(&arguments.iter().map(|argument| argument.to_string()).collect::<Vec<_>>())
}

#[test]
fn an_argument_has_a_format_and_options() {
    let default = Output {
        name: "film.webm".into(),
        format: Format::Webm,
        codec: Codec::Vp9,
        size: Size::Any,
        quality: 80,
        speed: 8,
    };
    assert_eq!(parsed(&["webm"]).unwrap(), std::slice::from_ref(&default));
    let small = Output { size: Size::Shorter(720), quality: 60, speed: 5, ..default.clone() };
    assert_eq!(parsed(&[" WEBM 720p  speed=5 quality=60"]).unwrap(), [small]);
    for (argument, codec) in [("mp4", Codec::H264), ("mp4 codec=vp9", Codec::Vp9)] {
        assert_eq!(parsed(&[argument]).unwrap()[0].codec, codec);
    }
    for format in ["webm", "mp4", "webp", "png", "y4m"] {
        assert_eq!(parsed(&[format]).unwrap()[0].name, format!("film.{format}"));
    }
    for (option, width, height) in
        [("640x360", 640, 360), ("640x", 640, u32::MAX), ("x360", u32::MAX, 360)]
    {
        let outputs = parsed(&[&format!("a.b.webm {option}")]).unwrap();
        let size = Size::Within { width, height };
        assert_eq!(outputs, [Output { name: "a.b.webm".into(), size, ..default.clone() }]);
    }
}

#[test]
fn an_invalid_argument_is_rejected_with_a_remedy() {
    for (argument, message) in [
        ("", "the formats are webm"),
        ("avi", "unknown format `avi`; the formats are webm"),
        (".webm", "write `webm`"),
        ("a/b.webm", "is a path; write a name without a slash"),
        ("webm small", "unknown option `small`; the options are a size (720"),
        ("webm 1", "unknown option `1`"),
        ("webm 720x99999", "up to 16384"),
        ("webm 720 640", "a size is given twice"),
        ("webm quality=101", "invalid option `quality=101`; quality takes 0 to 100"),
        ("webm speed=+5", "speed takes 0 (slow) to 9"),
        ("webm fit=cover", "quality=, speed=, codec="),
        ("webm codec=h264", "codec takes vp9 in webm"),
    ] {
        let failure = parsed(&[argument]).unwrap_err();
        assert!(failure.to_string().contains(message), "{argument}: {failure}");
        assert_eq!(failure.exit_code(), 2);
    }
    assert!(parsed(&[]).unwrap_err().to_string().contains("such as `webm 720`"));
    assert!(parsed(&["webm", "webm 720"]).unwrap_err().to_string().contains("two outputs"));
}
