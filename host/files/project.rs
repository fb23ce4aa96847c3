//! `Project`: the directories of `--dir`, as one tree.
//!
//! A directory that several options name is in the tree once, and its other places are links. So
//! the guest sees each change at all places, and each file of the user has one path in the tree.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Component, Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use compute_base::digest::Digest;
use compute_base::text::shell_word;
use compute_interface::exclude::{ExcludePatterns, is_system_file};
use compute_interface::terminal::print_error;
use compute_sandbox::process::NODES_MAX;

use crate::git::is_git;
use crate::left_out::LeftOut;
use crate::listing::{PackedDirectory, TreePacker, WalkedEntry, check_size, list};
use crate::output_directory::TEMPORARY;
use crate::tree_filter::{TreeFilter, is_of_command, with_remedy};

/// Files of the world that are not from the tree, such as streams, devices and `/tmp`.
const OWN_NODES: usize = 16;

const IN_GIT: &str = "`.git` is never written";

/// A value of `--dir`.
#[derive(Clone, Debug)]
pub struct GuestDirectory {
    /// The path as its user has written it.
    pub host: PathBuf,
    /// The path below the guest's `/`.
    pub guest: PathBuf,
}

/// A directory whose files are in the tree.
pub struct ProjectMount {
    pub directory: GuestDirectory,
    /// The absolute path on the host, without links.
    pub real: PathBuf,
    /// The path of `--out` below it.
    out: Option<PathBuf>,
}

pub struct Project {
    pub tree: PackedDirectory,
    pub mounts: Vec<ProjectMount>,
    patterns: ExcludePatterns,
    left_out: LeftOut,
}

impl GuestDirectory {
    /// Parses `HOST[::GUEST]`.
    pub fn parse(value: OsString) -> Result<Self, String> {
        let bytes = value.as_bytes();
        let (host, guest) = match bytes.windows(2).position(|pair| pair == b"::") {
            Some(at) => (&bytes[..at], &bytes[at + 2..]),
            None => (bytes, bytes),
        };
        let [host, guest] = [host, guest].map(|bytes| Path::new(OsStr::from_bytes(bytes)));
        if host.is_empty() || guest.is_empty() {
            return Err("HOST or HOST::GUEST is expected, such as `.` or `../lib::/lib`".into());
        }
        if guest.as_os_str().as_bytes().windows(2).any(|pair| pair == b"::") {
            return Err(
                "HOST::GUEST has no third part, such as `::ro`; the guest gets a copy, and \
                only --write changes your files"
                    .into(),
            );
        }
        if guest.to_str().is_none() || guest.iter().any(|name| name == "..") {
            let example = shell_word([host.as_os_str(), "::/data".as_ref()].join(OsStr::new("")));
            return Err(format!(
                "a guest's path is UTF-8, and has no `..`; give it one, as in `--dir {example}`"
            ));
        }
        let guest = guest.components().filter(|it| matches!(it, Component::Normal(_))).collect();
        Ok(Self { host: host.to_owned(), guest })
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
    fn out_with_other_files(&self) -> Option<PathBuf> {
        let out = self.out.as_deref()?;
        let mut paths = self.real.join(out).read_dir().ok()?.flatten().map(|entry| entry.path());
        let is_pack = |path: &Path| path.as_os_str().as_bytes().ends_with(b".proof.zip");
        paths.any(|path| !is_of_command(&path) && !is_pack(&path)).then(|| self.shown(out))
    }

    /// Returns why an entry is not in the tree, unless that is because of a directory above it.
    fn omits(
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
        } else if below.file_name().is_some_and(is_git) {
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

impl Project {
    pub fn read(directories: &[GuestDirectory], filter: &TreeFilter) -> anyhow::Result<Self> {
        let mut walk = ProjectWalk::new(directories, filter)?;
        let read = walk.pack().map_err(|error| with_remedy(error, true));
        let (tree, mounts) = read.context("cannot copy the directories of --dir")?;
        Ok(Self { tree, mounts, patterns: walk.patterns, left_out: walk.left_out })
    }

    /// Reads the tree as the run of `proof` has read it, which gave it the digest `named`.
    pub fn read_for_proof(
        directories: &[GuestDirectory],
        filter: &TreeFilter,
        proof: &Path,
        named: Option<Digest>,
    ) -> anyhow::Result<PackedDirectory> {
        let tops = Vec::from_iter(directories.iter().map(|it| it.host.as_path()));
        let mut usual = None;
        for filter in filter.for_proof(proof, &tops) {
            match Self::read(directories, &filter).map(|project| project.tree) {
                Ok(tree) if named == Some(Digest::of(&tree.archive)) => return Ok(tree),
                Ok(tree) if !matches!(usual, Some(Ok(_))) => usual = Some(Ok(tree)),
                other => usual = usual.or(Some(other)),
            }
        }
        usual.context("there is always a filter")?
    }

    /// Refuses a pattern that names a file of the tree by another path than a pattern needs.
    pub fn check_patterns(&self, directories: &[GuestDirectory]) -> anyhow::Result<()> {
        self.patterns.check_unmatched(&Vec::from_iter(directories.iter().map(|it| &*it.host)))
    }

    /// Tells of the entries that the user cannot expect to be missing, and of idle patterns.
    pub fn print_notes(&self) {
        let LeftOut { special, unnamed, .. } = &self.left_out;
        let (special, unnamed) = (special.clone(), unnamed.clone());
        LeftOut { special, unnamed, ..LeftOut::default() }.print("the guest's directory");
        self.patterns.warnings().for_each(|warning| print_error("warning", &warning));
        for out in self.mounts.iter().filter_map(ProjectMount::out_with_other_files) {
            let out = out.display();
            print_error(
                "note",
                &format_args!("the guest lacks all files of `{out}`, which is --out"),
            );
        }
    }

    /// Returns the mount that has a path of the guest, and the path below it.
    pub fn mount_of<'a>(&self, guest: &'a Path) -> Option<(&ProjectMount, &'a Path)> {
        let below = |mount: &ProjectMount| guest.strip_prefix(&mount.directory.guest).ok();
        let found = self.mounts.iter().filter_map(|mount| Some((mount, below(mount)?)));
        found.min_by_key(|(_, below)| below.as_os_str().len())
    }

    /// Returns whether a path of the guest is that of a mount, or leads to one.
    pub fn is_above_mount(&self, guest: &Path) -> bool {
        self.mounts.iter().any(|mount| mount.directory.guest.starts_with(guest))
    }

    /// Returns the guest's path of one of the user's files, if the tree has that.
    pub fn guest_path_of(&self, file: &Path) -> Option<PathBuf> {
        let real = file.canonicalize().ok()?;
        self.mounts.iter().find_map(|ProjectMount { directory, real: top, .. }| {
            let below = real.strip_prefix(top).ok()?;
            let is_packed = self.tree.sources().any(|source| source == directory.host.join(below));
            is_packed.then(|| directory.guest.join(below))
        })
    }

    /// Returns why a path below a mount is one that the tree leaves out.
    pub fn omits(&self, mount: &ProjectMount, below: &Path, is_directory: bool) -> Option<&str> {
        if mount.real.iter().any(is_git) {
            return Some(IN_GIT);
        }
        let mut paths = below.ancestors().take_while(|path| !path.is_empty());
        paths.find_map(|path| mount.omits(path, is_directory || path != below, &self.patterns))
    }
}

struct ProjectWalk {
    /// The mounts that are not listed yet; the next one is the last.
    waiting: Vec<ProjectMount>,
    /// The guest's path of each mount.
    places: Vec<PathBuf>,
    /// The guest's path of each listed directory, by its real path.
    listed: HashMap<PathBuf, PathBuf>,
    /// Further paths of listed directories, each with the first path.
    links: Vec<(PathBuf, PathBuf)>,
    patterns: ExcludePatterns,
    left_out: LeftOut,
}

impl ProjectWalk {
    fn new(directories: &[GuestDirectory], filter: &TreeFilter) -> anyhow::Result<Self> {
        let mut waiting: Vec<ProjectMount> = Vec::new();
        for directory in directories {
            let mount = ProjectMount::new(directory, filter)?;
            let (host, guest) = (directory.host.display(), directory.guest.display());
            ensure!(
                mount.out.as_deref() != Some(Path::new("")),
                "--out is the guest's directory `{host}`; name a directory inside or outside of it"
            );
            match waiting.iter().find(|other| other.directory.guest == directory.guest) {
                Some(other) if other.real == mount.real => {}
                Some(other) => bail!(
                    "`{}` and `{host}` would both be `/{guest}` in the guest; give one another \
                    path with `--dir HOST::GUEST`",
                    other.directory.host.display()
                ),
                None => waiting.push(mount),
            }
        }
        // The guest's `/` cannot be a link. Otherwise, a directory precedes those inside it.
        waiting.sort_by_key(|it| (it.directory.guest != Path::new(""), it.real.iter().count()));
        waiting.reverse();
        Ok(Self {
            places: waiting.iter().map(|mount| mount.directory.guest.clone()).collect(),
            waiting,
            listed: HashMap::new(),
            links: Vec::new(),
            patterns: filter.patterns()?,
            left_out: LeftOut::default(),
        })
    }

    fn pack(&mut self) -> anyhow::Result<(PackedDirectory, Vec<ProjectMount>)> {
        let mut listings = Vec::new();
        while let Some(mount) = self.waiting.pop() {
            if self.enter(mount.real.clone(), mount.directory.guest.clone()) {
                listings.push((self.list(&mount)?, mount));
            }
        }
        for (link, _) in &self.links {
            if let Some(inner) = self.places.iter().find(|it| *it != link && it.starts_with(link)) {
                bail!(
                    "`/{}` is inside a directory that the guest gets twice; give that once",
                    inner.display()
                );
            }
        }
        let sized = listings.iter().map(|(entries, it)| (&*it.directory.host, &entries[..]));
        check_size(&Vec::from_iter(sized), NODES_MAX - OWN_NODES)?;

        // A directory must precede the mounts inside it.
        listings.sort_by(|(_, one), (_, other)| one.directory.guest.cmp(&other.directory.guest));
        let mut packer = TreePacker::new();
        packer.has_times = true;
        for (entries, ProjectMount { directory: GuestDirectory { host, guest }, .. }) in &listings {
            let name = if *guest == Path::new("") { Path::new(".") } else { guest };
            packer.archive.directory(name.as_os_str().as_bytes())?;
            packer.add(host, entries, guest, &mut self.left_out)?;
        }
        self.links.sort();
        for (link, first) in &self.links {
            let to_top = link.iter().skip(1).map(|_| OsStr::new(".."));
            let target: PathBuf =
                [OsStr::new(".")].into_iter().chain(to_top).chain(first).collect();
            packer.archive.link(link.as_os_str().as_bytes(), target.as_os_str().as_bytes())?;
        }
        Ok((packer.finish()?, listings.into_iter().map(|(_, mount)| mount).collect()))
    }

    /// Returns whether a directory is new. Otherwise `guest` becomes a link to its first path.
    fn enter(&mut self, real: PathBuf, guest: PathBuf) -> bool {
        let first = self.listed.entry(real).or_insert_with(|| guest.clone());
        let is_new = *first == guest;
        if !is_new {
            self.links.push((guest, first.clone()));
        }
        is_new
    }

    fn list(&mut self, mount: &ProjectMount) -> anyhow::Result<Vec<WalkedEntry>> {
        let mut left_out = std::mem::take(&mut self.left_out);
        let mut unnamed = Vec::new();
        let mut skips = |below: &Path, is_directory: bool| {
            let (real, guest) = (mount.real.join(below), mount.directory.guest.join(below));
            if mount.omits(below, is_directory, &self.patterns).is_some() || is_system_file(&real) {
                return true;
            }
            if below.to_str().is_none() {
                unnamed.push(mount.shown(below).display().to_string());
                return true;
            }
            // Another mount takes this place, or needs a directory here.
            let hides = |it: &PathBuf| *it == guest || !is_directory && it.starts_with(&guest);
            self.places.iter().any(hides) || is_directory && !self.enter(real, guest)
        };
        let entries = list(&mount.directory.host, &mut skips, &mut left_out)?;
        left_out.unnamed.extend(unnamed);
        self.left_out = left_out;
        Ok(entries)
    }
}
