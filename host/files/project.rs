//! The directories of `node exec`.
//!
//! A directory that several options name is in the guest's tree once, and its other places are
//! links. So the guest sees each change at all places, and each file of the user has one path.

mod mounts;
mod packed;
mod places;
mod secrets;
mod disk;
mod reader;
mod read_set;
#[cfg(test)]
mod tests;

pub use self::mounts::{GuestDirectory, ProjectMount};
pub use self::packed::pack_whole;
pub use self::places::Project;
pub use self::read_set::{ChangedTree, ReadSet, read_for_proof, short_hash};
pub use self::reader::{FormerEntry, ProjectReader};
pub use self::secrets::SecretGrants;
