//! Conversions of a whole video.

use crate::conversion::{AudioRequest, Request, Target};

#[test]
fn aliases_mean_the_same() {
    let expected = Request::parse("mp4 720 from=10s to=25s audio=64k filesize=2MB").unwrap();
    for options in [
        "from=10s to=25s sound=64k filesize=2M",
        "start=10 length=15 audio=64k filesize=2000kb",
        "start=0:10 to=25 audio=64k filesize=1953.125KiB",
        "length=15s from=10s audio=64k filesize=0.002GB",
    ] {
        assert_eq!(Request::parse(&format!("mp4 720 {options}")).unwrap(), expected);
    }
    assert_eq!(Request::parse("webp length=3"), Request::parse("webp to=3 audio=no"));
}

#[test]
fn other_options_are_passed_on() {
    let request = Request::parse("small.webm 720 from=10s to=25s quality=70 audio=no").unwrap();
    assert_eq!(request.options, ["720", "quality=70"]);
    let Target::Video { from, to, audio, .. } = request.target else { panic!("{request:?}") };
    assert_eq!((from, to, audio), (10.0, Some(25.0), AudioRequest::None));
    let request = Request::parse("talk.OPUS mono 24k length=5").unwrap();
    assert_eq!(request.options, ["mono", "24k"]);
    assert_eq!(request.target, Target::Audio { format: "opus".into(), from: 0.0, to: Some(5.0) });
    for format in ["jpg", "webp"] {
        let request = Request::parse(&format!("{format} 640 at=3s")).unwrap();
        assert_eq!(request.target, Target::Image { name: format.into(), at: 3.0 });
    }
}

#[test]
fn invalid_options_are_rejected_with_a_remedy() {
    for (argument, message) in [
        ("webm at=3s", "write from=10s to=25s"),
        ("opus at=3s", "write from=10s to=25s"),
        ("jpg from=3s", "select it with `at`"),
        ("webm from=3s to=2s", "a later `to`"),
        ("webm length=0", "a longer `length`"),
        ("webm to=3s length=2s", "`length` and `to` both set the end"),
        ("webm from=3s start=4s", "from is given twice"),
        ("webm audio=no sound=yes", "audio is given twice"),
        ("webm from=soon", "1m30s"),
        ("webm sound=loud", "6k to 510k"),
        ("webm audio=2k", "6k to 510k"),
        (
            "webm mute",
            "speed=, codec=, from=, to=, length=, audio=, track=, video-track=, filesize=",
        ),
        ("webm codec=h264", "h264 or vp9 in mp4"),
        ("webm filesize=25", "with its unit"),
        ("webm filesize=25MB quality=50", "`filesize` and `quality` exclude each other"),
        ("webp to=3s at=1s", "write from=10s to=25s"),
        ("webp to=3s sound=64k", "`sound` does not apply to webp, only to webm, mp4"),
        ("jpg at=1s filesize=1MB", "`filesize` does not apply to jpg"),
        ("opus audio=no", "`audio` does not apply to opus"),
        ("opus 2k", "invalid bitrate `2k`"),
        ("opus keep=metadata", "omit `keep`"),
        ("a/b.mp4", "is a path"),
        ("mov 720", "the formats are webm and mp4"),
    ] {
        let failure = Request::parse(argument).unwrap_err();
        assert!(failure.to_string().contains(message), "{argument}: {failure}");
        assert_eq!(failure.exit_code(), 2);
    }
}
