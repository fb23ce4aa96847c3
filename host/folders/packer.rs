//! `IncrementPacker`: fills one increment after the other with content and entries.

use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use anyhow::{Context as _, ensure};

use crate::base::private_file;
use crate::base::time::system_clock;
use crate::blocks::BlockWriter;
use crate::catalog::FolderCatalog;
use crate::chunk_list::INDEXED_CHUNKS_MAX;
use crate::manifest::{
    ContentExtent, ENTRIES_MAX, FolderEntry, MANIFEST_BYTES_MAX, ManifestHead, encoded,
};
use crate::report::SentFolder;
use crate::span::IncrementSpan;
use crate::stamp::StampTaker;

/// Limits on the length of an increment. Its files appear when all of it has arrived.
const BYTES_MIN: u64 = 32 << 10;
const BYTES_MAX: u64 = 64 << 20;

/// Room for the head of the manifest and that of a seal. Offsets and tags need 1/1024 of the rest.
const FRAME_BYTES: usize = 1 << 10;

/// The receiver writes the files of an increment before it replies. Only one file or database may
/// exceed this.
const EXPANDED_BYTES_MAX: u64 = 256 << 20;

/// Takes a finished increment, and returns when it is on disk.
type SubmitIncrement<'a> = &'a mut dyn FnMut(File, IncrementSpan) -> anyhow::Result<()>;

pub struct IncrementPacker<'a> {
    pub(crate) catalog: FolderCatalog,
    pub(crate) destination: SentFolder,
    pub(crate) stamps: StampTaker,
    pub(crate) indexed_chunks_max: usize,
    name: &'a str,
    temporary: &'a Path,
    /// Limit on the bytes of content and entries, before compression.
    capacity: usize,
    open: OpenIncrement,
    submit: SubmitIncrement<'a>,
}

struct OpenIncrement {
    span: IncrementSpan,
    content: BlockWriter,
    entries: Vec<u8>,
    count: usize,
    expanded_bytes: u64,
    expanded_bytes_max: u64,
}

/// Marks an error that concerns one entry. The scan goes on with the others.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub struct UnsentEntry(pub anyhow::Error);

pub fn unsent(cause: impl Into<anyhow::Error>) -> anyhow::Error {
    UnsentEntry(cause.into()).into()
}

impl<'a> IncrementPacker<'a> {
    /// Packs the folder `name` into files of at most `bytes_max` in the directory `temporary`.
    pub fn new(
        name: &'a str,
        catalog: FolderCatalog,
        mut destination: SentFolder,
        bytes_max: u64,
        temporary: &'a Path,
        submit: SubmitIncrement<'a>,
    ) -> anyhow::Result<Self> {
        ensure!(
            bytes_max >= BYTES_MIN,
            "an increment needs {BYTES_MIN} bytes; raise `courier.bundle_bytes_max` in config.toml"
        );
        let bytes = bytes_max.min(BYTES_MAX) as usize;
        let capacity = bytes - bytes / 1024 - FRAME_BYTES;
        let open = OpenIncrement::after(catalog.head.last, &mut destination, temporary)?;
        Ok(Self {
            catalog,
            destination,
            stamps: StampTaker::default(),
            indexed_chunks_max: INDEXED_CHUNKS_MAX,
            name,
            temporary,
            capacity,
            open,
            submit,
        })
    }

    /// Returns the end of the content, as an empty extent.
    pub(crate) const fn position(&self) -> ContentExtent {
        let offset = self.open.content.bytes() as u32;
        ContentExtent { increment: self.open.span.last, offset, bytes: 0 }
    }

    /// Takes back the content since a position, as far as it is in the open increment.
    pub(crate) fn rewind(&mut self, to: ContentExtent) -> anyhow::Result<()> {
        let bytes = if to.increment == self.open.span.last { to.offset as usize } else { 0 };
        self.open.content.truncate(bytes).with_context(|| cannot_write(self.temporary))
    }

    /// Adds content, and returns where it is.
    pub(crate) fn append(&mut self, mut bytes: &[u8]) -> anyhow::Result<Vec<ContentExtent>> {
        let mut extents = Vec::new();
        while !bytes.is_empty() {
            if self.room() == 0 {
                self.close(false)?;
            }
            let (part, rest) = bytes.split_at(bytes.len().min(self.room()));
            extents.push(ContentExtent { bytes: part.len() as u32, ..self.position() });
            self.open.content.append(part).with_context(|| cannot_write(self.temporary))?;
            bytes = rest;
        }
        Ok(extents)
    }

    /// Adds an entry, and returns the id of its increment.
    pub(crate) fn list(&mut self, entry: &FolderEntry) -> anyhow::Result<u64> {
        let bytes = encoded(entry);
        if bytes.len() > self.entry_bytes_max() {
            let reason = "it has too many parts; raise `courier.bundle_bytes_max` in config.toml";
            return Err(unsent(anyhow::Error::msg(reason)));
        }
        self.make_room(1, bytes.len(), entry.bytes())?;
        self.open.entries.extend(bytes);
        self.open.count += 1;
        self.open.expanded_bytes += entry.bytes();
        Ok(self.open.span.last)
    }

    /// Lets the next `count` entries be in one increment, if any has room for their `bytes`.
    pub(crate) fn make_room(
        &mut self,
        count: usize,
        bytes: usize,
        expanded_bytes: u64,
    ) -> anyhow::Result<()> {
        let open = &self.open;
        let is_full = bytes > self.room().min(self.entry_bytes_max() - open.entries.len())
            || open.count + count > ENTRIES_MAX
            || (open.count > 0 && open.expanded_bytes + expanded_bytes > open.expanded_bytes_max);
        if is_full && bytes <= self.entry_bytes_max() {
            self.close(false)?;
        }
        if count > 1 {
            self.open.expanded_bytes_max = self.open.expanded_bytes_max.max(expanded_bytes);
        }
        Ok(())
    }

    pub(crate) fn entry_bytes_max(&self) -> usize {
        self.capacity.min(MANIFEST_BYTES_MAX - FRAME_BYTES)
    }

    /// Submits the last increment, even if it is empty.
    pub(crate) fn finish(mut self) -> anyhow::Result<()> {
        self.catalog.remove_released()?;
        if let Some(last) = self.catalog.head.last.filter(|_| self.room() == self.capacity) {
            self.open.span.last = last;
        }
        self.close(true)?;
        self.catalog.collect_garbage()
    }

    const fn room(&self) -> usize {
        self.capacity - self.open.content.bytes() - self.open.entries.len()
    }

    /// The catalog comes first. If the increment is then never submitted, it counts as lost.
    fn close(&mut self, ends_scan: bool) -> anyhow::Result<()> {
        let last = Some(self.open.span.last);
        let next = OpenIncrement::after(last, &mut self.destination, self.temporary)?;
        let OpenIncrement { span, content, entries, .. } = std::mem::replace(&mut self.open, next);
        let (name, sum) = (self.name.to_owned(), self.catalog.head.sum);
        let manifest = [encoded(&ManifestHead { name, span, ends_scan, sum }), entries].concat();
        let file = content.finish(manifest).with_context(|| cannot_write(self.temporary))?;
        self.catalog.head.last = last;
        self.catalog.commit()?;
        (self.submit)(file, span)
    }
}

impl OpenIncrement {
    fn after(last: Option<u64>, to: &mut SentFolder, temporary: &Path) -> anyhow::Result<Self> {
        let random = RandomState::new().hash_one(last);
        let span = IncrementSpan::after(last, to.newest(), system_clock(), random);
        to.expect(span);
        let content = private_file::temporary_in(temporary, "increment-")
            .and_then(|file| BlockWriter::new(file.into_file()))
            .with_context(|| cannot_write(temporary))?;
        Ok(Self {
            span,
            content,
            entries: Vec::new(),
            count: 0,
            expanded_bytes: 0,
            expanded_bytes_max: EXPANDED_BYTES_MAX,
        })
    }
}

fn cannot_write(temporary: &Path) -> String {
    format!("cannot write an increment to `{}`", temporary.display())
}
