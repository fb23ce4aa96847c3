//! Conversion of one video by many jobs, and its proof. `VideoConverter` runs the jobs on any
//! node, and `VideoChecker` verifies the proof.

pub mod recipe;
pub mod proof;
mod segments;
pub mod converter;
pub mod estimate;
pub mod check;
