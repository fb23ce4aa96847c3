//! Detects camera RAW files. Most are TIFFs whose first image is a thumbnail, which must not be
//! mistaken for the photo.

use super::SUB_IFDS_MAX;
use crate::ifd::{Container, Directory};
use crate::tags;
use runtime::Failure;

/// Offsets and magic bytes of RAW formats that are not plain TIFF.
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

/// The photometric interpretations of sensor data: color filter array, and linear raw.
const SENSOR: [u64; 2] = [32803, 34892];

/// Rejects a RAW file.
pub fn check(input: &[u8]) -> Result<(), Failure> {
    let starts =
        |(at, magic): &(usize, &[u8])| input.get(*at..).is_some_and(|rest| rest.starts_with(magic));
    let container = Container::open(input);
    if !MAGICS.iter().any(starts) && !container.is_some_and(|container| has_sensor(&container)) {
        return Ok(());
    }
    Err(Failure::input(
        "this is a camera RAW file, which is not supported; export it as JPEG or TIFF",
    ))
}

/// Returns whether any directory of a TIFF has sensor data.
fn has_sensor(container: &Container) -> bool {
    let is_raw = |directory: &Directory| {
        let photometric = container.number(*directory, tags::PHOTOMETRIC).unwrap_or(0);
        SENSOR.contains(&photometric) || container.find(*directory, tags::DNG_VERSION).is_some()
    };
    container.chain().iter().take(SUB_IFDS_MAX).any(|directory| {
        let sub_ifds = container.numbers(*directory, tags::SUB_IFDS);
        let sub_ifds =
            sub_ifds.into_iter().take(SUB_IFDS_MAX).filter_map(|at| container.directory(at));
        is_raw(directory) || sub_ifds.into_iter().any(|sub_ifds| is_raw(&sub_ifds))
    })
}
