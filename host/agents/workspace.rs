//! `Workspace`: the user's directory of a session. A guest gets a copy of its visible files.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};

use crate::journal::{Journal, write_file};
use crate::listing::{FileListing, Lister};
use crate::step::{FILES_BYTES_MAX, FileDigests, StepFile, StepOutput, is_visible_path};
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

    /// Returns the path by which the user knows the directory.
    pub fn users_path(&self) -> Option<String> {
        let path = std::path::absolute(&self.directory).ok().filter(|_| self.is_users)?;
        path.into_os_string().into_string().ok()
    }

    pub fn list(&self) -> anyhow::Result<FileListing> {
        let nodes = NodeFiles::default();
        let lister =
            Lister { top: &self.directory, is_of_node: &|path| self.is_of_node(&nodes, path) };
        lister.list().with_context(|| format!("cannot read `{}`", self.directory.display()))
    }

    /// Keeps each listed file in the journal, and returns it as it was kept. One that cannot be
    /// opened is left out.
    pub fn keep(&self, listing: &mut FileListing) -> anyhow::Result<Vec<StepFile>> {
        let mut files = Vec::new();
        let mut total = 0;
        for (path, entry) in listing.entries.clone() {
            let file = (!path.ends_with('/')).then(|| open_regular(&self.directory.join(&path)));
            let (bytes, blake3) = match file {
                None => (0, Digest::of(b"")),
                Some(Ok(file)) => {
                    self.journal.keep(file).with_context(|| format!("cannot copy `{path}`"))?
                }
                Some(Err(error)) => {
                    listing.leave_out(&path, &error);
                    continue;
                }
            };
            total += bytes;
            ensure!(total <= FILES_BYTES_MAX, "`{path}` has grown too large meanwhile; call again");
            files.push(StepFile { path, bytes, blake3, modified_unix_ms: entry.modified_unix_ms });
        }
        Ok(files)
    }

    /// Returns a note on each file that a step has changed, and somebody else since it began.
    pub fn conflicts(
        &self,
        before: &FileDigests,
        output: &StepOutput<'_>,
        listing: &FileListing,
    ) -> Vec<String> {
        let is_changed =
            |path: &&String| self.digest(path).is_some_and(|it| before.get(*path) != Some(&it));
        let paths = output.files.iter().map(|(path, _)| path).chain(&output.removed);
        let note =
            |path| format!("the user changed `{path}` during this call; tell them of the copy");
        let files = paths.filter(|path| !path.ends_with('/') && !listing.hides(path));
        files.filter(is_changed).map(note).collect()
    }

    /// Applies the changes of a step, and returns a note on each.
    pub fn apply(&self, output: &StepOutput<'_>, listing: &FileListing) -> Vec<String> {
        let mut removed: Vec<&String> = output.removed.iter().collect();
        // A directory comes after its files.
        removed.sort_by(|one, other| other.cmp(one));
        let removed = removed.into_iter().map(|path| (path, self.remove(path)));
        let write = |path: &String, content| {
            let is_unseen = listing.hides(path) && self.resolve(path)?.is_file();
            ensure!(!is_unseen, "the user has a file of this name, which is not in the sandbox");
            let modified = output.modified_unix_ms.get(path).map(|ms| Duration::from_millis(*ms));
            self.write(
                path,
                content,
                modified.and_then(|it| SystemTime::UNIX_EPOCH.checked_add(it)),
            )
        };
        let written = output.files.iter().map(|(path, content)| (path, write(path, content)));
        let note = |(path, done): (_, anyhow::Result<_>)| {
            done.unwrap_or_else(|error| Some(format!("`{path}` is not changed: {error:#}")))
        };
        removed.chain(written).filter_map(note).collect()
    }

    /// Applies the rest of a step that was interrupted. A file with another content stays.
    pub fn resume(&self, before: &FileDigests, mut output: StepOutput<'_>) -> Vec<String> {
        let is_as_before = |path: &String| match path.ends_with('/') {
            true => self.directory.join(path).is_dir() == before.contains_key(path),
            false => self.digest(path).as_ref() == before.get(path),
        };
        output.removed.retain(is_as_before);
        output.files.retain(|(path, _)| is_as_before(path));
        self.apply(&output, &FileListing::default())
    }

    fn digest(&self, path: &str) -> Option<Digest> {
        digest_of(&mut open_regular(&self.resolve(path).ok()?).ok()?).ok()
    }

    /// Writes a file, or creates a directory. Returns a note on a file.
    pub fn write(
        &self,
        path: &str,
        content: &[u8],
        modified: Option<SystemTime>,
    ) -> anyhow::Result<Option<String>> {
        let target = self.resolve(path)?;
        if path.ends_with('/') {
            ensure!(content.is_empty(), "a name that ends in `/` is that of a directory");
            return Ok(fs::create_dir_all(target).map(|()| None)?);
        }
        target.parent().map_or(Ok(()), fs::create_dir_all)?;
        let former = self.keep_former(&target)?;
        write_file(&target, content, modified)?;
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
        Ok(Some(match self.journal.keep(open_regular(target)?)? {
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
        assert_eq!(listing.entries.keys().collect::<Vec<_>>(), ["mine"]);
        assert_eq!(listing.unusable.len(), 2);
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
        let notes = workspace.apply(&output, &FileListing::default());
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
            assert_eq!(workspace.conflicts(&before, &output, &listing).len(), conflicts);
        }
        let before = FileDigests::from([("mine".to_owned(), Digest::of(b"former"))]);
        let as_directory = StepOutput { files: vec![("mine/".to_owned(), &[][..])], ..output };
        assert_eq!(workspace.conflicts(&before, &as_directory, &listing), [""; 0]);
        let note = workspace.write("mine", b"new", None).unwrap().unwrap();
        let copy = note.split('`').nth(3).unwrap();
        assert_eq!(fs::read(work.join(copy)).unwrap(), b"former");
        assert_eq!(fs::read(work.join("mine")).unwrap(), b"new");
    }

    #[test]
    fn an_interrupted_step_spares_later_changes() {
        let work = tempfile::tempdir().unwrap();
        let workspace = Workspace::open(work.path()).unwrap();
        let present = [("done", "new"), ("edited", "mine"), ("gone", "old"), ("late", "old")];
        for (path, content) in present {
            fs::write(work.path().join(path), content).unwrap();
        }
        let before = present.map(|(path, _)| (path.to_owned(), Digest::of(b"old"))).into();
        let written = ["done", "edited", "late", "made"];
        let files = written.map(|path| (path.to_owned(), &b"new"[..])).into();
        let output = StepOutput { files, removed: vec!["gone".into()], ..StepOutput::default() };
        assert_eq!(workspace.resume(&before, output).len(), 3);
        let contents = written.map(|path| fs::read_to_string(work.path().join(path)).unwrap());
        assert_eq!(contents, ["new", "mine", "new", "new"]);
        assert!(!work.path().join("gone").exists());
    }

    #[test]
    fn a_file_that_the_code_has_not_seen_is_not_replaced() {
        let work = tempfile::tempdir().unwrap();
        let workspace = Workspace::open(work.path()).unwrap();
        fs::write(work.path().join("log"), "former").unwrap();
        let listing = FileListing { surplus: ["log".to_owned()].into(), ..FileListing::default() };
        let files = vec![("log".to_owned(), &b"appended"[..])];
        let notes = workspace.apply(&StepOutput { files, ..StepOutput::default() }, &listing);
        assert!(notes[0].contains("not in the sandbox"), "{notes:?}");
        assert_eq!(fs::read(work.path().join("log")).unwrap(), b"former");
    }
}
