//! Videos that this node has made, so that a command does not convert one again that is there
//! already.

use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::PathBuf;

use compute_base::digest::{Digest, Hasher};
use compute_base::private_file;
use compute_jobs::job::BUILT_IN;
use compute_remote::Session;

/// Length of a line: two digests in hexadecimal digits, a space, and the line's end.
const LINE_BYTES: usize = 130;

/// Most videos that are known. Above that, the older half is forgotten.
const VIDEOS_MAX: usize = 100_000;

/// A text file with the digests of a conversion and of its new video on each line, the newest last.
pub struct KnownVideos(PathBuf);

impl KnownVideos {
    pub fn of(session: &Session) -> Self {
        Self(session.state.join("films"))
    }

    /// Returns the digest of a conversion: the source, the options and the modules.
    pub fn conversion(source: &Digest, to: &str) -> Digest {
        let mut hasher = Hasher::default();
        hasher.update(source.as_bytes());
        BUILT_IN.iter().for_each(|module| hasher.update(module.digest().as_bytes()));
        hasher.update(to.as_bytes());
        hasher.finish()
    }

    /// Returns the digest of the new video. A damaged line counts as none.
    pub fn find(&self, conversion: &Digest) -> Option<Digest> {
        let bytes = self.bytes().unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let conversion = conversion.to_string();
        let line = text.lines().rev().find_map(|line| line.strip_prefix(&*conversion));
        line?.trim_start().parse().ok()
    }

    pub fn add(&self, conversion: &Digest, video: &Digest) -> io::Result<()> {
        let mut file = private_file::open(&self.0, OpenOptions::new().append(true).create(true))?;
        file.write_all(format!("{conversion} {video}\n").as_bytes())?;
        if file.metadata()?.len() > (VIDEOS_MAX * LINE_BYTES) as u64 {
            let lines = self.bytes()?;
            private_file::replace(&self.0, &lines[lines.len() / LINE_BYTES / 2 * LINE_BYTES..])?;
        }
        Ok(())
    }

    fn bytes(&self) -> io::Result<Vec<u8>> {
        private_file::read(&self.0, 2 * (VIDEOS_MAX * LINE_BYTES) as u64)
    }
}
