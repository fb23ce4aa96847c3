//! The end of a transaction that was killed after its commit. It is completed if its files are as
//! it left them. A user who has changed one since has seen a part of the changes, and may have
//! undone that part. So the transaction is then undone too.

use std::collections::HashSet;

use super::apply::{ApplyPass, append};
use super::entry::EntryHandle;
use super::handles::TargetHandles;
use super::open_files::OpenInodes;
use super::plan::{NewContents, PathChange, WritePlan, as_other_kind, parents};
use super::refusal::{WriteRefusal, first_of};
use super::slots::Slot;
use compute_base::digest::Digest;

#[derive(PartialEq, Eq)]
enum ChangeState {
    Made,
    Pending,
    /// Another program has changed the path, or uses it.
    Overtaken,
}

impl TargetHandles<'_> {
    /// Leaves in the plan the changes that are made now, and returns notes on the others.
    pub fn resume(&self, plan: &mut WritePlan, contents: &NewContents<'_>) -> Vec<String> {
        let lacks_identity = |it: &PathChange| it.before.is_some() && it.examined.is_none();
        if plan.changed_files().any(|(_, it)| lacks_identity(it) || it.staged.is_none()) {
            self.adopt(plan, contents);
            return self.apply_as(plan, ApplyPass::Resumed);
        }
        let open = self.open_inodes();
        let mut notes = WriteRefusal::default();
        let (mut overtaken, mut is_pending) = (Vec::new(), false);
        for (path, change) in plan.changed_files() {
            let slot = self.slot(path, change);
            if let Some(Err(error)) = slot.as_ref().map(Slot::end_exchange) {
                notes.add(path, &format!("{error:#}"));
            }
            match self.state_of(path, change, slot.as_ref(), plan, &open) {
                ChangeState::Made => {}
                ChangeState::Pending => is_pending = true,
                ChangeState::Overtaken => overtaken.push(path.clone()),
            }
        }
        if overtaken.is_empty() {
            return self.apply_as(plan, ApplyPass::Resumed);
        }
        let why = "because these files or their hidden copies have changed since";
        let changed = format!("{why}: {}", first_of(&overtaken));
        if is_pending {
            self.undo(plan, &mut notes);
            plan.changes.clear();
            let undone =
                format!("the replaced and removed files are put back, {changed}; new ones stay");
            return [undone].into_iter().chain(notes.lines()).collect();
        }
        let left = format!("nothing more is written, {changed}; the files written so far stay");
        [left].into_iter().chain(notes.lines()).chain(self.settle_only(plan)).collect()
    }

    fn state_of(
        &self,
        path: &str,
        change: &PathChange,
        slot: Option<&Slot<'_>>,
        plan: &WritePlan,
        open: &OpenInodes,
    ) -> ChangeState {
        let Ok(found) = self.examine(path, open) else { return ChangeState::Overtaken };
        // A directory that makes room for this file, or that has taken its name, is no change.
        let other = as_other_kind(path);
        let found =
            found.filter(|it| !(it.status.is_directory() && plan.changes.contains_key(&other)));
        if found.as_ref().map(|it| it.digest) == change.after.map(Some) {
            return ChangeState::Made;
        }
        let is_ready = |slot: &&Slot<'_>| slot.hidden.digest() == change.after;
        let Some(slot) = slot.filter(is_ready) else { return ChangeState::Overtaken };
        let (found, examined) = match (found, change.examined) {
            (None, None) => return ChangeState::Pending,
            (Some(found), Some(examined)) => (found, examined),
            _ => return ChangeState::Overtaken,
        };
        let identity = found.status.identity();
        let has_grown = identity.inode == examined.inode && identity.bytes > examined.bytes;
        if self.check_unused(path, Some(&found), open).is_err() {
            ChangeState::Overtaken
        } else if identity == examined {
            ChangeState::Pending
        } else if has_grown && append(slot).unwrap_or(false) {
            // The kill has torn an append.
            ChangeState::Made
        } else {
            ChangeState::Overtaken
        }
    }

    /// Puts each displaced file back, and empties the slots. A new file stays, because its source
    /// may be gone. A kill during this leaves a state from which `resume` comes here again.
    fn undo(&self, plan: &WritePlan, notes: &mut WriteRefusal) {
        let slots = || plan.changed_files().filter_map(|(path, change)| self.slot(path, change));
        for slot in slots() {
            (self.at_kill_point)();
            let is_displaced = slot.hidden.status().is_some() && slot.change.before.is_some();
            if is_displaced && slot.hidden.digest() != slot.change.after && slot.is_in_place() {
                // After a failure, the file is kept below.
                let _ = slot.undo_change();
            }
        }
        let _ = self.flush(plan);
        let digest_at =
            |path| self.entry(path).ok().flatten().as_ref().and_then(EntryHandle::digest);
        let visible: HashSet<Digest> = plan.changes.keys().filter_map(|it| digest_at(it)).collect();
        let former: HashSet<Digest> =
            plan.changed_files().filter_map(|(_, it)| it.before).collect();
        let open = self.open_inodes();
        for slot in slots() {
            let Some(mut found) = slot.hidden.examine(&open) else { continue };
            found.file = None;
            let is_only_new = |digest| slot.is_new(&found) && !former.contains(&digest);
            let is_spare = found.digest.is_some_and(|it| visible.contains(&it) || is_only_new(it));
            if !is_spare || found.is_protected() || slot.hidden.remove().is_err() {
                let kept = slot.keep().map(|beside| format!("another version is in `{beside}`"));
                notes.add(slot.path, &kept.unwrap_or_else(|error| format!("{error:#}")));
            }
        }
        let _ = self.flush(plan);
    }

    /// Completes a plan of a release up to 0.7.0, which knows a file only by its content. Such a
    /// plan removes a file only if the target has a copy of it.
    fn adopt(&self, plan: &mut WritePlan, contents: &NewContents<'_>) {
        let written = plan.changed_files().filter(|(_, it)| it.after.is_some());
        let above = written.flat_map(|(path, _)| parents(path)).map(str::to_owned);
        for path in Vec::from_iter(above.filter(|it| self.metadata(it).is_none())) {
            plan.changes.entry(path).or_default().after = Some(Digest::of(b""));
        }
        // A change without a slot gets a note from `apply`.
        let _ = self.name_slots(plan);
        let open = self.open_inodes();
        for path in Vec::from_iter(plan.changed_files().map(|(path, _)| path.clone())) {
            let mut change = plan.changes[&path].clone();
            let found = self.examine(&path, &open).ok().flatten();
            let is_former = found.as_ref().map(|it| it.digest) == change.before.map(Some)
                && self.check_unused(&path, found.as_ref(), &open).is_ok();
            if is_former && (change.after.is_some() || self.copies.is_some()) {
                change.examined = found.map(|it| it.status.identity());
            }
            // Only a moved content exists nowhere else.
            let is_needed = change.after.is_some() && (is_former || change.is_destination);
            if let Some(slot) = self.slot(&path, &change).filter(|_| is_needed) {
                // This fails if the content is staged already.
                let _ = self.stage(&slot, plan, contents);
            }
            plan.changes.insert(path, change);
        }
        let _ = self.flush(plan);
    }
}
