//! Films: cut into parts, which jobs convert beside each other, and joined again. Each step is a
//! job with a proof, and this process only copies bytes.
//!
//! `Workshop` converts a film by any [`StepRunner`], and `FilmChecker` checks the proof of one.
//! `FilmQueue` has the films that clients of a node have sent, and `routes` serves them. The
//! modules are in reading order, and each uses only those above it.

mod recipe;
mod proof;
mod parts;
mod workshop;
mod check;
mod steps;
mod progress;
mod task;
mod store;
mod queue;
mod schema;
mod routes;
mod metrics;
/// The films on the page.
pub mod page;

pub use self::check::{FilmChecker, FilmVerdict};
pub use self::metrics::TABLE as METRICS;
pub use self::proof::FilmProof;
pub use self::queue::{FilmQueue, Settings};
pub use self::routes::FilmService;
pub use self::workshop::{
    FilmEvent, FilmOrder, GuestFailure, JoinedFilm, PARTS_AHEAD, StepRun, StepRunner, Workshop,
};
