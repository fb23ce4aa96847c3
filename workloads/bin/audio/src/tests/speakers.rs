//! Sounds of telephones, radio and films: which frequencies they have, and which channel is which.

use super::{decoded, file, file_of, samples_of, signal_to_noise, tone, wav};

/// Returns a WAV file of 16 bits in which only one channel has a tone.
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
fn channels_without_names_are_the_usual_ones() {
    // Channels, the loud one, and whether it is on the left and on the right.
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
fn films_and_radio_keep_their_channels_and_frequencies() {
    let (rate, film) = decoded(&file("film.m4a"));
    assert_eq!((rate, film.len()), (48_000, 6));
    for (channel, frequency) in film.iter().zip([300.0, 400.0, 500.0, 60.0, 700.0, 800.0]) {
        let ratio = signal_to_noise(48_000, &tone(48_000, frequency, 0.3, 0.5), channel);
        assert!(ratio > 8.0, "{frequency} Hz: {ratio:.1} dB");
    }
    assert!(file_of(&file("film.m4a"), "opus").starts_with(b"OggS"));
    let (rate, radio) = decoded(&file("radio.aac"));
    assert_eq!((rate, radio.len()), (44_100, 2));
    // The upper half of the frequencies, by the difference of neighbours.
    let high: f64 = radio[0].windows(2).map(|pair| (pair[1] - pair[0]).powi(2)).sum();
    assert!(high > 0.0);
}

#[test]
fn six_channels_of_opus_are_in_the_order_of_wav() {
    let (rate, film) = decoded(&file("film.opus"));
    assert_eq!((rate, film.len()), (48_000, 6));
    for (channel, frequency) in film.iter().zip([300.0, 400.0, 500.0, 60.0, 700.0, 800.0]) {
        let ratio = signal_to_noise(48_000, &tone(48_000, frequency, 0.3, 0.5), channel);
        assert!(ratio > 8.0, "{frequency} Hz: {ratio:.1} dB");
    }
}

#[test]
fn a_voice_message_is_decoded() {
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
