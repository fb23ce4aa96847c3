//! Converts the picture on standard input, as each argument describes:
//! `webp 800`, `small.jpg 300x200 fit=cover`. README.md has the language.
//!
//! One output goes to standard output; several become files in `/out`.

mod request;
mod geometry;
mod encode;
mod avif;
mod webp;
mod memory;
mod failure;
#[cfg(test)]
mod tests;

use encode::Description;
use failure::Failure;
use geometry::Plan;
use pictures::{colour, exif};
use request::Output;
use std::io::{Read, Write};
use std::process::ExitCode;

fn main() -> ExitCode {
    // A codec that panics has met a damaged picture. The hook runs before the abort.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{}", Failure::Picture(format!("the picture is damaged: {panic}")));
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
        .map_err(|error| Failure::Picture(format!("the slice cannot be read: {error}")))?;
    convert(&pictures::without_text(input), &outputs, |output, bytes| {
        let written = match outputs.len() {
            1 => std::io::stdout().write_all(bytes),
            _ => std::fs::write(format!("/out/{}", output.name), bytes),
        };
        written.map_err(|error| Failure::Picture(format!("cannot write {}: {error}", output.name)))
    })
}

/// Passes each output's bytes to `write`, in the order of the pages.
fn convert(
    input: &[u8],
    outputs: &[Output],
    mut write: impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (pages, example) = (pictures::pages(input), &outputs[0].name);
    if pages > 1 && outputs.iter().all(|output| output.page.is_none()) {
        eprintln!("{example} is page 1 of {pages}; add page=2 for the next one");
    }
    let mut wanted: Vec<usize> = outputs.iter().map(Output::page).collect();
    wanted.sort_unstable();
    wanted.dedup();
    if let Some(page) = wanted.iter().find(|page| **page > pages) {
        return Err(Failure::Request(format!(
            "there is no page {page}: the picture has {pages}; only a TIFF can have several"
        )));
    }
    for page in wanted {
        let outputs: Vec<&Output> = outputs.iter().filter(|output| output.page() == page).collect();
        convert_page(input, page, &outputs, &mut write)?;
    }
    let frames = pictures::frames(input);
    if frames > 1 {
        eprintln!("{example} is the first of {frames} frames; moving pictures become still ones");
    }
    Ok(())
}

/// Reads the page once for all outputs.
fn convert_page(
    input: &[u8],
    page: usize,
    outputs: &[&Output],
    write: &mut impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let source = pictures::open(input, page)?;
    let plans: Vec<Plan> =
        outputs.iter().map(|output| Plan::new(source.size(), output)).collect::<Result<_, _>>()?;
    let scale = plans.iter().map(Plan::scale).fold(0.0, f64::max);
    let picture = source.decode(scale)?;
    picture.notes.iter().for_each(|note| eprintln!("{note}"));
    for (output, plan) in outputs.iter().zip(&plans) {
        let pixels = colour::to_srgb(plan.resize(&picture.pixels)?, picture.profile.as_ref());
        let keeps_size = plan.scale() == 1.0;
        let resolution = picture.resolution.filter(|_| output.keep_metadata || keeps_size);
        let exif = picture.exif.clone().or_else(|| resolution.as_ref().map(exif::of_resolution));
        let exif = exif.filter(|_| output.keep_metadata);
        let description = Description { exif: exif.as_deref(), resolution };
        write(output, &encode::encode(pixels, &description, output)?)?;
    }
    Ok(())
}
