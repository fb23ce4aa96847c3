//! `Slot`: the hidden name of a changed file. It has the new content until the change is made, and
//! then the displaced file. So the same exchange makes a change and undoes it.

use anyhow::Context as _;
use rustix::fs::RenameFlags;

use super::entry::{EntryHandle, ExaminedEntry};
use super::handles::TargetHandles;
use super::plan::{PathChange, StagedName, WritePlan, name_of};
use compute_files::TEMPORARY;

/// Bytes of a name that leave room for the suffix of a conflict.
const STEM_BYTES_MAX: usize = 220;

pub struct Slot<'a> {
    pub path: &'a str,
    pub change: &'a PathChange,
    pub hidden: EntryHandle,
    /// The entry of the path, if its directory exists.
    place: Option<EntryHandle>,
    id: u64,
    pub at_kill_point: fn(),
}

impl TargetHandles<'_> {
    /// Returns `None` if the change has no slot, or if the directory of the slot is gone.
    pub(crate) fn slot<'a>(&self, path: &'a str, change: &'a PathChange) -> Option<Slot<'a>> {
        let StagedName { directory, id } = change.staged.as_ref()?;
        let hidden = self.open_directory(directory).ok()??.entry(hidden_name(*id));
        let place = self.entry(path).ok().flatten();
        Some(Slot { path, change, hidden, place, id: *id, at_kill_point: self.at_kill_point })
    }

    /// Removes the files of a plan that is not committed. One that stays is hidden, and harmless.
    pub fn unstage(&self, plan: &WritePlan) {
        for (path, change) in plan.changed_files().filter(|(_, it)| it.after.is_some()) {
            let _ = self.slot(path, change).map(|slot| slot.hidden.remove());
        }
    }
}

impl Slot<'_> {
    pub fn place(&self) -> anyhow::Result<&EntryHandle> {
        self.place.as_ref().context("its directory is gone")
    }

    /// Returns whether the path is as the change leaves it.
    pub fn is_in_place(&self) -> bool {
        match self.change.after {
            None => self.place.as_ref().and_then(EntryHandle::status).is_none(),
            after => self.place.as_ref().and_then(EntryHandle::digest) == after,
        }
    }

    /// Returns whether a displaced file is the one that was examined. An overlay may have given it
    /// another inode.
    pub fn is_former(&self, found: &ExaminedEntry) -> bool {
        let modified = found.status.identity().modified;
        found.digest == self.change.before
            && self.change.examined.is_some_and(|it| it.modified == modified)
    }

    pub fn is_new(&self, found: &ExaminedEntry) -> bool {
        found.digest.is_some() && found.digest == self.change.after
    }

    /// Returns whether another program has put the new content there just before the change.
    pub fn has_displaced_its_equal(&self) -> bool {
        let modified = self.hidden.status().map(|found| found.identity().modified);
        self.change.after.is_some()
            && modified != self.change.examined.map(|it| it.modified)
            && self.hidden.digest() == self.change.after
    }

    pub fn make_change(&self) -> anyhow::Result<()> {
        self.swap(self.change.after.is_some(), self.change.before.is_some())
    }

    pub fn undo_change(&self) -> anyhow::Result<()> {
        self.swap(self.change.before.is_some(), self.change.after.is_some())
    }

    fn swap(&self, has_hidden: bool, has_place: bool) -> anyhow::Result<()> {
        let (hidden, place) = (&self.hidden, self.place()?);
        if !has_hidden {
            return Ok(place.hide_as(hidden)?);
        }
        if !has_place {
            return Ok(hidden.reveal_as(place)?);
        }
        if hidden.rename_with(place, RenameFlags::EXCHANGE)? {
            return Ok(());
        }
        place.hide_as(&self.aside())?;
        (self.at_kill_point)();
        let revealed = hidden.reveal_as(place);
        (self.at_kill_point)();
        self.end_exchange()?;
        Ok(revealed?)
    }

    /// A file system without an atomic exchange needs this third name.
    fn aside(&self) -> EntryHandle {
        self.hidden.directory.entry(hidden_name(!self.id))
    }

    /// Moves the file under the third name to whichever of the other two is free.
    pub fn end_exchange(&self) -> anyhow::Result<()> {
        let aside = self.aside();
        let is_free_of = |other: &EntryHandle| aside.reveal_as(other).is_ok();
        if aside.status().is_none()
            || is_free_of(&self.hidden)
            || self.place().is_ok_and(is_free_of)
        {
            return Ok(());
        }
        anyhow::bail!("the former content is in `{}`", self.keep_beside(&aside, !self.id)?)
    }

    /// Gives the file in the slot a visible name, and returns its path.
    pub fn keep(&self) -> anyhow::Result<String> {
        self.keep_beside(&self.hidden, self.id)
    }

    fn keep_beside(&self, hidden: &EntryHandle, id: u64) -> anyhow::Result<String> {
        let stem = name_of(self.path).trim_start_matches('.');
        let stem = &stem[..stem.floor_char_boundary(STEM_BYTES_MAX)];
        let beside = hidden.directory.entry(format!("{stem}.conflict-{id:016x}"));
        let directory = &hidden.directory.path;
        let stays = || format!("a version of it stays in `{directory}{}`", hidden.name);
        hidden.reveal_as(&beside).with_context(stays)?;
        Ok(format!("{directory}{}", beside.name))
    }
}

fn hidden_name(id: u64) -> String {
    format!("{TEMPORARY}{id:016x}")
}
