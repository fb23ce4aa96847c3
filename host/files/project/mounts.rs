//! The values of `--dir`, and the entries that they leave out.

use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_base::text::shell_word;
use compute_interface::exclude::ExcludePatterns;

use crate::git::is_git;
use crate::output_directory::TEMPORARY;
use crate::tree_filter::{TreeFilter, is_of_command};

pub const IN_GIT: &str = "`.git` is never written";

/// A value of `--dir`.
#[derive(Clone, Debug)]
pub struct GuestDirectory {
    /// The path as its user has written it.
    pub host: PathBuf,
    /// The path below the guest's `/`.
    pub guest: PathBuf,
    pub is_read_only: bool,
}

/// A directory whose files are in the tree.
pub struct ProjectMount {
    pub directory: GuestDirectory,
    /// The absolute path on the host, without links.
    pub real: PathBuf,
    /// The path of `--out` below it.
    out: Option<PathBuf>,
}

impl GuestDirectory {
    /// Parses `HOST[::GUEST[::ro]]`.
    pub fn parse(value: OsString) -> Result<Self, String> {
        let bytes = value.as_bytes();
        let read_only = bytes.strip_suffix(b"::ro");
        let is_read_only = read_only.is_some();
        let bytes = read_only.unwrap_or(bytes);
        let (host, guest) = match bytes.windows(2).position(|pair| pair == b"::") {
            Some(at) => (&bytes[..at], &bytes[at + 2..]),
            // Under wasmtime, this form is a writable `/ro`.
            None if is_read_only => {
                return Err("`::ro` follows HOST::GUEST, as in `.::.::ro`".into());
            }
            None => (bytes, bytes),
        };
        let [host, guest] = [host, guest].map(|bytes| Path::new(OsStr::from_bytes(bytes)));
        if host.is_empty() || guest.is_empty() {
            return Err("HOST or HOST::GUEST is expected, such as `.` or `../lib::/lib`".into());
        }
        if guest.as_os_str().as_bytes().windows(2).any(|pair| pair == b"::") {
            return Err("the only third part of HOST::GUEST is `::ro`".into());
        }
        if guest.to_str().is_none() || guest.iter().any(|name| name == "..") {
            let example = shell_word([host.as_os_str(), "::/data".as_ref()].join(OsStr::new("")));
            return Err(format!(
                "a guest's path is UTF-8, and has no `..`; give it one, as in `--dir {example}`"
            ));
        }
        let guest = guest.components().filter(|it| matches!(it, Component::Normal(_))).collect();
        Ok(Self { host: host.to_owned(), guest, is_read_only })
    }
}

impl ProjectMount {
    fn new(directory: &GuestDirectory, filter: &TreeFilter) -> anyhow::Result<Self> {
        let shown = directory.host.display();
        let real = directory.host.canonicalize();
        let real = real.with_context(|| format!("cannot open the directory `{shown}`"))?;
        ensure!(real.is_dir(), "`{shown}` is no directory; give --dir the directory that has it");
        Ok(Self { directory: directory.clone(), out: filter.out_below(&real), real })
    }

    /// Returns the path of an entry as its user knows it.
    pub fn shown(&self, below: &Path) -> PathBuf {
        let names = self.directory.host.components().chain(below.components());
        names.filter(|name| *name != Component::CurDir).collect()
    }

    /// Returns the directory of `--out`, if it is below this one and has more than results.
    pub(super) fn out_with_other_files(&self) -> Option<PathBuf> {
        let out = self.out.as_deref()?;
        let mut paths = self.real.join(out).read_dir().ok()?.flatten().map(|entry| entry.path());
        let is_pack = |path: &Path| path.as_os_str().as_bytes().ends_with(b".proof.zip");
        paths.any(|path| !is_of_command(&path) && !is_pack(&path)).then(|| self.shown(out))
    }

    /// Returns why an entry is not in the tree, unless that is because of a directory above it.
    pub(super) fn omits(
        &self,
        below: &Path,
        is_directory: bool,
        by: &ExcludePatterns,
    ) -> Option<&'static str> {
        let name = below.file_name().unwrap_or_default().to_string_lossy();
        // A write-back has these until its renames.
        let staged = name.strip_prefix(TEMPORARY).filter(|id| id.len() == 16);
        if by.excludes(below, is_directory) {
            Some("a pattern of --exclude matches")
        } else if below.parent().and_then(Path::file_name).is_some_and(is_git) {
            Some(IN_GIT)
        } else if self.out.as_deref() == Some(below) {
            Some("it is in the directory of --out")
        } else if staged.is_some_and(|id| u64::from_str_radix(id, 16).is_ok()) {
            Some("it has the name of a temporary file of the node")
        } else {
            None
        }
    }
}

/// Returns the mounts in the order in which they claim their directories. The guest's `/` cannot
/// be a link. Otherwise, a directory precedes those inside it.
pub fn in_order(
    directories: &[GuestDirectory],
    filter: &TreeFilter,
) -> anyhow::Result<Vec<ProjectMount>> {
    let mut mounts: Vec<ProjectMount> = Vec::new();
    for directory in directories {
        let mount = ProjectMount::new(directory, filter)?;
        let host = directory.host.display();
        let guest = directory.guest.display();
        ensure!(
            mount.out.as_deref() != Some(Path::new("")),
            "--out is the guest's directory `{host}`; name a directory inside or outside of it"
        );
        let differs = |other: &ProjectMount| other.directory.is_read_only != directory.is_read_only;
        ensure!(
            !mounts.iter().any(|other| other.real == mount.real && differs(other)),
            "`{host}` is given with `::ro` and without it; choose one"
        );
        match mounts.iter().find(|other| other.directory.guest == directory.guest) {
            Some(other) if other.real == mount.real => {}
            Some(other) => bail!(
                "`{}` and `{host}` would both be `/{guest}` in the guest; give one another path \
                with `--dir HOST::GUEST`",
                other.directory.host.display()
            ),
            None => mounts.push(mount),
        }
    }
    mounts.sort_by_key(|it| (it.directory.guest != Path::new(""), it.real.iter().count()));
    Ok(mounts)
}

/// Returns the target of a link between two paths of the guest.
pub fn link_target(link: &Path, first: &Path) -> PathBuf {
    let to_top = link.iter().skip(1).map(|_| OsStr::new(".."));
    [OsStr::new(".")].into_iter().chain(to_top).chain(first).collect()
}

/// Refuses a place below a link.
pub fn check_links(links: &[(PathBuf, PathBuf)], places: &[PathBuf]) -> anyhow::Result<()> {
    for (link, _) in links {
        if let Some(inner) = places.iter().find(|it| *it != link && it.starts_with(link)) {
            bail!(
                "`/{}` is inside a directory that the guest gets twice; give that once",
                inner.display()
            );
        }
    }
    Ok(())
}
