//! RAW files of cameras. Most are TIFFs whose first picture is a small one, which must not pass for
//! the photograph.

use super::INNER_MAX;
use crate::directory::{Container, Directory};
use crate::tags;
use crate::unreadable::Unreadable;

/// First bytes of RAW files that are no plain TIFF, and their offset.
const MAGICS: &[(usize, &[u8])] = &[
    (0, b"IIRO"), // Olympus, OM System
    (0, b"IIRS"),
    (0, b"MMOR"),
    (0, b"IIU\0"),           // Panasonic, Leica
    (0, b"FUJIFILMCCD-RAW"), // Fujifilm
    (0, b"FOVb"),            // Sigma
    (0, b"\0MRM"),           // Minolta
    (4, b"ftypcrx"),         // Canon
    (8, b"CR\x02"),          // Canon before 2018
    (6, b"HEAPCCDR"),        // Canon before 2004
    (8, b"IIII"),            // Phase One
    (8, b"MMMMRaw"),
];

/// Colours of a sensor: a mosaic of filters, or one value of each colour before development.
const SENSOR: [u64; 2] = [32803, 34892];

/// Refuses a RAW file.
pub fn check(input: &[u8]) -> Result<(), Unreadable> {
    let starts =
        |(at, magic): &(usize, &[u8])| input.get(*at..).is_some_and(|rest| rest.starts_with(magic));
    let container = Container::open(input);
    if !MAGICS.iter().any(starts) && !container.is_some_and(|container| has_sensor(&container)) {
        return Ok(());
    }
    Err(Unreadable(
        "this is a RAW file of a camera, which holds no finished picture; develop it first, and \
         save it as JPEG or TIFF"
            .into(),
    ))
}

/// Tells whether a TIFF has the data of a sensor in any of its directories.
fn has_sensor(container: &Container) -> bool {
    let is_raw = |directory: &Directory| {
        let colours = container.number(*directory, tags::PHOTOMETRIC).unwrap_or(0);
        SENSOR.contains(&colours) || container.find(*directory, tags::DNG_VERSION).is_some()
    };
    container.chain().iter().take(INNER_MAX).any(|directory| {
        let inner = container.numbers(*directory, tags::DIRECTORIES);
        let inner = inner.into_iter().take(INNER_MAX).filter_map(|at| container.directory(at));
        is_raw(directory) || inner.into_iter().any(|inner| is_raw(&inner))
    })
}
