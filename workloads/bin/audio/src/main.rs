//! Converts the sound on standard input, as each argument describes:
//! `opus mono 24k`, `short.wav rate=16000 length=10`. README.md has the language.
//!
//! One output goes to standard output; several become files in `/out`.

mod memory;

use sound::failure::Failure;
use sound::{convert, request};
use std::io::{Read, Write};
use std::process::ExitCode;

fn main() -> ExitCode {
    // A codec that panics has met a damaged sound. The hook runs before the abort.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{}", Failure::Sound(format!("the sound is damaged: {panic}")));
        std::process::exit(1);
    }));
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("{failure}");
            ExitCode::from(failure.exit_code())
        }
    }
}

fn run() -> Result<(), Failure> {
    let arguments: Vec<String> =
        std::env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let outputs = request::parse(&arguments)?;
    let mut input = vec![];
    std::io::stdin()
        .read_to_end(&mut input)
        .map_err(|error| Failure::Sound(format!("the slice cannot be read: {error}")))?;
    let notes = convert(input, &outputs, |output, bytes| {
        let written = match outputs.len() {
            1 => std::io::stdout().write_all(bytes),
            _ => std::fs::write(format!("/out/{}", output.name), bytes),
        };
        written.map_err(|error| Failure::Sound(format!("cannot write {}: {error}", output.name)))
    })?;
    notes.iter().for_each(|note| eprintln!("{note}"));
    Ok(())
}
