//! The Llama family, as a graph for the host. Its members differ in their tensors: Qwen2 has
//! biases, Qwen3 normalizes queries and keys, Gemma 3 also the result of each block, and Phi-3
//! fuses projections.

pub mod activation;
mod architecture;
mod from_gguf;
mod from_transformers;

pub use from_gguf::load as load_gguf;
pub use from_transformers::load as load_transformers;
