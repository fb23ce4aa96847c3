//! The place where the jobs of a command run: this process, the running node, or a remote.
//!
//! [`execute`] chooses among them. A remote is not trusted: a `RemoteOrder` chooses a `Seller` and
//! opens a `SellerRunner`, which sends each job over the public HTTP API and checks each response.
//! The modules are in reading order.

/// The size of a random sample.
mod sample;
/// `--on` and the options that go with it.
mod options;
mod pages;
/// The modules of a remote.
pub mod modules;
mod retries;
mod estimate;
/// A remote with its prices.
mod seller;
mod local_names;
/// Modules and assets, each sent once.
mod uploads;
mod stream;
/// The request that runs a job.
mod request;
/// Paid prices on the price board.
mod board;
/// The cap on the cost of a command.
mod budget;
mod payer;
/// Comparison of a proof with what was ordered.
mod check;
/// The work of the buyer's own machine.
mod local;
/// One job, from its upload to its output.
mod exchange;
mod runner;
mod order;
/// The data directory of a command, and the node that works for it.
mod session;
mod results;
mod execute;

pub use compute_prices::PriceBoard;

pub use self::board::paid_prices;
pub use self::estimate::{EstimatedWork, WorkSample};
pub use self::exchange::member_proof;
pub use self::execute::{
    BatchArgs, BatchReporter, assets, batch_files, execute, with_client, with_local_client,
    with_silent_client, with_step_client,
};
pub use self::local::LocalParts;
pub use self::local_names::LocalName;
pub use self::options::{OnRemote, RemoteOptions, parse_cap};
pub use self::order::RemoteOrder;
pub use self::pages::PageCursors;
pub use self::results::{run_one, run_process, warn_of_weak_confinement};
pub use self::runner::SellerRunner;
pub use self::sample::SampleSize;
pub use self::session::{ApiPart, BatchClient, LocalNode, Session, SliceConfig};
