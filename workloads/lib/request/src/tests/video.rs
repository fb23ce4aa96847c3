//! Arguments of the workload `video`.

use crate::video::{Codec, Crop, Format, FrameRate, Output, RateControl, Size, parse};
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
        crop: None,
        size: Size::Any,
        frame_rate: None,
        rate_control: RateControl::Quality(80),
        keyframe_seconds: None,
        speed: 4,
    };
    assert_eq!(parsed(&["webm"]).unwrap(), std::slice::from_ref(&default));
    let rate_control = RateControl::Quality(60);
    let small = Output { size: Size::Shorter(720), rate_control, speed: 5, ..default.clone() };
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
fn rates_and_crops_have_their_usual_notations() {
    let output = |option: &str| parsed(&[&format!("mp4 {option}")]).unwrap().remove(0);
    for option in ["bitrate=2.5M", "bitrate=2500k", "bitrate=2500000"] {
        assert_eq!(output(option).rate_control, RateControl::Bitrate(2_500_000));
    }
    for (fps, timescale, ticks) in
        [("30", 30_000, 1000), ("0.5", 500, 1000), ("29.97", 30_000, 1001), ("25/2", 25, 2)]
    {
        assert_eq!(output(&format!("fps={fps}")).frame_rate, Some(FrameRate { timescale, ticks }));
    }
    let crop = Crop { left: 0, top: 140, width: 1920, height: 800 };
    assert_eq!(output("crop=0,140,1920x800").crop, Some(crop));
}

#[test]
fn an_invalid_argument_is_rejected_with_a_remedy() {
    for (argument, message) in [
        ("", "the formats are webm"),
        ("avi", "unknown format `avi`; the formats are webm"),
        (".webm", "write `webm`"),
        ("a/b.webm", "is a path; write a name without a slash"),
        ("webm small", "unknown option `small`; the options are a size (720"),
        ("webm 1", "invalid size `1`"),
        ("webm 720x99999", "from 2 to 16384"),
        ("webm 720 640", "a size is given twice"),
        ("webm quality=101", "invalid option `quality=101`; quality takes 0 to 100"),
        ("webm speed=+5", "speed takes 0 (slow) to 9"),
        ("webm fit=cover", "keyframes=, speed=, codec="),
        ("webm bitrate=800", "bitrate takes 10k to 500M"),
        ("webm bitrate=1M quality=50", "exclude each other"),
        ("webm fps=0", "fps takes 0.01 to 240"),
        ("webm fps=1000/1", "fps takes 0.01 to 240"),
        ("webm keyframes=60", "with its unit"),
        ("webm keyframes=0s", "with its unit"),
        ("webm crop=0,0,100x", "LEFT,TOP,WIDTHxHEIGHT"),
        ("webp bitrate=1M", "`bitrate` does not apply to webp, only to webm, mp4"),
        ("png quality=50", "`quality` does not apply to png"),
        ("webm codec=h264", "codec takes vp9 in webm"),
    ] {
        let failure = parsed(&[argument]).unwrap_err();
        assert!(failure.to_string().contains(message), "{argument}: {failure}");
        assert_eq!(failure.exit_code(), 2);
    }
    assert!(parsed(&[]).unwrap_err().to_string().contains("such as `webm 720`"));
    assert!(parsed(&["webm", "webm 720"]).unwrap_err().to_string().contains("two outputs"));
}
