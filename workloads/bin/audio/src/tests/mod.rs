//! Tests of the whole conversion, on short sounds that they make.

mod arguments;
mod damage;
mod forms;
mod levels;
mod names;
mod speakers;
mod streams;

use crate::failure::Failure;
use crate::recording::Recording;
use crate::samples::Block;
use crate::sequence::Sequence;
use std::f64::consts::TAU;

/// Converts as the program does, and returns the outputs' names and bytes.
fn converted(input: &[u8], arguments: &[&str]) -> Result<Vec<(String, Vec<u8>)>, Failure> {
    let arguments: Vec<String> = arguments.iter().map(|argument| argument.to_string()).collect();
    let mut files = vec![];
    crate::convert(input.to_vec(), &crate::request::parse(&arguments)?, |output, bytes| {
        files.push((output.name.clone(), bytes.to_vec()));
        Ok(())
    })?;
    Ok(files)
}

/// Converts to one file.
fn file_of(input: &[u8], argument: &str) -> Vec<u8> {
    converted(input, &[argument]).unwrap().remove(0).1
}

/// Converts, and returns the samples a second and all samples of the new file.
fn samples_of(input: &[u8], argument: &str) -> (u32, Block) {
    decoded(&file_of(input, argument))
}

/// Returns the samples a second and all samples of a file.
fn decoded(file: &[u8]) -> (u32, Block) {
    let recording = Recording::of(file.to_vec()).unwrap();
    let mut source = Sequence::open(&recording).unwrap();
    let mut all: Block = vec![vec![]; source.speakers.count_ones() as usize];
    while let Some(block) = source.next().unwrap() {
        all.iter_mut().zip(block).for_each(|(all, new)| all.extend(new));
    }
    (source.rate, all)
}

/// Converts to one WAV file, and returns its length in seconds and the notes.
fn seconds_and_notes(input: &[u8]) -> (f64, Vec<String>) {
    let outputs = crate::request::parse(&["wav".into()]).unwrap();
    let mut file = vec![];
    let notes = crate::convert(input.to_vec(), &outputs, |_, bytes| {
        file = bytes.to_vec();
        Ok(())
    });
    let notes = notes.unwrap();
    let (rate, samples) = decoded(&file);
    (samples[0].len() as f64 / f64::from(rate), notes)
}

/// Reads one of the files that the tests of the whole program use too.
fn file(name: &str) -> Vec<u8> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/sound/files/");
    std::fs::read(format!("{folder}{name}")).unwrap()
}

/// Makes a plain WAV file. `samples` has the bytes of all samples.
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

/// Makes a WAV file of 32-bit floats.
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

/// Returns the ratio of the energies of a sound and of its difference from another, in dB. The
/// first and last tenth of a second do not count: a tone that begins suddenly has all frequencies.
fn signal_to_noise(rate: u32, expected: &[f64], found: &[f64]) -> f64 {
    assert_eq!(expected.len(), found.len());
    let edge = rate as usize / 10;
    let pairs = || expected.iter().zip(found).skip(edge).take(expected.len() - 2 * edge);
    let signal: f64 = pairs().map(|(expected, _)| expected * expected).sum();
    let noise: f64 = pairs().map(|(expected, found)| (expected - found).powi(2)).sum();
    10.0 * (signal / noise.max(1e-30)).log10()
}
