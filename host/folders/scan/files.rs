//! The scan of regular files.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::path::Path;

use super::{FolderScan, ScanNote, ScannedPath};
use crate::attributes::FileAttributes;
use crate::base::private_file;
use crate::catalog::{ContentRecord, PathRecord, SentContent};
use crate::databases::is_database;
use crate::digest::Digest;
use crate::manifest::{FolderItem, bytes_of};
use crate::packer::{UnsentEntry, unsent};
use crate::stamp::{ChangedWhileRead, RETRY_PAUSES, WriteStamp};
use crate::storage::if_exists;
use crate::survey::{FormerFile, PrefixReader};

/// A file whose content is packed, and which is not listed yet.
pub(super) struct FileReading {
    pub digest: Digest,
    attributes: FileAttributes,
    stamp: Option<WriteStamp>,
    /// `None` if the destination has this version.
    pub content: Option<ContentRecord>,
    pub continues: bool,
    has_grown: bool,
}

impl FolderScan<'_> {
    fn open(&self, path: &Path) -> io::Result<File> {
        private_file::open(&self.root.join(path), OpenOptions::new().read(true))
    }

    pub(super) fn file(&mut self, at: ScannedPath<'_>, metadata: &Metadata) -> anyhow::Result<()> {
        let has_journals = at.has_journals();
        if !has_journals && self.unchanged(at, WriteStamp::of(metadata)).is_some() {
            return Ok(());
        }
        if has_journals || is_database(&self.root.join(at.path)) {
            return self.database(at);
        }
        match (self.read_with_retries(|scan| scan.read(at))?, at.record) {
            (Some(reading), _) => self.record(at, reading),
            (None, Some(record)) => self.remove(at.path, record, false),
            (None, None) => Ok(()),
        }
    }

    /// Returns the digest of a delivered file that need not be read.
    fn unchanged(&self, at: ScannedPath<'_>, stamp: WriteStamp) -> Option<Digest> {
        self.delivered(at).filter(|record| record.stamp == Some(stamp.stored()))?.item.file_digest()
    }

    pub(super) fn read_with_retries<T>(
        &mut self,
        read: impl Fn(&mut Self) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let (start, mut pauses) = (self.packer.position(), RETRY_PAUSES.into_iter());
        loop {
            let error = match read(self) {
                Ok(reading) => return Ok(reading),
                Err(error) => error,
            };
            self.packer.rewind(start)?;
            let is_torn =
                error.downcast_ref::<UnsentEntry>().is_some_and(|it| it.0.is::<ChangedWhileRead>());
            // A retry must not fill further increments in vain.
            let pause = pauses.next().filter(|_| is_torn && self.packer.position() == start);
            std::thread::sleep(pause.ok_or(error)?);
        }
    }

    /// Returns `None` if the file does not exist.
    pub(super) fn read(&mut self, at: ScannedPath<'_>) -> anyhow::Result<Option<FileReading>> {
        let Some(file) = if_exists(self.open(at.path)).map_err(unsent)? else { return Ok(None) };
        let metadata = self.nodes.check(&file).and_then(|()| file.metadata()).map_err(unsent)?;
        let (opened, attributes) = (WriteStamp::of(&metadata), FileAttributes::of(&metadata));
        let unchanged = self.unchanged(at, opened);
        let stamp = match unchanged {
            Some(_) => Some(opened.stored()),
            None if at.within.keeps_stamps => self.packer.stamps.take(&file, &metadata),
            None => None,
        };
        let delivered = |digest| FileReading {
            digest,
            attributes,
            stamp,
            content: None,
            continues: true,
            has_grown: false,
        };
        if let Some(digest) = unchanged {
            return Ok(Some(delivered(digest)));
        }
        let former = self.packer.catalog.sent(at.record.and_then(|it| it.item.file_digest()))?;
        // A name that returns is another file, however similar.
        let has_returned = at.record.is_some_and(|record| record.removal.is_some());
        let known = former.as_ref().map(|SentContent { digest, record }| FormerFile {
            digest: *digest,
            bytes: bytes_of(&record.extents),
            samples: if has_returned { &[] } else { &record.samples },
        });
        let is_interrupted = self.is_interrupted;
        let reader = PrefixReader { file: &file, stamp: opened, offset: 0, is_interrupted };
        let (survey, has_grown) = reader.survey(known).map_err(unsent)?;
        let (digest, continues) = (survey.digest, survey.continues);
        if self.delivered(at).is_some_and(|it| it.item == FolderItem::File { digest, attributes }) {
            return Ok(Some(delivered(digest)));
        }
        let content = Some(self.packer.pack_file(reader, survey, former)?);
        Ok(Some(FileReading { content, continues, has_grown, ..delivered(digest) }))
    }

    pub(super) fn record(
        &mut self,
        at: ScannedPath<'_>,
        reading: FileReading,
    ) -> anyhow::Result<()> {
        let FileReading { digest, attributes, stamp, content, continues, has_grown } = reading;
        if has_grown {
            (self.on_note)(at.path, ScanNote::Grown);
        }
        match (content, at.record) {
            (Some(content), _) => {
                self.packer.catalog.put_content(digest, &content);
                self.put(
                    at,
                    FolderItem::File { digest, attributes },
                    content.extents,
                    continues,
                    stamp,
                )
            }
            (None, Some(record)) if record.stamp != stamp => self.packer.catalog.replace(
                at.path,
                at.record,
                &PathRecord { stamp, ..record.clone() },
            ),
            (None, _) => Ok(()),
        }
    }
}
