//! Python for agents: runtimes, sessions as chains of proofs, and the MCP server.
//!
//! The modules are in reading order, and each uses only those above it.

/// The runtime `python-data`.
pub mod python_data;
mod runtimes;
/// Wheels as files of a runtime.
pub mod packages;
mod pypi;
/// Interpreters that commands know by name.
pub mod known;
mod upgrade;
mod time_zone;
mod journal;
mod agent;
mod notebook;
mod shown;
mod file_rules;
mod listing;
mod sensitive;
mod leaks;
mod workspace;
mod write_back;
mod session;
mod mcp;
mod catalog;
mod hosted;
mod exchange;
mod routes;

pub use self::catalog::{ListedSession, SessionDirectories};
pub use self::file_rules::FileRules;
pub use self::journal::{Journal, RecordedStep};
pub use self::leaks::{LeakWatch, SensitiveAccess};
pub use self::mcp::{ComponentTool, PythonTool, ToolServer};
pub use self::notebook::notebook_of;
pub use self::routes::AgentService;
pub use self::runtimes::{Runtimes, StoredRuntime};
pub use self::sensitive::{describe_files, files_of_steps, sensitive_files_of_session};
pub use self::session::{PythonSession, StepLimits, warm_up};
pub use self::shown::{shown_files, shown_page};
pub use self::write_back::{RestoreReport, RestoredFile, restore_files};
pub use compute_view::session::{
    FileDigests, FileHistory, OTHER_INPUT, OutsideChange, OutsideChangeKind, StateLayer, StepHead,
    StepLinks, StepOutput,
};
