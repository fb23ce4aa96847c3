//! Channel layouts, and the codecs of surround sound, radio and telephony.

use super::{decoded, file, file_of, samples_of, signal_to_noise, tone, wav};

/// Returns a 16-bit WAV file in which only one channel has a tone.
fn one_of(channels: u16, loud: u16) -> Vec<u8> {
    let samples = tone(48_000, 500.0, 0.25, 1.0).into_iter().flat_map(|sample| {
        let of = move |channel| if channel == loud { (sample * 32_768.0) as i16 } else { 0 };
        (0..channels).flat_map(move |channel| of(channel).to_le_bytes())
    });
    wav(48_000, channels, 1, 16, &samples.collect::<Vec<u8>>())
}

fn peak(channel: &[f64]) -> f64 {
    channel.iter().fold(0.0, |peak: f64, sample| peak.max(sample.abs()))
}

#[test]
fn files_without_a_channel_mask_get_the_default_layout() {
    // Channels, the one with the tone, and whether it reaches the left and the right output.
    for (channels, loud, left, right) in [
        (3, 2, true, true),
        (4, 2, true, false),
        (4, 3, false, true),
        (5, 4, false, true),
        (6, 3, false, false),
        (8, 3, false, false),
        (8, 6, true, false),
        (8, 7, false, true),
    ] {
        let (_, mixed) = samples_of(&one_of(channels, loud), "wav stereo");
        let found = (peak(&mixed[0]) > 0.01, peak(&mixed[1]) > 0.01);
        assert_eq!(found, (left, right), "channel {loud} of {channels}");
    }
}

#[test]
fn a_downmix_keeps_dialogue_loud_and_does_not_clip() {
    let dialogue = samples_of(&one_of(6, 2), "wav stereo").1;
    assert!((peak(&dialogue[0]) - 0.25 * std::f64::consts::FRAC_1_SQRT_2).abs() < 0.01);
    let all = tone(48_000, 500.0, 0.9, 1.0).into_iter();
    let all = all.flat_map(|sample| [((sample * 32_768.0) as i16).to_le_bytes(); 6]);
    let loud = wav(48_000, 6, 1, 16, &all.flatten().collect::<Vec<u8>>());
    let mixed = samples_of(&loud, "wav stereo").1;
    assert!((0.8..0.9).contains(&peak(&mixed[0])), "{}", peak(&mixed[0]));
}

#[test]
fn decode_mono_equals_a_conversion_to_mono() {
    let input = super::floats(44_100, &[440.0, 990.0].map(|hertz| tone(44_100, hertz, 0.5, 0.3)));
    let (_, expected) = samples_of(&input, "wav mono rate=16000");
    let (found, warnings) = audio_decode::decode_mono(input, 16_000).unwrap();
    assert!(found.into_iter().map(f64::from).eq(expected.concat()) && warnings.is_empty());
}

#[test]
fn multichannel_aac_and_he_aac_are_decoded() {
    let (rate, surround) = decoded(&file("film.m4a"));
    assert_eq!((rate, surround.len()), (48_000, 6));
    for (channel, frequency) in surround.iter().zip([300.0, 400.0, 500.0, 60.0, 700.0, 800.0]) {
        let ratio = signal_to_noise(48_000, &tone(48_000, frequency, 0.3, 0.5), channel);
        assert!(ratio > 8.0, "{frequency} Hz: {ratio:.1} dB");
    }
    assert!(file_of(&file("film.m4a"), "opus").starts_with(b"OggS"));
    let (rate, radio) = decoded(&file("radio.aac"));
    assert_eq!((rate, radio.len()), (44_100, 2));
    // The difference of adjacent samples is a high-pass filter.
    let high: f64 = radio[0].windows(2).map(|pair| (pair[1] - pair[0]).powi(2)).sum();
    assert!(high > 0.0);
}

#[test]
fn surround_opus_is_decoded_in_wav_channel_order() {
    let (rate, surround) = decoded(&file("film.opus"));
    assert_eq!((rate, surround.len()), (48_000, 6));
    for (channel, frequency) in surround.iter().zip([300.0, 400.0, 500.0, 60.0, 700.0, 800.0]) {
        let ratio = signal_to_noise(48_000, &tone(48_000, frequency, 0.3, 0.5), channel);
        assert!(ratio > 8.0, "{frequency} Hz: {ratio:.1} dB");
    }
}

#[test]
fn gsm_in_wav_is_decoded() {
    let (rate, message) = decoded(&file("message.wav"));
    assert_eq!((rate, message.len(), message[0].len()), (8_000, 1, 8_000));
    let ratio = signal_to_noise(8_000, &tone(8_000, 440.0, 0.4, 1.0), &message[0]);
    assert!(ratio > 15.0, "{ratio:.1} dB");
}

#[test]
fn an_au_file_keeps_its_samples() {
    let samples: Vec<i16> = (0..4_000).map(|at: i16| at * 7 - 9_000).collect();
    let mut file = b".snd\0\0\0\x20\xff\xff\xff\xff\0\0\0\x03".to_vec();
    file.extend([8_000_u32, 2, 0, 0].iter().flat_map(|number| number.to_be_bytes()));
    file.extend(samples.iter().flat_map(|sample| sample.to_be_bytes()));
    let plain: Vec<u8> = samples.iter().flat_map(|sample| sample.to_le_bytes()).collect();
    assert_eq!(file_of(&file, "wav"), wav(8_000, 2, 1, 16, &plain));
}
