//! The default destination that a command has set, in `state/courier/default`.

use std::path::Path;

use crate::base::line_file::{LineFile, LineList};
use crate::directory_in;
use crate::key::KeyName;

#[derive(Default)]
pub struct DefaultPeer(pub Option<KeyName>);

impl DefaultPeer {
    pub fn file_in(state: &Path) -> LineFile<Self> {
        let directory = directory_in(state);
        LineFile::new(directory.join("default"), directory.join("peers.lock"))
    }
}

impl LineList for DefaultPeer {
    const TITLE: &'static str = "compute-host courier default destination v1";
    /// Rounded up: the title, and a name of 64 bytes.
    const BYTES_MAX: u64 = 1 << 10;
    const ENTRIES: &'static str = "default destinations";
    const LINE: &'static str = "the name of one peer";

    fn add_line(&mut self, line: &str) -> Option<()> {
        self.0.replace(line.parse().ok()?).is_none().then_some(())
    }

    fn lines(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(ToString::to_string)
    }
}
