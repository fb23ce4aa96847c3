//! Decodes JPEG, PNG, WebP, HEIC, GIF, BMP, QOI and TIFF images: first the header, then the
//! auto-oriented pixels. The tests are those of the workload `image`.

// Limits and error messages.
mod error;
// 8-bit and 16-bit samples.
mod sample;
// Color management.
pub mod color;
// Pixels per inch.
mod resolution;
// TIFF and EXIF tag numbers.
mod tags;
// The structure that TIFF and EXIF share.
mod ifd;
// JPEG.
mod jpeg;
// EXIF data for output images.
pub mod exif;
// TIFF.
mod tiff;
// HEIC.
mod heic;
// Error messages for files that are not images.
mod non_images;
// Data URLs and base64.
mod text;
// Frame counts.
mod animation;
// Format detection, and the interface to all decoders.
mod source;

pub use animation::frame_count;
pub use error::{OUT_OF_MEMORY, PIXELS_MAX};
pub use resolution::Resolution;
pub use source::{Decoded, Source, open, page_count};
pub use text::decode_text;
