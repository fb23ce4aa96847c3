//! `python-data`: CPython with numpy, pandas, matplotlib, scipy and scikit-learn, made from a third
//! party's wheel. Nothing of a wheel runs outside the sandbox.
//!
//! Proofs name the digests of a version, so after its release no byte of it may change: `v1/` is
//! the driver of version 1, and `node_runtime/` that of version 2. `v3/` and `v4/` have the files
//! that these versions change or add.

mod wheel;
mod patch;
mod integers;
mod counters;
mod free_lists;
mod products;
mod module;
mod tree;
mod version;

pub use self::tree::IMAGE_PATH;
pub use self::version::{ARGUMENT, BuiltRuntime, NAME, NEWEST, VERSIONS, Version};
pub use self::wheel::{Wheel, read_zip};
