//! Disputes: the seller runs the job of a paid proof again, and the ledger records the verdict.
//!
//! A dispute returns no output, and costs a run if its proof is true. So it is no way to free work.

mod judge;
mod routes;
mod client;

pub use self::client::send_dispute;
pub use self::judge::DisputeJudge;
pub use self::routes::DisputeService;

const PATH: &str = "/v1/disputes";
