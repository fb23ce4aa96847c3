//! A proof with all its files, as a ZIP file or a page. docs/design/packs.md has the format.

mod unpacked;
mod archive;
mod page;
mod contents;

pub(crate) use self::archive::has_manifest;
pub use self::contents::{EntryContent, PackContents, PackEntry, PackOptions};
pub(crate) use self::page::is_page;
pub use self::unpacked::UnpackedFiles;
