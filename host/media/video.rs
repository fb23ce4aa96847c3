//! Conversion of one video by many jobs, and its proof. `VideoConverter` runs the jobs on any
//! node, and `VideoChecker` verifies the proof.

mod plan;
pub mod proof;
pub mod converter;
pub mod estimate;
pub mod check;
