//! Corrupt and unsupported input is rejected or decoded, and never causes a panic.

use super::{converted, file_of, floats, tone, wav};
use std::panic::catch_unwind;

/// Corrupt copies of each format.
const COPIES: usize = 100;

/// A xorshift generator, so that each run tries the same copies.
struct Rng(u64);

impl Rng {
    fn below(&mut self, end: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % end as u64) as usize
    }
}

/// Returns a file in each of several output formats.
fn files() -> Vec<(&'static str, Vec<u8>)> {
    let audio = floats(16_000, &[tone(16_000, 440.0, 0.5, 0.3), tone(16_000, 990.0, 0.1, 0.3)]);
    vec![
        ("WAV", file_of(&audio, "wav bits=16")),
        ("WAV of floats", file_of(&audio, "wav")),
        ("FLAC", file_of(&audio, "flac")),
        ("Ogg", file_of(&audio, "opus")),
    ]
}

#[test]
fn no_corrupt_file_causes_a_panic() {
    let mut rng = Rng(0x9e37_79b9_7f4a_7c15);
    let mut rejected = 0;
    for (name, file) in files() {
        for copy in 0..COPIES {
            let mut corrupt = file.clone();
            if copy % 3 == 0 {
                corrupt.truncate(rng.below(file.len()));
            } else {
                // Half of the corruption is in the headers.
                let end = if copy % 2 == 0 { corrupt.len() } else { 100 };
                for _ in 0..1 + copy % 8 {
                    corrupt[rng.below(end)] ^= 1 << rng.below(8);
                }
            }
            let result = catch_unwind(|| converted(&corrupt, &["opus length=1", "flac length=1"]));
            let Ok(result) = result else { panic!("copy {copy} of the {name} caused a panic") };
            rejected += usize::from(result.is_err());
        }
    }
    assert!(rejected > COPIES / 2, "only {rejected} copies were rejected");
}

#[test]
fn a_truncated_flac_file_with_a_length_is_rejected() {
    let (_, file) = files().remove(2);
    let message = converted(&file[..file.len() * 2 / 3], &["wav"]).unwrap_err().to_string();
    assert!(message.contains("is truncated"), "{message}");
}

#[test]
fn a_flipped_bit_in_a_flac_file_is_detected() {
    let (_, mut file) = files().remove(2);
    let middle = file.len() * 2 / 3;
    file[middle] ^= 0x10;
    let message = converted(&file, &["wav"]).unwrap_err().to_string();
    assert!(message.starts_with("the FLAC file"), "{message}");
}

#[test]
fn impossible_headers_are_rejected() {
    for (file, expected) in [
        (wav(0, 1, 1, 16, &[0; 100]), "sample rate: 0"),
        (wav(10, 1, 1, 16, &[0; 100]), "has a sample rate of 10 Hz; 1000 to 768000 Hz are"),
        (wav(4_000_000_000, 1, 1, 8, &[0; 100]), "sample rate"),
        (wav(48_000, 9, 1, 16, &[0; 180]), "more than eight"),
        (wav(48_000, 1, 1, 16, &[]), "the audio has no samples"),
        (wav(8_000, 1, 0x22, 8, &[0; 100]), "`truespeech` is not supported; convert it to flac"),
    ] {
        let message = converted(&file, &["opus"]).unwrap_err().to_string();
        assert!(message.contains(expected), "{message}");
    }
}

#[test]
fn other_file_types_are_named() {
    for (bytes, expected) in [
        (&b""[..], "the slice is empty"),
        (b"MThd\0\0\0\x06", "this is a MIDI file"),
        (b"RIFF\0\0\0\0WEBPVP8 ", "this is an image, not a supported audio file"),
        (b"<!doctype html>", "download the audio file itself"),
        (b"hello", "unknown audio format; supported formats are wav, flac"),
    ] {
        let failure = converted(bytes, &["opus"]).unwrap_err();
        assert!(failure.to_string().contains(expected), "{failure}");
        assert_eq!(failure.exit_code(), 1);
    }
}
