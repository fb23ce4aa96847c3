//! The Llama family and its descendants, as a graph for the host. Many members differ only in their
//! tensors: Qwen2 has biases, Qwen3 normalizes queries and keys, Gemma also the result of each
//! block, and Phi-3 fuses projections.

pub mod activation;
mod rope;
mod architecture;

// The graph.
mod builder;
mod self_attention;
mod delta_net;
mod feed_forward;
mod model;

// The formats.
mod hyperparameters;
mod from_gguf;
mod from_transformers;

pub use from_gguf::load as load_gguf;
pub use from_transformers::load as load_transformers;
