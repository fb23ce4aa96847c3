//! The program `node`, assembled from all other packages.
//!
//! The modules below are in reading order, and each uses only those above it. `tests/tidy`
//! checks that.

pub use self::entry::serve_if_child;

// Gives the program's dependencies the features that they have in the tests.
use compute_workspace_hack as _;

mod entry;
#[cfg(feature = "jemalloc")]
mod allocator;
pub mod metrics;
mod config;
pub mod node;
mod http;
mod service;
pub mod cli;
