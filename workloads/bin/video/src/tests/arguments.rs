//! The language of arguments.

use crate::request::{Format, Output, Size, parse};
use film::failure::Failure;
use film::part::Codec;

fn parsed(arguments: &[&str]) -> Result<Vec<Output>, Failure> {
    parse(&arguments.iter().map(|argument| argument.to_string()).collect::<Vec<_>>())
}

#[test]
fn an_argument_names_a_format_and_words() {
    let usual = Output {
        name: "film.webm".into(),
        format: Format::Webm,
        codec: Codec::Vp9,
        size: Size::Any,
        quality: 80,
        speed: 8,
    };
    assert_eq!(parsed(&["webm"]).unwrap(), std::slice::from_ref(&usual));
    let small = Output { size: Size::Shorter(720), quality: 60, speed: 5, ..usual.clone() };
    assert_eq!(parsed(&[" WEBM 720p  speed=5 quality=60"]).unwrap(), [small]);
    for (argument, codec) in [("mp4", Codec::H264), ("mp4 codec=vp9", Codec::Vp9)] {
        assert_eq!(parsed(&[argument]).unwrap()[0].codec, codec);
    }
    for (word, width, height) in
        [("640x360", 640, 360), ("640x", 640, u32::MAX), ("x360", u32::MAX, 360)]
    {
        let outputs = parsed(&[&format!("a.b.webm {word}")]).unwrap();
        let size = Size::Within { width, height };
        assert_eq!(outputs, [Output { name: "a.b.webm".into(), size, ..usual.clone() }]);
    }
}

#[test]
fn a_wrong_argument_is_refused_with_a_remedy() {
    for (argument, part) in [
        ("", "is no format; there are webm"),
        ("avi", "`avi` is no format; there are webm"),
        (".webm", "write `webm`"),
        ("a/b.webm", "is a path; write a name without a slash"),
        ("webm small", "`small` is unknown; a size is 720"),
        ("webm 1", "`1` is no size"),
        ("webm 720x99999", "up to 16384"),
        ("webm 720 640", "has a size twice; write it once"),
        ("webm quality=101", "quality cannot be `101`; it is 0 to 100"),
        ("webm speed=+5", "it is 0 (slow) to 9"),
        ("webm fit=cover", "`fit` is unknown; the words are quality, speed, codec"),
        ("webm codec=h264", "codec cannot be `h264`; it is vp9"),
    ] {
        let failure = parsed(&[argument]).unwrap_err();
        assert!(failure.to_string().contains(part), "{argument}: {failure}");
        assert_eq!(failure.exit_code(), 2);
    }
    assert!(parsed(&[]).unwrap_err().to_string().contains("for example `webm 720`"));
    assert!(parsed(&["webm", "webm 720"]).unwrap_err().to_string().contains("a name for each"));
}
