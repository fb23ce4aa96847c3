//! Signal processing: resampling, mixing, trimming and loudness normalization.

use super::{converted, floats, samples_of, signal_to_noise, tone};
use ebur128::{EbuR128, Mode};

#[test]
fn resampling_keeps_a_tone() {
    for (old, new) in [
        (44_100, 48_000),
        (48_000, 44_100),
        (44_100, 16_000),
        (48_000, 8_000),
        (8_000, 192_000),
        (44_101, 22_050),
    ] {
        let audio = floats(old, &[tone(old, 997.0, 0.5, 1.0)]);
        let (rate, resampled) = samples_of(&audio, &format!("wav rate={new}"));
        let ratio = signal_to_noise(new, &tone(new, 997.0, 0.5, 1.0), &resampled[0]);
        assert_eq!(rate, new);
        assert!(ratio > 110.0, "from {old} to {new} Hz: {ratio:.1} dB");
    }
}

#[test]
fn downsampling_does_not_alias() {
    let audio = floats(44_100, &[tone(44_100, 9_000.0, 0.5, 1.0)]);
    let (_, resampled) = samples_of(&audio, "wav rate=16000");
    let rest = &resampled[0][1_600..14_400];
    let peak = rest.iter().fold(0.0_f64, |peak, sample| peak.max(sample.abs()));
    assert!(peak < 1e-6, "{peak}");
}

#[test]
fn channels_are_mixed_by_the_standard_coefficients() {
    let channel = |level: f64| vec![level; 100];
    let first = |levels: &[f64], argument| {
        let channels: Vec<Vec<f64>> = levels.iter().copied().map(channel).collect();
        let (_, mixed) = samples_of(&floats(48_000, &channels), argument);
        mixed.iter().map(|channel| (channel[50] * 1000.0).round()).collect::<Vec<_>>()
    };
    assert_eq!(first(&[0.5, 0.25], "wav mono"), [375.0]);
    assert_eq!(first(&[0.5], "wav stereo"), [500.0, 500.0]);
    assert_eq!(first(&[0.5, 0.25], "wav stereo"), [500.0, 250.0]);
    // 5.1: left, right, center, LFE, left surround, right surround.
    assert_eq!(first(&[0.5, 0.0, 0.0, 1.0, 0.0, 0.0], "wav stereo"), [500.0, 0.0]);
    assert_eq!(first(&[0.0, 0.0, 0.5, 1.0, 0.0, 0.0], "wav stereo"), [354.0, 354.0]);
    assert_eq!(first(&[0.0, 0.0, 0.0, 1.0, 0.5, 0.0], "wav stereo"), [354.0, 0.0]);
    assert_eq!(first(&[0.25; 6], "wav mono"), [604.0]);
}

#[test]
fn trimming_is_sample_accurate_in_both_spellings() {
    let ramp: Vec<f64> = (0..8_000).map(|index| f64::from(index) / 8_000.0).collect();
    let audio = floats(8_000, &[ramp]);
    for (options, start, end) in [
        ("start=0.25", 2_000, 8_000),
        ("length=0.5", 0, 4_000),
        ("start=0.25 length=0.5", 2_000, 6_000),
        ("start=0.9 length=5", 7_200, 8_000),
        ("from=0.25s to=0:00.75", 2_000, 6_000),
        ("start=0.25 to=0.5", 2_000, 4_000),
        ("from=0.5 length=0.25s", 4_000, 6_000),
        ("to=0.5", 0, 4_000),
        ("from=0.5 to=0.50001", 4_000, 4_001),
    ] {
        let (_, trimmed) = samples_of(&audio, &format!("wav {options}"));
        assert_eq!(trimmed[0].len(), end - start, "{options}");
        assert!((trimmed[0][0] - start as f64 / 8_000.0).abs() < 1e-6, "{options}");
    }
    let failure = converted(&audio, &["wav start=1"]).unwrap_err().to_string();
    assert_eq!(failure, "start=1 is beyond the end of the audio, which lasts 1.000 seconds");
}

#[test]
fn loudness_weights_channels_by_position() {
    // Each case has a tone in one channel, and its weight in dB relative to a front channel. LFE
    // does not count, so a tone there has no loudness and is unchanged.
    let tone = tone(48_000, 500.0, 0.1, 1.0);
    let peak = |channels: usize, loud: usize| {
        let mut all = vec![vec![0.0; tone.len()]; channels];
        all[loud] = tone.clone();
        let (_, normalized) = samples_of(&floats(48_000, &all), "wav loudness=-30");
        normalized[loud].iter().fold(0.0_f64, |peak, sample| peak.max(sample.abs()))
    };
    let front = peak(8, 0);
    for (channels, loud, louder) in [(6, 4, 1.5), (8, 4, 0.0), (8, 6, 1.5), (4, 3, 1.5)] {
        let found = 20.0 * (front / peak(channels, loud)).log10();
        assert!((found - louder).abs() < 0.1, "channel {loud} of {channels}: {found:.2} dB");
    }
    assert!((peak(8, 3) - 0.1).abs() < 1e-6);
}

/// Returns the loudness in LUFS, and the highest true peak.
fn measured((rate, samples): (u32, Vec<Vec<f64>>)) -> (f64, f64) {
    let mut meter = EbuR128::new(samples.len() as u32, rate, Mode::I | Mode::TRUE_PEAK).unwrap();
    let channels: Vec<&[f64]> = samples.iter().map(Vec::as_slice).collect();
    meter.add_frames_planar_f64(&channels).unwrap();
    let peaks = (0..samples.len()).map(|channel| meter.true_peak(channel as u32).unwrap());
    let peak = peaks.fold(0.0, f64::max);
    (meter.loudness_global().unwrap(), peak)
}

#[test]
fn normalization_reaches_the_target_without_clipping() {
    // Quiet, loud, and quiet with loud clicks, which need the limiter.
    let quiet = tone(48_000, 500.0, 0.02, 4.0);
    let mut clicks = quiet.clone();
    clicks.iter_mut().skip(4_000).step_by(9_600).for_each(|sample| *sample = 0.9);
    for audio in [quiet, tone(48_000, 500.0, 0.95, 4.0), clicks] {
        for target in [-16.0, -23.0] {
            for format in ["wav", "flac", "wav rate=32000", "opus"] {
                let argument = format!("{format} loudness={target}");
                let (loudness, peak) =
                    measured(samples_of(&floats(48_000, std::slice::from_ref(&audio)), &argument));
                assert!((loudness - target).abs() < 0.3, "{argument}: {loudness:.2} LUFS");
                assert!(peak < 0.892 || format == "opus", "{argument}: {peak}");
            }
        }
    }
}

#[test]
fn audio_without_integrated_loudness_is_unchanged() {
    for audio in [vec![0.0; 48_000], tone(48_000, 500.0, 0.1, 0.2)] {
        let (_, same) =
            samples_of(&floats(48_000, std::slice::from_ref(&audio)), "wav loudness=-16");
        assert!(same[0].iter().zip(&audio).all(|(new, old)| (new - old).abs() < 1e-6));
    }
}
