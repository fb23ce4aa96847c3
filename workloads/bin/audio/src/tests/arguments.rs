//! The language of arguments.

use crate::failure::Failure;
use crate::request::{Format, Keep, Output, parse};

fn parsed(arguments: &[&str]) -> Result<Vec<Output>, Failure> {
    parse(&arguments.iter().map(|argument| argument.to_string()).collect::<Vec<_>>())
}

#[test]
fn an_argument_names_a_format_and_words() {
    let output = Output {
        name: "sound.opus".into(),
        format: Format::Opus,
        channels: None,
        bitrate: None,
        rate: None,
        bits: None,
        start: 0.0,
        length: None,
        loudness: None,
        keep: Keep::Names,
    };
    assert_eq!(parsed(&["opus"]).unwrap(), std::slice::from_ref(&output));
    let speech = Output { channels: Some(1), bitrate: Some(24_000), ..output.clone() };
    assert_eq!(parsed(&[" OPUS  mono 24k"]).unwrap(), [speech]);
    let part = Output {
        name: "a.b.Wav".into(),
        format: Format::Wav,
        channels: Some(2),
        rate: Some(16_000),
        bits: Some(24),
        start: 1.5,
        length: Some(0.25),
        loudness: Some(-16.5),
        keep: Keep::Metadata,
        ..output
    };
    let words =
        "a.b.Wav loudness=-16.5 length=.25 start=1.5 bits=24 rate=16000 keep=metadata stereo";
    assert_eq!(parsed(&[words]).unwrap(), [part]);
}

#[test]
fn a_wrong_argument_is_refused_with_a_remedy() {
    for (argument, part) in [
        ("", "is no format; there are wav, flac, opus, aac"),
        ("mp3", "`mp3` is no format; there are wav, flac, opus, aac"),
        (".opus", "write `opus`"),
        ("a/b.opus", "is a path; write a name without a slash"),
        ("opus loud", "`loud` is unknown; the words are mono, stereo, a bitrate such as 24k"),
        ("opus speed=2", "`speed` is unknown; the words are mono"),
        ("opus mono stereo", "has mono or stereo twice; write it once"),
        ("opus 24k 32k", "has a bitrate twice"),
        ("opus 5k", "`5k` is no bitrate; it is 6k to 510k"),
        ("opus xk", "`xk` is no bitrate"),
        ("opus -24k", "`-24k` is no bitrate"),
        ("opus 24", "`24` is unknown"),
        ("opus rate=16000", "opus always has 48000 Hz"),
        ("opus bits=16", "write a bitrate"),
        ("wav 24k", "use opus"),
        ("wav rate=999", "rate cannot be `999`; it is 1000 to 768000"),
        ("wav rate=+8000", "rate cannot be `+8000`"),
        ("wav bits=8", "16 or 24"),
        ("wav start=-1", "start cannot be `-1`; it is seconds"),
        ("wav start=1e3", "start cannot be `1e3`"),
        ("wav start=", "start cannot be ``"),
        ("wav start=inf", "start cannot be `inf`"),
        ("wav length=0", "seconds from 0.001"),
        ("wav keep=all", "keep cannot be `all`; it is metadata or none"),
        ("wav loudness=16", "-50 to -5 (LUFS)"),
        ("wav loudness=-3", "-50 to -5 (LUFS)"),
    ] {
        let failure = parsed(&[argument]).unwrap_err();
        assert!(failure.to_string().contains(part), "`{argument}`: {failure}");
        assert_eq!(failure.exit_code(), 2);
    }
    let failure = parsed(&["opus 24k", "opus 96k"]).unwrap_err().to_string();
    assert!(failure.contains("write a name for each, for example `short-sound.opus`"), "{failure}");
    assert!(parsed(&[]).unwrap_err().to_string().contains("no output is named"));
}
