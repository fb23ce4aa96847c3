//! Support for the integration tests and the benches.

pub mod fixtures;
pub mod http;
pub mod node;
pub mod kernel;
mod port;
mod program;
pub mod raw_http;
mod require;
mod size;
pub mod seller;
pub mod wasi;
pub mod workplace;

use std::path::Path;
use std::time::{Duration, Instant};

pub use self::http::Message;
pub use self::node::{TestNode, file_of_run};
pub use self::port::reserve_port;
pub use self::program::{plain_node, precompiled_node};
pub use self::require::require;
pub use self::size::size;
pub use self::workplace::{Ran, Workplace};

/// Maximum time that a test waits for an event. A server's guests and compilers have a low
/// priority, so they get a tenth of a core beside other tests.
pub const TIMEOUT: Duration = Duration::from_secs(300);

/// Returns the root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("this is `tests/support`")
}

/// Returns the engine on which to verify a module of an earlier release, which has no code here.
pub fn verify_engine() -> &'static str {
    size("winch", "cranelift")
}

/// Returns `value` after a change: `with(request, |request| request.options.id = id("x"))`.
pub fn with<T>(mut value: T, change: impl FnOnce(&mut T)) -> T {
    change(&mut value);
    value
}

/// Computes BLAKE3 with the reference crate, independently of the code under test.
pub fn blake3(bytes: impl AsRef<[u8]>) -> String {
    blake3::hash(bytes.as_ref()).to_string()
}

/// Returns bytes without a pattern, the same for the same seed.
pub fn noise(seed: u64, bytes: usize) -> Vec<u8> {
    let mut noise = vec![0; bytes];
    blake3::Hasher::new().update(&seed.to_le_bytes()).finalize_xof().fill(&mut noise);
    noise
}

/// Polls until there is a value. `event` completes the sentence "timeout while waiting for".
#[track_caller]
pub fn wait_for<T>(event: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(found) = poll() {
            return found;
        }
        assert!(began.elapsed() < TIMEOUT, "timeout while waiting for {event}");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Polls until the condition is true.
#[track_caller]
pub fn wait_until(event: &str, mut is_true: impl FnMut() -> bool) {
    wait_for(event, || is_true().then_some(()));
}
