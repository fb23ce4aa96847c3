//! Cluster tests: nodes, members and a real NATS server, each a process of its own. Without the
//! program `nats-server`, they are skipped.

#[allow(dead_code, reason = "a bench uses the rest")]
mod server;
mod docs;
mod fake;
mod hostile;
mod kills;
#[allow(dead_code, reason = "a bench uses the rest")]
mod line;
mod logins;
mod members;
mod network;
mod placement;
mod policy;
mod quorum;
mod runs;
mod selling;
mod servers;
mod signatures;
mod store;
mod wages;
mod windows;
mod withdrawal;

use compute_test_support as support;
