//! Names of songs, from each form into each.

use super::{file, file_of, floats, tone};

fn has(file: &[u8], text: &str) -> bool {
    file.windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

#[test]
fn names_go_from_each_form_into_each() {
    let song = file("show.mp3");
    for source in ["flac", "opus", "wav"] {
        let source = file_of(&song, source);
        for (form, field) in [("flac", "TITLE="), ("opus", "TITLE="), ("wav", "INAM\u{a}\0\0\0")] {
            let new = file_of(&source, form);
            assert!(has(&new, &format!("{field}Episode 1")), "{form}");
            assert!(has(&new, "Two Hosts") && has(&new, "Podcast") && has(&new, "2026"), "{form}");
            assert!(!has(&new, "recorded at home"), "{form}");
        }
    }
}

#[test]
fn a_word_keeps_all_or_nothing() {
    let song = file("show.mp3");
    assert!(has(&file_of(&song, "opus"), "TRACKNUMBER=3"));
    assert!(has(&file_of(&song, "opus keep=metadata"), "COMMENT=recorded at home"));
    assert!(!has(&file_of(&song, "opus keep=none"), "Episode 1"));
    // The old tag at the end of the file is enough.
    let start = song.windows(2).position(|bytes| bytes == [0xff, 0xfb]).unwrap();
    assert!(has(&file_of(&song[start..], "opus"), "TITLE=Episode 1"));
}

#[test]
fn the_old_loudness_does_not_describe_a_levelled_sound() {
    let options = flac_codec::encode::Options::best().tag("REPLAYGAIN_TRACK_GAIN", "-3 dB");
    let mut song = std::io::Cursor::new(vec![]);
    let mut writer =
        flac_codec::encode::FlacSampleWriter::new(&mut song, options, 8_000, 16, 1, None).unwrap();
    let samples = tone(8_000, 440.0, 9_000.0, 1.0);
    writer.write(&samples.iter().map(|sample| *sample as i32).collect::<Vec<i32>>()).unwrap();
    writer.finalize().unwrap();
    let song = song.into_inner();
    assert!(has(&file_of(&song, "flac keep=metadata"), "REPLAYGAIN_TRACK_GAIN=-3 dB"));
    assert!(!has(&file_of(&song, "flac keep=metadata loudness=-23"), "REPLAYGAIN"));
}

#[test]
fn a_sound_without_names_gets_none() {
    let sound = floats(8_000, &[tone(8_000, 440.0, 0.5, 0.1)]);
    assert!(!has(&file_of(&sound, "wav keep=metadata"), "LIST"));
}
