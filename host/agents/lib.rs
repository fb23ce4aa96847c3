//! Python for agents: runtimes, sessions as chains of proofs, and the MCP server.
//!
//! The modules are in reading order, and each uses only those above it.

mod runtimes;
/// Wheels as files of a runtime.
pub mod packages;
mod pypi;
/// Interpreters that commands know by name.
pub mod known;
mod step;
mod journal;
mod notebook;
mod listing;
mod workspace;
mod session;
mod mcp;
mod hosted;
mod exchange;
mod routes;

pub use self::journal::{Journal, RecordedStep};
pub use self::mcp::{ComponentTool, PythonTool, ToolServer};
pub use self::notebook::notebook_of;
pub use self::routes::AgentService;
pub use self::runtimes::{Runtimes, StoredRuntime};
pub use self::session::{PythonSession, StepLimits, warm_up};
pub use self::step::{FileDigests, StateLayer, StepHead, StepOutput};
pub use compute_python_data as python_data;
