//! The workload `mux`: splits a video into segments (`cut`), and concatenates the transcoded
//! segments (`join`). README.md describes both steps.

mod file_size;
mod select;
mod split;
#[cfg(test)]
mod tests;

use container::Container;
use container::recipe::Recipe;
use container::slice::Slice;
use request::conversion::{Request, Target};
use runtime::options::{Opt, Options, set};
use runtime::value::{choice, decimal, number};
use runtime::{Failure, outputs, process};
use std::fs::File;
use std::process::ExitCode;

/// The slice as a file, which is seekable, unlike standard input.
const SLICE: &str = "/in/slice";

/// File extensions of the containers.
const CONTAINERS: [(&str, Container); 3] =
    [("webm", Container::Webm), ("mp4", Container::Mp4), ("webp", Container::Webp)];

/// The options of `join`.
#[derive(Default)]
struct Join {
    audio_start: f64,
    file_bytes_max: Option<u64>,
}

const JOIN_OPTIONS: Options<Join> = Options(&[
    Opt::value("sound-at", "seconds", |it, text| set(&mut it.audio_start, number(text, ..)?)),
    Opt::value("filesize", "bytes", |it, text| {
        set(&mut it.file_bytes_max, Some(decimal(text, ..)?))
    }),
]);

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
            let movie = container::demux(&mut slice, split::selection(&request))?;
            movie.warnings.iter().for_each(|warning| eprintln!("{warning}"));
            if matches!(request.target, Target::Video { .. }) {
                movie.omitted.iter().for_each(|note| eprintln!("{note}"));
            }
            split::plan(movie, &request)?.to_bytes()
        }
        ["join", "audio"] => {
            let mut whole = Recipe::default();
            whole.add_range(0..slice.length());
            whole.to_bytes()
        }
        ["join", format, ref options @ ..] => {
            let container = choice(format, &CONTAINERS)
                .ok_or_else(|| Failure::usage("`join` takes webm, mp4, webp or audio"))?;
            let mut join = Join::default();
            JOIN_OPTIONS.apply_distinct(&mut join, options)?;
            let file = container::mux(&mut slice, container, join.audio_start)?;
            file_size::check(file.len(), join.file_bytes_max.unwrap_or(u64::MAX))?;
            file.to_bytes()
        }
        _ => {
            return Err(Failure::usage(
                "write `cut` and an output, such as `webm 720`, or `join` and a format",
            ));
        }
    };
    outputs::write("the output", &output, 1)
}
