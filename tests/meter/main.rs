//! Tests of the meter. A rewritten module must be valid, behave as before, show the same NaNs, and
//! cost the same, on every engine. These tests use the engines directly, without the sandbox.

#[path = "../support/size.rs"]
mod size;
mod engines;
mod script;
mod start_export;
mod bodies;
mod many_nans;
mod scramble;

mod suite;
mod exceptions;
mod atomics;
mod nan;
mod hostile;
mod inner_loops;
mod poll_points;
mod endless;
mod after_return;
mod frames;
mod starting;
mod whole_state;
mod generated;
mod snapshots;
