//! Voice activity detection in noise.

use std::ops::Range;

use crate::math::add;
use crate::transcriber::activity::Activity;
use crate::transcriber::log_mel::SAMPLE_RATE;

use super::tiny_model::noise;
use super::whisper::syllables;

/// Returns hiss, rumble, a narrow band near 500 Hz, and a hum, each with a mean square of 1.
fn noises(seconds: usize) -> [Vec<f32>; 4] {
    let hiss = noise(5, seconds * SAMPLE_RATE);
    let filtered = |first: f32, second: f32| {
        let mut last = [0.0; 2];
        let next = |x: &f32| {
            last = [x + first * last[0] + second * last[1], last[0]];
            last[0]
        };
        hiss.iter().map(next).collect()
    };
    let hum = (0..hiss.len()).map(|at| (at % 320) as f32 - 160.0).collect();
    [filtered(0.0, 0.0), filtered(0.99, 0.0), filtered(1.94, -0.98), hum].map(|noise: Vec<f32>| {
        let energy = noise.iter().map(|x| x * x).sum::<f32>() / noise.len() as f32;
        scaled(&noise, energy.sqrt().recip())
    })
}

fn scaled(samples: &[f32], gain: f32) -> Vec<f32> {
    samples.iter().map(|x| x * gain).collect()
}

fn samples(seconds: Range<usize>) -> Range<usize> {
    seconds.start * SAMPLE_RATE..seconds.end * SAMPLE_RATE
}

#[test]
fn noise_before_between_and_after_speech_is_a_pause() {
    for (kind, noise) in noises(50).iter().enumerate() {
        // The second speaker is 30 dB quieter than the first in all but the loudest noise.
        for (level, gain) in [(0.0, 0.03), (0.000_2, 0.03), (0.01, 1.0)] {
            let mut audio = scaled(noise, level);
            add(&mut audio[samples(3..6)], &syllables(3));
            add(&mut audio[samples(9..10)], &scaled(&syllables(1), gain));
            let activity = Activity::detect(&audio);
            let found = [0..7, 7..50].map(|part| activity.within(samples(part)));
            assert_eq!(found, [3..6, 9..10].map(|it| Some(samples(it))), "{kind} at {level}");
        }
    }
}

#[test]
fn noise_may_begin_end_and_change_its_level() {
    for (kind, noise) in noises(3).iter().enumerate() {
        let audio = [0.0, 0.001, 0.002, 0.2, 0.01, 0.0].map(|level| scaled(noise, level)).concat();
        assert_eq!(Activity::detect(&audio).within(0..audio.len()), None, "{kind}");
    }
}

#[test]
fn a_faint_sound_is_a_pause_only_beside_loud_speech() {
    let [hiss, ..] = noises(6);
    // A click of 26 dB above the noise, and a breath of 5 dB.
    for (length, gain) in [(SAMPLE_RATE / 20, 20.0), (SAMPLE_RATE / 2, 1.8)] {
        let mut audio = scaled(&hiss, 0.000_3);
        audio[SAMPLE_RATE..][..length].iter_mut().for_each(|x| *x *= gain);
        let start = |audio: &[f32]| Activity::detect(audio).within(0..audio.len()).unwrap().start;
        assert_eq!(start(&audio), SAMPLE_RATE);
        add(&mut audio[samples(3..6)], &syllables(3));
        assert_eq!(start(&audio), 3 * SAMPLE_RATE);
    }
}

#[test]
fn speech_may_fill_a_short_recording() {
    let audio = &syllables(1)[..SAMPLE_RATE * 3 / 5];
    assert_eq!(Activity::detect(audio).within(0..audio.len()), Some(0..audio.len()));
}
