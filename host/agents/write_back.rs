//! The write-back of a session: each step and each restore is a transaction of
//! `compute_write_back`. A step commits by its proof. After a kill, `recover` completes the
//! recorded plan, or discards it.

mod plan;
mod unkept;
mod restore;
#[cfg(test)]
mod tests;

use std::fs;

use anyhow::Context as _;

use self::plan::{PlanPurpose, RecordedPlan, contents_of, former_copy};
pub use self::restore::{RestoreReport, RestoredFile, restore_files};
use crate::journal::{CHANGES, Journal};
use crate::listing::FileListing;
use crate::workspace::{Workspace, kill_point};
use compute_base::private_file::sync_directory_of;
use compute_base::program;
use compute_base::storage::if_exists;
use compute_base::text::shell_word;
use compute_view::session::{StepHead, StepOutput};
use compute_write_back::{
    FileAccess, NewContents, TargetHandles, WritePlan, WriteRefusal, first_of,
};

const OTHERS_READ: u32 = 0o004;

/// A step that has run, and is not in the journal yet.
pub struct ProposedStep<'a> {
    pub number: u64,
    pub head: &'a StepHead,
    pub output: &'a StepOutput<'a>,
    pub listing: &'a FileListing,
}

impl Workspace {
    /// Applies all changes of a step after `commit`, and returns notes on them; or refuses all.
    pub fn write_back(
        &self,
        step: &ProposedStep<'_>,
        commit: impl FnOnce() -> std::io::Result<()>,
    ) -> anyhow::Result<Result<Vec<String>, WriteRefusal>> {
        let contents = contents_of(step.output);
        let mut plan = RecordedPlan::of_step(step.number, step.head, step.output);
        let handles = self.handles();
        handles.choose_modes(&mut plan, &step.head.files, &contents);
        let mut notes = unkept::notes_on_unkept(step.output);
        notes.extend(handles.spare_directories(&mut plan, step.listing));
        let prepared = match unkept::check_unkept(&plan, step.head, step.output) {
            Ok(()) => self.prepare_recorded(&handles, &mut plan, step.listing, &contents),
            Err(refusal) => Err(refusal.with(handles.check(&mut plan, step.listing).err())),
        };
        if let Err(refusal) = prepared {
            return Ok(Err(refusal));
        }
        if let Err(error) = commit() {
            // If the proof is there nevertheless, the next call completes the step.
            if self.journal.steps()? < step.number {
                self.discard(&plan);
                return Ok(Err(WriteRefusal::of_error(Journal::DIRECTORY, &error)));
            }
            return Err(error).context("cannot flush the journal; call again");
        }
        notes.extend(self.complete(&mut plan, |plan| handles.apply(plan))?);
        notes.extend(notes_on_access(&handles, &plan));
        // The sandbox accepts the call, and its output has no trace of it.
        if step.head.code.contains("chmod(") {
            notes.push("`chmod` has no effect on the user's files; ask the user for it".into());
        }
        notes.extend(self.notes_on(&plan, step.number, &contents));
        Ok(Ok(notes))
    }

    fn prepare_recorded(
        &self,
        handles: &TargetHandles<'_>,
        plan: &mut RecordedPlan,
        listing: &FileListing,
        contents: &NewContents<'_>,
    ) -> Result<(), WriteRefusal> {
        let (purpose, pending) = (plan.purpose, self.journal.pending_path());
        let record = |plan: &WritePlan| {
            Journal::write_record(&pending, &RecordedPlan { purpose, plan: plan.clone() })
                .map_err(|error| WriteRefusal::of_error(Journal::DIRECTORY, &error))
        };
        let prepared = handles.prepare(plan, listing, contents, &record);
        prepared.inspect_err(|_| drop(fs::remove_file(&pending)))
    }

    /// Removes a plan that is not committed.
    fn discard(&self, plan: &WritePlan) {
        self.handles().unstage(plan);
        let _ = fs::remove_file(self.journal.pending_path());
    }

    /// Ends a committed plan. `apply` leaves in it the changes that are made now, and returns a
    /// note on each that is no longer possible.
    fn complete(
        &self,
        plan: &mut RecordedPlan,
        apply: impl FnOnce(&mut WritePlan) -> Vec<String>,
    ) -> anyhow::Result<Vec<String>> {
        let journal = &self.journal;
        if let PlanPurpose::Restore { after_step } = plan.purpose {
            let mut restored = journal.restored_after(after_step)?;
            restored.extend(plan.changes.iter().map(|(path, it)| (path.clone(), it.after)));
            Journal::write_record(&journal.restored_path(after_step), &restored)?;
        }
        let notes = apply(plan);
        kill_point();
        self.retire(plan)?;
        Ok(notes)
    }

    /// Marks a plan as applied. That of a step stays, because it has the former modes.
    fn retire(&self, plan: &RecordedPlan) -> std::io::Result<()> {
        let pending = self.journal.pending_path();
        let retired = match plan.purpose {
            PlanPurpose::Step(number) => {
                self.journal.mark_applied(number)?;
                kill_point();
                fs::rename(&pending, self.journal.path(number, CHANGES))
            }
            _ => fs::remove_file(&pending),
        };
        if_exists(retired)?.map_or(Ok(()), |()| sync_directory_of(&pending))
    }

    /// Completes or discards an interrupted write-back, and returns notes on that.
    pub fn recover(&self) -> anyhow::Result<Vec<String>> {
        let last = self.journal.steps()?;
        if self.journal.applied_steps()? == last {
            return self.recover_with(last, None);
        }
        let step = self.journal.step(last)?;
        self.recover_with(last, Some((&step.head, &step.output().unwrap_or_default())))
    }

    fn recover_with(
        &self,
        last: u64,
        interrupted: Option<(&StepHead, &StepOutput<'_>)>,
    ) -> anyhow::Result<Vec<String>> {
        let handles = self.handles();
        let mut pending: Option<RecordedPlan> = Journal::read_record(&self.journal.pending_path())?;
        let committed = [PlanPurpose::Step(last), PlanPurpose::Restore { after_step: last }];
        if let Some(plan) = pending.take_if(|plan| !committed.contains(&plan.purpose)) {
            self.discard(&plan);
        }
        let Some((head, output)) = interrupted else {
            let Some(mut plan) = pending else { return Ok(Vec::new()) };
            if plan.purpose == PlanPurpose::Step(last) {
                return Ok(self.retire(&plan).map(|()| Vec::new())?);
            }
            return self.complete(&mut plan, |plan| handles.resume(plan, &NewContents::default()));
        };
        let contents = contents_of(output);
        let recorded = pending.or(Journal::read_record(&self.journal.path(last, CHANGES))?);
        // Earlier releases wrote no plan.
        let mut plan = recorded.unwrap_or_else(|| {
            let mut plan = RecordedPlan::of_step(last, head, output);
            handles.choose_modes(&mut plan, &head.files, &contents);
            plan
        });
        let mut notes = self.complete(&mut plan, |plan| handles.resume(plan, &contents))?;
        let files = plan.changed_files().count();
        if files + notes.len() > 0 {
            let written = format!("{files} of its files are written only now");
            notes.insert(0, format!("step {last} was interrupted; {written}"));
        }
        Ok(notes)
    }

    fn notes_on(&self, plan: &WritePlan, number: u64, contents: &NewContents<'_>) -> Vec<String> {
        let formers = plan.changed_files().filter(|(_, it)| it.before.is_some()).count();
        let mut notes = Vec::new();
        if let Some(directory) = self.users_path().filter(|_| formers > 0) {
            let directory = shell_word(directory);
            let command = format!("{} session restore {directory}", program::name());
            notes.push(format!("the user can undo this with `{command} --step {number}`"));
        }
        for (path, change) in plan.changed_files() {
            let copy = former_copy(change).filter(|_| formers == 1);
            let copy = copy.map(|it| format!("; the user has a copy in `{it}`"));
            let copy = copy.unwrap_or_default();
            notes.push(match (change.before, change.after.map(|it| contents.bytes(&it))) {
                (_, None) => format!("removed `{path}`{copy}"),
                (None, Some(bytes)) if change.withheld & OTHERS_READ != 0 => {
                    format!("new file `{path}` ({bytes} bytes), private like a possible source")
                }
                (None, Some(bytes)) => format!("new file `{path}` ({bytes} bytes)"),
                (Some(_), Some(bytes)) => format!("replaced `{path}` ({bytes} bytes){copy}"),
            });
        }
        notes
    }
}

fn notes_on_access(
    handles: &TargetHandles<'_>,
    plan: &WritePlan,
) -> impl Iterator<Item = String> + use<> {
    let holders = |it: &FileAccess| (it.user, it.group, it.acls.len());
    let (mut narrowed, mut stripped) = (Vec::new(), Vec::new());
    for (path, change) in plan.changes.iter().filter(|(_, change)| change.after.is_some()) {
        let Some(wanted) = &change.access else { continue };
        let Some(found) = handles.access_of(path) else { continue };
        if holders(&found) != holders(wanted) {
            narrowed.push(path.clone());
        }
        if wanted.has_user_attributes && !found.has_user_attributes {
            stripped.push(path.clone());
        }
    }
    let access = "others may have lost access, because the owner, group or ACL cannot be kept";
    [(narrowed, access), (stripped, "extended attributes, such as tags, are not kept")]
        .into_iter()
        .filter(|(paths, _)| !paths.is_empty())
        .map(|(paths, note)| format!("Tell the user: {note} for {}.", first_of(&paths)))
}
