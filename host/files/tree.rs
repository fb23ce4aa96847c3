//! Trees of files on disk: packed for a program, and unpacked from its output.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_base::digest::{Digest, Hasher};
use compute_base::node_files::{ArchivedData, read_up_to};
use compute_base::storage::if_exists;
use compute_interface::exclude::is_system_file;
use compute_interface::exclude::is_unreadable;
use compute_jobs::gzip::GzipReader;
use compute_jobs::job::COPIED_BYTES_MAX;
use compute_layout::paths::is_of_system;
use compute_sandbox::limits::Limits;
use compute_sandbox::{
    ArchiveContent, ArchiveEntry, ArchiveWriter, NotAModule, TarTree, format_of, is_file_name,
    read_archive,
};

use super::left_out::{LeftOut, first_of};
use crate::git::is_git;
use crate::listing::{
    ENTRIES_MAX, PackedDirectory, TreeOrigin, TreePacker, WalkedKind, check_size, list,
};
use crate::output_directory::TEMPORARY;
use crate::sensitive::SensitiveFiles;
use crate::tree_filter::{TreeFilter, drop_emptied, is_of_command, with_remedy};

/// First bytes of data that gzip has compressed.
const GZIP: &[u8] = b"\x1f\x8b";

/// Says whether an entry is left out.
type EntrySkip = fn(&Path) -> bool;

/// The entries of a directory that its tree lacks, whatever the filter.
#[derive(Clone, Copy)]
struct PackRule {
    skips: EntrySkip,
    /// Whether each `.git` is an empty directory. Tools find the top of a project by that name.
    empties_git: bool,
}

const ROOT_RULE: PackRule = PackRule { skips: is_system_file, empties_git: true };

/// The rule of an output, and that of a root up to 0.7.0.
const WITH_GIT: PackRule = PackRule { empties_git: false, ..ROOT_RULE };

/// The entries that releases before 0.7.0 have skipped, without any filter: those of
/// [`is_system_file`], before that all of them but an empty `lost+found`, and at first none.
const FORMER_SKIPS: [EntrySkip; 3] =
    [is_system_file, |path| path.file_name().is_some_and(is_of_system), |_| false];

/// The tree of a program, as a plain archive.
pub enum PackedTree {
    /// The bytes of the named file.
    AsFound(Vec<u8>),
    Made(Vec<u8>),
}

impl PackedTree {
    pub fn into_bytes(self) -> Vec<u8> {
        let (Self::AsFound(bytes) | Self::Made(bytes)) = self;
        bytes
    }
}

/// Reads the tree of a program: a directory, which is packed, or an archive.
pub fn read(path: &Path, filter: Option<&TreeFilter>) -> anyhow::Result<PackedTree> {
    let (tree, origins) = noting(path, |left_out| {
        let read = if path.is_dir() {
            let PackedDirectory { archive, origins } = pack(path, ROOT_RULE, filter, left_out)?;
            (PackedTree::Made(archive), origins)
        } else {
            let tree = plain(read_up_to(path, COPIED_BYTES_MAX)?, filter, left_out)?;
            (tree, vec![TreeOrigin::Archive(path.to_owned())])
        };
        ensure!(
            left_out.kept_matches.is_empty(),
            "--exclude matches {} in it, but applies only to a directory with inputs; to hide that \
            from the guest, give --root an archive from `tar --exclude`; to keep it, choose a \
            pattern that matches only inputs",
            first_of(&left_out.kept_matches)
        );
        Ok(read)
    })?;
    if filter.is_some_and(|filter| filter.refuses_sensitive) {
        let (PackedTree::AsFound(archive) | PackedTree::Made(archive)) = &tree;
        let files = SensitiveFiles::of_tree(archive, &origins)?;
        files.refuse("the remote", "leave them out of --root")?;
    }
    Ok(tree)
}

/// Packs a directory that has the files of an output.
pub fn read_output(directory: &Path) -> anyhow::Result<Vec<u8>> {
    noting(directory, |left_out| Ok(pack(directory, WITH_GIT, None, left_out)?.archive))
}

/// Reads the tree as the run of `proof` has read it, which gave it the digest `named`.
pub fn read_for_proof(
    path: &Path,
    filter: &TreeFilter,
    proof: &Path,
    named: Option<Digest>,
) -> anyhow::Result<PackedDirectory> {
    let is_named = |archive: &[u8]| named.is_none_or(|named| named == Digest::of(archive));
    noting(path, |left_out| {
        if !path.is_dir() {
            let bytes = read_up_to(path, COPIED_BYTES_MAX)?;
            let is_as_found = named.is_some() && is_named(&bytes);
            let archive =
                if is_as_found { bytes } else { plain(bytes, None, left_out)?.into_bytes() };
            return Ok(PackedDirectory {
                archive,
                origins: vec![TreeOrigin::Archive(path.to_owned())],
            });
        }
        let mut filters = filter.for_proof(proof, &[path]);
        filters
            .extend(filter.apart_from_inputs().iter().flat_map(|it| it.for_proof(proof, &[path])));
        let usual = pack(path, ROOT_RULE, filters.first(), left_out)?;
        if is_named(&usual.archive) {
            return Ok(usual);
        }
        let current = filters[1..].iter().map(|filter| (ROOT_RULE, Some(filter)));
        let with_git = filters.iter().map(|filter| (WITH_GIT, Some(filter)));
        let former = FORMER_SKIPS.map(|skips| (PackRule { skips, ..WITH_GIT }, None));
        let other = |(rule, filter)| pack(path, rule, filter, &mut LeftOut::default()).ok();
        let mut others = current.chain(with_git).chain(former).filter_map(other);
        Ok(others.find(|it| is_named(&it.archive)).unwrap_or(usual))
    })
}

/// Calls `read`, and prints what that has left out of the tree at `path`.
fn noting<T>(
    path: &Path,
    read: impl FnOnce(&mut LeftOut) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let mut left_out = LeftOut::default();
    let tree = read(&mut left_out);
    left_out.print(&format!("`{}`", path.display()));
    tree.with_context(|| format!("cannot read the tree `{}`", path.display()))
}

/// Returns the plain archive with the files that tar programs extract from `bytes`. The matches of
/// `filter` stay in it.
fn plain(
    bytes: Vec<u8>,
    filter: Option<&TreeFilter>,
    left_out: &mut LeftOut,
) -> anyhow::Result<PackedTree> {
    let is_compressed = bytes.starts_with(GZIP);
    let archive = if is_compressed { decompress(&bytes)? } else { bytes };
    let mut tree = match (TarTree::read(&archive), format_of(&archive)) {
        (Ok(tree), _) => tree,
        (Err(_), Err(NotAModule::Known { what, .. })) if !what.contains("tar") => bail!(
            "it looks like {what}; a directory or a tar archive is expected, plain or compressed \
            with gzip"
        ),
        // The world of the program refuses the archive, and says why.
        (Err(_), _) if is_compressed => return Ok(PackedTree::Made(archive)),
        (Err(_), _) => return Ok(PackedTree::AsFound(archive)),
    };
    left_out.special.extend(tree.special().iter().cloned());
    let data = ArchivedData::among(tree.files());
    left_out.data.extend(tree.remove(|path| data.has(path)));
    if let Some(filter) = filter {
        left_out.kept_matches = filter.matches_among(tree.files().map(|(path, _)| path))?;
    }
    if !tree.is_plain() {
        let packed = tree.pack(COPIED_BYTES_MAX).map_err(|error| match error.kind() {
            io::ErrorKind::FileTooLarge => anyhow::anyhow!(
                "its files have more than the {COPIED_BYTES_MAX} bytes that a tree may have; \
                leave some out"
            ),
            _ => error.into(),
        });
        return packed.map(PackedTree::Made);
    }
    Ok(if is_compressed { PackedTree::Made(archive) } else { PackedTree::AsFound(archive) })
}

fn decompress(compressed: &[u8]) -> anyhow::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    GzipReader::new(compressed)
        .take(COPIED_BYTES_MAX + 1)
        .read_to_end(&mut bytes)
        .context("it is compressed with gzip, and damaged; make or download it again")?;
    if bytes.len() as u64 > COPIED_BYTES_MAX {
        bail!(
            "it is compressed with gzip, and has more than the {COPIED_BYTES_MAX} bytes that a \
            tree may have; leave some files out"
        );
    }
    Ok(bytes)
}

/// Packs a directory without the entries that the rule or the filter names.
fn pack(
    top: &Path,
    rule: PackRule,
    filter: Option<&TreeFilter>,
    left_out: &mut LeftOut,
) -> anyhow::Result<PackedDirectory> {
    let patterns = filter.map(TreeFilter::patterns).transpose()?;
    let out = filter.and_then(|filter| filter.out_below(top));
    let excludes_only_unreadable = filter.is_some_and(|it| it.excludes_only_unreadable);
    let [mut excluded, mut kept_matches] = [Vec::new(), Vec::new()];
    let mut results = Vec::new();
    let mut is_skipped = |path: &Path, is_directory| {
        if rule.empties_git && path.parent().and_then(Path::file_name).is_some_and(is_git) {
            return true;
        }
        let source = top.join(path);
        let mut is_excluded = patterns.as_ref().is_some_and(|it| it.excludes(path, is_directory));
        if is_excluded && excludes_only_unreadable && !is_unreadable(&source) {
            kept_matches.push(path.display().to_string());
            is_excluded = false;
        }
        if is_excluded {
            excluded.push(path.display().to_string());
        } else if out.as_ref().is_some_and(|out| path.starts_with(out)) && is_of_command(&source) {
            results.push(path.to_owned());
        } else {
            return (rule.skips)(&source);
        }
        true
    };
    let packed = list(top, &mut is_skipped, left_out).and_then(|mut entries| {
        out.iter().for_each(|out| drop_emptied(&mut entries, out, &results));
        // In a worktree or a submodule, `.git` is a file with a path on this machine.
        for entry in entries.iter_mut().filter(|_| rule.empties_git) {
            if entry.path.file_name().is_some_and(is_git) {
                entry.kind = WalkedKind::Directory;
            }
        }
        check_size(&[(top, &entries)], ENTRIES_MAX)?;
        let mut packer = TreePacker::new();
        packer.add(top, &entries, Path::new(""), left_out)?;
        Ok(packer.finish()?)
    });
    left_out.excluded.extend(excluded);
    left_out.kept_matches.extend(kept_matches);
    packed.map_err(|error| with_remedy(error, filter.is_some()))
}

/// Time of the entries in an output, in seconds since 1970, unless `--time` sets another.
pub const UNSET_S: u64 = 946_684_800;

/// Returns the digest of the output that has these files and directories: each with its path there,
/// and the one here. The sandbox packs an output in the order of the names.
pub fn digest_of_output(
    mut files: Vec<(Vec<u8>, PathBuf)>,
    time_s: u64,
    skips: EntrySkip,
) -> io::Result<Digest> {
    let mut archive = ArchiveWriter::new(HashWriter::default(), time_s);
    let mut left = Limits::MEMORY_BYTES_MAX;
    // The next one is the last.
    files.sort_by(|one, other| other.0.cmp(&one.0));
    while let Some((name, path)) = files.pop() {
        let metadata = fs::symlink_metadata(&path)?;
        if metadata.is_dir() {
            let mut above = name;
            if !above.is_empty() {
                archive.directory(&above)?;
                above.push(b'/');
            }
            let mut entries = fs::read_dir(&path)?.collect::<io::Result<Vec<_>>>()?;
            entries.retain(|entry| !skips(&entry.path()));
            let named = |entry: &fs::DirEntry| {
                ([above.as_slice(), entry.file_name().as_bytes()].concat(), entry.path())
            };
            let mut entries: Vec<(Vec<u8>, PathBuf)> = entries.iter().map(named).collect();
            entries.sort_by(|one, other| other.0.cmp(&one.0));
            files.extend(entries);
        } else if metadata.is_file() && metadata.len() <= left {
            left -= metadata.len();
            archive.file(&name, &fs::read(&path)?)?;
        } else {
            return Err(io::Error::other(format!("`{}` is in no output", path.display())));
        }
    }
    archive.end()?;
    Ok(archive.destination().0.finish())
}

#[derive(Default)]
pub struct HashWriter(pub Hasher);

impl io::Write for HashWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.update(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Replaces the directory `to` by the tree in `archive`, which may be hostile. Nothing outside of
/// `to` is written: it is new, and gets no links. No entry gets a wider mode than `mode_max`.
pub fn unpack(archive: &[u8], to: &Path, mode_max: u32) -> anyhow::Result<()> {
    let (new, tree) = unpack_beside(archive, to, mode_max)?;
    if_exists(fs::rename(to, new.path().join("old")))?;
    Ok(fs::rename(tree, to)?)
}

/// Unpacks like [`unpack`], but fails if `to` has any content.
pub fn unpack_new(archive: &[u8], to: &Path, mode_max: u32) -> anyhow::Result<()> {
    let (_new, tree) = unpack_beside(archive, to, mode_max)?;
    Ok(fs::rename(tree, to)?)
}

/// Returns a temporary directory beside `to`, and the unpacked tree in it.
fn unpack_beside(
    archive: &[u8],
    to: &Path,
    mode_max: u32,
) -> anyhow::Result<(tempfile::TempDir, PathBuf)> {
    let above = to.parent().filter(|above| !above.as_os_str().is_empty());
    let new =
        tempfile::Builder::new().prefix(TEMPORARY).tempdir_in(above.unwrap_or(Path::new(".")))?;
    let tree = new.path().join("new");
    DirBuilder::new().mode(mode_max).create(&tree)?;
    read_archive(archive, |entry| create(archive, entry, &tree, mode_max))?;
    Ok((new, tree))
}

fn create(archive: &[u8], entry: ArchiveEntry, tree: &Path, mode_max: u32) -> anyhow::Result<()> {
    let name = String::from_utf8_lossy(&entry.path).into_owned();
    let parts: Vec<&str> = name.split('/').filter(|part| !part.is_empty()).collect();
    if name.starts_with('/') || parts.is_empty() || !parts.iter().all(|part| is_file_name(part)) {
        bail!("the output has the path `{name}`, which is not below its directory");
    }
    let path = tree.join(parts.iter().collect::<PathBuf>());
    let created = match entry.content {
        ArchiveContent::Directory => DirBuilder::new().recursive(true).mode(mode_max).create(&path),
        ArchiveContent::File(part) => OpenOptions::new()
            .write(true)
            .create_new(true)
            .mode(0o666 & mode_max)
            .open(&path)
            .and_then(|mut file| file.write_all(&archive[part])),
        ArchiveContent::Link(_) | ArchiveContent::SameFile(_) => {
            bail!("the output has the link `{name}`; only files and directories are unpacked")
        }
    };
    created.with_context(|| format!("cannot create `{name}` of the output"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns an archive with one entry, whose path is written as it is.
    fn archive_of(path: &str, kind: u8) -> Vec<u8> {
        let mut writer = ArchiveWriter::new(Vec::new(), 0);
        writer.file(b"x", b"content").unwrap();
        writer.end().unwrap();
        let mut bytes = std::mem::take(writer.destination());
        bytes[..path.len()].copy_from_slice(path.as_bytes());
        bytes[156] = kind;
        bytes[148..156].fill(b' ');
        let sum: u32 = bytes[..512].iter().map(|byte| u32::from(*byte)).sum();
        bytes[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
        bytes
    }

    #[test]
    fn a_hostile_archive_writes_nothing_outside() {
        let directory = tempfile::tempdir().unwrap();
        let to = directory.path().join("a.output");
        unpack(&archive_of("x", b'0'), &to, 0o777).unwrap();
        assert_eq!(fs::read(to.join("x")).unwrap(), b"content");
        for (path, kind) in [
            ("../x", b'0'),
            ("/tmp/x", b'0'),
            ("a/../../x", b'0'),
            ("..", b'5'),
            ("x", b'2'),
            ("x", b'1'),
        ] {
            assert!(unpack(&archive_of(path, kind), &to, 0o777).is_err(), "{path}");
            assert_eq!(fs::read(to.join("x")).unwrap(), b"content", "{path} replaced the tree");
            let left = fs::read_dir(directory.path()).unwrap().count();
            assert_eq!(left, 1, "{path} left something");
        }
    }

    #[test]
    fn a_directory_gives_the_same_archive_on_each_disk() {
        let directory = tempfile::tempdir().unwrap();
        let trees = ["one", "other"].map(|name| directory.path().join(name));
        for (tree, files) in trees.iter().zip([["b", "a"], ["a", "b"]]) {
            fs::create_dir_all(tree.join("c")).unwrap();
            for file in files {
                fs::write(tree.join("c").join(file), file).unwrap();
            }
            std::os::unix::fs::symlink("c/a", tree.join("link")).unwrap();
        }
        let packed = trees.each_ref().map(|tree| read(tree, None).unwrap().into_bytes());
        assert_eq!(packed[0], packed[1]);
        let mut paths = Vec::new();
        read_archive(&packed[0], |entry| {
            paths.push(String::from_utf8(entry.path).unwrap());
            anyhow::Ok(())
        })
        .unwrap();
        assert_eq!(paths, ["c/", "link", "c/a", "c/b"]);
    }
}
