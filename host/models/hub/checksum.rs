//! The length and the SHA-256 that the Hub states for a file. Some mirrors state neither.

use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use anyhow::Context as _;
use data_encoding::HEXLOWER_PERMISSIVE;
use reqwest::header::HeaderMap;
use sha2::{Digest as _, Sha256};

const BUFFER_BYTES: usize = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub struct Checksum {
    bytes: Option<u64>,
    sha256: Option<[u8; 32]>,
}

impl Checksum {
    /// Ignores a text that is no SHA-256: the Hub has only Git's SHA-1 for small files.
    pub fn new(bytes: Option<u64>, sha256: Option<&str>) -> Self {
        let parse = |text: &str| HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok()?.try_into().ok();
        Self { bytes, sha256: sha256.and_then(parse) }
    }

    /// Adds the values that only the headers of a download state.
    pub fn or_headers(self, headers: &HeaderMap) -> Self {
        let text = |name: &str| headers.get(name)?.to_str().ok();
        let bytes = text("x-linked-size").and_then(|bytes| bytes.parse().ok());
        let stated = Self::new(bytes, text("x-linked-etag").map(|tag| tag.trim_matches('"')));
        Self { bytes: self.bytes.or(stated.bytes), sha256: self.sha256.or(stated.sha256) }
    }

    /// Returns whether a file has the stated values.
    pub fn matches(&self, path: &Path) -> anyhow::Result<bool> {
        let compare = || {
            let file = File::open(path)?;
            let length = file.metadata()?.len();
            if self.bytes.is_some_and(|bytes| bytes != length) {
                return Ok(false);
            }
            let Some(sha256) = self.sha256 else { return Ok(true) };
            let (mut file, mut hasher) =
                (BufReader::with_capacity(BUFFER_BYTES, file), Sha256::new());
            while !file.fill_buf()?.is_empty() {
                hasher.update(file.buffer());
                file.consume(file.buffer().len());
            }
            Ok::<_, std::io::Error>(hasher.finalize()[..] == sha256)
        };
        compare().with_context(|| format!("cannot read `{}`", path.display()))
    }
}
