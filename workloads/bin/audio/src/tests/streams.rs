//! Truncated and concatenated files, and encoder delay.

use super::{decoded, duration_and_warnings, file, file_of, floats, signal_to_noise, tone, wav};
use crate::aac;
use crate::samples::Samples;
use audio_decode::Input;

fn near(found: f64, expected: f64) -> bool {
    (found - expected).abs() < 0.03
}

/// Removes the end-of-stream page of an Ogg file.
fn without_last_page(file: &[u8]) -> &[u8] {
    let last = file.windows(4).rposition(|bytes| bytes == b"OggS").unwrap();
    &file[..last]
}

#[test]
fn a_truncated_file_is_converted_with_a_warning() {
    let audio = floats(48_000, &[tone(48_000, 440.0, 0.5, 3.5)]);
    let opus = file_of(&audio, "opus");
    // Truncated at a page boundary, and within a page.
    assert_eq!(duration_and_warnings(without_last_page(&opus)).1, [""; 0]);
    assert!(duration_and_warnings(without_last_page(&opus)).0 > 2.9);
    let (seconds, warnings) = duration_and_warnings(&opus[..opus.len() - 100]);
    assert!(seconds > 2.9);
    assert_eq!(warnings, ["the Ogg file is truncated; its last packet is dropped"]);
    for (name, length) in [("radio.aac", 3.0), ("show.mp3", 2.0)] {
        let whole = file(name);
        let (seconds, warnings) = duration_and_warnings(&whole[..whole.len() * 2 / 3]);
        assert!((seconds - length * 2.0 / 3.0).abs() < 0.2, "{name}: {seconds}");
        assert!(warnings[0].ends_with("is truncated; its last packet is dropped"));
    }
    let (seconds, warnings) = duration_and_warnings(&audio[..audio.len() / 2]);
    assert!(near(seconds, 1.75), "{seconds}");
    assert_eq!(warnings, ["the WAV file is truncated: it has 1.750 of 3.500 seconds"]);
}

/// Moves the `moov` box of an MP4 file before `mdat`.
fn with_faststart(file: &[u8]) -> Vec<u8> {
    let at = |name: &[u8; 4]| file.windows(4).rposition(|bytes| bytes == name).unwrap() - 4;
    let (mdat, mut moov) = (at(b"mdat"), file[at(b"moov")..].to_vec());
    let length = moov.len() as u32;
    // The box type is followed by version and flags, the entry count, and the chunk offsets.
    let offsets = moov.windows(4).position(|bytes| bytes == b"stco").unwrap() + 12;
    let count = u32::from_be_bytes(moov[offsets - 4..offsets].try_into().unwrap()) as usize;
    for offset in moov[offsets..].as_chunks_mut().0.iter_mut().take(count) {
        *offset = (u32::from_be_bytes(*offset) + length).to_be_bytes();
    }
    [&file[..mdat], &moov, &file[mdat..at(b"moov")]].concat()
}

#[test]
fn a_truncated_mp4_file_is_converted_with_a_warning() {
    let whole = with_faststart(&file("film.m4a"));
    assert!(near(duration_and_warnings(&whole).0, 0.5));
    let (seconds, warnings) = duration_and_warnings(&whole[..whole.len() * 2 / 3]);
    assert!((0.2..0.4).contains(&seconds), "{seconds}");
    assert_eq!(warnings, ["the MP4 file is truncated; its last packet is dropped"]);
}

#[test]
fn a_stream_may_start_within_a_packet() {
    for (name, length) in [("radio.aac", 3.0), ("show.mp3", 2.0)] {
        let whole = file(name);
        let (seconds, _) = duration_and_warnings(&whole[whole.len() / 2..]);
        assert!((seconds - length / 2.0).abs() < 0.2, "{name}: {seconds}");
    }
}

#[test]
fn concatenated_files_are_converted_to_the_end() {
    let audio = floats(16_000, &[tone(16_000, 440.0, 0.5, 1.0)]);
    for (name, one) in [
        ("mp3", file("show.mp3")),
        ("aac", file("radio.aac")),
        ("m4a", file("film.m4a")),
        ("wav", audio.clone()),
        ("flac", file_of(&audio, "flac")),
        ("opus", file_of(&audio, "opus")),
    ] {
        let (length, _) = duration_and_warnings(&one);
        let (seconds, warnings) = duration_and_warnings(&[&one[..], &one, &one].concat());
        assert!((seconds - 3.0 * length).abs() < 0.03, "{name}: {seconds} and not 3 * {length}");
        assert_eq!(warnings, [""; 0], "{name}");
    }
}

#[test]
fn streams_are_converted_to_the_format_of_the_longest() {
    let (ad, show) = (file("advert.mp3"), file("show.mp3"));
    let (rate, samples) = decoded(&file_of(&[&ad[..], &show, &ad].concat(), "wav"));
    assert_eq!((rate, samples.len()), (44_100, 2));
    assert_eq!(samples[0].len(), 4 * 44_100);
    let expected = tone(44_100, 440.0, 0.4, 2.0);
    let ratio = signal_to_noise(44_100, &expected, &samples[0][44_100..3 * 44_100]);
    assert!(ratio > 20.0, "{ratio:.1} dB");
    // Speech at another sample rate, before music.
    let speech = floats(16_000, &[tone(16_000, 440.0, 0.4, 1.0)]);
    let music = floats(48_000, &[tone(48_000, 440.0, 0.4, 2.0), tone(48_000, 440.0, 0.4, 2.0)]);
    let (rate, samples) = decoded(&file_of(&[speech, music].concat(), "wav"));
    assert_eq!((rate, samples.len(), samples[0].len()), (48_000, 2, 3 * 48_000));
    let ratio = signal_to_noise(48_000, &tone(48_000, 440.0, 0.4, 1.0), &samples[1][..48_000]);
    assert!(ratio > 60.0, "{ratio:.1} dB");
}

#[test]
fn encoder_delay_and_padding_are_removed() {
    for (name, seconds) in [("show.mp3", 2.0), ("film.m4a", 0.5)] {
        let (rate, samples) = decoded(&file(name));
        assert_eq!(samples[0].len() as f64, seconds * f64::from(rate), "{name}");
    }
}

#[test]
fn rf64_and_bw64_are_read_even_if_they_are_small() {
    let samples: Vec<u8> = (0..4_000_u32).flat_map(|at| (at as u16).to_le_bytes()).collect();
    let plain = wav(8_000, 1, 1, 16, &samples);
    for magic in [b"RF64", b"BW64"] {
        let mut long = magic.to_vec();
        long.extend(b"\xff\xff\xff\xffWAVEds64\x1c\0\0\0");
        long.extend((plain.len() as u64 + 36 - 8).to_le_bytes());
        long.extend((samples.len() as u64).to_le_bytes());
        long.extend([0; 12]);
        long.extend(&plain[12..40]);
        long.extend(b"\xff\xff\xff\xff");
        long.extend(&samples);
        // A chunk after `data` is not audio.
        long.extend(b"junk\x04\0\0\0abcd");
        assert_eq!(file_of(&long, "wav"), plain);
    }
}

#[test]
fn a_tone_stays_pure_in_aac() {
    let audio = tone(48_000, 440.0, 0.5, 1.0);
    let (_, found) = decoded(&file_of(&floats(48_000, std::slice::from_ref(&audio)), "aac"));
    // The encoder delay is one AAC frame.
    let found = &found[0][1_024..][..audio.len()];
    let ratio = signal_to_noise(48_000, &audio, found);
    assert!(ratio > 25.0, "{ratio:.1} dB");
}

#[test]
fn chunked_aac_encoding_matches_a_single_pass() {
    // Clicks make the encoder switch windows.
    let mut audio = tone(44_100, 440.0, 0.5, 10.0);
    audio.iter_mut().step_by(20_011).for_each(|sample| *sample = 1.0);
    let input = Input::scan(floats(44_100, std::slice::from_ref(&audio))).unwrap();
    let output = request::audio::parse(&["aac".into()]).unwrap().remove(0);
    let encoded = |frames| {
        let samples = Samples::open(&input, &output, None).unwrap();
        decoded(&aac::encode_in_chunks(samples, None, frames).unwrap()).1.remove(0)
    };
    let (whole, chunked) = (encoded(10_000), encoded(100));
    let ratio = signal_to_noise(44_100, &whole, &chunked);
    assert!(ratio > 40.0, "{ratio}");
    // The first AAC frame is encoder delay, and the last one is padded.
    let aligned = &whole[1024..1024 + audio.len()];
    let ratio = signal_to_noise(44_100, &audio, aligned);
    assert!(ratio > 15.0, "{ratio}");
}
