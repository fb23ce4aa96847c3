//! The slice of a step: the layers, the line of the head, and the kept content of each file.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::path::{Path, absolute};

use anyhow::{Context as _, ensure};
use tempfile::NamedTempFile;

use super::{Journal, append};
use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_jobs::job::SlicePart;
use compute_view::session::{StateLayer, StepFile, StepHead};

/// Least mean length of parts. The node opens each several times, so shorter ones are copied.
const PART_BYTES_MIN: u64 = 32 << 10;

/// A slice that the node reads from the journal, and checks.
pub struct ListedSlice {
    pub parts: Vec<SlicePart>,
    _head: NamedTempFile,
}

impl Journal {
    /// Lists the parts of a slice, unless a copy is faster.
    pub(crate) fn list_slice(&self, head: &StepHead) -> anyhow::Result<Option<ListedSlice>> {
        let part = |path: &Path, bytes, blake3| {
            absolute(path).map(|path| SlicePart { path: Binary::of_path(path), bytes, blake3 })
        };
        let kept = |bytes, blake3| part(&self.copy_path(&blake3), bytes, blake3);
        let layers = head.state.iter().map(|layer| kept(layer.bytes, layer.blake3));
        let files = kept_files(head).map(|file| kept(file.bytes, file.blake3));
        let mut parts = layers.chain(files).collect::<Result<Vec<_>, _>>()?;
        if parts.iter().map(|it| it.bytes).sum::<u64>() <= PART_BYTES_MIN * parts.len() as u64 {
            return Ok(None);
        }
        let line = head.line()?;
        let mut file = NamedTempFile::new()?;
        file.write_all(&line)?;
        parts.insert(head.state.len(), part(file.path(), line.len() as u64, Digest::of(&line))?);
        Ok(Some(ListedSlice { parts, _head: file }))
    }

    /// Writes a slice to one file, and checks each content.
    pub(crate) fn copy_slice(&self, head: &StepHead) -> anyhow::Result<NamedTempFile> {
        let mut slice = NamedTempFile::new()?;
        for StateLayer { bytes, blake3 } in &head.state {
            let copied = self.copy_to(slice.as_file_mut(), *bytes, blake3);
            copied.context("cannot read the variables; `reset` begins without them")?;
        }
        slice.write_all(&head.line()?)?;
        for StepFile { path, bytes, blake3, .. } in kept_files(head) {
            self.copy_to(slice.as_file_mut(), *bytes, blake3).with_context(|| {
                format!("cannot read the copy of `{path}`; if it is damaged, remove it")
            })?;
        }
        Ok(slice)
    }

    fn copy_to(&self, slice: &mut File, bytes: u64, digest: &Digest) -> anyhow::Result<()> {
        let place = Self::place_of(digest);
        let content = open_regular(&self.copy_path(digest)).context(format!("`{place}`"))?;
        let copied = append(content.take(bytes + 1), slice)?;
        ensure!(copied == (bytes, *digest), "`{place}` is changed");
        Ok(())
    }
}

fn kept_files(head: &StepHead) -> impl Iterator<Item = &StepFile> {
    head.files.iter().filter(|file| file.bytes > 0)
}
