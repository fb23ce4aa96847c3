//! Jobs, outputs and sessions as HTML. The web UI and the verifier page share this code, so it uses
//! no disk and no network. Its style sheet is `javascript/page/shared.css`.
//!
//! A stranger's bytes never become markup, no value is reformatted, and each cut is marked.

mod text;
mod table;
mod file;
mod tree;
mod job;
pub mod session;
pub mod notebook;

pub use self::file::{ShownFile, brief, content, media_type, outputs};
pub use self::job::{JobView, script_of};
pub use self::text::{TEXT_BYTES_MAX, printable, text};
pub use self::tree::{is_signed_tree, tree_files};
