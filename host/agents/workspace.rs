//! `Workspace`: the user's directory of a session. A guest gets a copy of its visible files.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};

use crate::journal::{Journal, write_file};
use crate::step::{FILES_BYTES_MAX, FILES_MAX, FileDigests, StepFile, StepOutput, is_visible_path};
use compute_base::digest::Digest;
use compute_base::node_files::NodeFiles;
use compute_base::private_file::open_regular;
use compute_base::storage::digest_of;

pub struct Workspace {
    directory: PathBuf,
    pub journal: Journal,
    /// Whether files of a node may be below it. A hosted session is itself in a data directory.
    is_users: bool,
}

/// The files that a step gets, and a note on each that it does not.
#[derive(Default)]
pub struct FileListing {
    paths: Vec<(String, u64)>,
    pub left_out: Vec<String>,
}

impl FileListing {
    fn bytes(&self) -> u64 {
        self.paths.iter().fold(0, |sum, (_, bytes)| sum.saturating_add(*bytes))
    }
}

impl Workspace {
    pub fn open(directory: &Path) -> anyhow::Result<Self> {
        let opened = || {
            NodeFiles::default().check_path(directory)?;
            anyhow::Ok(Self { is_users: true, ..Self::hosted(directory)? })
        };
        opened().with_context(|| format!("cannot use `{}` for a session", directory.display()))
    }

    /// Opens a directory that only this session writes to.
    pub fn hosted(directory: &Path) -> anyhow::Result<Self> {
        let journal = Journal::create(directory)?;
        Ok(Self { directory: directory.to_owned(), journal, is_users: false })
    }

    fn is_of_node(&self, nodes: &NodeFiles, path: &Path) -> bool {
        self.is_users && (nodes.is_data(path) || nodes.check_path(path).is_err())
    }

    /// Lists the visible files and directories, without following a link.
    pub fn list(&self) -> anyhow::Result<FileListing> {
        let nodes = NodeFiles::default();
        let mut listing = FileListing::default();
        let mut waiting = vec![String::new()];
        while let Some(directory) = waiting.pop() {
            let entries = fs::read_dir(self.directory.join(&directory));
            for entry in entries.with_context(|| format!("cannot read `./{directory}`"))? {
                let entry = entry?;
                let name = entry.file_name();
                let path = format!("{directory}{}", name.to_string_lossy());
                let metadata = entry.metadata()?;
                let mut leave_out =
                    |why| listing.left_out.push(format!("`{path}` is not in the sandbox: {why}"));
                match () {
                    () if name.as_encoded_bytes().starts_with(b".") => {}
                    () if name.to_str().is_none() => leave_out("its name is not UTF-8"),
                    () if !metadata.is_dir() && !metadata.is_file() => {
                        leave_out("it is a link or a special file");
                    }
                    () if self.is_of_node(&nodes, &entry.path()) => {
                        leave_out("it belongs to a node");
                    }
                    () if metadata.is_file() => listing.paths.push((path, metadata.len())),
                    () => {
                        listing.paths.push((format!("{path}/"), 0));
                        waiting.push(format!("{path}/"));
                    }
                }
                ensure!(
                    listing.paths.len() <= FILES_MAX,
                    "the session has more than {FILES_MAX} files; its user must move some away"
                );
            }
        }
        listing.paths.sort();
        if listing.bytes() > FILES_BYTES_MAX
            && let Some((path, _)) = listing.paths.iter().max_by_key(|(_, bytes)| bytes)
        {
            bail!(
                "the files of the session have more than {} MiB, and the largest is `{path}`; its \
                user must move some away, or process them with `node run --split`",
                FILES_BYTES_MAX >> 20
            );
        }
        Ok(listing)
    }

    /// Keeps each listed file in the journal, and returns it as it was kept.
    pub fn keep(&self, listing: &FileListing) -> anyhow::Result<Vec<StepFile>> {
        let mut total = 0;
        let mut keep = |path: &str| {
            let (bytes, blake3) = match path.ends_with('/') {
                true => (0, Digest::of(b"")),
                false => self.journal.keep(&self.directory.join(path))?,
            };
            total += bytes;
            ensure!(total <= FILES_BYTES_MAX, "it has grown too large");
            Ok(StepFile { path: path.to_owned(), bytes, blake3 })
        };
        let paths = listing.paths.iter().map(|(path, _)| path);
        paths.map(|path| keep(path).with_context(|| format!("cannot copy `{path}`"))).collect()
    }

    /// Returns a note on each file that a step has changed, and somebody else since it began.
    pub fn conflicts(&self, before: &FileDigests, output: &StepOutput<'_>) -> Vec<String> {
        let is_changed = |path: &&String| {
            let digest = self.resolve(path).and_then(|it| Ok(digest_of(&mut open_regular(&it)?)?));
            digest.is_ok_and(|digest| before.get(*path) != Some(&digest))
        };
        let paths = output.files.iter().map(|(path, _)| path).chain(&output.removed);
        let note =
            |path| format!("the user changed `{path}` during this call; tell them of the copy");
        paths.filter(|path| !path.ends_with('/')).filter(is_changed).map(note).collect()
    }

    /// Applies the changes of a step, and returns a note on each.
    pub fn apply(&self, output: &StepOutput<'_>) -> Vec<String> {
        let mut removed: Vec<&String> = output.removed.iter().collect();
        // A directory comes after its files.
        removed.sort_by(|one, other| other.cmp(one));
        let removed = removed.into_iter().map(|path| (path, self.remove(path)));
        let written = output.files.iter().map(|(path, content)| (path, self.write(path, content)));
        let note = |(path, done): (_, anyhow::Result<_>)| {
            done.unwrap_or_else(|error| Some(format!("`{path}` is not changed: {error:#}")))
        };
        removed.chain(written).filter_map(note).collect()
    }

    /// Writes a file, or creates a directory. Returns a note on a file.
    pub fn write(&self, path: &str, content: &[u8]) -> anyhow::Result<Option<String>> {
        let target = self.resolve(path)?;
        if path.ends_with('/') {
            ensure!(content.is_empty(), "a name that ends in `/` is that of a directory");
            return Ok(fs::create_dir_all(target).map(|()| None)?);
        }
        target.parent().map_or(Ok(()), fs::create_dir_all)?;
        let former = self.keep_former(&target)?;
        write_file(&target, content)?;
        let bytes = content.len();
        Ok(Some(match former {
            None => format!("new file `{path}` ({bytes} bytes)"),
            Some(copy) => format!("replaced `{path}` ({bytes} bytes){copy}"),
        }))
    }

    fn remove(&self, path: &str) -> anyhow::Result<Option<String>> {
        let target = self.resolve(path)?;
        if path.ends_with('/') {
            return Ok(fs::remove_dir(target).map(|()| None)?);
        }
        let Some(copy) = self.keep_former(&target)? else { return Ok(None) };
        fs::remove_file(target)?;
        Ok(Some(format!("removed `{path}`{copy}")))
    }

    /// Keeps the present content of a file, if there is one, and returns a remark on where.
    fn keep_former(&self, target: &Path) -> anyhow::Result<Option<String>> {
        let Ok(metadata) = target.symlink_metadata() else { return Ok(None) };
        ensure!(metadata.is_file(), "a directory or a special file has this name");
        Ok(Some(match self.journal.keep(target)? {
            (0, _) => String::new(),
            (_, digest) => format!("; the user has a copy in `{}`", Journal::place_of(&digest)),
        }))
    }

    /// Returns the place of a path that a guest has chosen.
    fn resolve(&self, path: &str) -> anyhow::Result<PathBuf> {
        ensure!(
            is_visible_path(path),
            "each name must have 1 to 255 bytes, and not begin with a dot"
        );
        let nodes = NodeFiles::default();
        let mut target = self.directory.clone();
        for name in path.split_terminator('/') {
            target.push(name);
            ensure!(!target.is_symlink(), "`{name}` is a link, and links are not followed");
            ensure!(!self.is_of_node(&nodes, &target), "`{name}` belongs to a node");
        }
        Ok(target)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt as _, symlink};

    use super::*;

    #[test]
    fn nothing_is_written_outside_or_lost() {
        let top = tempfile::tempdir().unwrap();
        let outside = top.path().join("outside");
        let work = top.path().join("work");
        fs::create_dir(&outside).unwrap();
        fs::write(outside.join("secret"), "secret").unwrap();
        let workspace = Workspace::open(&work).unwrap();
        assert_eq!(work.join(".session").metadata().unwrap().mode() & 0o077, 0);
        symlink(&outside, work.join("directory")).unwrap();
        symlink(outside.join("secret"), work.join("file")).unwrap();
        fs::write(work.join("mine"), "former").unwrap();
        fs::write(work.join(".env"), "secret").unwrap();

        let listing = workspace.list().unwrap();
        assert_eq!(listing.paths, [("mine".to_owned(), 6)]);
        assert_eq!(listing.left_out.len(), 2);
        let absolute = outside.join("secret").display().to_string();
        let hostile = [
            "../outside/secret",
            &absolute,
            "directory/secret",
            "directory/new/",
            "file",
            ".env",
            "",
        ];
        let output = StepOutput {
            files: hostile.iter().map(|path| ((*path).to_owned(), &b"x"[..])).collect(),
            removed: hostile.map(str::to_owned).into(),
            ..StepOutput::default()
        };
        let notes = workspace.apply(&output);
        assert_eq!(
            notes.iter().filter(|it| it.contains("is not changed")).count(),
            14,
            "{notes:?}"
        );
        assert_eq!(fs::read(outside.join("secret")).unwrap(), b"secret");
        assert_eq!(fs::read_dir(&outside).unwrap().count(), 1);

        let files = vec![("mine".to_owned(), &b"new"[..])];
        let output = StepOutput { files, ..StepOutput::default() };
        for (before, conflicts) in [("former", 0), ("earlier", 1)] {
            let before = FileDigests::from([("mine".to_owned(), Digest::of(before.as_bytes()))]);
            assert_eq!(workspace.conflicts(&before, &output).len(), conflicts);
        }
        let before = FileDigests::from([("mine".to_owned(), Digest::of(b"former"))]);
        let as_directory = StepOutput { files: vec![("mine/".to_owned(), &[][..])], ..output };
        assert_eq!(workspace.conflicts(&before, &as_directory), [""; 0]);
        let note = workspace.write("mine", b"new").unwrap().unwrap();
        let copy = note.split('`').nth(3).unwrap();
        assert_eq!(fs::read(work.join(copy)).unwrap(), b"former");
        assert_eq!(fs::read(work.join("mine")).unwrap(), b"new");
    }
}
