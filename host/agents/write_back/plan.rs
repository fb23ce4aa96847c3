//! `RecordedPlan`: the changes of a step or of a restore, as the journal has them.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};

use serde::{Deserialize, Serialize};

use crate::journal::Journal;
use compute_base::digest::Digest;
use compute_view::session::{StepHead, StepOutput, is_visible_path};
use compute_write_back::{NewContents, PathChange, WritePlan};

#[derive(Serialize, Deserialize)]
pub struct RecordedPlan {
    pub purpose: PlanPurpose,
    #[serde(flatten)]
    pub plan: WritePlan,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PlanPurpose {
    Step(u64),
    UncommittedRestore,
    Restore { after_step: u64 },
}

impl RecordedPlan {
    pub fn of_step(number: u64, head: &StepHead, output: &StepOutput<'_>) -> Self {
        let before = head.digests();
        let change = |path: &str, after| PathChange {
            before: before.get(path).copied(),
            after,
            modified_unix_ms: output.modified_unix_ms.get(path).copied(),
            ..PathChange::default()
        };
        let mut changes = BTreeMap::new();
        for path in output.removed.iter().filter(|path| before.contains_key(*path)) {
            changes.insert(path.clone(), change(path, None));
        }
        for (path, content) in output.files.iter().filter(|(path, _)| is_visible_path(path)) {
            if !(path.ends_with('/') && before.contains_key(path)) {
                changes.insert(path.clone(), change(path, Some(Digest::of(content))));
            }
        }
        Self { purpose: PlanPurpose::Step(number), plan: WritePlan { changes } }
    }
}

impl Deref for RecordedPlan {
    type Target = WritePlan;

    fn deref(&self) -> &WritePlan {
        &self.plan
    }
}

impl DerefMut for RecordedPlan {
    fn deref_mut(&mut self) -> &mut WritePlan {
        &mut self.plan
    }
}

pub fn contents_of<'a>(output: &StepOutput<'a>) -> NewContents<'a> {
    output.files.iter().map(|(_, content)| *content).collect()
}

/// Returns the place of the former content in the journal, unless that is empty.
pub fn former_copy(change: &PathChange) -> Option<String> {
    change.before.filter(|it| *it != Digest::of(b"")).map(|it| Journal::place_of(&it))
}
