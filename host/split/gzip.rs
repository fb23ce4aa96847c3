//! Compressed inputs. A job cuts the content of a gzip file, and its proof is about that content.

use std::io::{self, BufReader, Read as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use anyhow::Context as _;
use tempfile::NamedTempFile;

use compute_base::private_file::open_regular;
use compute_jobs::gzip::GzipReader;

/// The signature of gzip with its only method, from RFC 1952.
const MAGIC: [u8; 3] = [0x1f, 0x8b, 8];

/// Bytes that are decompressed between two checks of the length.
const STEP_BYTES: u64 = 1 << 20;

pub struct GzipContent {
    pub file: NamedTempFile,
    lacks_end_marker: bool,
}

impl GzipContent {
    /// Returns a warning if the input with this name seems to be truncated.
    pub fn warning(&self, name: &str) -> Option<String> {
        self.lacks_end_marker.then(|| {
            format!(
                "`{name}`: the BGZF end-of-file marker is missing, so the file may be truncated; \
                make or download it again"
            )
        })
    }
}

/// Decompresses a gzip file into `directory`; returns `None` for any other file. `check` gets the
/// bytes so far, and ends the work with an error if they are too many.
pub fn gunzip(
    path: &Path,
    directory: &Path,
    mut check: impl FnMut(u64) -> anyhow::Result<()>,
) -> anyhow::Result<Option<GzipContent>> {
    let file = open_regular(path)?;
    let mut start = [0; MAGIC.len()];
    if file.read_exact_at(&mut start, 0).is_err() || start != MAGIC {
        return Ok(None);
    }
    let mut content = GzipReader::new(BufReader::new(file));
    let mut copy = NamedTempFile::new_in(directory)?;
    let mut bytes = 0;
    loop {
        let step = io::copy(&mut content.by_ref().take(STEP_BYTES), &mut copy);
        match step.context("cannot decompress it")? {
            0 => break,
            more => bytes += more,
        }
        check(bytes)?;
    }
    Ok(Some(GzipContent { file: copy, lacks_end_marker: content.lacks_end_marker() }))
}
