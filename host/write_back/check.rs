//! The checks that each change must pass before any is applied.

use anyhow::{Context as _, bail, ensure};
use rustix::fs::Dir;

use super::entry::{EntryHandle, EntryStatus, ExaminedEntry};
use super::handles::TargetHandles;
use super::open_files::{InodeUse, OpenInodes};
use super::plan::{PathChange, WritePlan, as_other_kind, parent_of};
use super::refusal::{WriteRefusal, first_of};

/// Linux's `PATH_MAX`, less room for the name of a staged file.
const PATH_BYTES_MAX: usize = 4096 - 32;

const STICKY_BIT: u16 = 0o1000;
const SHARED_SEARCH_BITS: u16 = 0o011;

/// Files that are valid only together with the SQLite database of their name.
const SQLITE_SUFFIXES: [&str; 4] = ["-wal", "-shm", "-journal", ""];

const CHANGED: &str = "the user or another program changed it during this call; try again";
const REPEATED: &str = "another program has made the same change meanwhile, so one of the two \
    would be lost; try again";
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

    /// Runs the guest again on the current files, and returns its plan. `None` if that is not
    /// possible.
    fn plan_again(&self) -> anyhow::Result<Option<WritePlan>> {
        Ok(None)
    }

    /// Returns whether the user has withdrawn the changes. They are then refused without a cause.
    fn is_interrupted(&self) -> bool {
        false
    }
}

enum CheckedPath {
    /// The change can be made, and finds this at its path.
    Changeable(Option<Box<ExaminedEntry>>),
    /// Another program has made the same change.
    AsPlanned,
}

impl TargetHandles<'_> {
    /// Adds the identity of each examined file to the plan, and drops each needless change.
    pub fn check(&self, plan: &mut WritePlan, view: &dyn GuestView) -> Result<(), WriteRefusal> {
        let open = self.open_inodes();
        let mut refusal = WriteRefusal::default();
        let mut needless = WritePlan::default();
        let mut repeated = Vec::new();
        for path in Vec::from_iter(plan.changes.keys().cloned()) {
            if self.is_as_examined(&path, &plan.changes[&path], &open) {
                continue;
            }
            let checked = self.check_change(&path, plan, view, &open);
            let Some(change) = plan.changes.get_mut(&path) else { continue };
            match checked {
                Ok(CheckedPath::Changeable(found)) => {
                    let found = found.filter(|it| change.before.is_some() && it.file.is_some());
                    let is_read = found.as_ref().is_some_and(|it| it.usage == InodeUse::Read);
                    change.examined = found.map(|it| it.status.identity());
                    change.is_followed =
                        is_read && change.after.is_some() && !change.is_destination;
                }
                // A new time alone is no reason to refuse a plan.
                Err(cause) if change.before != change.after || change.is_destination => {
                    refusal.add(&path, &format!("{cause:#}"));
                }
                Err(_) => needless.changes.extend(plan.changes.remove_entry(&path)),
                Ok(CheckedPath::AsPlanned) => {
                    needless.changes.extend(plan.changes.remove_entry(&path));
                    repeated.push(path);
                }
            }
        }
        self.unstage(&needless);
        refusal.into_result()?;
        check_repeated(&repeated, plan, view)
    }

    /// Keeps each removed directory that is not empty or is in use, unless a file needs its name.
    /// Returns a note on them.
    pub fn spare_directories(&self, plan: &mut WritePlan, view: &dyn GuestView) -> Option<String> {
        let open = self.open_inodes();
        let removed = plan.changes.keys().filter(|it| it.ends_with('/') && plan.removes(it));
        let mut spared = Vec::new();
        for path in Vec::from_iter(removed.rev().cloned()) {
            let Ok(Some(directory)) = self.open_directory(&path) else { continue };
            let is_needed = open.use_of(directory.status.inode()) != InodeUse::Unused
                || self.is_emptied(&path, plan).is_ok_and(|is_emptied| !is_emptied);
            if is_needed && !plan.creates(&as_other_kind(&path)) && view.forbids(&path).is_none() {
                plan.changes.remove(&path);
                spared.push(path);
            }
        }
        let why = "a directory stays if a program uses it, or if it has other entries, such as \
            hidden files or links";
        (!spared.is_empty()).then(|| format!("not removed: {}; {why}", first_of(&spared)))
    }

    /// Returns whether an earlier check still holds. The journal of a database has no such
    /// shortcut, because a program may have opened the database.
    fn is_as_examined(&self, path: &str, change: &PathChange, open: &OpenInodes) -> bool {
        let is_same = |found: EntryStatus| {
            Some(found.identity()) == change.examined
                && open.use_of(found.inode()) == InodeUse::Unused
        };
        change.examined.is_some()
            && path == database_of(path)
            && self.entry(path).ok().flatten().and_then(|it| it.status()).is_some_and(is_same)
    }

    fn check_change(
        &self,
        path: &str,
        plan: &WritePlan,
        view: &dyn GuestView,
        open: &OpenInodes,
    ) -> anyhow::Result<CheckedPath> {
        let change = &plan.changes[path];
        let found = self.examine(path, open)?;
        if let Some(why) = view.forbids(path) {
            bail!(why);
        }
        let bytes = std::path::absolute(self.directory.join(path))?.as_os_str().len();
        ensure!(bytes <= PATH_BYTES_MAX, "the path is too long; use a shorter one");
        let is_directory = path.ends_with('/');
        let is_as_planned = match &found {
            None => change.after.is_none(),
            Some(found) => !is_directory && found.digest.is_some() && found.digest == change.after,
        };
        if is_as_planned && change.before != change.after && !view.hides(path) {
            return Ok(CheckedPath::AsPlanned);
        }
        self.check_unused(path, found.as_ref(), open)?;

        let entry = self.entry(path)?;
        if change.before.is_some() {
            let (entry, found) = entry.as_ref().zip(found.as_ref()).context(CHANGED)?;
            let is_same = match is_directory {
                true => found.status.is_directory(),
                false => found.digest == change.before,
            };
            ensure!(is_same, CHANGED);
            check_former(entry, &found.status, change)?;
            // The slots of its files would be in the directory above.
            let gained = entry.directory.status.0.stx_mode & !found.status.0.stx_mode;
            ensure!(
                !(is_directory && plan.makes_room(path)) || gained & SHARED_SEARCH_BITS == 0,
                "a private directory, whose files others could read while a file takes its name; \
                remove the directory first"
            );
        } else if let Some(found) = &found {
            let other = as_other_kind(path);
            let cause = if view.hides(path) || view.hides(&other) { UNSEEN } else { CHANGED };
            ensure!(is_directory && found.status.is_directory() || plan.removes(&other), cause);
        }
        if is_directory && change.after.is_none() {
            ensure!(
                self.is_emptied(path, plan)?,
                "has entries that are not in the sandbox, such as links, hidden files or new \
                files; move or remove single files, and leave the directory"
            );
        }

        let parent = parent_of(path);
        let is_orphan = plan.removes(parent) || plan.creates(&as_other_kind(path));
        ensure!(change.after.is_none() || !is_orphan, "the runtime reports contradictory changes");
        match entry {
            Some(entry) => check_directory(&entry, found.as_ref())?,
            None => ensure!(plan.creates(parent), CHANGED),
        }
        Ok(CheckedPath::Changeable(found.map(Box::new)))
    }

    /// Returns whether a plan removes each entry of a directory.
    fn is_emptied(&self, path: &str, plan: &WritePlan) -> anyhow::Result<bool> {
        let directory = self.open_directory(path)?.context(CHANGED)?;
        for entry in Dir::new(directory.reopen()?)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else { return Ok(false) };
            let is_removed = |end| plan.removes(&format!("{path}{name}{end}"));
            if !(matches!(name, "." | "..") || is_removed("") || is_removed("/")) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Checks the entry that was found at a path, and the other files of its database.
    pub(crate) fn check_unused(
        &self,
        path: &str,
        found: Option<&ExaminedEntry>,
        open: &OpenInodes,
    ) -> anyhow::Result<()> {
        let database = database_of(path);
        let cause = if path == database { IN_USE } else { DATABASE_IN_USE };
        ensure!(!found.is_some_and(ExaminedEntry::is_protected), cause);
        if !self.is_users || path.ends_with('/') {
            return Ok(());
        }
        let parts = SQLITE_SUFFIXES.map(|suffix| format!("{database}{suffix}"));
        let others = parts.iter().filter(|part| *part != path);
        let mut others = others.filter_map(|part| self.entry(part).ok()??.examine(open));
        ensure!(!others.any(|it| it.is_protected()), DATABASE_IN_USE);
        Ok(())
    }
}

/// Checks the changes that another program has made first. That is harmless if both format a file,
/// and a loss if both add to a counter. Only another run of the guest tells which it is.
fn check_repeated(
    repeated: &[String],
    rest: &WritePlan,
    view: &dyn GuestView,
) -> Result<(), WriteRefusal> {
    let Some(first) = repeated.first() else { return Ok(()) };
    let again = view.plan_again().map_err(|error| WriteRefusal::of_error(first, &error))?;
    let mut refusal = WriteRefusal::default();
    if !again.is_some_and(|again| rest.has_effect_of(&again)) {
        repeated.iter().for_each(|path| refusal.add(path, REPEATED));
    }
    refusal.into_result()
}

pub fn database_of(path: &str) -> &str {
    SQLITE_SUFFIXES.iter().find_map(|it| path.strip_suffix(it)).unwrap_or(path)
}

/// Checks that an existing file or directory may be replaced or removed.
fn check_former(
    entry: &EntryHandle,
    found: &EntryStatus,
    change: &PathChange,
) -> anyhow::Result<()> {
    ensure!(
        found.permits_writing(&entry.directory.handle, &entry.name),
        "read-only; use another name, or have its permissions changed"
    );
    ensure!(
        found.is_mount_point() != Some(true),
        "a mount point, which cannot be replaced or removed; leave it in place"
    );
    ensure!(
        found.is_directory()
            || found.0.stx_nlink == 1
            || change.after.is_none() && !change.is_source,
        "has other hard links, which would be separated from it; work on a copy"
    );
    Ok(())
}

/// Checks that the directory of an entry permits its change.
fn check_directory(entry: &EntryHandle, found: Option<&ExaminedEntry>) -> anyhow::Result<()> {
    let above = &entry.directory.status.0;
    let is_owner = |it: &ExaminedEntry| {
        [0, it.status.0.stx_uid, above.stx_uid].contains(&rustix::process::geteuid().as_raw())
    };
    let may_unlink = above.stx_mode & STICKY_BIT == 0 || found.is_none_or(is_owner);
    ensure!(
        may_unlink && entry.directory.is_writable,
        "its directory is read-only; use another directory, or have its permissions changed"
    );
    Ok(())
}
