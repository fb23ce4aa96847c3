//! Deterministic inference for text and speech models in safetensors or GGUF. docs/models.md lists
//! the options.

// The entry points exist only in WebAssembly.
#![cfg_attr(not(target_arch = "wasm32"), allow(dead_code))]

mod options;
mod task_options;

// Kernels.
mod math;
mod matmul_f32;
mod matmul_i8;
mod quantized;
mod graph;

// Model files.
mod tensors;
mod weights;
mod gguf;
mod gguf_tokenizer;
mod marks;
mod tokenizer;

// Building blocks of a transformer.
mod position_bias;
mod kv_cache;
mod attention;
mod layer;
mod encoder;
mod decoder;
mod bert;
mod llama;

// Tasks.
mod prompt;
mod chat;
mod grammar;
mod tools;
mod turn;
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
