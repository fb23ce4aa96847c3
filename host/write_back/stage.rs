//! The part of a transaction before its commit. It changes no visible file.

use std::collections::{BTreeSet, HashSet};
use std::fs::File;
use std::io::{self, Seek as _};
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, ensure};
use rustix::fs::OFlags;

use super::check::GuestView;
use super::handles::TargetHandles;
use super::plan::{NewContents, PathChange, StagedName, WritePlan, parent_of};
use super::refusal::WriteRefusal;
use super::slots::Slot;
use compute_base::random::random_bytes;
use compute_base::storage::digest_of;

/// Most changes whose files and directories are synced one by one. For more, one sync of their file
/// system is faster.
const SINGLE_SYNCS_MAX: usize = 64;

impl TargetHandles<'_> {
    /// Checks all changes, and stages each new content. Before that, `record` stores the plan, so
    /// that no slot is forgotten. A refusal leaves the directory as it was.
    pub fn prepare(
        &self,
        plan: &mut WritePlan,
        view: &dyn GuestView,
        contents: &NewContents<'_>,
        record: &dyn Fn(&WritePlan) -> Result<(), WriteRefusal>,
    ) -> Result<(), WriteRefusal> {
        self.check(plan, view)?;
        if plan.changes.is_empty() {
            return Ok(());
        }
        self.name_slots(plan)?;
        record(plan)?;
        // Staging takes time, in which another program can open or change a file.
        let staged = self.stage_all(plan, view, contents).and_then(|()| self.check(plan, view));
        let staged = staged.and_then(|()| check_interrupt(view));
        staged.inspect_err(|_| self.unstage(plan))
    }

    /// Gives a slot to each changed file that has none. It is in the nearest directory that exists
    /// throughout, because a rename cannot cross a mount point.
    pub(crate) fn name_slots(&self, plan: &mut WritePlan) -> Result<(), WriteRefusal> {
        let name = |path: &str| {
            let above = plan.replaced_directory_above(path).unwrap_or(path);
            let directory = self.nearest_directory(parent_of(above))?.path.clone();
            anyhow::Ok(StagedName { directory, id: u64::from_le_bytes(random_bytes()?) })
        };
        let mut names = Vec::new();
        for (path, _) in plan.changed_files().filter(|(_, it)| it.staged.is_none()) {
            names.push((path.clone(), name(path).map_err(|it| WriteRefusal::of_error(path, &it))?));
        }
        for (path, name) in names {
            plan.changes.entry(path).and_modify(|change| change.staged = Some(name));
        }
        Ok(())
    }

    fn stage_all(
        &self,
        plan: &WritePlan,
        view: &dyn GuestView,
        contents: &NewContents<'_>,
    ) -> Result<(), WriteRefusal> {
        for (path, change) in &plan.changes {
            (self.at_kill_point)();
            check_interrupt(view)?;
            if change.after.is_none() || change.staged.is_none() {
                continue;
            }
            let slot = self.slot(path, change).context("its directory is gone");
            slot.and_then(|slot| self.stage(&slot, plan, contents))
                .map_err(|it| WriteRefusal::of_error(path, &it))?;
        }
        self.flush(plan).map_err(|error| WriteRefusal::of_error(".", &error))
    }

    /// The content is durable after [`Self::flush`].
    pub(crate) fn stage(
        &self,
        slot: &Slot<'_>,
        plan: &WritePlan,
        contents: &NewContents<'_>,
    ) -> anyhow::Result<()> {
        let change = slot.change;
        let digest = change.after.context("it has no content")?;
        let damaged = || format!("`{}` is missing or changed", self.name_of_copy(&digest));
        let mut content = contents.open(&digest, self).with_context(damaged)?;
        let mode = if change.access.is_some() { 0o600 } else { 0o666 & !change.withheld };
        let flags = OFlags::RDWR | OFlags::CREATE | OFlags::EXCL;
        let mut file = slot.hidden.open_with_mode(flags, mode)?;
        let mut fill = || {
            io::copy(&mut content, &mut file)?;
            file.rewind()?;
            ensure!(digest_of(&mut file)? == digest, damaged());
            set_attributes(&file, change)?;
            if plan.changes.len() <= SINGLE_SYNCS_MAX {
                file.sync_all()?;
            }
            Ok(())
        };
        fill().inspect_err(|_| drop(slot.hidden.remove()))
    }

    /// Makes the entries of a plan durable.
    pub(crate) fn flush(&self, plan: &WritePlan) -> io::Result<()> {
        let paths: BTreeSet<_> = plan.changes.keys().map(|path| parent_of(path)).collect();
        let mut devices = HashSet::new();
        for directory in paths.into_iter().filter_map(|it| self.open_directory(it).ok()?) {
            if plan.changes.len() <= SINGLE_SYNCS_MAX {
                directory.reopen()?.sync_all()?;
            } else if devices.insert(directory.status.inode().0) {
                rustix::fs::syncfs(directory.reopen()?)?;
            }
        }
        Ok(())
    }
}

fn check_interrupt(view: &dyn GuestView) -> Result<(), WriteRefusal> {
    if view.is_interrupted() { Err(WriteRefusal::default()) } else { Ok(()) }
}

pub fn set_attributes(file: &File, change: &PathChange) -> io::Result<()> {
    let modified = change.modified_unix_ms.map(Duration::from_millis);
    if let Some(time) = modified.and_then(|it| SystemTime::UNIX_EPOCH.checked_add(it)) {
        // Only the owner may set a time.
        let _ = file.set_modified(time);
    }
    change.access.iter().try_for_each(|access| access.give_to(file, change.withheld))
}
