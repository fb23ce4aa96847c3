//! Runs an ONNX model on a slice, which has tensors, an image or a text. docs/models.md lists the
//! options.

// Kernels.
mod dtype;
mod simd;
mod matmul;
mod silu;

// Graph rewrites and operators.
mod initializers;
mod external_data;
mod workarounds;
mod hard_swish;
mod affine_fusion;

mod operators;
mod ml;
mod model;

// Inputs.
mod npy;
mod npz;
mod json;
mod resize;
mod options;
mod preprocessor;
mod image_input;
mod text_input;
mod request;

// Outputs.
mod labels;
mod task;
mod classification;
mod detection;
mod embedding;

mod session;
mod memory;
mod entry;
