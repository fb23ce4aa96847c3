//! The checks that each change must pass before any is applied.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use rustix::fs::{Access, AtFlags, CWD, StatxAttributes, StatxFlags, access, statx};

use super::open_files::OpenInodes;
use super::plan::{PathChange, WritePlan, as_other_kind, parent_of};
use super::refusal::{WriteRefusal, first_of};
use crate::target::TargetDirectory;

/// Linux's `PATH_MAX`, less room for the name of a staged file.
const PATH_BYTES_MAX: usize = 4096 - 32;

const STICKY_BIT: u32 = 0o1000;

/// Files that are valid only together with the SQLite database of their name.
const SQLITE_SUFFIXES: [&str; 4] = ["-wal", "-shm", "-journal", ""];

const CHANGED: &str = "the user or another program changed it during this call; try again";
const UNSEEN: &str = "the user has a file or directory of this name, which is not in the sandbox; \
    use another name";
const IN_USE: &str = "in use by another program, which has it locked, mapped or open for writing; \
    close that program, or work on a copy";
const DATABASE_IN_USE: &str = "part of a database that is in use by another program; to query it, \
    copy it and its `-wal` file to /tmp and open the copy; to change it, close that program";

/// The part of a directory that a guest has seen, and may change.
pub trait GuestView {
    /// Returns whether a path exists, and is not in the sandbox.
    fn hides(&self, path: &str) -> bool;

    /// Returns why the guest may not create, change or remove a path.
    fn forbids(&self, path: &str) -> Option<String>;
}

impl TargetDirectory {
    pub fn check(&self, plan: &WritePlan, view: &dyn GuestView) -> Result<(), WriteRefusal> {
        let open = OpenInodes::default();
        let mut refusal = WriteRefusal::default();
        for path in plan.changes.keys() {
            if let Err(cause) = self.check_change(path, plan, view, &open) {
                refusal.add(path, &format!("{cause:#}"));
            }
        }
        refusal.into_result()
    }

    /// A new time alone is no reason to refuse a plan.
    pub fn drop_refused_touches(&self, plan: &mut WritePlan, view: &dyn GuestView) {
        let open = OpenInodes::default();
        let touched = plan.changes.iter().filter(|(_, it)| it.before == it.after);
        let touched = touched.filter(|(_, it)| !it.is_destination).map(|(path, _)| path.clone());
        for path in touched.collect::<Vec<_>>() {
            if self.check_change(&path, plan, view, &open).is_err() {
                plan.changes.remove(&path);
            }
        }
    }

    /// Keeps each removed directory that is not empty or is in use, unless a file needs its name.
    /// Returns a note on them.
    pub fn spare_directories(&self, plan: &mut WritePlan, view: &dyn GuestView) -> Option<String> {
        let open = OpenInodes::default();
        let removed = plan.changes.keys().filter(|it| it.ends_with('/') && plan.removes(it));
        let mut spared = Vec::new();
        for path in Vec::from_iter(removed.rev().cloned()) {
            let is_needed = self.is_emptied(&path, plan).is_ok_and(|is_emptied| !is_emptied)
                || self.is_users && open.has(&self.directory.join(&path));
            if is_needed && !plan.creates(&as_other_kind(&path)) && view.forbids(&path).is_none() {
                plan.changes.remove(&path);
                spared.push(path);
            }
        }
        let why = "a directory stays if a program uses it, or if it has other entries, such as \
            hidden files or links";
        (!spared.is_empty()).then(|| format!("not removed: {}; {why}", first_of(&spared)))
    }

    fn check_change(
        &self,
        path: &str,
        plan: &WritePlan,
        view: &dyn GuestView,
        open: &OpenInodes,
    ) -> anyhow::Result<()> {
        let change = &plan.changes[path];
        let target = self.resolve(path)?;
        if let Some(why) = view.forbids(path) {
            bail!(why);
        }
        let bytes = std::path::absolute(&target)?.as_os_str().len();
        ensure!(bytes <= PATH_BYTES_MAX, "the path is too long; use a shorter one");
        self.check_unused(path, open)?;

        let found = target.symlink_metadata().ok();
        if change.before.is_some() {
            ensure!(self.digest(path) == change.before, CHANGED);
            check_former(&target, change)?;
        } else if let Some(found) = &found {
            let other = as_other_kind(path);
            let is_same_directory = path.ends_with('/') && found.is_dir();
            let cause = if view.hides(path) || view.hides(&other) { UNSEEN } else { CHANGED };
            ensure!(is_same_directory || plan.removes(&other), cause);
        }
        if path.ends_with('/') && change.after.is_none() {
            ensure!(
                self.is_emptied(path, plan)?,
                "has entries that are not in the sandbox, such as links, hidden files or new \
                files; move or remove single files, and leave the directory"
            );
        }

        let parent = parent_of(path);
        let is_orphan = plan.removes(parent) || plan.creates(&as_other_kind(path));
        ensure!(change.after.is_none() || !is_orphan, "the runtime reports contradictory changes");
        let Some(directory) = self.metadata(parent).filter(fs::Metadata::is_dir) else {
            ensure!(plan.creates(parent), CHANGED);
            return Ok(());
        };
        let user = rustix::process::geteuid().as_raw();
        let may_unlink = directory.mode() & STICKY_BIT == 0
            || found.is_none_or(|it| [0, it.uid(), directory.uid()].contains(&user));
        ensure!(
            may_unlink && is_writable(&self.resolve_directory(parent)?),
            "its directory is read-only; use another directory, or have its permissions changed"
        );
        Ok(())
    }

    /// Returns whether a plan removes each entry of a directory.
    fn is_emptied(&self, path: &str, plan: &WritePlan) -> anyhow::Result<bool> {
        for entry in fs::read_dir(self.resolve(path)?)? {
            let Ok(name) = entry?.file_name().into_string() else { return Ok(false) };
            if !plan.removes(&format!("{path}{name}")) && !plan.removes(&format!("{path}{name}/")) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub(crate) fn check_unused(&self, path: &str, open: &OpenInodes) -> anyhow::Result<()> {
        if !self.is_users {
            return Ok(());
        }
        let database = database_of(path);
        for part in SQLITE_SUFFIXES.map(|suffix| format!("{database}{suffix}")) {
            let place = self.directory.join(&part);
            let cause = if part == path && path == database { IN_USE } else { DATABASE_IN_USE };
            ensure!(!((part == path || place.is_file()) && open.protects(&place)), cause);
        }
        Ok(())
    }
}

pub fn database_of(path: &str) -> &str {
    SQLITE_SUFFIXES.iter().find_map(|it| path.strip_suffix(it)).unwrap_or(path)
}

/// Checks that an existing file or directory may be replaced or removed.
pub fn check_former(target: &Path, change: &PathChange) -> anyhow::Result<()> {
    let found = target.symlink_metadata().context(CHANGED)?;
    ensure!(is_writable(target), "read-only; use another name, or have its permissions changed");
    ensure!(
        !has_attribute(target, StatxAttributes::MOUNT_ROOT),
        "a mount point, which cannot be replaced or removed; leave it in place"
    );
    ensure!(
        found.is_dir() || found.nlink() == 1 || change.after.is_none() && !change.is_source,
        "has other hard links, which would be separated from it; work on a copy"
    );
    Ok(())
}

/// The mode counts for root too.
fn is_writable(path: &Path) -> bool {
    path.metadata().is_ok_and(|it| !it.permissions().readonly())
        && access(path, Access::WRITE_OK).is_ok()
        && !has_attribute(path, StatxAttributes::APPEND)
}

fn has_attribute(path: &Path, attribute: StatxAttributes) -> bool {
    let found = statx(CWD, path, AtFlags::empty(), StatxFlags::empty());
    found.is_ok_and(|it| it.stx_attributes.contains(attribute))
}
