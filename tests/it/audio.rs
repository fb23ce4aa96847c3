//! The workload `audio`: audio in, audio out, on the command line and over HTTP.

use crate::support::{Ran, TestNode, Workplace, root};

/// Returns a mono 16-bit WAV file, whose samples rise and fall.
fn wav(rate: u32, length: u32) -> Vec<u8> {
    let mut file = b"RIFF".to_vec();
    file.extend((36 + 2 * length).to_le_bytes());
    file.extend(b"WAVEfmt \x10\0\0\0\x01\0\x01\0");
    file.extend(rate.to_le_bytes());
    file.extend((2 * rate).to_le_bytes());
    file.extend(b"\x02\0\x10\0data");
    file.extend((2 * length).to_le_bytes());
    file.extend((0..length).flat_map(|at| ((at % 100) as i16 * 99 - 4_950).to_le_bytes()));
    file
}

fn convert(here: &Workplace, arguments: &[&str]) -> Ran {
    here.node([&["compute", "convert"], arguments].concat())
}

#[test]
fn only_the_audio_files_of_a_folder_are_converted() {
    let here = Workplace::new();
    here.file("songs/a.wav", wav(8_000, 800));
    here.file("songs/live/b.WAV", wav(44_100, 4_410));
    here.file("songs/cover.jpg", "an image, which stays as it is");
    let first = convert(&here, &["songs", "--to", "opus mono 24k", "--out", "small"]);
    assert_eq!(first.code, 0, "{first:?}");
    assert!(first.stderr.contains("done: 2 converted; "), "{first:?}");
    for name in ["small/a.opus", "small/live/b.opus"] {
        assert!(std::fs::read(here.path(name)).unwrap().starts_with(b"OggS"), "{name}");
    }
    let again = convert(&here, &["songs", "--to", "opus mono 24k", "--out", "small"]);
    assert!(again.stderr.contains("done: 0 converted, 2 were there already; "), "{again:?}");
}

#[test]
fn real_audio_files_are_converted_to_their_end() {
    let here = Workplace::new();
    let file = |name: &str| std::fs::read(root().join("tests/audio/files").join(name)).unwrap();
    let radio = file("radio.aac");
    here.file("in/episode.mp3", [file("advert.mp3"), file("show.mp3")].concat());
    here.file("in/surround.m4a", file("film.m4a"));
    here.file("in/radio.aac", &radio[..radio.len() - 50]);
    here.file("in/voicemail.wav", file("message.wav"));
    let ran = convert(&here, &["in", "--to", "wav", "--out", "out"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stderr.contains("radio.aac`: the AAC file is truncated"), "{ran:?}");
    for (name, channels, rate, seconds) in [
        ("episode", 2, 44_100, 3.0),
        ("surround", 6, 48_000, 0.5),
        ("radio", 2, 44_100, 3.0),
        ("voicemail", 1, 8_000, 1.0),
    ] {
        let new = std::fs::read(here.path(format!("out/{name}.wav"))).unwrap();
        let number = |at: usize| u32::from_le_bytes(new[at..at + 4].try_into().unwrap());
        assert_eq!((number(22) & 0xffff, number(24)), (channels, rate), "{name}");
        let found = new.len() as f64 / f64::from(number(28));
        assert!((found - seconds).abs() < 0.1, "{name}: {found} seconds");
    }
}

#[test]
fn a_song_keeps_its_tags() {
    let here = Workplace::new();
    here.file("a.mp3", std::fs::read(root().join("tests/audio/files/show.mp3")).unwrap());
    let to = ["--to", "opus", "--to", "plain.opus keep=none"];
    let ran = convert(&here, &[&["a.mp3"], &to[..]].concat());
    assert_eq!(ran.code, 0, "{ran:?}");
    let has_title = |name: &str| {
        let new = std::fs::read(here.path(name)).unwrap();
        new.windows(15).any(|bytes| bytes == b"TITLE=Episode 1")
    };
    assert!(has_title("a.opus") && !has_title("a-plain.opus"));
}

#[test]
fn several_audio_files_come_from_one_run_with_a_proof() {
    let here = Workplace::new();
    let old = wav(8_000, 800);
    here.file("a.wav", &old);
    let to = ["--to", "flac", "--to", "half.wav length=0.05"];
    let ran = convert(&here, &[&["a.wav"], &to[..], &["--proof"]].concat());
    assert_eq!(ran.code, 0, "{ran:?}");
    assert_eq!(std::fs::read(here.path("a-half.wav")).unwrap()[44..], old[44..44 + 800]);
    let verify = ["compute", "verify", "a.proof", "a.wav", "--arg", "flac", "--arg"];
    let verified = here.node([&verify[..], &["half.wav length=0.05"]].concat());
    assert_eq!(verified.code, 0, "{verified:?}");
    let back = convert(&here, &["a.flac", "--to", "wav", "--out", "back"]);
    assert_eq!(back.code, 0, "{back:?}");
    assert_eq!(std::fs::read(here.path("back/a.wav")).unwrap(), old);
}

#[test]
fn audio_and_images_need_a_command_each() {
    let here = Workplace::new();
    here.file("a.wav", wav(8_000, 80));
    let ran = convert(&here, &["a.wav", "--to", "opus", "--to", "webp"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("`opus` is an audio format and `webp` is not"), "{ran:?}");
}

#[test]
fn a_file_that_is_not_audio_is_named_with_its_fault() {
    let here = Workplace::new();
    here.file("a.mp3", "<!doctype html>");
    let ran = convert(&here, &["a.mp3", "--to", "opus"]);
    assert_eq!(ran.code, 1, "{ran:?}");
    assert!(ran.stderr.contains("error: `a.mp3`: "), "{ran:?}");
    assert!(ran.stderr.contains("download the audio file itself"), "{ran:?}");
}

#[test]
fn a_client_converts_audio_over_http() {
    let node = TestNode::start();
    let line = "POST /v1/slices?workload=audio&arg=flac+rate%3D16000";
    let response = node.request(line, &[("accept", "audio/*")], &wav(8_000, 800));
    assert_eq!(response.status(), 200, "{}", response.text());
    assert_eq!(response.headers["content-type"], "audio/flac");
    assert!(response.body.starts_with(b"fLaC"));
}
