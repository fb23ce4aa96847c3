//! Primitives: the values that describe a run, without any code that runs a guest.
//!
//! Both the engines and the proofs build on this package. So a package that only reads proofs, such
//! as the courier, is not rebuilt after a change of a host function.

// BLAKE3 digests.
pub mod digest;
// Limits of a run, and its usage.
pub mod limits;
// Outcomes: terminations that a guest causes.
pub mod outcome;
// Versions of the world that a WASI program sees.
pub mod version;
// Settings of that world.
pub mod settings;
// Files that a job provides beside its input.
pub mod asset;
// Settings and names of assets, as stored formats spell them.
pub mod encoded_world;
// The result of a run.
pub mod execution;
// The number of cores.
pub mod cores;
