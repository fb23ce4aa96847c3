//! Damaged sounds: each is refused or read, and none ends in a panic.

use super::{converted, file_of, floats, tone, wav};
use std::panic::catch_unwind;

/// Damaged copies of each form.
const COPIES: usize = 100;

/// A small generator of numbers (xorshift), so that each run tries the same copies.
struct Numbers(u64);

impl Numbers {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % end as u64) as usize
    }
}

/// Files of the forms that can be written.
fn files() -> Vec<(&'static str, Vec<u8>)> {
    let sound = floats(16_000, &[tone(16_000, 440.0, 0.5, 0.3), tone(16_000, 990.0, 0.1, 0.3)]);
    vec![
        ("WAV", file_of(&sound, "wav bits=16")),
        ("WAV of floats", file_of(&sound, "wav")),
        ("FLAC", file_of(&sound, "flac")),
        ("Ogg", file_of(&sound, "opus")),
    ]
}

#[test]
fn no_damaged_sound_causes_a_panic() {
    let mut numbers = Numbers(0x9e37_79b9_7f4a_7c15);
    let mut refused = 0;
    for (name, file) in files() {
        for copy in 0..COPIES {
            let mut damaged = file.clone();
            if copy % 3 == 0 {
                damaged.truncate(numbers.below(file.len()));
            } else {
                // Half of the damage is in the headers.
                let end = if copy % 2 == 0 { damaged.len() } else { 100 };
                for _ in 0..1 + copy % 8 {
                    damaged[numbers.below(end)] ^= 1 << numbers.below(8);
                }
            }
            let result = catch_unwind(|| converted(&damaged, &["opus length=1", "flac length=1"]));
            let Ok(result) = result else { panic!("copy {copy} of the {name} caused a panic") };
            refused += usize::from(result.is_err());
        }
    }
    assert!(refused > COPIES / 2, "only {refused} copies were refused");
}

#[test]
fn a_finished_flac_that_ends_early_is_refused() {
    let (_, file) = files().remove(2);
    let message = converted(&file[..file.len() * 2 / 3], &["wav"]).unwrap_err().to_string();
    assert!(message.contains("ends too early"), "{message}");
}

#[test]
fn a_changed_sample_of_a_flac_file_is_noticed() {
    let (_, mut file) = files().remove(2);
    let middle = file.len() * 2 / 3;
    file[middle] ^= 0x10;
    let message = converted(&file, &["wav"]).unwrap_err().to_string();
    assert!(message.starts_with("the FLAC file"), "{message}");
}

#[test]
fn impossible_headers_are_refused() {
    for (file, part) in [
        (wav(0, 1, 1, 16, &[0; 100]), "has 0 samples a second"),
        (wav(10, 1, 1, 16, &[0; 100]), "has 10 samples a second; 1000 to 768000 can be read"),
        (wav(4_000_000_000, 1, 1, 8, &[0; 100]), "samples a second"),
        (wav(48_000, 9, 1, 16, &[0; 180]), "more than eight"),
        (wav(48_000, 1, 1, 16, &[]), "the sound is empty"),
        (wav(8_000, 1, 0x45, 8, &[0; 100]), "has its sound as G.726; convert it to flac first"),
    ] {
        let message = converted(&file, &["opus"]).unwrap_err().to_string();
        assert!(message.contains(part), "{message}");
    }
}

#[test]
fn other_files_are_named() {
    for (bytes, part) in [
        (&b""[..], "the slice is empty"),
        (b"MThd\0\0\0\x06", "this is a MIDI file"),
        (b"RIFF\0\0\0\0WEBPVP8 ", "this is a picture, not a sound that can be read"),
        (b"<!doctype html>", "download the sound itself"),
        (b"hello", "this is no sound of a known form; wav, flac"),
    ] {
        let failure = converted(bytes, &["opus"]).unwrap_err();
        assert!(failure.to_string().contains(part), "{failure}");
        assert_eq!(failure.exit_code(), 1);
    }
}
