//! Worker: a child process of the same program that works on untrusted bytes. All workers start,
//! work and end in the same steps:
//!
//! 1. [`start`]: the parent starts the program with a hidden subcommand, without environment, and
//!    with three pipes.
//! 2. [`enter`]: the worker closes inherited files, and dies with its parent.
//! 3. [`confine`]: the worker gives up its access to the system. Files that it needs must be open
//!    by then.
//! 4. [`Hello`]: the worker reports its confinement, and the rules by which it works.
//! 5. [`frame`]: requests and replies are frames. The parent treats a reply as untrusted bytes.
//! 6. [`supervise`]: the parent kills the worker if it hangs, or if a reply is not valid.

mod system_calls;
pub(super) mod confine;
mod watchdog;
mod process;
// Frames between a worker and its parent.
pub mod frame;
mod hello;

pub(super) use self::confine::close_files_from;
pub use self::confine::{Bounds, Confinement, confine, deny_access};
pub use self::hello::{Hello, HelloError};
pub use self::process::{ProcessExit, StartError, enter, start, start_with_socket, supervise};
pub(super) use self::process::{excerpt, start_connected};
pub(super) use self::system_calls::PAGEMAP_SCAN;
pub use self::system_calls::ProcessPurpose;
pub use self::watchdog::IDLE_MAX;
pub(super) use self::watchdog::{Timeout, Watchdog, thread_time};
