//! The write-back: the changes of a guest, applied to its user's directory as one transaction.
//!
//! 1. A `WritePlan` lists the changes, and `choose_modes` adds their modes.
//! 2. `prepare` checks all of them, has the plan recorded, and stages each new content on its file
//!    system.
//! 3. The caller commits: a session by the proof of its step, and `node exec` by its record.
//! 4. `apply` renames and removes. After a kill, the caller repeats that, or calls `unstage`.
//!
//! The modules are in reading order, and each uses only those above it.

mod target;
mod access;
mod plan;
mod modes;
mod open_files;
mod refusal;
mod check;
mod apply;
mod records;

pub use self::access::{FileAccess, SHARED_BITS};
pub use self::check::{GuestView, database_of};
pub use self::plan::{NewContents, PathChange, WritePlan, as_other_kind, parents};
pub use self::records::PlanRecords;
pub use self::refusal::{WriteRefusal, first_of};
pub use self::target::TargetDirectory;
