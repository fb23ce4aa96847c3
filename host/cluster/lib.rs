//! Cluster: nodes that run slices for each other. They find each other through a NATS server.
//!
//! A *member* (`node work`) runs guests for other nodes. A node that serves with `--cluster` gives
//! the runs of its clients to the members, checks the signed proofs that come back, and stores them
//! as its own. Everything that was accepted stays on the disk of the node that accepted it. The
//! server carries messages and keeps nothing.

mod message;
mod window;
mod diagnosis;
mod connection_log;
mod connection;
mod access;
mod fleet;
mod wages;
mod sent_run;
mod referee;
mod expelled;
mod status;
mod store;
mod active_owners;
mod coordinator;
mod content_cache;
mod contents;
mod reporter;
mod member;
mod setup;
mod metrics;
mod routes;
mod page;
mod withdrawn;
pub mod command_line;

pub use self::access::ClusterAccess;
pub use self::coordinator::{Coordinator, CoordinatorParts};
pub use self::member::{Member, MemberOffer};
pub use self::metrics::TABLE as METRICS;
pub use self::referee::Referee;
pub use self::routes::ClusterService;
pub use self::setup::invite;
use self::status::ClusterCounts;
pub use self::store::StoreAddress;
pub use self::wages::MemberWages;

use compute_base::{self as base, key};
use compute_jobs::{job, modules};
use compute_proof as proof;
use compute_runner as runner;
use compute_sandbox::{self as sandbox, digest, limits};
use compute_tasks::slice_tasks as tasks;
