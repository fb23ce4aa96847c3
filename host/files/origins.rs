//! `ResultOrigin`: the input that a result belongs to. Inputs of one name have results of one name,
//! and a command may replace only the result of its own input.
//!
//! An input is the same if its absolute path is, or its path from the result, as after a move of
//! the whole project, or its content. A result of unknown origin belongs to any input.

use std::cell::Cell;
use std::collections::HashSet;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::bail;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::digest_of;
use compute_proof::{JSON_BYTES_MAX, SliceProof};
use rustix::fs::FsWord;

use crate::made_files::{LockedFile, MadeFiles};
use crate::privacy::{NarrowedMode, group_at};
use crate::real_paths::{RealFile, RealPaths};

/// The file systems of cards, sticks and discs: FAT, exFAT, ISO 9660 and UDF.
const OF_MEDIA: [FsWord; 4] = [0x4d44, 0x2011_bab0, 0x9660, 0x1501_3346];
const FUSE: FsWord = 0x6573_5546;

pub struct ResultOrigin<'a> {
    made: &'a MadeFiles,
    real: &'a RealPaths,
    mode_max: &'a Cell<u32>,
    named_directories: &'a HashSet<PathBuf>,
    /// One path, or all those of a result that joins several.
    sources: Vec<&'a Path>,
    /// Distinguishes the results of one path.
    args: &'a [u8],
    /// The digests of the files that follow a claim.
    files: &'a [Digest],
}

/// While this exists, another command waits to claim a result in the same directory, and new files
/// are [narrowed](ResultOrigin::narrow).
#[must_use]
pub struct ResultClaim<'a> {
    _lock: Option<LockedFile>,
    _mode: NarrowedMode<'a>,
}

/// A fact about a result. Its [mark](Self::mark) is in the lists of [`MadeFiles`].
enum OriginFact {
    /// The origin is recorded.
    Known,
    /// An input's absolute path, or its name if it is no file, and then the arguments.
    Path(Vec<u8>),
    /// The same with the path from the result's directory.
    RelativePath(Vec<u8>),
    Content(Digest),
    /// The number of inputs, if there are several.
    Count(usize),
}

impl<'a> ResultOrigin<'a> {
    pub(crate) const fn new(
        made: &'a MadeFiles,
        real: &'a RealPaths,
        mode_max: &'a Cell<u32>,
        named_directories: &'a HashSet<PathBuf>,
        sources: Vec<&'a Path>,
    ) -> Self {
        Self { made, real, mode_max, named_directories, sources, args: &[], files: &[] }
    }

    #[must_use]
    pub fn with_args(self, args: &'a [u8]) -> Self {
        Self { args, ..self }
    }

    /// Names the files of the result, so that a claim records them in the same write.
    #[must_use]
    pub fn with_files(self, files: &'a [Digest]) -> Self {
        Self { files, ..self }
    }

    /// Closes new files beside `result` to the group, or to others, if they cannot read an input.
    pub fn narrow(&self, result: &Path) -> NarrowedMode<'a> {
        self.narrow_to(self.sources.iter().filter_map(|it| self.real.file(it)), result)
    }

    /// `files` are the resolved sources.
    fn narrow_to(
        &self,
        files: impl IntoIterator<Item = RealFile>,
        result: &Path,
    ) -> NarrowedMode<'a> {
        let directories = self.sources.iter().flat_map(|it| self.directories_to(it));
        let sources = files.into_iter().map(Arc::new).chain(directories);
        NarrowedMode::to_readers_of(sources, || group_at(result), self.mode_max)
    }

    /// Returns the directories between `source` and the named one that has it, and that one too.
    fn directories_to(&self, source: &Path) -> impl Iterator<Item = Arc<RealFile>> {
        let above = source.ancestors().enumerate();
        let named = above.filter(|(_, directory)| self.named_directories.contains(*directory));
        let count = named.last().map_or(0, |(levels, _)| levels);
        source.ancestors().take(count).filter_map(|entry| self.real.directory_of(entry).ok())
    }

    /// Fails if the file at `result` belongs to another input.
    pub fn check(&self, result: &Path) -> anyhow::Result<()> {
        self.check_by(result, || digest_of_file(self.sources.first()?))
    }

    /// Does the same for an input whose content has the digest that `content` returns.
    pub fn check_by(
        &self,
        result: &Path,
        content: impl FnOnce() -> Option<Digest>,
    ) -> anyhow::Result<()> {
        digest_of_file(result).map_or(Ok(()), |there| self.check_file(result, &there, content))
    }

    /// Records that the file with the digest `new`, which is about to be written to `result`, is of
    /// this input. Fails if another command has meanwhile written the result of another input.
    pub fn claim(
        &self,
        result: &Path,
        new: &Digest,
        content: Digest,
    ) -> anyhow::Result<ResultClaim<'a>> {
        let directory = self.real.directory_of(result).map(|it| it.id().map(u64::to_le_bytes));
        // Without the lists, no origin is known anyway.
        let _lock = self.made.lock(&Digest::of(directory.unwrap_or_default().as_flattened())).ok();
        let there = digest_of_file(result);
        if let Some(there) = there.filter(|there| there != new) {
            self.check_file(result, &there, || Some(content))?;
        }
        let mut facts = vec![OriginFact::Content(content)];
        let mut read = Vec::new();
        for source in &self.sources {
            let file = self.real.file(source);
            facts.extend(self.paths(source, file.as_ref(), result));
            read.extend(file);
        }
        if self.sources.len() > 1 {
            facts.push(OriginFact::Count(self.sources.len()));
        }
        facts.push(OriginFact::Known);
        // A repeated command must not fill the lists. To look for a new mark would read one.
        let is_recorded = |mark: &Digest| there == Some(*new) && self.made.contains(mark);
        let marks = facts.iter().map(|fact| fact.mark(new)).filter(|mark| !is_recorded(mark));
        // If this fails, the origin stays unknown.
        let _ = self.made.add_all(marks.chain(self.files.iter().copied()).collect());
        Ok(ResultClaim { _lock, _mode: self.narrow_to(read, result) })
    }

    fn check_file(
        &self,
        result: &Path,
        there: &Digest,
        content: impl FnOnce() -> Option<Digest>,
    ) -> anyhow::Result<()> {
        let holds = |fact: OriginFact| self.made.contains(&fact.mark(there));
        if !holds(OriginFact::Known) {
            return Ok(());
        }
        let is_shared = |source: &&&Path| {
            self.paths(source, self.real.file(source).as_ref(), result).into_iter().any(holds)
        };
        let shared = self.sources.iter().filter(is_shared).count();
        // A pattern of the shell may match fewer files than before, or more.
        if shared == self.sources.len() || holds(OriginFact::Count(shared)) {
            return Ok(());
        }
        // Up to 0.7.0, only a proof recorded the content.
        let proved = || proof_at(result).map(|proof| proof.job().input.blake3);
        if content().is_some_and(|it| holds(OriginFact::Content(it)) || proved() == Some(it)) {
            return Ok(());
        }
        let other = match self.sources[..] {
            _ if !self.args.is_empty() => "another program, or of other arguments".to_owned(),
            [only] => format!("another file than `{}`", only.display()),
            _ => "other files".to_owned(),
        };
        bail!(
            "`{}` is the result of {other}; choose another directory with --out, or remove that \
            result",
            result.display()
        )
    }

    fn paths(&self, source: &Path, file: Option<&RealFile>, result: &Path) -> Vec<OriginFact> {
        let with_args = |path: &Path| [path.as_os_str().as_encoded_bytes(), self.args].join(&0);
        let Some(file) = file else { return vec![OriginFact::Path(with_args(source))] };
        let directory = self.real.directory_of(result).ok();
        let is_beside =
            directory.as_ref().is_some_and(|it| it.metadata.dev() == file.metadata.dev());
        if !is_beside && is_on_other_medium(file, result) {
            return Vec::new();
        }
        let mut facts = vec![OriginFact::Path(with_args(&file.path))];
        // A link stands for itself, because tools such as git-annex point it to each new version.
        if let Some((from, to)) = directory.zip(self.real.entry(source).ok()) {
            facts.push(OriginFact::RelativePath(with_args(&path_from(&from.path, &to))));
        }
        facts
    }
}

impl OriginFact {
    /// Returns the digest that states this fact about the file with the digest `result`.
    fn mark(&self, result: &Digest) -> Digest {
        let (kind, value): (&[u8], &[u8]) = match self {
            Self::Known => (b"origin", &[]),
            Self::Path(path) => (b"origin", path),
            Self::RelativePath(path) => (b"relative origin", path),
            Self::Content(digest) => (b"content of origin", digest.as_bytes()),
            Self::Count(count) => (b"count of origins", &(*count as u64).to_le_bytes()),
        };
        Digest::of(&[kind, result.as_bytes(), value].concat())
    }
}

/// Returns whether `source` is on a removable medium that the result is not on. Its path then says
/// nothing, because the next card is mounted at the same place, and has the same names.
fn is_on_other_medium(source: &RealFile, result: &Path) -> bool {
    let device = |path: &Path| path.metadata().map(|metadata| metadata.dev()).ok();
    let (of_source, Ok(result)) = (source.metadata.dev(), std::path::absolute(result)) else {
        return false;
    };
    if result.ancestors().find_map(device) == Some(of_source) {
        return false;
    }
    // A driver in user space may stand in for any of those, and then has a block device.
    let has_block_device = rustix::fs::major(of_source) != 0;
    rustix::fs::statfs(&source.path)
        .is_ok_and(|it| OF_MEDIA.contains(&it.f_type) || it.f_type == FUSE && has_block_device)
}

/// Returns the relative path between two absolute ones.
fn path_from(from: &Path, to: &Path) -> PathBuf {
    let common = from.iter().zip(to).take_while(|(one, other)| one == other).count();
    let up = from.iter().skip(common).map(|_| "..".as_ref());
    up.chain(to.iter().skip(common)).collect()
}

fn digest_of_file(path: &Path) -> Option<Digest> {
    digest_of(&mut path.is_file().then(|| private_file::open_regular(path))?.ok()?).ok()
}

pub fn proof_at(path: &Path) -> Option<SliceProof> {
    SliceProof::read(&private_file::read_shared(path, JSON_BYTES_MAX as u64).ok()?).ok()
}
