//! The service of slices: tasks that outlive the process, lists of runs, disputes, and the routes
//! of all these. The modules are in reading order, and each uses only those above it.

/// `Queue`: tasks of any kind, which are accepted on disk, and run to an end across restarts.
pub mod queue;
/// Slices as a kind of task.
pub mod slice_tasks;
/// Runs: lists of tasks and of runs that have ended, with the reason of each failure.
pub mod runs;
pub mod assets;
/// Settings of handlers.
pub mod handlers;
/// The latest calls of the names that their owners record.
pub mod recordings;
/// `SliceService`: what the routes and the web UI need.
pub mod service;
pub mod limits;
pub mod tenant_data;
/// Metrics of slices, tasks and modules.
pub mod metrics;
/// Errors as responses of the HTTP API.
pub mod problems;
/// Log lines about guests that failed.
pub mod incidents;
/// The trial of a new build on recorded calls.
pub mod trial;
/// Routes of the HTTP API.
pub mod routes;
/// Disputes: a buyer lets its seller run the job of a paid proof again.
pub mod disputes;
