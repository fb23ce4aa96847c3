//! Temporary copies of slices from pipes. A slice is read more than once, so a pipe must be copied
//! first.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom};
use std::os::fd::AsFd as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use compute_base::node_files::NodeFiles;
use compute_base::private_file::open_regular;
use tempfile::NamedTempFile;

/// The copies, which are deleted on drop.
#[derive(Default)]
pub struct Spool {
    copies: Vec<NamedTempFile>,
    has_stdin: bool,
    /// `None` for the system's temporary directory.
    directory: Option<PathBuf>,
}

impl Spool {
    pub fn in_directory(directory: &Path) -> Self {
        Self { directory: Some(directory.to_owned()), ..Self::default() }
    }

    /// Creates an empty slice, for a guest that does not read it.
    pub fn empty(&mut self) -> anyhow::Result<PathBuf> {
        self.keep(&[])
    }

    /// Keeps bytes in a file.
    pub fn keep(&mut self, bytes: &[u8]) -> anyhow::Result<PathBuf> {
        self.write(bytes).context("cannot write a temporary file")
    }

    /// Does the same for a caller that names the bytes in its error.
    pub fn write(&mut self, mut bytes: &[u8]) -> io::Result<PathBuf> {
        let copy = self.copied(&mut bytes, u64::MAX)?;
        let path = copy.path().to_owned();
        self.copies.push(copy);
        Ok(path)
    }

    /// Returns the paths, with a copy in the place of each pipe.
    pub fn files(&mut self, paths: &[PathBuf]) -> anyhow::Result<Vec<PathBuf>> {
        let file =
            |path: &PathBuf| Ok(self.copy_of(path, u64::MAX)?.unwrap_or_else(|| path.clone()));
        paths.iter().map(file).collect()
    }

    /// Consumes standard input, and returns a file with its bytes. A redirected file needs no copy.
    pub fn standard_input(&mut self, bytes_max: u64) -> anyhow::Result<PathBuf> {
        match whole_file_at_stdin(bytes_max) {
            Some(path) => Ok(path),
            None => self.copy_of(Path::new("-"), bytes_max)?.context("standard input has no copy"),
        }
    }

    /// Copies standard input (`-`) or a shell's pipe, of at most `bytes_max` bytes. Returns `None`
    /// for any other file.
    pub fn copy_of(&mut self, file: &Path, bytes_max: u64) -> anyhow::Result<Option<PathBuf>> {
        let copied = if file == Path::new("-") {
            if std::mem::replace(&mut self.has_stdin, true) {
                bail!("standard input, `-`, is one slice, and is named twice");
            }
            let allowed = NodeFiles::default().check(io::stdin());
            allowed.and_then(|()| self.copied(&mut io::stdin().lock(), bytes_max))
        } else if is_shells_pipe(file) {
            File::open(file).and_then(|mut pipe| self.copied(&mut pipe, bytes_max))
        } else {
            return Ok(None);
        };
        let copy = copied.with_context(|| format!("cannot read slice `{}`", file.display()))?;
        let path = copy.path().to_owned();
        self.copies.push(copy);
        Ok(Some(path))
    }

    fn copied(&self, from: &mut impl Read, bytes_max: u64) -> io::Result<NamedTempFile> {
        let directory = self.directory.clone().unwrap_or_else(temporary_directory);
        // A pack has the name, which must not be a hidden one.
        let mut copy = NamedTempFile::with_prefix_in("piped-", directory)?;
        let bytes = io::copy(&mut from.take(bytes_max.saturating_add(1)), &mut copy)?;
        if bytes > bytes_max {
            return Err(io::Error::other(format!(
                "it has more than the {bytes_max} bytes that `compute.slice_bytes_max` allows"
            )));
        }
        Ok(copy)
    }
}

/// Returns an absolute path, because the running node has another working directory.
pub fn temporary_directory() -> PathBuf {
    Some(std::env::temp_dir()).filter(|it| it.is_absolute()).unwrap_or_else(|| "/tmp".into())
}

/// Returns the path of standard input if that is a whole file with a name, and moves to its end.
fn whole_file_at_stdin(bytes_max: u64) -> Option<PathBuf> {
    let mut file = File::from(io::stdin().as_fd().try_clone_to_owned().ok()?);
    let path = std::fs::read_link("/proc/self/fd/0").ok()?;
    let open = file.metadata().ok()?;
    let named = open_regular(&path).ok()?.metadata().ok()?;
    // A file of `/proc` or `/sys` has no blocks, and another length than it states.
    let is_whole = (open.dev(), open.ino()) == (named.dev(), named.ino())
        && open.blocks() > 0
        && open.len() <= bytes_max
        && file.stream_position().ok()? == 0
        && NodeFiles::default().check_open(&file, &open).is_ok();
    is_whole.then(|| file.seek(SeekFrom::End(0)).ok().map(|_| path))?
}

/// Returns true for a pipe that a shell made, as for `<(command)`. A named pipe in a file system
/// may have no writer, and reading it would block forever. It is refused later, like everything
/// else that is not a regular file.
fn is_shells_pipe(file: &Path) -> bool {
    file.metadata().is_ok_and(|metadata| metadata.file_type().is_fifo())
        && file.canonicalize().is_err()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pipe_is_copied_up_to_the_slice_limit() {
        for (bytes, bytes_max) in [(0, 0), (1, 1), (70_000, 70_000)] {
            let content = vec![7; bytes];
            let copy = Spool::default().copied(&mut content.as_slice(), bytes_max).unwrap();
            assert!(std::fs::read(copy.path()).unwrap() == content);
            let error = Spool::default()
                .copied(&mut [content.as_slice(), &[7]].concat().as_slice(), bytes_max)
                .unwrap_err();
            assert!(error.to_string().contains("`compute.slice_bytes_max`"), "{error}");
        }
    }

    #[test]
    fn copies_are_deleted_with_the_spool() {
        let directory = tempfile::tempdir().unwrap();
        let (file, mut spool) = (directory.path().join("file"), Spool::default());
        std::fs::write(&file, "content").unwrap();
        assert_eq!(spool.copy_of(&file, 1).unwrap(), None, "a file needs no copy");
        assert_eq!(
            spool.copy_of(&directory.path().join("none"), 1).unwrap(),
            None,
            "opening it later gives the error"
        );
        let (reader, writer) = io::pipe().unwrap();
        drop(writer);
        let pipe = format!("/dev/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&reader));
        let copy = spool.copy_of(Path::new(&pipe), 1).unwrap().expect("a pipe is copied");
        assert!(copy.is_file());
        drop(spool);
        assert!(!copy.exists());
    }
}
