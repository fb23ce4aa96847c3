//! WASI preview 1 for programs in the [`World`](crate::world::World). Each call is a plain function
//! over the guest's memory and the state of its run, as the calls of the `compute` ABI are.

mod demand;
mod calls;
mod files;
mod listing;
mod transfer;
mod paths;
mod poll;
mod root;
mod trees;
pub mod changes;
