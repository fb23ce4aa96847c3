//! Interface: what each package needs to serve people and programs, over HTTP and in the terminal.
//!
//! On its way to its route, a request passes `log`, `auth`, `negotiate`, `response` and `disk`.
//! `query` reads its parameters, `body` and `spool` receive its body within the shares of `pools`,
//! and `problem` formats errors. `terminal` prints for commands, `figures` formats numbers for the
//! page, and `metrics` declares what is counted. The modules are in reading order.

use compute_base::{self as base, digest, storage};

pub mod schema;
pub mod problem;
mod rate;
mod observed;
pub mod negotiate;
pub mod settings;
pub mod pools;
pub mod body;
pub mod disk;
pub mod spool;
mod pace;
pub mod metrics;
pub mod log;
pub mod line_limit;
pub mod access;
mod socket_user;
pub mod local_users;
mod connection;
pub mod forwarded;
pub mod credentials;
mod origin;
pub mod auth;
pub mod response;
pub mod tls;
pub mod addresses;
pub mod serve;
pub mod page;
pub mod figures;
pub mod chart;
pub mod query;
pub mod operation;
pub mod keys;
pub mod interim;
pub mod retry_after;
pub mod remote;
pub mod client;
pub mod event_stream;
pub mod in_turns;
pub mod color;
pub mod terminal;
pub mod table;
pub mod exclude;
