//! The files of a Hugging Face model, as the workloads `language` and `onnx` read them.

// Finds assets by name.
pub mod assets;
// `config.json`.
pub mod config;
// Weights in safetensors files.
pub mod checkpoint;
// Decodes text input.
pub mod text;
// `tokenizer.json`, truncation and sliding windows.
pub mod tokenizer;
// Classification scores.
pub mod scores;
// Named entities from the tags of tokens.
pub mod entities;
// The sentence-transformers pipeline.
pub mod embedding;
// The header of NumPy files.
pub mod npy;
// Prepares a model once, and runs it on each slice.
pub mod reactor;
