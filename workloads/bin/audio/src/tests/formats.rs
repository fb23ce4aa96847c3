//! Output formats: lossless ones are bit-exact, and lossy ones keep the signal.

use super::{converted, file_of, floats, samples_of, signal_to_noise, tone, wav};

/// Pseudo-random bytes, which exercise every bit of a sample.
fn noise(length: usize) -> Vec<u8> {
    let mut state = 1_u32;
    let byte = |_| {
        state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
        (state >> 24) as u8
    };
    (0..length).map(byte).collect()
}

/// Returns the payload of a WAV file's `data` chunk.
fn data(file: &[u8]) -> &[u8] {
    let start = file.windows(4).position(|bytes| bytes == b"data").unwrap() + 8;
    let length = u32::from_le_bytes(file[start - 4..start].try_into().unwrap());
    &file[start..start + length as usize]
}

#[test]
fn integer_samples_of_each_bit_depth_are_unchanged() {
    for bits in [8, 16, 24, 32] {
        for channels in [1, 2, 3, 6, 8] {
            let samples = noise(usize::from(channels * bits / 8) * 5_001);
            let old = wav(44_100, channels, 1, bits, &samples);
            let new = file_of(&old, "wav");
            assert_eq!(data(&new), samples, "{bits} bits, {channels} channels");
            let packed = file_of(&old, "flac");
            assert!(packed.starts_with(b"fLaC"));
            // Only the samples are compared, because the channel mask may differ. The system's
            // FFmpeg may be too old for 32 bits, so `tests/audio/check.py` reads those.
            if bits < 32 {
                assert_eq!(data(&file_of(&packed, "wav")), samples, "flac, {bits}, {channels}");
            }
        }
    }
}

#[test]
fn float_samples_are_unchanged_in_wav() {
    let old = floats(8_000, &[tone(8_000, 100.0, 1.5, 0.5), tone(8_000, 1e3, 1e-9, 0.5)]);
    assert_eq!(data(&file_of(&old, "wav")), data(&old));
    // FLAC has only integer samples, so it clips at full scale.
    let (_, samples) = samples_of(&old, "flac");
    assert_eq!(
        samples[0].iter().fold(0.0_f64, |peak, sample| peak.max(*sample)),
        1.0 - 2_f64.powi(-23)
    );
}

#[test]
fn a_lower_bit_depth_rounds_to_nearest_even() {
    let samples: Vec<u8> = [0x12_7f_i32, 0x12_80, 0x12_81, -0x80, 0x7f_ff_ff]
        .iter()
        .flat_map(|sample| sample.to_le_bytes()[..3].to_vec())
        .collect();
    let new = file_of(&wav(44_100, 1, 1, 24, &samples), "wav bits=16");
    let samples: Vec<i16> =
        data(&new).chunks(2).map(|bytes| i16::from_le_bytes([bytes[0], bytes[1]])).collect();
    assert_eq!(samples, [0x12, 0x12, 0x13, 0, 0x7fff]);
}

#[test]
fn a_header_without_a_length_means_the_whole_file() {
    let samples = noise(4 * 5_001);
    let whole = wav(44_100, 2, 1, 16, &samples);
    for length in [0, 0x7fff_f000, u32::MAX] {
        let mut piped = whole.clone();
        piped[4..8].copy_from_slice(&length.to_le_bytes());
        piped[40..44].copy_from_slice(&length.to_le_bytes());
        assert_eq!(data(&file_of(&piped, "wav")), samples, "{length:#x}");
    }
}

#[test]
fn opus_keeps_the_signal_and_its_duration() {
    for (rate, length) in [(48_000, 1.0), (48_000, 0.5201), (44_100, 1.0), (8_000, 0.02)] {
        let old = [tone(rate, 440.0, 0.5, length), tone(rate, 1_000.0, 0.25, length)];
        let (new_rate, new) = samples_of(&floats(rate, &old), "opus 128k");
        let frames = old[0].len() * 48_000;
        assert_eq!(
            (new_rate, new.len(), new[0].len()),
            (48_000, 2, frames.div_ceil(rate as usize))
        );
        if length > 0.3 {
            let expected = tone(48_000, 440.0, 0.5, length);
            let expected = &expected[..expected.len().min(new[0].len())];
            let ratio = signal_to_noise(48_000, expected, &new[0][..expected.len()]);
            assert!(ratio > 25.0, "{rate} Hz, {length} s: {ratio:.1} dB");
        }
    }
}

#[test]
fn a_smaller_bitrate_makes_a_smaller_file() {
    let old = floats(48_000, &[tone(48_000, 440.0, 0.5, 2.0)]);
    let sizes =
        ["12k", "24k", "64k", "256k"].map(|rate| file_of(&old, &format!("opus {rate}")).len());
    assert!(sizes.is_sorted(), "{sizes:?}");
    assert!(sizes[0] < 2 * 12_000 / 8 * 3 / 2, "{sizes:?}");
}

#[test]
fn one_input_gives_several_outputs() {
    let old = floats(48_000, &[tone(48_000, 440.0, 0.5, 0.1)]);
    let files = converted(&old, &["flac", "short.wav length=0.05", "opus"]).unwrap();
    let starts: Vec<(&str, &[u8])> =
        files.iter().map(|(name, file)| (&**name, &file[..4])).collect();
    let expected: [(&str, &[u8]); 3] =
        [("sound.flac", b"fLaC"), ("short.wav", b"RIFF"), ("sound.opus", b"OggS")];
    assert_eq!(starts, expected);
}
