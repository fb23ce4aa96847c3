//! Crash tests: processes that are killed at any moment. The kernel still writes what a killed
//! process gave it, so a kill does not test durability. Therefore other tests read the order of
//! writes, syncs and replies from a trace of system calls, and one copies a disk.
//!
//! The victim is this program, started again in another role, or the node itself. This program then
//! opens the store that is left, and checks it against all promises.

mod backup;
mod commands;
mod ledger;
mod market;
mod nodes;
mod order;
mod power;
mod role;
mod queue_killed;
mod random;
mod small_items;
mod sweep;
mod syncs;
mod receiver_killed;
mod trace;
mod windows;

use compute_test_support as support;
