//! `WorldNode`: a file, a directory or a link of the tree.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::streams::StandardStream;
use crate::world::directory::{ContentKind, Directory};
use crate::world::file_bytes::FileBytes;
use crate::world::file_time::FileTime;

/// The content of a node.
#[derive(Clone, Serialize, Deserialize)]
pub enum Content {
    Directory(Directory),
    File(FileBytes),
    /// The input of the run.
    Input,
    /// The asset with this index.
    Asset(usize),
    /// The output of the run.
    Output,
    /// The log of the run.
    Log,
    /// The device that is empty, and forgets what is written.
    Null,
    /// The device that has the random bytes of the run.
    Random,
    /// A symbolic link.
    Link(Arc<[u8]>),
    /// A standard stream of a run whose output is `changes`.
    Pipe(StandardStream),
    /// The input of the run, as a pipe.
    Stdin,
}

impl Content {
    pub const fn kind(&self) -> ContentKind {
        match self {
            Self::Directory(_) => ContentKind::Directory,
            Self::File(_) => ContentKind::File,
            Self::Input => ContentKind::Input,
            Self::Asset(_) => ContentKind::Asset,
            Self::Output => ContentKind::Output,
            Self::Log => ContentKind::Log,
            Self::Null => ContentKind::Null,
            Self::Random => ContentKind::Random,
            Self::Link(_) => ContentKind::Link,
            Self::Pipe(_) => ContentKind::Pipe,
            Self::Stdin => ContentKind::Stdin,
        }
    }
}

/// A file, directory or link.
#[derive(Clone, Serialize, Deserialize)]
pub struct WorldNode {
    pub content: Content,
    pub links: u64,
    /// Number of descriptors that refer to the node. It lives until they are closed.
    pub descriptors: u32,
    pub accessed: FileTime,
    pub modified: FileTime,
    pub changed: FileTime,
}

impl WorldNode {
    pub const fn is_directory(&self) -> bool {
        matches!(self.content, Content::Directory(_))
    }

    /// Returns whether the node belongs to the input, the assets or a read-only directory.
    pub const fn is_read_only(&self) -> bool {
        match &self.content {
            Content::Directory(directory) => directory.is_read_only,
            Content::Input | Content::Asset(_) => true,
            Content::File(FileBytes::Given(file)) => file.is_read_only,
            _ => false,
        }
    }
}
