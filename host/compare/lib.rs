//! Comparison of guests and engines.

mod matrix;
mod doctor;

pub use self::doctor::{Diagnosis, doctor};
pub use self::matrix::{Cell, Matrix, RunCount};
