//! End-to-end tests of the conversion, which also cover the crate `audio-decode`.

mod channels;
mod corruption;
mod formats;
mod processing;
mod streams;
mod tags;

use audio_decode::block::Block;
use audio_decode::{Decoder, Input};
use runtime::Failure;
use std::f64::consts::TAU;

/// Converts as the program does, and returns the outputs' names and bytes.
fn converted(input: &[u8], arguments: &[&str]) -> Result<Vec<(String, Vec<u8>)>, Failure> {
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string()).collect();
    let mut files = vec![];
    crate::convert(input.to_vec(), &request::audio::parse(&arguments)?, |output, bytes| {
        files.push((output.name.clone(), bytes.to_vec()));
        Ok(())
    })?;
    Ok(files)
}

/// Converts to one file.
fn file_of(input: &[u8], argument: &str) -> Vec<u8> {
    converted(input, &[argument]).unwrap().remove(0).1
}

/// Converts, and returns the sample rate and the samples of the output.
fn samples_of(input: &[u8], argument: &str) -> (u32, Block) {
    decoded(&file_of(input, argument))
}

/// Returns the sample rate and the samples of a file.
fn decoded(file: &[u8]) -> (u32, Block) {
    let input = Input::scan(file.to_vec()).unwrap();
    let mut source = Decoder::open(&input, None).unwrap();
    let mut all: Block = vec![vec![]; source.spec.channels()];
    while let Some(block) = source.next_block().unwrap() {
        all.iter_mut().zip(block).for_each(|(all, new)| all.extend(new));
    }
    (source.spec.rate, all)
}

/// Converts to WAV, and returns the duration in seconds and the warnings.
fn duration_and_warnings(input: &[u8]) -> (f64, Vec<String>) {
    let outputs = request::audio::parse(&["wav".into()]).unwrap();
    let mut file = vec![];
    let warnings = crate::convert(input.to_vec(), &outputs, |_, bytes| {
        file = bytes.to_vec();
        Ok(())
    });
    let warnings = warnings.unwrap();
    let (rate, samples) = decoded(&file);
    (samples[0].len() as f64 / f64::from(rate), warnings)
}

/// Reads a fixture that the host's tests use too.
fn file(name: &str) -> Vec<u8> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/audio/files/");
    std::fs::read(format!("{folder}{name}")).unwrap()
}

/// Builds a plain WAV file around the bytes of its samples.
fn wav(rate: u32, channels: u16, format: u16, bits: u16, samples: &[u8]) -> Vec<u8> {
    let frame = channels * bits / 8;
    let mut file = b"RIFF".to_vec();
    file.extend((36 + samples.len() as u32).to_le_bytes());
    file.extend(b"WAVEfmt \x10\0\0\0");
    file.extend(format.to_le_bytes());
    file.extend(channels.to_le_bytes());
    file.extend(rate.to_le_bytes());
    file.extend((rate * u32::from(frame)).to_le_bytes());
    file.extend(frame.to_le_bytes());
    file.extend(bits.to_le_bytes());
    file.extend(b"data");
    file.extend((samples.len() as u32).to_le_bytes());
    file.extend(samples);
    file
}

/// Builds a WAV file of 32-bit floats.
fn floats(rate: u32, channels: &[Vec<f64>]) -> Vec<u8> {
    let samples = (0..channels[0].len()).flat_map(|index| {
        channels.iter().flat_map(move |channel| (channel[index] as f32).to_le_bytes())
    });
    wav(rate, channels.len() as u16, 3, 32, &samples.collect::<Vec<u8>>())
}

fn tone(rate: u32, frequency: f64, level: f64, seconds: f64) -> Vec<f64> {
    let length = (f64::from(rate) * seconds) as usize;
    let angle = |index| TAU * frequency * index as f64 / f64::from(rate);
    (0..length).map(|index| level * angle(index).sin()).collect()
}

/// Returns the signal-to-noise ratio in dB. The first and last 100 ms are ignored, because the
/// abrupt ends of a tone are broadband.
fn signal_to_noise(rate: u32, expected: &[f64], found: &[f64]) -> f64 {
    assert_eq!(expected.len(), found.len());
    let edge = rate as usize / 10;
    let pairs = || expected.iter().zip(found).skip(edge).take(expected.len() - 2 * edge);
    let signal: f64 = pairs().map(|(expected, _)| expected * expected).sum();
    let noise: f64 = pairs().map(|(expected, found)| (expected - found).powi(2)).sum();
    10.0 * (signal / noise.max(1e-30)).log10()
}
