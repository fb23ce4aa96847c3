//! Folders for the courier. An *increment* has the changes of a folder, and the content that its
//! destination lacks. docs/design/increments.md explains the protocol.
//!
//! The sender's `scan` compares a folder with its `catalog`, and `packer` writes the increments.
//! The receiver reads files from its `history` of increments, and `merge` writes them to a
//! directory. After a `prune`, the `copies` in that directory have the content, and `merged` knows
//! where. The receiver's `report` tells the sender what has arrived. Nothing here knows a key or a
//! network.

pub mod file_tree;
pub mod staging;
pub mod attributes;
pub mod rules;
mod error;
pub mod databases;
mod span;
mod report;
mod blocks;
mod manifest;
mod chunks;
mod chunk_list;
mod survey;
mod catalog;
mod packer;
mod extents;
mod base_file;
mod content;
mod scan;
mod merged;
mod copies;
mod history;
mod versions;
mod retention;
mod connections;
mod unit_move;
mod merge;
mod late;
mod restore;

use compute_base::{self as base, digest, stamp, storage};

pub use self::catalog::FolderCatalog;
pub use self::connections::check_closed;
pub use self::copies::{InboxCopies, KEPT, VERSIONS};
pub use self::error::{ExtractError, ExtractResult};
pub use self::history::{
    FolderHistory, InboxComparison, IncrementContent, IncrementState, MissingFiles,
};
pub use self::late::WaitingEntries;
pub use self::manifest::{IncrementManifest, link_digest};
pub use self::merge::{FolderMerge, MergeSite, digest_at};
pub use self::merged::{INDEX_BYTES_MAX, MergedEntries};
pub use self::packer::IncrementPacker;
pub use self::report::{FolderReport, SentFolder};
pub use self::restore::restore;
pub use self::retention::FolderRetention;
pub use self::scan::{FolderScan, ScanNote};
pub use self::span::IncrementSpan;
pub use self::unit_move::{displace_unit, replace_closed};

#[cfg(test)]
mod tests;
