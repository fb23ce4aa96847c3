//! Files that carry a proof to its reader: a page that verifies itself, and a pack.

mod page;
mod pack;
mod builder;
mod listing;

pub use self::builder::{EntrySource, JobFileSupply, PackBuilder};
pub use self::pack::{OmittedKind, OmittedPart, PackManifest, PackWriter};
pub use self::page::{
    CHECKER, JAVASCRIPT_PACKAGE, PACKED_BYTES_MAX, Packed, PackedFile, extension_of, page,
    static_page,
};
