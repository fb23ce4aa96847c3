//! Memory allocator: jemalloc, for each process of this program. With the C library's allocator, a
//! node runs a third fewer small slices a second, because their memory is requested on one thread
//! and freed on another (`cargo bench -p compute-benches --bench cluster -- throughput`).

use tikv_jemallocator::Jemalloc;

#[global_allocator]
static ALLOCATOR: Jemalloc = Jemalloc;

/// Settings of the allocator: threads keep freed blocks of up to 4 KiB, instead of 32, and unused
/// pages return to the system after one second, instead of ten. Most threads of a node wait for the
/// disk. With the defaults, a flush of the courier holds 50 MiB more (`benches/courier`).
// SAFETY: jemalloc looks for a symbol of this name, and reads it as a pointer to text that ends
// with a zero byte.
#[unsafe(export_name = "_rjem_malloc_conf")]
static SETTINGS: &[u8; 36] = b"tcache_max:4096,dirty_decay_ms:1000\0";

/// Returns freed memory to the system within seconds, also while the process is idle. Threads of
/// the allocator do that. Without them, a node keeps the memory of its last flood of requests.
pub fn free_in_background() {
    if let Err(error) = tikv_jemalloc_ctl::background_thread::write(true) {
        tracing::warn!("freed memory is returned to the system late: {error}");
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    /// Returns the memory of this process that is in RAM, from `proc(5)`.
    fn resident_bytes() -> usize {
        let status = std::fs::read_to_string("/proc/self/status").unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
        let kibibytes: usize = line.trim().strip_suffix(" kB").unwrap().parse().unwrap();
        kibibytes << 10
    }

    #[test]
    fn an_idle_process_returns_freed_memory() {
        const BLOCK_BYTES: usize = 64 << 10;
        free_in_background();
        let mut flood: Vec<Vec<u8>> = (0..4_000).map(|_| vec![1; BLOCK_BYTES]).collect();
        let in_flood = resident_bytes();
        // One block in 40 stays in use.
        let mut number = 0;
        flood.retain(|_| {
            number += 1;
            number % 40 == 0
        });
        let end = Instant::now() + Duration::from_secs(120);
        while resident_bytes() + 3_000 * BLOCK_BYTES > in_flood {
            assert!(Instant::now() < end, "{} of {in_flood} bytes remain", resident_bytes());
            std::thread::sleep(Duration::from_millis(100));
        }
        assert_eq!(flood.len(), 100);
    }
}
