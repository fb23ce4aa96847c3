//! Converts the part of a film on standard input, as each argument describes: `webm 720`,
//! `small.webm 640x360 quality=60`, `png`. README.md has the language.
//!
//! One output goes to standard output; several become files in `/out`.

mod request;
mod decode;
mod order;
mod colours;
mod encode;
mod tone;
mod png;
mod geometry;
mod picture;
mod vpx;
mod openh264;
mod webp;
mod memory;
#[cfg(test)]
mod tests;

use decode::Decode;
use encode::Encoding;
use film::failure::Failure;
use film::part::PartReader;
use order::{Order, Shown};
use request::Output;
use std::io::{BufReader, Read, Write};
use std::process::ExitCode;
use tone::ToneMap;

fn main() -> ExitCode {
    // A codec that panics has met a damaged film. The hook runs before the abort.
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{}", Failure::film(format!("the film is damaged: {panic}")));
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
    let notes = convert(BufReader::new(std::io::stdin()), &outputs, |output, bytes| {
        let written = match outputs.len() {
            1 => std::io::stdout().write_all(bytes),
            _ => std::fs::write(format!("/out/{}", output.name), bytes),
        };
        written.map_err(|error| Failure::film(format!("cannot write {}: {error}", output.name)))
    })?;
    notes.iter().for_each(|note| eprintln!("{note}"));
    Ok(())
}

/// Decodes the part once, encodes its pictures for each output, and passes the outputs' bytes to
/// `write`. Returns notes.
fn convert(
    part: impl Read,
    outputs: &[Output],
    mut write: impl FnMut(&Output, &[u8]) -> Result<(), Failure>,
) -> Result<Vec<String>, Failure> {
    let mut part = PartReader::open(part)?;
    let head = part.head().clone();
    let mut decoder = decode::open(&head.coding)?;
    let mut order = Order::new(&head);
    let mut encodings: Vec<Encoding> =
        outputs.iter().map(|output| Encoding::new(output, &head)).collect();
    let (mut number, mut shown, mut damage) = (0, 0, None);
    let mut tone = None;
    let mut add = |mut picture: Shown, decoder: &dyn Decode| {
        shown += 1;
        let size = (picture.picture.width, picture.picture.height);
        let mut colours = colours::resolved(head.coding.colours, decoder.colours(), size);
        if tone::is_hdr(colours) {
            if !decoder.has_toned() {
                let tone = tone.get_or_insert_with(|| ToneMap::new(colours));
                picture.picture = tone.apply(size, &picture.picture.planes, 8);
            }
            colours = tone::ORDINARY;
        }
        encodings.iter_mut().try_for_each(|encoding| encoding.add(&picture, colours))
    };
    while let Some((_, frame)) = part.next_frame()? {
        if let Err(message) = decoder.decode(number, &frame, &mut order) {
            damage.get_or_insert(message);
        }
        number += 1;
        while let Some(picture) = order.next() {
            add(picture, &*decoder)?;
        }
    }
    decoder.finish(&mut order);
    while let Some(picture) = order.last() {
        add(picture, &*decoder)?;
    }
    let mut notes = vec![];
    if let Some(message) = damage {
        let codec = head.coding.codec.name();
        if shown == 0 {
            return Err(Failure::film(format!("the film's {codec} cannot be read: {message}")));
        }
        let (lost, all) = (order.len() - shown, order.len());
        notes.push(format!("{lost} of {all} frames are damaged and left out: {message}"));
    }
    for (output, encoding) in outputs.iter().zip(encodings) {
        write(output, &encoding.finish()?)?;
    }
    Ok(notes)
}
