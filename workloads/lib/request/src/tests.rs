//! Parsing of arguments.

mod audio;
mod video;
mod conversion;
