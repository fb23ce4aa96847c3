//! Conversion of one video by many jobs, and its proof. `VideoConverter` runs the jobs by any
//! `StepRunner`, and `VideoChecker` verifies the proof.

pub mod recipe;
pub mod proof;
mod segments;
pub mod converter;
pub mod check;
