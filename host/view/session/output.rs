//! Reads a step's output as a journal stores it: without its long contents.

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use compute_primitives::digest::Digest;
use compute_proof::Blob;

/// Longest file of a journal: the highest output limit that a step can use.
pub const FILE_BYTES_MAX: u64 = 1 << 30;

pub const OTHER_OUTPUT: &str = "its output is not that of its proof";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CutContent {
    /// Its place in the archive.
    pub offset: usize,
    pub bytes: u64,
    pub blake3: Digest,
}

/// Returns the archive of a stranger's stored output, and the contents that `append` has added.
pub fn join_output(
    stored: &[u8],
    append: impl Fn(Blob, &mut Vec<u8>) -> anyhow::Result<()>,
) -> anyhow::Result<(Vec<u8>, Vec<Blob>)> {
    let line_bytes = stored.iter().position(|byte| *byte == b'\n').context(OTHER_OUTPUT)?;
    let contents: Vec<CutContent> =
        serde_json::from_slice(&stored[..line_bytes]).context(OTHER_OUTPUT)?;
    let mut rest = &stored[line_bytes + 1..];
    let mut archive = Vec::new();
    let mut blobs = Vec::new();
    for CutContent { offset, bytes, blake3 } in contents {
        let before = offset.checked_sub(archive.len()).and_then(|bytes| rest.split_off(..bytes));
        archive.extend(before.context(OTHER_OUTPUT)?);
        ensure!(bytes.saturating_add(offset as u64) <= FILE_BYTES_MAX, OTHER_OUTPUT);
        append(Blob { blake3, bytes }, &mut archive)?;
        blobs.push(Blob { blake3, bytes });
    }
    archive.extend(rest);
    Ok((archive, blobs))
}
