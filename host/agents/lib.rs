//! Python for agents: runtimes, sessions as chains of proofs, and the MCP server.
//!
//! The modules are in reading order, and each uses only those above it.

mod runtimes;
/// Wheels as files of a runtime.
pub mod packages;
/// The runtime with numpy, pandas and matplotlib.
pub mod python_data;
/// Interpreters that commands know by name.
pub mod known;
mod step;
mod journal;
mod workspace;
mod session;
mod mcp;
mod hosted;
mod routes;

pub use self::journal::Journal;
pub use self::mcp::{ComponentTool, ToolServer};
pub use self::routes::AgentService;
pub use self::runtimes::{Runtimes, StoredRuntime};
pub use self::session::PythonSession;
pub use self::step::{FileDigests, StepHead, StepOutput};
