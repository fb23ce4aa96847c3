//! A step's output in the journal: a line that lists its long contents, and then the other bytes of
//! the archive. Those contents are in `files/`, where later steps need them.

use std::io::{self, Read as _};

use anyhow::Context as _;

use super::{Journal, write_file};
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_proof::Blob;
use compute_sandbox::{ArchiveContent, ArchiveError, read_archive};
pub use compute_view::session::OTHER_OUTPUT as OTHER;
use compute_view::session::{CutContent, join_output};

/// A shorter content takes less room in the output than in a file of its own.
const CONTENT_BYTES_MIN: usize = 4096;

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
    join_output(stored, |Blob { blake3, bytes }, archive| {
        let path = journal.copy_path(&blake3);
        let read = open_regular(&path).and_then(|it| it.take(bytes).read_to_end(archive));
        read.with_context(|| format!("cannot read `{}`", path.display()))?;
        Ok(())
    })
}
