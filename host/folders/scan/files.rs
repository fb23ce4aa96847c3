//! The scan of regular files. An SQLite database and its journals count as one: SQLite would apply
//! a journal of another day to the copy, and so undo or corrupt it.

use std::fs::{File, Metadata, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use super::{FolderScan, ScanNote, ScannedPath};
use crate::attributes::FileAttributes;
use crate::base::private_file;
use crate::catalog::{ContentRecord, PathRecord, SentContent};
use crate::databases::{database_of, is_database, journals_of};
use crate::digest::Digest;
use crate::manifest::{FolderItem, bytes_of};
use crate::packer::{UnsentEntry, unsent};
use crate::stamp::{ChangedWhileRead, RETRY_PAUSES, WriteStamp};
use crate::storage::if_exists;
use crate::survey::{FormerFile, PrefixReader};

/// A file whose content is packed, and which is not listed yet.
struct FileReading {
    digest: Digest,
    attributes: FileAttributes,
    stamp: Option<WriteStamp>,
    /// `None` if the destination has this version.
    content: Option<ContentRecord>,
    continues: bool,
    has_grown: bool,
}

impl FolderScan<'_> {
    pub(super) fn is_journal(&self, path: &Path) -> bool {
        let is_sent = |it: &Path| is_database(&self.root.join(it)) && !(self.excludes)(it, false);
        database_of(path).is_some_and(is_sent) && !(self.excludes)(path, false)
    }

    fn open(&self, path: &Path) -> io::Result<File> {
        private_file::open(&self.root.join(path), OpenOptions::new().read(true))
    }

    pub(super) fn file(&mut self, at: ScannedPath<'_>, metadata: &Metadata) -> anyhow::Result<()> {
        let journals = journals_of(at.path);
        let is_known =
            |it: &PathBuf| it.file_name().is_some_and(|it| at.within.journals.contains(it));
        let has_journals = journals.iter().any(is_known);
        if !has_journals && self.unchanged(at, WriteStamp::of(metadata)).is_some() {
            return Ok(());
        }
        let mut group = vec![at];
        if has_journals || is_database(&self.root.join(at.path)) {
            let included = journals.iter().filter(|it| !(self.excludes)(it, false));
            group.extend(included.map(|journal| at.within.at(journal)));
        }
        for (reading, member) in self.read_with_retries(&group)?.into_iter().zip(group) {
            let is_journal = member.path != at.path;
            match (reading, member.record) {
                (Some(it), _) => self
                    .record(member, FileReading { continues: it.continues || is_journal, ..it })?,
                (None, Some(record)) => self.remove(member.path, record, is_journal)?,
                (None, None) => {}
            }
        }
        Ok(())
    }

    /// Returns the digest of a delivered file that need not be read.
    fn unchanged(&self, at: ScannedPath<'_>, stamp: WriteStamp) -> Option<Digest> {
        self.delivered(at).filter(|record| record.stamp == Some(stamp.stored()))?.item.file_digest()
    }

    fn read_with_retries(
        &mut self,
        group: &[ScannedPath<'_>],
    ) -> anyhow::Result<Vec<Option<FileReading>>> {
        let (start, mut pauses) = (self.packer.position(), RETRY_PAUSES.into_iter());
        loop {
            let error = match self.read_group(group) {
                Ok(readings) => return Ok(readings),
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

    /// A database may not even grow until its journals are read.
    fn read_group(
        &mut self,
        group: &[ScannedPath<'_>],
    ) -> anyhow::Result<Vec<Option<FileReading>>> {
        let database = (group.len() > 1).then(|| self.root.join(group[0].path));
        let stamp = || Some(WriteStamp::of(&database.as_ref()?.symlink_metadata().ok()?));
        let before = stamp();
        let readings = group.iter().map(|at| self.read(*at)).collect::<Result<_, _>>()?;
        if stamp() == before { Ok(readings) } else { Err(unsent(ChangedWhileRead)) }
    }

    /// Returns `None` if the file does not exist.
    fn read(&mut self, at: ScannedPath<'_>) -> anyhow::Result<Option<FileReading>> {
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

    fn record(&mut self, at: ScannedPath<'_>, reading: FileReading) -> anyhow::Result<()> {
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
