//! Runs models of text and speech, with the same bits on every machine. README.md has the language of
//! arguments.
//!
//! The host calls `_initialize`, which reads the model, and then `run`. Only `run` reads the slice,
//! so the host can keep a prepared model for the next slice.

// The functions that use all of it are only in WebAssembly.
#![cfg_attr(not(target_arch = "wasm32"), allow(dead_code))]

mod failure;
mod request;
mod config;
mod tensors;
mod float;
mod matrix;
mod product;
mod blocks;
mod nearness;
mod seen;
mod attention;
mod layer;
mod rotation;
mod decoder;
mod encoder;
mod reader;
mod words;
mod question;
mod chat;
mod choice;
mod growing;
mod writer;
mod subtitles;
mod speech;
mod analyst;
mod table;
mod session;
#[cfg(target_arch = "wasm32")]
mod entry;
#[cfg(target_arch = "wasm32")]
mod memory;
#[cfg(test)]
mod tests;
