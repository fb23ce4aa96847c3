//! `ProjectReader`: answers the questions of a guest from the user's directories, and records them.

use std::collections::BTreeMap;
use std::io::{self, Seek as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use compute_base::digest::Digest;
use compute_base::node_files;
use compute_base::private_file::read_up_to;
use compute_base::random::random_bytes;
use compute_base::storage::{digest_of, if_exists};
use compute_interface::exclude::UNREADABLE_REMEDY;
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_sandbox::process::{
    DirectoryAccess, OBSERVED_MAX, Observations, ObservedAttributes, ObservedEntry, Question,
    json_answer,
};
use compute_sandbox::{SharedBytes, is_file_name};
use indicatif::HumanBytes;

use super::disk::ProjectDisk;
use super::places::Project;
use super::secrets::{SECRET_ATTRIBUTES, SecretGrants, is_of_secret, is_secret};
use crate::left_out::LeftOut;
use crate::listing::{TreeOrigin, WalkedEntry, WalkedKind, time_of};

/// Most bytes that a question adds to the archive, apart from its path and its answer.
const RECORD_BYTES: u64 = 64;
const FILE_RECORD_BYTES: u64 = 2_048;

/// Stands for the former content of a file that somebody has changed before it was read.
const CHANGED_MEANWHILE: &[u8] = b"(this file has changed while the guest ran)\n";

pub struct ProjectReader {
    disk: ProjectDisk,
    grants: SecretGrants,
    /// The key of the guest's random bytes. Without one, it gets a fresh one.
    pub seed: Option<Digest>,
    observations: Observations,
    /// The observed entries and missing names, and the length of the archive.
    entries: usize,
    bytes: u64,
    started: SystemTime,
}

/// An entry as it was before the guest has changed it.
pub enum FormerEntry {
    File(SharedBytes),
    Directory,
    Link(String),
}

impl ProjectReader {
    pub fn new(project: Project, grants: SecretGrants) -> Self {
        Self {
            disk: ProjectDisk::new(project),
            grants,
            seed: None,
            observations: Observations::default(),
            entries: 0,
            bytes: 0,
            started: SystemTime::now(),
        }
    }

    pub const fn project(&self) -> &Project {
        &self.disk.project
    }

    pub const fn observations(&self) -> &Observations {
        &self.observations
    }

    /// Returns the seed if the guest has read it.
    pub fn read_seed(&self) -> Option<Digest> {
        self.seed.filter(|_| self.observations.0.contains_key(&Question::Seed))
    }

    /// Returns whether the guest has got the content of a secret, or a time that derives from it.
    pub fn has_read_secret(&self) -> bool {
        self.observations.0.iter().any(|(question, answer)| match question {
            Question::Attributes(_) if is_of_secret(answer) => false,
            Question::Attributes(path) | Question::Content(path) => is_secret(self.project(), path),
            _ => false,
        })
    }

    /// Forgets all answers, for another run.
    pub fn reset(&mut self) {
        self.observations = Observations::default();
        self.entries = 0;
        self.bytes = 0;
        self.disk.left_out = LeftOut::default();
    }

    /// Tells of the entries that the guest has met, and lacks.
    pub fn print_notes(&self) {
        self.disk.left_out.print("the guest's directory");
    }

    /// Returns the guest's path of one of the user's files, if the guest has that.
    pub fn guest_path_of(&mut self, file: &Path) -> Option<PathBuf> {
        let real = file.canonicalize().ok()?;
        let around = self.project().mounts.iter().filter(|mount| real.starts_with(&mount.real));
        let mount = around.max_by_key(|mount| mount.real.iter().count())?;
        let path = mount.directory.guest.join(real.strip_prefix(&mount.real).ok()?);
        let is_own = self.project().mount_of(&path)?.0.real == mount.real;
        (is_own && self.disk.entry(&path).ok()? == Some(ObservedEntry::File)).then_some(path)
    }

    /// Answers a question, which comes from a stranger. The first answer stays.
    pub fn answer(&mut self, question: &Question) -> anyhow::Result<SharedBytes> {
        if let Some(answer) = self.observations.0.get(question) {
            return Ok(answer.clone());
        }
        let text = question.path().unwrap_or_default();
        ensure!(text.is_empty() || text.split('/').all(is_file_name), "a worker has named no path");
        let answer = self.new_answer(question).map_err(|error| self.failure(text, error))?;
        let is_file = matches!(question, Question::Content(_));
        self.bytes += if is_file { FILE_RECORD_BYTES } else { RECORD_BYTES };
        self.bytes += (2 * text.len() + answer.len()) as u64;
        if self.entries >= OBSERVED_MAX || self.bytes > COPIED_BYTES_MAX {
            return Err(self.failure(text, io::Error::from(io::ErrorKind::FileTooLarge).into()));
        }
        self.observations.0.insert(question.clone(), answer.clone());
        Ok(answer)
    }

    fn new_answer(&mut self, question: &Question) -> anyhow::Result<SharedBytes> {
        Ok(match question {
            Question::Entry(path) => {
                self.entries += 1;
                json_answer(&self.disk.entry(path.as_ref())?)
            }
            Question::Listing(path) => {
                let listing = self.disk.listing(path.as_ref())?;
                self.entries += listing.len();
                json_answer(&listing)
            }
            Question::Attributes(path) => json_answer(&self.attributes(path)?),
            Question::Content(path) => {
                let content = self.content(path)?;
                let stated = self.observations.0.get(&Question::Attributes(path.clone()));
                let is_same =
                    stated.is_none_or(|it| **it == *json_answer(&attributes_of(&content)));
                ensure!(is_same, "it has changed while the guest ran; repeat the command");
                content
            }
            Question::Seed => {
                let fresh = || random_bytes().map(Digest::from);
                let seed = self.seed.map_or_else(fresh, Ok);
                let seed = seed.context("the system gives no random bytes; name a --seed")?;
                json_answer(self.seed.insert(seed))
            }
        })
    }

    fn attributes(&mut self, path: &str) -> anyhow::Result<ObservedAttributes> {
        if let Some(content) = self.observations.0.get(&Question::Content(path.to_owned())) {
            return Ok(attributes_of(content));
        }
        if self.grants.withheld_pattern(self.project(), path).is_some() {
            return Ok(SECRET_ATTRIBUTES);
        }
        let mut file = self.disk.file(path.as_ref())?;
        let modified_s = time_of(&digest_of(&mut file)?);
        Ok(ObservedAttributes { bytes: file.stream_position()?, modified_s })
    }

    fn content(&mut self, path: &str) -> anyhow::Result<SharedBytes> {
        let file = self.open(path)?;
        self.read(file)
    }

    fn open(&mut self, path: &str) -> anyhow::Result<std::fs::File> {
        if let Some(pattern) = self.grants.withheld_pattern(self.project(), path) {
            bail!(
                "it is a secret, because it is hidden and git ignores it; add `--allow-secret \
                {pattern}` to give it to the guest, or `--exclude {pattern}` to hide it"
            );
        }
        Ok(self.disk.file(path.as_ref())?)
    }

    fn read(&self, file: std::fs::File) -> anyhow::Result<SharedBytes> {
        let left = COPIED_BYTES_MAX.saturating_sub(self.bytes);
        ensure!(file.metadata()?.len() <= left, io::Error::from(io::ErrorKind::FileTooLarge));
        Ok(SharedBytes::of(read_up_to(file, left)?))
    }

    /// Names the path of a question in its error, with the remedy.
    fn failure(&self, path: &str, error: anyhow::Error) -> anyhow::Error {
        let why = match error.downcast_ref::<io::Error>() {
            Some(cause) if node_files::is_refused(cause) => format!("{cause}; use --exclude"),
            Some(cause) => match cause.kind() {
                io::ErrorKind::PermissionDenied => format!("{cause}; {UNREADABLE_REMEDY}"),
                io::ErrorKind::NotFound => "it has gone meanwhile; repeat the command".to_owned(),
                io::ErrorKind::FileTooLarge => format!(
                    "a guest reads at most {}, and looks at {OBSERVED_MAX} names; leave some out \
                    with --exclude",
                    HumanBytes(COPIED_BYTES_MAX)
                ),
                _ => format!("{error:#}"),
            },
            None => format!("{error:#}"),
        };
        anyhow::anyhow!("the guest cannot use `{}`: {why}", self.disk.shown(path.as_ref()))
    }

    /// Returns the entries that the guest has observed, without the files that it has neither read
    /// nor changed. `is_changed` gets a path in the guest, and that below its mount. A file that
    /// was changed unread is read now, which is no part of the job.
    pub fn former_entries(
        &mut self,
        is_changed: impl Fn(&Path, &Path) -> bool,
    ) -> anyhow::Result<BTreeMap<PathBuf, FormerEntry>> {
        let mut former = BTreeMap::new();
        for (path, entry) in self.observations.entries() {
            let read = self.observations.0.get(&Question::Content(path.clone())).cloned();
            let below = self.project().mount_of(path.as_ref()).map(|(_, below)| below);
            let entry = match (entry, read) {
                (ObservedEntry::Directory(DirectoryAccess::Implied), _) => continue,
                (ObservedEntry::Directory(_), _) => FormerEntry::Directory,
                (ObservedEntry::Link(target), _) => FormerEntry::Link(target),
                (ObservedEntry::File, Some(content)) => FormerEntry::File(content),
                (ObservedEntry::File, None)
                    if below.is_some_and(|it| is_changed(path.as_ref(), it)) =>
                {
                    let content = self.displaced_content(&path);
                    FormerEntry::File(content.map_err(|error| self.failure(&path, error))?)
                }
                (ObservedEntry::File, None) => continue,
            };
            former.insert(path.into(), entry);
        }
        Ok(former)
    }

    fn displaced_content(&mut self, path: &str) -> anyhow::Result<SharedBytes> {
        let changed = SharedBytes::of(CHANGED_MEANWHILE);
        let file = match self.open(path).map_err(anyhow::Error::downcast::<io::Error>) {
            Ok(file) => file,
            Err(Ok(error)) => return Ok(if_exists(Err(error))?.unwrap_or(changed)),
            Err(Err(error)) => return Err(error),
        };
        let content = self.read(file.try_clone()?)?;
        self.bytes += content.len() as u64;
        Ok(if self.has_changed_since_start(&file.metadata()?) { changed } else { content })
    }

    /// Returns whether somebody has changed a file after the start of the command. A time in the
    /// future comes from another clock.
    fn has_changed_since_start(&self, file: &std::fs::Metadata) -> bool {
        let since_1970 = Duration::new(file.ctime().max(0) as u64, file.ctime_nsec() as u32);
        (self.started..=SystemTime::now()).contains(&(SystemTime::UNIX_EPOCH + since_1970))
    }

    /// Returns whether the job has a root tree. Without directories, only a seed needs one.
    pub fn needs_tree(&self) -> bool {
        !self.project().mounts.is_empty() || self.read_seed().is_some()
    }

    pub fn root_tree(&self) -> io::Result<Option<Vec<u8>>> {
        self.needs_tree().then(|| self.observations.to_archive()).transpose()
    }

    /// Returns the user's files and directories of whose content the guest has learned something.
    pub fn origins(&self) -> Vec<TreeOrigin> {
        let mut by_top = BTreeMap::<_, Vec<_>>::new();
        for (question, answer) in &self.observations.0 {
            let (path, kind) = match question {
                // The time of a file is a short hash of its content.
                Question::Attributes(_) if is_of_secret(answer) => continue,
                Question::Attributes(path) | Question::Content(path) => {
                    (path, WalkedKind::File { bytes: answer.len() as u64 })
                }
                Question::Listing(path) => (path, WalkedKind::Directory),
                _ => continue,
            };
            if let Some((mount, below)) = self.project().mount_of(path.as_ref()) {
                let entry = WalkedEntry { path: below.to_owned(), kind };
                by_top.entry(mount.directory.host.clone()).or_default().push(entry);
            }
        }
        by_top.into_iter().map(|(top, entries)| TreeOrigin::Directory { top, entries }).collect()
    }
}

fn attributes_of(content: &[u8]) -> ObservedAttributes {
    ObservedAttributes { bytes: content.len() as u64, modified_s: time_of(&Digest::of(content)) }
}
