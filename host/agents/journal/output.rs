//! A step's output in the journal: a line that lists its long contents, and then the other bytes of
//! the archive. Those contents are in `files/`, where later steps need them.

use std::io::{self, Read as _};

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use super::{FILE_BYTES_MAX, Journal, write_file};
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_proof::Blob;
use compute_sandbox::{ArchiveContent, ArchiveError, read_archive};

pub const OTHER: &str = "its output is not that of its proof";

/// A shorter content takes less room in the output than in a file of its own.
const CONTENT_BYTES_MIN: usize = 4096;

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct CutContent {
    /// Its place in the archive.
    offset: usize,
    bytes: u64,
    blake3: Digest,
}

/// Keeps the long contents and the layer of an archive, and returns the rest.
pub fn split(archive: &[u8], journal: &Journal) -> io::Result<Vec<u8>> {
    let mut parts = Vec::new();
    // A run that ended at a limit has no archive.
    let _ = read_archive(archive, |entry| {
        if let ArchiveContent::File(part) = entry.content
            && (part.len() >= CONTENT_BYTES_MIN || entry.path == b"state" && !part.is_empty())
        {
            parts.push(part);
        }
        Ok::<_, ArchiveError>(())
    });
    let mut contents = Vec::new();
    let mut rest = Vec::new();
    let mut end = 0;
    for part in parts {
        let content = &archive[part.clone()];
        let blake3 = Digest::of(content);
        if !journal.has(&blake3, content.len() as u64) {
            write_file(&journal.copy_path(&blake3), content)?;
        }
        contents.push(CutContent { offset: part.start, bytes: content.len() as u64, blake3 });
        rest.extend(&archive[end..part.start]);
        end = part.end;
    }
    Ok([&serde_json::to_vec(&contents)?, &b"\n"[..], &rest, &archive[end..]].concat())
}

/// Returns the archive of a stranger's stored output, and the kept contents that it has.
pub fn join(stored: &[u8], journal: &Journal) -> anyhow::Result<(Vec<u8>, Vec<Blob>)> {
    let line_bytes = stored.iter().position(|byte| *byte == b'\n').context(OTHER)?;
    let contents: Vec<CutContent> = serde_json::from_slice(&stored[..line_bytes]).context(OTHER)?;
    let mut rest = &stored[line_bytes + 1..];
    let mut archive = Vec::new();
    let mut blobs = Vec::new();
    for CutContent { offset, bytes, blake3 } in contents {
        let before = offset.checked_sub(archive.len()).and_then(|bytes| rest.split_off(..bytes));
        archive.extend(before.context(OTHER)?);
        ensure!(bytes.saturating_add(offset as u64) <= FILE_BYTES_MAX, OTHER);
        let path = journal.copy_path(&blake3);
        let read = open_regular(&path).and_then(|it| it.take(bytes).read_to_end(&mut archive));
        read.with_context(|| format!("cannot read `{}`", path.display()))?;
        blobs.push(Blob { blake3, bytes });
    }
    archive.extend(rest);
    Ok((archive, blobs))
}
