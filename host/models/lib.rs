//! Models: the store, the Hugging Face Hub client, the OpenAI-compatible routes, the chat form, and
//! the commands `infer` and `model`. The workloads `language` and `onnx` do the inference.
//!
//! The modules are in reading order, and each uses only those above it.

mod store;
mod sentence_transformers;
mod transformers;
mod onnx;
mod gguf;
mod format;
mod hub;
mod settings;
mod model;
mod notes;
mod streamed_text;
mod service;
mod openai;
/// Parts of the web UI.
pub mod page;
mod trial;
mod command_line;
mod infer;

pub use self::command_line::{MODEL_EXAMPLES, ModelCommand, main as model};
pub use self::hub::HubName;
pub use self::infer::{INFER_EXAMPLES, InferArgs, infer};
pub use self::model::Model;
pub use self::openai::{OpenAiApi, accept_api_key, add_errors, mark_repeatable};
pub use self::service::ModelService;
pub use self::store::Models;
