//! `PlanRecords`: the transactions of commands, which have no journal of their own.
//!
//! Commands take turns by the lock in `state/write-backs/`, so that none passes its checks while
//! another one renames. The plan there is `prepared` until the commit, which renames it to
//! `committed`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};

use super::check::GuestView;
use super::plan::{NewContents, WritePlan};
use super::refusal::WriteRefusal;
use crate::target::TargetDirectory;
use compute_base::binary::Binary;
use compute_base::storage::if_exists;
use compute_base::{file_lock, private_file};
use compute_interface::terminal::print_error;

const LOCK: &str = "lock";
const PREPARED: &str = "prepared";
const COMMITTED: &str = "committed";

/// Limit on a record: the world's limit on changed paths, with the modes of each.
const RECORD_BYTES_MAX: u64 = 256 << 20;

pub struct PlanRecords {
    directory: PathBuf,
    at_kill_point: fn(),
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct PlanRecord {
    /// The absolute path of the target.
    directory: Binary,
    plan: WritePlan,
}

impl PlanRecords {
    pub fn in_state(state: &Path) -> Self {
        Self { directory: state.join("write-backs"), at_kill_point: || {} }
    }

    /// Returns a directory of the user as a target. Its path must be absolute, and have no link.
    pub fn target(&self, directory: PathBuf) -> TargetDirectory {
        let at_kill_point = self.at_kill_point;
        TargetDirectory {
            directory,
            is_users: true,
            has_hidden_names: true,
            copies: None,
            at_kill_point,
        }
    }

    /// Applies all changes of a plan, or refuses all. Returns a note on each change that another
    /// program has prevented after the commit.
    pub fn write(
        &self,
        target: &TargetDirectory,
        mut plan: WritePlan,
        view: &dyn GuestView,
        contents: &NewContents<'_>,
    ) -> anyhow::Result<Result<Vec<String>, WriteRefusal>> {
        let context = || format!("cannot write to `{}`", self.directory.display());
        private_file::make_directory(&self.directory).with_context(context)?;
        let _turn = file_lock::hold(&self.directory.join(LOCK)).with_context(context)?;
        self.end_interrupted()?;
        let [prepared, committed] = [PREPARED, COMMITTED].map(|name| self.directory.join(name));
        let record = |plan: &WritePlan| {
            let directory = Binary::of_path(target.directory.clone());
            let bytes = serde_json::to_vec(&PlanRecord { directory, plan: plan.clone() });
            let written = bytes.map_err(io::Error::from);
            let written = written.and_then(|bytes| private_file::replace(&prepared, &bytes));
            written.map_err(|error| WriteRefusal::of_error(&prepared.to_string_lossy(), &error))
        };
        let checked = target.prepare(&mut plan, view, contents, &record);
        if checked.is_err() || plan.changes.is_empty() {
            self.remove(&prepared).with_context(context)?;
            return Ok(checked.map(|()| Vec::new()));
        }
        fs::rename(prepared, &committed)
            .and_then(|()| private_file::sync_directory(&self.directory))
            .with_context(context)?;
        let notes = target.apply(&mut plan, contents);
        self.remove(&committed).with_context(context)?;
        Ok(Ok(notes))
    }

    /// Removes a record durably, because another `apply` would undo what its user has undone.
    fn remove(&self, record: &Path) -> io::Result<()> {
        if_exists(fs::remove_file(record))?;
        private_file::sync_directory(&self.directory)
    }

    /// Waits for a transaction in progress. Completes or discards one whose command was killed.
    pub fn recover(&self) -> anyhow::Result<()> {
        if [PREPARED, COMMITTED].iter().any(|name| self.directory.join(name).exists()) {
            let lock = self.directory.join(LOCK);
            let turn = file_lock::hold(&lock);
            let _turn = turn.with_context(|| format!("cannot lock `{}`", lock.display()))?;
            self.end_interrupted()?;
        }
        Ok(())
    }

    /// The caller has the lock.
    fn end_interrupted(&self) -> anyhow::Result<()> {
        [PREPARED, COMMITTED].into_iter().try_for_each(|name| {
            let record = self.directory.join(name);
            self.end_recorded(&record).with_context(|| {
                let record = record.display();
                format!("cannot end an interrupted --write; to give it up, remove `{record}`")
            })
        })
    }

    fn end_recorded(&self, record: &Path) -> anyhow::Result<()> {
        let bytes = if_exists(private_file::read(record, RECORD_BYTES_MAX))?;
        let Some(bytes) = bytes else { return Ok(()) };
        let PlanRecord { directory, mut plan } = serde_json::from_slice(&bytes)?;
        let target = self.target(directory.into_path());
        if record.ends_with(PREPARED) {
            target.unstage(&plan);
        } else {
            let shown = target.directory.display();
            ensure!(target.directory.is_dir(), "`{shown}` is gone; if it has moved, move it back");
            print_error("note", &format_args!("completing the interrupted --write in `{shown}`"));
            let missed = target.apply(&mut plan, &NewContents::default());
            missed.iter().for_each(|note| print_error("warning", note));
        }
        Ok(self.remove(record)?)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

    use super::*;
    use crate::plan::PathChange;
    use compute_base::digest::Digest;

    thread_local! {
        static POINTS_UNTIL_KILL: Cell<u64> = const { Cell::new(u64::MAX) };
    }

    fn kill_point() {
        if POINTS_UNTIL_KILL.replace(POINTS_UNTIL_KILL.get().wrapping_sub(1)) == 0 {
            resume_unwind(Box::new(()));
        }
    }

    struct SeesAll;

    impl GuestView for SeesAll {
        fn hides(&self, _: &str) -> bool {
            false
        }

        fn forbids(&self, _: &str) -> Option<String> {
            None
        }
    }

    fn texts_in(top: &Path) -> Vec<String> {
        let text = |entry: io::Result<fs::DirEntry>| {
            let entry = entry.unwrap();
            format!("{}={}", entry.file_name().display(), fs::read_to_string(entry.path()).unwrap())
        };
        let mut texts = Vec::from_iter(fs::read_dir(top).unwrap().map(text));
        texts.sort();
        texts
    }

    #[test]
    fn after_a_kill_at_any_point_all_changes_are_made_or_none() {
        let changes =
            [("a", Some("1"), Some("2")), ("b", Some("3"), None), (".c", None, Some("4"))];
        let (former, new) = (["a=1", "b=3"], [".c=4", "a=2"]);
        let mut ends = Vec::new();
        for point in 0.. {
            let [state, top] = [(); 2].map(|()| tempfile::tempdir().unwrap());
            let records =
                PlanRecords { at_kill_point: kill_point, ..PlanRecords::in_state(state.path()) };
            let mut plan = WritePlan::default();
            for (path, before, after) in changes {
                before.iter().for_each(|text| fs::write(top.path().join(path), text).unwrap());
                let [before, after] = [before, after].map(|it| Some(Digest::of(it?.as_bytes())));
                plan.changes
                    .insert(path.into(), PathChange { before, after, ..Default::default() });
            }
            let contents = [&b"2"[..], b"4"].into_iter().collect();
            let target = records.target(top.path().canonicalize().unwrap());
            POINTS_UNTIL_KILL.set(point);
            let write = || records.write(&target, plan, &SeesAll, &contents).unwrap().unwrap();
            let is_killed = catch_unwind(AssertUnwindSafe(write)).is_err();
            POINTS_UNTIL_KILL.set(u64::MAX);
            records.recover().unwrap();
            let found = texts_in(top.path());
            assert!(found == former || found == new, "point {point}: {found:?}");
            assert_eq!(texts_in(&records.directory), ["lock="]);
            if !is_killed {
                break;
            }
            ends.push(found == new);
        }
        assert!(ends.is_sorted() && ends.contains(&false) && ends.contains(&true), "{ends:?}");
    }
}
