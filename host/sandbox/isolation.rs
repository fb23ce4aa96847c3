//! Isolated runs: a guest runs in a process that can reach nothing but its host.
//!
//! A worker serves one module of one tenant at a time, and never another tenant's. So a guest that
//! escapes from the engine finds the data of its own tenant only. The steps:
//!
//! 1. [`WorkerPool`] keeps spare workers that have run nothing. They are copies of a process
//!    that has started before (`zygote`).
//! 2. A worker receives the module's native code as a sealed file and maps it ([`CodeFile`]). It
//!    also maps the job's long assets. Then it gives up the ability to make any other memory
//!    executable, and its access to the system.
//! 3. The host sends a run, and serves the worker's requests for input. It treats everything from
//!    a worker as untrusted bytes (`channel`).
//! 4. The worker waits for the next run of the same module and tenant, or is replaced. Meanwhile it
//!    can keep the state after the guest's start functions (`snapshot`). If that took long, further
//!    workers begin with the same state (`preparation`).
//! 5. In a server, long runs take turns on the cores that short ones leave (`turns`).
//!
//! A worker has one run at a time. Under load, half of the time that workers cost goes to switches
//! between processes, and several runs at once would need fewer. But a long run would then delay
//! those behind it while another core is idle.

mod code_file;
mod cores;
mod shared;
mod channel;
mod zygote;
mod from_host;
mod worker;
mod feed;
mod preparation;
mod turns;
mod watch;
mod host;
mod starter;
mod idle;
mod pool;

pub use self::code_file::CodeFile;
pub use self::pool::{Isolation, PoolCounts, PoolLimits, WorkerPool};
pub use self::worker::serve_runs;
pub use self::zygote::{COMMAND, serve_copies};
pub use crate::snapshot::SnapshotStore;
