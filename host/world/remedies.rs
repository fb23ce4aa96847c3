//! Remedies: the ways to raise each limit of a run, as messages name them. A layer that knows the
//! caller can replace them by the one that the caller has.

/// Ways to raise the limit of gas.
pub const GAS: &str = "`--gas` raises it, or `gas` in a request, or `limits.gas` in config.toml";
/// Ways to raise the limit of memory.
pub const MEMORY: &str =
    "`--memory` raises it, or `memory_bytes` in a request, or `limits.memory_bytes` in config.toml";
/// Ways to raise the time limit.
pub const TIME: &str =
    "`--timeout` raises it, or `timeout_ms` in a request, or `compute.timeout_ms` in config.toml";
/// The way to raise the limit of the output.
pub(crate) const OUTPUT: &str = "`limits.output_bytes` in config.toml raises it";
/// The way to raise the limit of the log.
pub(crate) const LOG: &str = "`limits.log_bytes` in config.toml raises it";
