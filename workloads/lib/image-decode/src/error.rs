//! Limits, and the error messages that all formats share.

use runtime::Failure;
use std::fmt::Display;

/// Maximum pixels of an input or output image: 16384x16384, which is 1 GiB with four channels. A
/// header of a few bytes can declare any size, so it is checked before anything is allocated.
pub const PIXELS_MAX: u64 = 1 << 28;

pub const OUT_OF_MEMORY: &str =
    "out of memory for this image; raise the limit, for example with --memory 2GiB";

pub fn truncated(format: &str) -> Failure {
    Failure::Input(format!("the {format} image is truncated; send the whole file"))
}

pub fn corrupt(format: &str, reason: impl Display) -> Failure {
    Failure::Input(format!("the {format} image is corrupt: {reason}"))
}

pub fn unsupported(format: &str, feature: impl Display) -> Failure {
    Failure::Input(format!(
        "the {format} image uses an unsupported feature: {feature}; convert it to PNG first"
    ))
}
