//! Files of a job of many parts until it is finished: the slices of the parts that run, and the
//! outputs of those that are done.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, BufWriter, Read, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use anyhow::Context as _;

use super::recipe::Recipe;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::file_lock;
use compute_base::storage::{digest_of, if_exists};
use compute_runner::RunAnswer;

/// Digits of the job's digest in the name of the directory.
const DIGITS: usize = 16;

/// A directory that the same job finds again after an interruption.
#[derive(Clone)]
pub struct PartFiles {
    directory: PathBuf,
    /// Bytes of all files.
    bytes: Arc<AtomicU64>,
}

impl PartFiles {
    /// Opens the directory for a job, and creates it if it is missing. Each output of an
    /// interrupted one has its own file again.
    pub fn open(parent: &Path, job: &Digest) -> anyhow::Result<Self> {
        let directory = Self::directory(parent, job);
        let files = Self { directory, bytes: Arc::default() };
        let open = || {
            create_private(&files.directory)?;
            files.separate()?;
            fs::read_dir(&files.directory)?.map(|file| Ok(file?.metadata()?.len())).sum()
        };
        let bytes: io::Result<u64> = open();
        let bytes = bytes.with_context(|| format!("cannot use `{}`", files.directory.display()))?;
        files.bytes.store(bytes, Ordering::Relaxed);
        Ok(files)
    }

    /// Waits until no other command writes the same result, and locks the directory of its job.
    pub async fn lock(parent: &Path, job: &Digest) -> anyhow::Result<File> {
        let directory = Self::directory(parent, job);
        let context = format!("cannot use `{}`", directory.display());
        let lock = move || loop {
            // The other command removes the directory when it is done.
            if let Some(lock) = if_exists(lock_if_current(&directory))?.flatten() {
                return io::Result::Ok(lock);
            }
            create_private(&directory)?;
        };
        blocking(lock).await?.context(context)
    }

    fn directory(parent: &Path, job: &Digest) -> PathBuf {
        parent.join(format!(".node-parts-{:.DIGITS$}", job.to_string()))
    }

    /// Returns the bytes of all files.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    pub fn slice(&self, index: usize) -> PathBuf {
        self.directory.join(format!("{index}.slice"))
    }

    fn output(&self, index: usize) -> PathBuf {
        self.directory.join(format!("{index}.done"))
    }

    /// Returns the digest of the output that an interrupted job has left for a part.
    pub fn known_output(&self, index: usize) -> Option<Digest> {
        File::open(self.output(index)).and_then(|mut file| digest_of(&mut file)).ok()
    }

    /// The outputs, one after another.
    fn concatenated(&self) -> PathBuf {
        self.directory.join("joined")
    }

    /// The length of each output in `concatenated`.
    fn lengths(&self) -> PathBuf {
        self.directory.join("lengths")
    }

    /// Writes the slice of a part, and returns its digest.
    pub fn write_slice(&self, index: usize, recipe: &Recipe, source: &Path) -> io::Result<Digest> {
        let path = self.slice(index);
        let before = length_of(&path);
        let mut to = BufWriter::new(File::create(&path)?);
        let written = recipe.write(&File::open(source)?, &mut to);
        let digest = written.and_then(|(digest, _)| to.flush().map(|()| digest));
        self.count(before, length_of(&path));
        digest
    }

    /// Deletes a slice. If that fails, it goes with the directory.
    pub fn remove_slice(&self, index: usize) {
        let path = self.slice(index);
        let before = length_of(&path);
        let _ = fs::remove_file(&path);
        self.count(before, length_of(&path));
    }

    /// Writes an output, so that an interruption leaves no half of it.
    pub fn write_output(&self, index: usize, mut output: impl Read) -> io::Result<()> {
        let (unfinished, path) = (self.directory.join(format!("{index}.new")), self.output(index));
        let before = length_of(&path);
        io::copy(&mut output, &mut File::create(&unfinished)?)?;
        fs::rename(unfinished, &path)?;
        self.count(before, length_of(&path));
        Ok(())
    }

    /// Stores the output of a run. A run without one has found it known.
    pub async fn keep(&self, index: usize, answer: &RunAnswer) -> anyhow::Result<()> {
        let (files, result) = (self.clone(), answer.result.clone());
        let write =
            move || result.output.as_deref().map(|output| files.write_output(index, output));
        blocking(write).await?.transpose().map(drop).context("cannot write the output of a part")
    }

    /// Counts a file whose length has changed.
    fn count(&self, before: u64, after: u64) {
        self.bytes.fetch_add(after, Ordering::Relaxed);
        self.bytes.fetch_sub(before, Ordering::Relaxed);
    }

    /// Writes the first `count` outputs into one file, one after another, and returns its path.
    /// Each is deleted when it is copied, so that the disk has them once.
    pub fn concatenate(&self, count: usize) -> anyhow::Result<PathBuf> {
        let length = |index| {
            let output = self.output(index);
            let found = output.metadata().map(|found| found.len());
            found.with_context(|| format!("cannot read `{}`", output.display()))
        };
        let lengths = (0..count).map(length).collect::<anyhow::Result<Vec<u64>>>()?;
        fs::write(self.lengths(), postcard::to_vec(&lengths)?)?;
        let path = self.concatenated();
        let mut concatenated = File::create(&path)?;
        for index in 0..count {
            let output = self.output(index);
            let copied =
                File::open(&output).and_then(|mut part| io::copy(&mut part, &mut concatenated));
            copied.with_context(|| format!("cannot copy `{}`", output.display()))?;
            fs::remove_file(output)?;
        }
        concatenated.flush()?;
        Ok(path)
    }

    /// Undoes [`PartFiles::concatenate`], however far that came. It begins at the end, so that
    /// the disk has each output once. What is damaged has another digest, and is computed again.
    fn separate(&self) -> io::Result<()> {
        let options = &mut OpenOptions::new();
        let Some(mut concatenated) =
            if_exists(options.read(true).write(true).open(self.concatenated()))?
        else {
            return Ok(());
        };
        let lengths = if_exists(fs::read(self.lengths()))?.unwrap_or_default();
        let lengths: Vec<u64> = postcard::from_bytes(&lengths).unwrap_or_default();
        let sum = |sum: u64, length: &u64| sum.checked_add(*length);
        let Some(mut end) = lengths.iter().try_fold(0, sum) else {
            return fs::remove_file(self.concatenated());
        };
        for (index, length) in lengths.into_iter().enumerate().rev() {
            let start = end - length;
            if end <= concatenated.metadata()?.len() && !self.output(index).exists() {
                concatenated.seek(SeekFrom::Start(start))?;
                self.write_output(index, (&concatenated).take(length))?;
                concatenated.set_len(start)?;
            }
            end = start;
        }
        fs::remove_file(self.concatenated())
    }

    /// Deletes all files. Whatever cannot be deleted stays for the user.
    pub fn remove(&self) {
        let _ = fs::remove_dir_all(&self.directory);
    }
}

/// Returns `None` if another directory has taken the path during the wait.
fn lock_if_current(directory: &Path) -> io::Result<Option<File>> {
    let lock = File::open(directory)?;
    // A file system without locks still takes results.
    let _ = file_lock::wait_for(&lock, directory);
    Ok((lock.metadata()?.ino() == directory.metadata()?.ino()).then_some(lock))
}

/// The parts of a private input are private too.
fn create_private(directory: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(directory)
}

/// Returns the length of a file; 0 if there is none.
fn length_of(path: &Path) -> u64 {
    path.metadata().map_or(0, |found| found.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn open(top: &Path) -> PartFiles {
        PartFiles::open(top, &Digest::of(b"plan")).unwrap()
    }

    #[test]
    fn outputs_are_concatenated_in_their_order_and_deleted() {
        let top = tempfile::tempdir().unwrap();
        let files = open(top.path());
        for index in [2, 0, 1] {
            files.write_output(index, format!("segment {index}.").as_bytes()).unwrap();
        }
        files.write_output(1, &b"segment 1."[..]).unwrap();
        assert_eq!(files.bytes(), 30);
        let concatenated = files.concatenate(3).unwrap();
        assert_eq!(fs::read(concatenated).unwrap(), b"segment 0.segment 1.segment 2.");
        assert!(!files.output(0).exists() && files.concatenate(1).is_err());
        files.remove();
        assert_eq!(fs::read_dir(top.path()).unwrap().count(), 0);
    }

    #[test]
    fn only_the_owner_reaches_the_parts() {
        let top = tempfile::tempdir().unwrap();
        assert_eq!(open(top.path()).directory.metadata().unwrap().mode() & 0o077, 0);
    }

    /// A kill leaves some outputs concatenated, half of one more, and the others.
    #[test]
    fn outputs_survive_a_kill_during_concatenation() {
        let top = tempfile::tempdir().unwrap();
        let outputs = ["first", "", "the third", "4"];
        for concatenated in 0..=outputs.len() {
            let files = open(top.path());
            for (index, output) in outputs.iter().enumerate() {
                files.write_output(index, output.as_bytes()).unwrap();
            }
            let path = files.concatenate(outputs.len()).unwrap();
            for (index, output) in outputs.iter().enumerate().skip(concatenated) {
                files.write_output(index, output.as_bytes()).unwrap();
            }
            let half = outputs.get(concatenated).map_or(0, |output| output.len() / 2);
            let length = outputs[..concatenated].concat().len() + half;
            File::options().write(true).open(&path).unwrap().set_len(length as u64).unwrap();

            let files = open(top.path());
            assert!(!path.exists());
            let found = [0, 1, 2, 3].map(|index| fs::read_to_string(files.output(index)).unwrap());
            assert_eq!(found, outputs, "{concatenated} were concatenated");
        }
    }
}
