//! Assets in files. Child processes map a long one read-only, so all share its pages, and the
//! system frees them when it needs memory.
//!
//! A user's file can change, and reading the map of a truncated file kills a process. So the host
//! reads such a file only by [`read_at`], and accepts a result only after [`MappedFiles::check`].

mod changes;
mod file;
mod map;
mod transfer;

pub use self::changes::FileStamp;
pub use self::file::digest_of_file;
pub use self::map::{
    MAPPED_BYTES_MIN, check_unchanged, is_mapped, map_private, map_users, read_at, read_whole,
    without_changes,
};
pub use self::transfer::{MappedFiles, receive_assets, receive_file, send_file};
