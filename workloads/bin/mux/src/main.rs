//! The workload `mux`: splits a video into segments (`cut`), and concatenates the transcoded
//! segments (`join`). README.md describes both steps.

mod request;
mod split;
#[cfg(test)]
mod tests;

use container::slice::Slice;
use request::{CONTAINERS, Request};
use runtime::value::choice;
use runtime::{Failure, outputs, process};
use std::fs::File;
use std::process::ExitCode;

/// The slice as a file, which is seekable, unlike standard input.
const SLICE: &str = "/in/slice";

fn main() -> ExitCode {
    process::report(run()).into()
}

fn run() -> Result<(), Failure> {
    let unreadable = |error| Failure::input(format!("cannot read the slice: {error}"));
    let mut slice = Slice::new(File::open(SLICE).map_err(unreadable)?)?;
    let arguments = process::arguments();
    let output = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["cut", output] => {
            let request = Request::parse(output)?;
            let movie = container::demux(&mut slice)?;
            movie.warnings.iter().for_each(|warning| eprintln!("{warning}"));
            split::plan(movie, &request)?.to_bytes()
        }
        ["join", format, ref options @ ..] => {
            let container = choice(format, &CONTAINERS)
                .ok_or_else(|| Failure::usage("`join` takes webm, mp4 or webp"))?;
            let audio_start = match options {
                [] => Some(0.0),
                [option] => option.strip_prefix("sound-at=").and_then(|time| time.parse().ok()),
                _ => None,
            };
            let audio_start = audio_start
                .ok_or_else(|| Failure::usage("write the start of the audio as sound-at=0.5"))?;
            container::mux(&mut slice, container, audio_start)?.to_bytes()
        }
        _ => {
            return Err(Failure::usage(
                "write `cut` and an output, such as `webm 720`, or `join` and a format",
            ));
        }
    };
    outputs::write("the output", &output, 1)
}
