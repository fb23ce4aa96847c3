//! Transformer decoders whose weights stay in their files, as `docs/design/decoder.md` specifies.
//!
//! A [`Graph`] describes a model. [`Sequence::forward`] evaluates it for new tokens, and keeps the
//! KV cache. A [`PrefixCache`] keeps sequences for later requests.
//!
//! The results are bit-identical for each [`InstructionSet`], number of [`Threads`] and batch size.
//! Integer sums are exact in any order. A SIMD register holds the float sums of several outputs,
//! never parts of one sum, and a thread computes whole outputs.

#![warn(missing_docs)]

// Vector operations, for each instruction set.
#[doc(hidden)]
pub mod simd;
// The instruction sets that this CPU has.
mod instruction_set;
// Helper threads.
mod threads;
// Operations on the vector of one token.
#[doc(hidden)]
pub mod math;
// Formats of weights.
#[doc(hidden)]
pub mod format;
// Their block layouts.
mod blocks;
// Matrix multiplication.
#[doc(hidden)]
pub mod matmul;
// Pages of keys and values, and attention.
mod attention;
// The pages that a sequence keeps.
mod kv_cache;
// Operators with a recurrent state.
mod recurrence;
// The description of a model.
mod graph;
// The price of an evaluation.
mod gas;
// The evaluation of a graph for one batch of tokens.
mod batch;
// Tokens, their KV cache and their recurrent state.
mod sequence;
// Sequences of earlier runs.
mod prefix_cache;

pub use self::batch::{Evaluator, Stop};
#[doc(hidden)]
pub use self::graph::STATES_MAX;
pub use self::graph::{Graph, GraphVersion};
pub use self::instruction_set::InstructionSet;
pub use self::prefix_cache::PrefixCache;
pub use self::sequence::Sequence;
pub use self::threads::Threads;
