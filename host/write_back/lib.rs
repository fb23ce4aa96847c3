//! The write-back: the changes of a guest, applied to its user's directory as one transaction. It
//! replaces or removes only the very files that it has examined.
//!
//! 1. A `WritePlan` lists the changes, and `choose_modes` adds their modes.
//! 2. `prepare` examines each path, has the plan recorded, and stages each new content in a *slot*:
//!    a hidden name on the same file system.
//! 3. The caller commits: a session by the proof of its step, and `node exec` by its record.
//! 4. `apply` exchanges each path with its slot, so that the slot has the displaced file. It
//!    deletes that file only if nobody has changed it, and otherwise puts it back.
//! 5. After a kill, the caller calls `resume`, or `unstage` if there was no commit.
//!
//! The modules are in reading order, and each uses only those above it.

mod target;
mod access;
mod open_files;
mod entry;
mod plan;
mod handles;
mod modes;
mod refusal;
mod slots;
mod check;
mod stage;
mod apply;
mod resume;
mod records;
#[cfg(test)]
mod tests;

pub use self::access::{FileAccess, SHARED_BITS};
pub use self::check::{GuestView, database_of};
pub use self::handles::TargetHandles;
pub use self::plan::{NewContents, PathChange, WritePlan, as_other_kind, parents};
pub use self::records::{PlanRecords, WriteTurn};
pub use self::refusal::{WriteRefusal, first_of};
pub use self::target::TargetDirectory;
