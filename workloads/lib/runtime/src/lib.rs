//! Code that every built-in workload needs around its actual work.

// Error messages and exit codes.
mod failure;
// The global allocator.
mod allocator;
// Arguments, standard input, panics and the exit code.
pub mod process;
// Parsers for option values.
pub mod value;
// The table-driven option parser.
pub mod options;
// Arguments that each describe one output file.
pub mod outputs;
#[cfg(test)]
mod tests;

pub use allocator::Allocator;
pub use failure::Failure;
