//! Deterministic inference for Hugging Face text and speech models. docs/models.md lists the
//! options.

// The entry points exist only in WebAssembly.
#![cfg_attr(not(target_arch = "wasm32"), allow(dead_code))]

mod options;
mod task_options;

// Kernels.
mod math;
mod matmul_f32;
mod matmul_i8;
mod quantized;
mod weights;

// Building blocks of a transformer.
mod position_bias;
mod rope;
mod kv_cache;
mod attention;
mod layer;
mod encoder;
mod decoder;
mod bert;

// Tasks.
mod prompt;
mod chat;
mod grammar;
mod tools;
mod generation_config;
mod sampler;
mod json_stream;
mod generator;
mod transcript;
mod transcriber;
mod pipeline;
mod table;

mod session;
#[cfg(target_arch = "wasm32")]
mod entry;
#[cfg(test)]
mod tests;
