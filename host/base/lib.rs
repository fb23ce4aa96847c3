//! Base: the building blocks that all subjects share. Nothing here knows a job or a bundle.
//!
//! `storage` has the parts from which each store is built, `key` the node's keys, `private_file`
//! the rules for files that others must not read, and `shares` those for what clients share. The
//! modules are in reading order.

/// BLAKE3 digests.
pub use compute_primitives::digest;

pub mod binary;
pub mod text;
pub mod program;
pub mod time;
pub mod quantity;
pub mod blocking;
pub mod pace;
pub mod tls;
pub mod http_client;
pub mod shares;
pub mod tenant;
pub mod round_robin;
pub mod semaphore;
pub mod process;
pub mod pause;
pub mod walk;
pub mod stamp;
pub mod private_file;
pub mod file_lock;
pub mod node_files;
pub mod random;
pub mod line_file;
pub mod storage;
pub mod key;
