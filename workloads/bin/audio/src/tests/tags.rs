//! Tags across formats.

use super::{file, file_of, floats, tone};

fn has(file: &[u8], text: &str) -> bool {
    file.windows(text.len()).any(|bytes| bytes == text.as_bytes())
}

#[test]
fn tags_survive_conversion_between_all_formats() {
    let song = file("show.mp3");
    for source in ["flac", "opus", "wav"] {
        let source = file_of(&song, source);
        for (format, field) in [("flac", "TITLE="), ("opus", "TITLE="), ("wav", "INAM\u{a}\0\0\0")]
        {
            let new = file_of(&source, format);
            assert!(has(&new, &format!("{field}Episode 1")), "{format}");
            assert!(
                has(&new, "Two Hosts") && has(&new, "Podcast") && has(&new, "2026"),
                "{format}"
            );
            assert!(!has(&new, "recorded at home"), "{format}");
        }
    }
}

#[test]
fn the_option_keep_keeps_all_tags_or_none() {
    let song = file("show.mp3");
    assert!(has(&file_of(&song, "opus"), "TRACKNUMBER=3"));
    assert!(has(&file_of(&song, "opus keep=metadata"), "COMMENT=recorded at home"));
    assert!(!has(&file_of(&song, "opus keep=none"), "Episode 1"));
    // The ID3v1 tag at the end of the file suffices.
    let start = song.windows(2).position(|bytes| bytes == [0xff, 0xfb]).unwrap();
    assert!(has(&file_of(&song[start..], "opus"), "TITLE=Episode 1"));
}

#[test]
fn normalization_drops_replaygain_tags() {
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
fn untagged_audio_gets_no_info_list() {
    let audio = floats(8_000, &[tone(8_000, 440.0, 0.5, 0.1)]);
    assert!(!has(&file_of(&audio, "wav keep=metadata"), "LIST"));
}
