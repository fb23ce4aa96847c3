//! The number of cores.

use std::sync::OnceLock;

/// Returns the number of cores that this process may use. The value is cached, because it is read
/// from several files.
pub fn cores() -> usize {
    static CORES: OnceLock<usize> = OnceLock::new();
    *CORES.get_or_init(|| std::thread::available_parallelism().map_or(1, usize::from))
}
