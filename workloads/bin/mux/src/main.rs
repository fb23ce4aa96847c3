//! Cuts and joins films: `cut` and the words of a new film return a plan, `join` and a format the
//! recipe of the finished one. README.md has both.

use film::failure::Failure;
use film::request::{Container, Request};
use film::slice::Slice;
use std::fs::File;
use std::io::Write;
use std::process::ExitCode;

/// File with the slice. Unlike standard input, it can be read from any place.
const SLICE: &str = "/in/slice";

fn main() -> ExitCode {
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
    let unreadable = |error| Failure::film(format!("the slice cannot be read: {error}"));
    let mut slice = Slice::new(File::open(SLICE).map_err(unreadable)?)?;
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let output = match arguments[..] {
        ["cut", words] => {
            let request = Request::parse(words)?;
            let film = film::read(&mut slice)?;
            film.notes.iter().for_each(|note| eprintln!("{note}"));
            film::cut::plan(film, &request)?.to_bytes()
        }
        ["join", container, ref options @ ..] => {
            let container = Container::named(container)
                .ok_or_else(|| Failure::request("a film is joined as webm, mp4 or webp"))?;
            let sound_at = match options {
                [] => Some(0.0),
                [option] => option.strip_prefix("sound-at=").and_then(|time| time.parse().ok()),
                _ => None,
            };
            let sound_at = sound_at
                .ok_or_else(|| Failure::request("write the start of the sound as sound-at=0.5"))?;
            film::join(&mut slice, container, sound_at)?.to_bytes()
        }
        _ => {
            return Err(Failure::request(
                "write `cut` and the new film, such as `webm 720`, or `join` and its format",
            ));
        }
    };
    std::io::stdout()
        .write_all(&output)
        .map_err(|error| Failure::film(format!("the result cannot be written: {error}")))
}
