//! Differential testing: do these guests compute the same?
//!
//! [`Comparison::report`] takes four steps:
//!
//! 1. All guests run on all inputs. Only digests return, so memory does not grow with the outputs.
//! 2. Each input runs again with other open choices, such as the seed or the order of listings.
//! 3. A sample runs again on the other engines.
//! 4. A few differences and dependences run again with their outputs and logs. A dependence is
//!    bisected to its place, and the inputs may be shrunk.
//!
//! [`Matrix`] judges one input by the same rules, on all engines. The modules are in reading order,
//! and each uses only those above it.

mod numbers;
mod rules;
mod result;
mod judgement;
mod guest;
mod choices;
mod expected;
mod schedule;
mod comparison;
mod finding_name;
mod variations;
mod places;
mod engines;
mod excerpt;
mod shrink;
mod symptom;
mod screening;
mod explanation;
mod report;
mod matrix;
mod doctor;

pub use self::comparison::Comparison;
pub use self::doctor::{Diagnosis, doctor};
pub use self::excerpt::Excerpt;
pub use self::expected::ExpectedResults;
pub use self::finding_name::{COSTLY, RecordedResults, content_digits};
pub use self::guest::{ComparedGuest, ComparedInput};
pub use self::judgement::Judgement;
pub use self::matrix::{Cell, Matrix, RunCount};
pub use self::numbers::Tolerance;
pub use self::report::{ComparisonReport, JUNIT_START, ReportOptions, SearchTotals};
pub use self::result::{GuestResult, NoResult, RunClass};
pub use self::rules::{Aspect, ComparisonRules};
pub use self::schedule::in_chunks;
pub use self::screening::ScreeningOptions;
pub use self::shrink::{BatchTest, ShrinkBudget, shrink};
