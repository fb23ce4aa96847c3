//! Conversion of one video by many jobs, and its proof. `VideoConverter` runs the jobs on any
//! node.

pub mod plan;
pub mod proof;
pub mod converter;
pub mod estimate;
