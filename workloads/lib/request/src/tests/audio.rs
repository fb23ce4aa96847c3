//! Arguments of the workload `audio`.

use crate::audio::{Format, Keep, Output, parse};
use runtime::Failure;

fn parsed(arguments: &[&str]) -> Result<Vec<Output>, Failure> {
    parse(&arguments.iter().map(|argument| argument.to_string()).collect::<Vec<_>>())
}

#[test]
fn an_argument_has_a_format_and_options() {
    let output = Output {
        name: "sound.opus".into(),
        format: Format::Opus,
        channels: None,
        bitrate: None,
        rate: None,
        bits: None,
        start: 0.0,
        length: None,
        to: None,
        loudness: None,
        keep: Keep::Basic,
        track: None,
    };
    assert_eq!(parsed(&["opus"]).unwrap(), std::slice::from_ref(&output));
    let speech = Output { channels: Some(1), bitrate: Some(24_000), ..output.clone() };
    assert_eq!(parsed(&[" OPUS  mono 24k"]).unwrap(), std::slice::from_ref(&speech));
    assert_eq!(parsed(&["opus mono bitrate=24k"]).unwrap(), [speech]);
    let full = Output {
        name: "a.b.Wav".into(),
        format: Format::Wav,
        channels: Some(2),
        rate: Some(16_000),
        bits: Some(24),
        start: 1.5,
        length: Some(0.25),
        loudness: Some(-16.5),
        keep: Keep::All,
        ..output
    };
    let options =
        "a.b.Wav loudness=-16.5 length=.25 start=1.5 bits=24 rate=16000 keep=metadata stereo";
    assert_eq!(parsed(&[options]).unwrap(), [full]);
}

#[test]
fn an_unnamed_output_gets_the_extension_of_its_format() {
    for format in ["wav", "flac", "opus", "aac"] {
        assert_eq!(parsed(&[format]).unwrap()[0].name, format!("sound.{format}"));
    }
}

#[test]
fn an_invalid_argument_is_rejected_with_a_remedy() {
    for (argument, message) in [
        ("", "the formats are wav, flac, opus, aac"),
        ("mp3", "unknown format `mp3`; the formats are wav, flac, opus, aac"),
        (".opus", "write `opus`"),
        ("a/b.opus", "is a path; write a name without a slash"),
        ("opus loud", "unknown option `loud`; the options are channels (mono or stereo)"),
        ("opus speed=2", "unknown option `speed=2`"),
        ("opus begin=2", "from=, length=, to="),
        ("opus bitrate=2k", "invalid bitrate `2k`"),
        ("opus mono stereo", "is given twice"),
        ("opus 24k 32k", "a bitrate is given twice"),
        ("opus 5k", "invalid bitrate `5k`; write 6k to 510k"),
        ("opus xk", "`xk`"),
        ("opus -24k", "`-24k`"),
        ("opus 24", "invalid bitrate `24`"),
        ("opus rate=16000", "opus always has a sample rate of 48000 Hz"),
        ("opus bits=16", "write a bitrate"),
        ("wav 24k", "use opus"),
        ("wav rate=999", "invalid option `rate=999`; rate takes 1000 to 768000"),
        ("wav rate=+8000", "invalid option `rate=+8000`"),
        ("wav bits=8", "16 or 24"),
        ("wav start=-1", "start takes a time"),
        ("wav start=1e3", "start takes a time"),
        ("wav start=", "start takes a time"),
        ("wav from=inf", "from takes a time"),
        ("wav length=0", "from 0.001 seconds"),
        ("wav start=1 from=2", "from is given twice"),
        ("wav length=1 to=2", "`length` and `to` both set the end"),
        ("wav from=2 to=2", "write a later `to`"),
        ("wav keep=all", "keep takes metadata or none"),
        ("wav loudness=16", "-50 to -5 (LUFS)"),
        ("wav loudness=-3", "-50 to -5 (LUFS)"),
    ] {
        let failure = parsed(&[argument]).unwrap_err();
        assert!(failure.to_string().contains(message), "`{argument}`: {failure}");
        assert_eq!(failure.exit_code(), 2);
    }
    let failure = parsed(&["opus 24k", "opus 96k"]).unwrap_err().to_string();
    assert!(failure.contains("two outputs are called `sound.opus`"), "{failure}");
    assert!(parsed(&[]).unwrap_err().to_string().contains("no output is given"));
}
