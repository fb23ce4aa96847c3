//! Recordings that nobody closed, and files that were joined byte by byte.

use super::{decoded, file, file_of, floats, seconds_and_notes, signal_to_noise, tone, wav};
use crate::recording::Recording;
use crate::samples::Samples;
use crate::{adts, request};

fn near(found: f64, expected: f64) -> bool {
    (found - expected).abs() < 0.03
}

/// Removes the last page of an Ogg file, which says that it is the last.
fn without_last_page(file: &[u8]) -> &[u8] {
    let last = file.windows(4).rposition(|bytes| bytes == b"OggS").unwrap();
    &file[..last]
}

#[test]
fn what_is_there_of_an_unfinished_recording_is_converted() {
    let sound = floats(48_000, &[tone(48_000, 440.0, 0.5, 3.5)]);
    let opus = file_of(&sound, "opus");
    // All whole pages, and half of one.
    assert_eq!(seconds_and_notes(without_last_page(&opus)).1, [""; 0]);
    assert!(seconds_and_notes(without_last_page(&opus)).0 > 2.9);
    let (seconds, notes) = seconds_and_notes(&opus[..opus.len() - 100]);
    assert!(seconds > 2.9);
    assert_eq!(notes, ["the Ogg file ends within a packet; what is before it is there"]);
    for (name, length) in [("radio.aac", 3.0), ("show.mp3", 2.0)] {
        let whole = file(name);
        let (seconds, notes) = seconds_and_notes(&whole[..whole.len() * 2 / 3]);
        assert!((seconds - length * 2.0 / 3.0).abs() < 0.2, "{name}: {seconds}");
        assert!(notes[0].ends_with("ends within a packet; what is before it is there"));
    }
    let (seconds, notes) = seconds_and_notes(&sound[..sound.len() / 2]);
    assert!(near(seconds, 1.75), "{seconds}");
    assert_eq!(notes, ["the WAV file ends early: 1.750 of 3.500 seconds are there"]);
}

/// Moves the index of an MP4 file to its start, as for the web.
fn with_index_first(file: &[u8]) -> Vec<u8> {
    let at = |name: &[u8; 4]| file.windows(4).rposition(|bytes| bytes == name).unwrap() - 4;
    let (content, mut index) = (at(b"mdat"), file[at(b"moov")..].to_vec());
    let length = index.len() as u32;
    // Behind the name are version, flags and number of the offsets, and then the offsets.
    let offsets = index.windows(4).position(|bytes| bytes == b"stco").unwrap() + 12;
    let count = u32::from_be_bytes(index[offsets - 4..offsets].try_into().unwrap()) as usize;
    for offset in index[offsets..].as_chunks_mut().0.iter_mut().take(count) {
        *offset = (u32::from_be_bytes(*offset) + length).to_be_bytes();
    }
    [&file[..content], &index, &file[content..at(b"moov")]].concat()
}

#[test]
fn what_is_there_of_an_mp4_is_converted() {
    let whole = with_index_first(&file("film.m4a"));
    assert!(near(seconds_and_notes(&whole).0, 0.5));
    let (seconds, notes) = seconds_and_notes(&whole[..whole.len() * 2 / 3]);
    assert!((0.2..0.4).contains(&seconds), "{seconds}");
    assert_eq!(notes, ["the MP4 file ends within a packet; what is before it is there"]);
}

#[test]
fn a_stream_may_begin_within_a_packet() {
    for (name, length) in [("radio.aac", 3.0), ("show.mp3", 2.0)] {
        let whole = file(name);
        let (seconds, _) = seconds_and_notes(&whole[whole.len() / 2..]);
        assert!((seconds - length / 2.0).abs() < 0.2, "{name}: {seconds}");
    }
}

#[test]
fn joined_files_are_converted_to_their_end() {
    let sound = floats(16_000, &[tone(16_000, 440.0, 0.5, 1.0)]);
    for (name, one) in [
        ("mp3", file("show.mp3")),
        ("aac", file("radio.aac")),
        ("m4a", file("film.m4a")),
        ("wav", sound.clone()),
        ("flac", file_of(&sound, "flac")),
        ("opus", file_of(&sound, "opus")),
    ] {
        let (length, _) = seconds_and_notes(&one);
        let (seconds, notes) = seconds_and_notes(&[&one[..], &one, &one].concat());
        assert!((seconds - 3.0 * length).abs() < 0.03, "{name}: {seconds} and not 3 * {length}");
        assert_eq!(notes, [""; 0], "{name}");
    }
}

#[test]
fn an_advert_takes_the_channels_and_the_rate_of_the_episode() {
    let (advert, show) = (file("advert.mp3"), file("show.mp3"));
    let (rate, samples) = decoded(&file_of(&[&advert[..], &show, &advert].concat(), "wav"));
    assert_eq!((rate, samples.len()), (44_100, 2));
    assert_eq!(samples[0].len(), 4 * 44_100);
    let expected = tone(44_100, 440.0, 0.4, 2.0);
    let ratio = signal_to_noise(44_100, &expected, &samples[0][44_100..3 * 44_100]);
    assert!(ratio > 20.0, "{ratio:.1} dB");
    // Speech at another rate, before music.
    let speech = floats(16_000, &[tone(16_000, 440.0, 0.4, 1.0)]);
    let music = floats(48_000, &[tone(48_000, 440.0, 0.4, 2.0), tone(48_000, 440.0, 0.4, 2.0)]);
    let (rate, samples) = decoded(&file_of(&[speech, music].concat(), "wav"));
    assert_eq!((rate, samples.len(), samples[0].len()), (48_000, 2, 3 * 48_000));
    let ratio = signal_to_noise(48_000, &tone(48_000, 440.0, 0.4, 1.0), &samples[1][..48_000]);
    assert!(ratio > 60.0, "{ratio:.1} dB");
}

#[test]
fn padding_of_encoders_is_cut_off() {
    for (name, seconds) in [("show.mp3", 2.0), ("film.m4a", 0.5)] {
        let (rate, samples) = decoded(&file(name));
        assert_eq!(samples[0].len() as f64, seconds * f64::from(rate), "{name}");
    }
}

#[test]
fn long_forms_of_wav_are_read_also_if_they_are_short() {
    let samples: Vec<u8> = (0..4_000_u32).flat_map(|at| (at as u16).to_le_bytes()).collect();
    let plain = wav(8_000, 1, 1, 16, &samples);
    for form in [b"RF64", b"BW64"] {
        let mut long = form.to_vec();
        long.extend(b"\xff\xff\xff\xffWAVEds64\x1c\0\0\0");
        long.extend((plain.len() as u64 + 36 - 8).to_le_bytes());
        long.extend((samples.len() as u64).to_le_bytes());
        long.extend([0; 12]);
        long.extend(&plain[12..40]);
        long.extend(b"\xff\xff\xff\xff");
        long.extend(&samples);
        // A chunk behind the samples is no sound.
        long.extend(b"junk\x04\0\0\0abcd");
        assert_eq!(file_of(&long, "wav"), plain);
    }
}

#[test]
fn aac_in_stretches_sounds_like_one() {
    // Clicks change the windows of the frames beside them.
    let mut sound = tone(44_100, 440.0, 0.5, 10.0);
    sound.iter_mut().step_by(20_011).for_each(|sample| *sample = 1.0);
    let recording = Recording::of(floats(44_100, std::slice::from_ref(&sound))).unwrap();
    let output = request::parse(&["aac".into()]).unwrap().remove(0);
    let encoded = |frames| {
        let samples = Samples::open(&recording, &output, None).unwrap();
        decoded(&adts::encode_in_stretches(samples, None, frames).unwrap()).1.remove(0)
    };
    let (whole, stretches) = (encoded(10_000), encoded(100));
    let ratio = signal_to_noise(44_100, &whole, &stretches);
    assert!(ratio > 40.0, "{ratio}");
    // Its first frame only prepares the decoder, and its last one is filled up.
    let heard = &whole[1024..1024 + sound.len()];
    let ratio = signal_to_noise(44_100, &sound, heard);
    assert!(ratio > 15.0, "{ratio}");
}
