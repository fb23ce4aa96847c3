//! Decides from the JSON files of a Hugging Face model whether the workload `language` runs it, and
//! for which task. The node asks before it downloads or stores weights, and the workload asks again
//! before it loads them.
//!
//! No setting is ignored by accident: each key is implemented, known to be harmless, or refused.

// The rules for the keys of one JSON object.
mod keys;
// Decodes text and JSON.
pub mod encoding;
// Reads the files.
mod files;
// The keys of `config.json`.
mod config;
// The keys of `generation_config.json`.
mod generation;
// The keys of Whisper's other files.
mod whisper;
// The keys of the tokenizer's files.
mod tokenizer;
// The keys of the files of sentence-transformers.
mod sentence_transformers;
// The task, and the whole check.
mod task;
#[cfg(test)]
mod tests;

pub use files::{JsonFile, ModelFiles, Unsupported};
pub use sentence_transformers::check as check_sentence_transformers;
pub use task::{Task, check, task};
