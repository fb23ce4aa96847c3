//! Links a component for WASI 0.2 or 0.3 into one core module for preview 1, which the gate, the
//! meter and each engine then treat like any other.
//!
//! A component has no code of its own: its sections say how to instantiate core modules. The linker
//! does that ahead of time, and merges the instances. The *adapter*
//! (`guest-workloads/rust/wasi-adapter`) implements WASI as one more instance.
//!
//! A library and its *driver* are merged in the same way.
//!
//! Proofs name the linked module. So the output for an input that links must never change, and
//! `tests/vectors/link-*.txt` pin it.

// Refusals and limits.
mod error;
// Facts about the component, in the linked module.
mod summary;
// A core module, parsed.
mod core_module;
// The linked module, as it grows.
mod output;
// The guest's memory, behind the adapter's.
mod memory;
// One core instance, copied into the linked module.
mod instance;
// The index spaces of a component.
mod scope;
// The names of interfaces, and of the adapter's exports.
mod wasi_names;
// WIT types as text.
mod signature;
// Types and functions, described for the adapter.
mod table;
// Parameters and results in the adapter's memory.
mod flat;
// The adapter, and the functions between it and the guest.
mod adapter;
// The component's instantiation.
mod component;
// The original import names of a wrapped command.
mod import_names;
// Libraries, plugins and fuzz targets, with their drivers.
pub mod library;

pub use self::adapter::{adapter_end, adapter_memory_end};
pub use self::component::link;
pub use self::error::{INSTANCES_MAX, LinkError, NESTING_MAX, REPEATED_BYTES_MAX};
pub use self::import_names::restore_import_names;
pub use self::summary::ComponentSummary;
