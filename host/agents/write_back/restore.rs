//! Restores the files that steps have changed, from the journal.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use serde::Serialize;

use super::plan::{PlanPurpose, RecordedPlan, former_copy};
use crate::journal::{CHANGES, Journal};
use crate::listing::FileListing;
use crate::workspace::Workspace;
use compute_base::digest::Digest;
use compute_base::private_file::open_regular;
use compute_base::time::unix_ms;
use compute_view::session::{StepFile, StepHead, is_visible_path};
use compute_write_back::{
    NewContents, PathChange, SHARED_BITS, TargetHandles, WritePlan, WriteRefusal, as_other_kind,
    first_of, parents,
};

#[derive(Serialize)]
pub struct RestoreReport {
    /// The files are as they were before this step.
    pub step: u64,
    pub files: Vec<RestoredFile>,
    pub notes: Vec<String>,
}

#[derive(Serialize)]
pub struct RestoredFile {
    pub path: String,
    pub removed: bool,
    /// The place of the replaced content, from the session's directory.
    pub copy: Option<String>,
}

type PathChanges = BTreeMap<String, PathChange>;

/// Undoes the changes of `step` and of all later ones. The default is the last that has any.
pub fn restore_files(directory: &Path, step: Option<u64>) -> anyhow::Result<RestoreReport> {
    Journal::of(directory).context("it has no session; name the `--dir` of `node mcp`")?;
    let workspace = Workspace::open(directory)?;
    let _lock = workspace.journal.lock()?;
    let last = workspace.journal.steps()?;
    if let Some(step) = step {
        ensure!((1..=last).contains(&step), "it has no step {step}; the last step is {last}");
    }
    let mut notes = workspace.recover()?;
    let mut first = step;
    let mut wanted = PathChanges::new();
    for number in (step.unwrap_or(1)..=last).rev() {
        let recorded = workspace.journal.step(number).context(format!("step {number}"))?;
        let Some(output) = recorded.output() else { continue };
        let plan = RecordedPlan::of_step(number, &recorded.head, &output);
        wanted.extend(workspace.inverse_of(number, plan, &recorded.head)?);
        if step.is_none() && !wanted.is_empty() {
            first = Some(number);
            break;
        }
    }
    let step = first.context("no step has changed a file")?;
    let files = workspace.restore(wanted, last, &mut notes)?;
    Ok(RestoreReport { step, files, notes })
}

impl Workspace {
    /// Returns a note for the model, if files were restored after a step.
    pub fn restore_note(&self, number: u64) -> anyhow::Result<Option<String>> {
        let paths: Vec<_> = self.journal.restored_after(number)?.into_keys().collect();
        let note = "the user has restored files to an earlier state, but not the variables";
        Ok((!paths.is_empty()).then(|| format!("{note}: {}", first_of(&paths))))
    }

    /// Returns the former state of each path that a step has changed.
    pub(super) fn inverse_of(
        &self,
        number: u64,
        derived: RecordedPlan,
        head: &StepHead,
    ) -> anyhow::Result<PathChanges> {
        let plan = Journal::read_record(&self.journal.path(number, CHANGES))?.unwrap_or(derived);
        let times: HashMap<_, _> =
            head.files.iter().map(|it| (&it.path, it.modified_unix_ms)).collect();
        let mut inverse = PathChanges::new();
        for (path, change) in
            plan.plan.changes.into_iter().filter(|(path, _)| is_visible_path(path))
        {
            if change.before != change.after || change.access != change.former_access {
                let former = PathChange {
                    after: change.before,
                    access: change.former_access,
                    modified_unix_ms: times.get(&path).copied().filter(|time| *time > 0),
                    ..PathChange::default()
                };
                inverse.insert(path, former);
            }
        }
        Ok(inverse)
    }

    pub(super) fn restore(
        &self,
        wanted: PathChanges,
        after_step: u64,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<Vec<RestoredFile>> {
        let handles = self.handles();
        let mut plan = self.plan_restore(&handles, wanted, notes)?;
        let contents = NewContents::default();
        let mut obstacles = WriteRefusal::default();
        for path in plan.changes.keys().filter(|path| plan.creates(path)) {
            if handles.metadata(path).is_some() && !plan.removes(&as_other_kind(path)) {
                obstacles.add(path, "something else has this name now; move it away");
            }
        }
        obstacles
            .into_result()
            .and_then(|()| {
                self.prepare_recorded(&handles, &mut plan, &FileListing::default(), &contents)
            })
            .map_err(|it| {
                anyhow!("no file was changed: {}", Vec::from_iter(it.lines()).join(". "))
            })?;
        if plan.changes.is_empty() {
            return Ok(Vec::new());
        }
        plan.purpose = PlanPurpose::Restore { after_step };
        Journal::write_record(&self.journal.pending_path(), &plan)
            .inspect_err(|_| self.discard(&plan))?;
        notes.extend(self.complete(&mut plan, |plan| handles.apply(plan))?);
        let files = plan.changed_files().map(|(path, change)| RestoredFile {
            path: path.clone(),
            removed: change.after.is_none(),
            copy: former_copy(change),
        });
        Ok(files.collect())
    }

    /// Compares the wanted state with the directory, and keeps each content that it replaces.
    fn plan_restore(
        &self,
        handles: &TargetHandles<'_>,
        wanted: PathChanges,
        notes: &mut Vec<String>,
    ) -> anyhow::Result<RecordedPlan> {
        let mut plan = WritePlan { changes: wanted.clone() };
        let needed = wanted.iter().filter(|(_, it)| it.after.is_some());
        for parent in needed.flat_map(|(path, _)| parents(path)) {
            plan.changes.entry(parent.to_owned()).or_default().after = Some(Digest::of(b""));
        }
        let mut present = Vec::new();
        for (path, change) in &mut plan.changes {
            let found = handles.metadata(path).filter(|it| it.is_dir() == path.ends_with('/'));
            let Some(found) = found else { continue };
            let keep = || self.journal.keep(open_regular(&handles.resolve(path)?)?);
            let (bytes, blake3) = match found.is_dir() {
                true => (0, Digest::of(b"")),
                false => keep().context(format!("cannot keep a copy of `{path}`; move it away"))?,
            };
            change.before = Some(blake3);
            let modified_unix_ms = unix_ms(found.modified()?);
            present.push(StepFile { path: path.clone(), bytes, blake3, modified_unix_ms });
        }
        plan.changes.retain(|_, it| it.before != it.after || it.access.is_some());
        notes.extend(handles.spare_directories(&mut plan, &FileListing::default()));
        handles.choose_modes(&mut plan, &present, &NewContents::default());
        for (path, change) in &mut plan.changes {
            if let Some(access) = wanted.get(path).and_then(|it| it.access.clone()) {
                change.access = Some(access);
                change.withheld = 0;
            } else if change.before.is_some() {
                change.access = change.former_access.clone();
                change.withheld = 0;
            } else if change.access.is_none() {
                // Earlier releases recorded no mode, and the file may have been private.
                change.withheld = SHARED_BITS;
            }
        }
        plan.changes.retain(|_, it| it.before != it.after || it.access != it.former_access);
        Ok(RecordedPlan { purpose: PlanPurpose::UncommittedRestore, plan })
    }
}
