//! The part of a transaction after its commit. It is idempotent, and spares each later change.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read as _};

use anyhow::{Context as _, anyhow, bail, ensure};
use rustix::fs::{AtFlags, Dir, Mode, OFlags, mkdirat, unlinkat};
use rustix::io::Errno;

use super::access::FileAccess;
use super::entry::{EntryHandle, EntryStatus};
use super::handles::TargetHandles;
use super::open_files::OpenInodes;
use super::plan::{PathChange, WritePlan};
use super::refusal::WriteRefusal;
use super::slots::Slot;
use super::stage::set_attributes;
use compute_base::storage::digest_of;

const CHANGED: &str = "the user may have changed it meanwhile";
const GONE: &str = "its directory is gone";

/// A file that is as planned is this transaction's own work only after a kill. Otherwise another
/// program has made the same change, and one of the two would be lost.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ApplyPass {
    First,
    Resumed,
}

/// The paths that were changed, and the reasons why others were not.
#[derive(Default)]
struct PlanProgress<'a> {
    made: BTreeSet<String>,
    failures: BTreeMap<&'a str, anyhow::Error>,
}

impl TargetHandles<'_> {
    /// Makes each change that is still possible, and drops the others from the plan. A failure is
    /// only a note, because it would otherwise block each later call.
    pub fn apply(&self, plan: &mut WritePlan) -> Vec<String> {
        self.apply_as(plan, ApplyPass::First)
    }

    pub(crate) fn apply_as(&self, plan: &mut WritePlan, pass: ApplyPass) -> Vec<String> {
        // Removals come last unless they make room, so that a moved file is always visible.
        let removals = plan.changes.iter().rev().filter(|(_, it)| it.after.is_none());
        let (early, late): (Vec<_>, Vec<_>) = removals.partition(|(path, _)| plan.makes_room(path));
        let (directories, files): (Vec<_>, Vec<_>) =
            late.into_iter().partition(|(path, _)| path.ends_with('/'));
        let writes = plan.changes.iter().filter(|(_, it)| it.after.is_some());

        let mut progress = PlanProgress::default();
        for (path, change) in early.into_iter().chain(writes) {
            progress.add(path, self.make(path, change, pass));
        }
        let is_write_missing = progress.failures.keys().any(|path| !plan.removes(path));
        let remove = |path, change| match is_write_missing {
            true => Err(anyhow!("it may be part of a move")),
            false => self.make(path, change, pass),
        };
        for (path, change) in files {
            progress.add(path, remove(path, change));
        }
        // A displaced file goes only when its successor is durable.
        let flushed = self.flush(plan);
        self.settle_all(plan, &mut progress);
        for (path, change) in directories {
            progress.add(path, remove(path, change));
        }
        let notes = progress.notes(flushed.and_then(|()| self.flush(plan)));
        let made = progress.made;
        plan.changes.retain(|path, _| made.contains(path));
        notes
    }

    /// Empties the slots of a plan, and makes no further change.
    pub(crate) fn settle_only(&self, plan: &mut WritePlan) -> Vec<String> {
        let mut progress = PlanProgress::default();
        self.settle_all(plan, &mut progress);
        let notes = progress.notes(self.flush(plan));
        plan.changes.clear();
        notes
    }

    /// Returns false if the change was made before.
    fn make(&self, path: &str, change: &PathChange, pass: ApplyPass) -> anyhow::Result<bool> {
        (self.at_kill_point)();
        let entry = match self.entry(path)? {
            None if change.after.is_none() => return Ok(false),
            entry => entry.context(GONE)?,
        };
        match (path.ends_with('/'), change.after) {
            (true, None) => self.remove_directory(path, &entry),
            (true, Some(_)) => self.make_directory(&entry, change),
            (false, after) if after == change.before => touch(&entry, change),
            (false, _) => displace(&self.slot(path, change).context(GONE)?, pass),
        }
    }

    fn remove_directory(&self, path: &str, entry: &EntryHandle) -> anyhow::Result<bool> {
        match unlinkat(&entry.directory.handle, &entry.name, AtFlags::REMOVEDIR) {
            Err(Errno::NOENT | Errno::NOTDIR) => return Ok(false),
            removed => removed?,
        }
        self.forget(path);
        Ok(true)
    }

    fn make_directory(&self, entry: &EntryHandle, change: &PathChange) -> anyhow::Result<bool> {
        let mode = change.access.as_ref().map_or(0o777, FileAccess::plain_mode) & !change.withheld;
        match mkdirat(&entry.directory.handle, &entry.name, Mode::from_raw_mode(mode)) {
            Err(Errno::EXIST) => {}
            made => made?,
        }
        (self.at_kill_point)();
        let directory = entry.open(OFlags::DIRECTORY)?;
        // A new directory that has more entries than `.` and `..` is complete, or is the user's.
        if change.before.is_some() || Dir::read_from(&directory)?.nth(2).is_none() {
            set_attributes(&directory, change)?;
        }
        Ok(true)
    }

    /// Empties the slots. A program that has opened a file before its displacement has now either
    /// written to it, or still has it open.
    fn settle_all<'a>(&self, plan: &'a WritePlan, progress: &mut PlanProgress<'a>) {
        let open = self.open_inodes();
        for (path, change) in plan.changed_files() {
            (self.at_kill_point)();
            if let Some(Err(error)) = self.slot(path, change).map(|slot| settle(&slot, &open)) {
                progress.made.remove(path);
                let why =
                    progress.failures.remove(path.as_str()).unwrap_or_else(|| anyhow!(CHANGED));
                progress.failures.insert(path, anyhow!("{why:#}; {error:#}"));
            }
        }
    }
}

impl<'a> PlanProgress<'a> {
    fn add(&mut self, path: &'a str, is_made: anyhow::Result<bool>) {
        match is_made {
            Ok(is_made) => self.made.extend(is_made.then(|| path.to_owned())),
            Err(error) => drop(self.failures.insert(path, error)),
        }
    }

    fn notes(&self, flushed: io::Result<()>) -> Vec<String> {
        let mut notes = WriteRefusal::default();
        for (path, error) in &self.failures {
            notes.add(path, &format!("not changed: {error:#}"));
        }
        if let Err(error) = flushed {
            notes.add(".", &format!("cannot be flushed: {error}"));
        }
        notes.lines().collect()
    }
}

fn touch(entry: &EntryHandle, change: &PathChange) -> anyhow::Result<bool> {
    let found = entry.examine(&OpenInodes::none()).filter(|it| it.digest == change.after);
    set_attributes(&found.and_then(|it| it.file).context(CHANGED)?, change)?;
    Ok(true)
}

fn displace(slot: &Slot<'_>, pass: ApplyPass) -> anyhow::Result<bool> {
    let change = slot.change;
    let found = slot.place()?.status();
    let identity = found.as_ref().map(EntryStatus::identity);
    if identity != change.examined || found.is_some() != change.before.is_some() {
        // A directory may have taken the name of a removed file.
        let is_removed = change.after.is_none() && found.is_some_and(|it| it.is_directory());
        ensure!(is_removed || pass == ApplyPass::Resumed && slot.is_in_place(), CHANGED);
        return Ok(false);
    }
    (slot.at_kill_point)();
    if !(change.is_followed && append(slot)?) {
        slot.make_change()?;
        ensure!(!slot.has_displaced_its_equal(), CHANGED);
    }
    Ok(true)
}

/// Deletes the file in a slot if nobody needs it. The error says where it is otherwise.
fn settle(slot: &Slot<'_>, open: &OpenInodes) -> anyhow::Result<()> {
    let Some(mut found) = slot.hidden.examine(open) else { return Ok(()) };
    // NFS and FUSE only rename a file that is open.
    found.file = None;
    let is_new = slot.is_new(&found);
    if !found.is_protected() && (slot.is_former(&found) || is_new && slot.is_in_place()) {
        return slot.hidden.remove().context("its hidden copy cannot be removed");
    }
    let is_put_back = !is_new && slot.is_in_place() && slot.undo_change().is_ok();
    ensure!(!is_put_back || slot.change.after.is_some(), "it is put back");
    let version = if is_new || is_put_back { "the new content" } else { "the user's version" };
    bail!("{version} is in `{}`", slot.keep()?)
}

/// Extends a file in place if the new content begins with it, so that a reader such as `tail -f`
/// sees the rest. Returns whether it has.
pub fn append(slot: &Slot<'_>) -> anyhow::Result<bool> {
    let mut new = slot.hidden.open(OFlags::RDONLY)?;
    let mut file = slot.place()?.open(OFlags::RDWR | OFlags::APPEND)?;
    let former_bytes = file.metadata()?.len();
    if digest_of(&mut (&new).take(former_bytes))? != digest_of(&mut file)? {
        return Ok(false);
    }
    io::copy(&mut new, &mut file).inspect_err(|_| drop(file.set_len(former_bytes)))?;
    set_attributes(&file, slot.change)?;
    file.sync_all()?;
    Ok(true)
}
