//! Records in the database.

use std::num::{NonZeroU8, NonZeroU64};
use std::time::Duration;

use compute_base::storage::{default_at_end, encode_as};
use compute_base::time::millis;
use compute_jobs::job::{
    OWNERS_MAX, OwnerName, Placement, Policy, Reuse, RunNames, RunOptions, Tenant,
};
use compute_sandbox::limits::Limits;
use compute_sandbox::{Outcome, Priority};
use serde::{Deserialize, Serialize};

use super::blob::{ASSETS, OUTPUT, SLICE, StoredBlob};
use crate::queue::TaskId;
use crate::slice_tasks::task::{Task, TaskOutcome, TaskWorkload};

/// Counts of records, to detect missing ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskCounts {
    /// Total number of accepted tasks; the next task's number.
    pub accepted: u64,
    /// Total number of ended tasks; the order of the next one that ends.
    pub ended: u64,
    /// Current number of tasks that have not ended, and of ended tasks that are still stored.
    pub waiting: u64,
    pub finished: u64,
}

/// The version of a record that ends with the name of its module.
const VERSION: u8 = 5;

/// Bits of [`TaskRecord::packed_options`]. The first program wrote only `RUN_AGAIN`.
const RUN_AGAIN: u8 = 1;
const HERE: u8 = 2;
/// The number of owners is in the bits from this one on.
const OWNERS_SHIFT: u8 = 2;
const _: () = assert!(OWNERS_MAX <= u8::MAX >> OWNERS_SHIFT);

/// Returns the options that are no field of their own.
fn packed(options: &RunOptions) -> u8 {
    let again = if options.reuse == Reuse::Never { RUN_AGAIN } else { 0 };
    again
        | match options.policy.placement {
            Placement::Anywhere => 0,
            Placement::Here => HERE,
            Placement::Quorum(owners) => owners.get() << OWNERS_SHIFT,
        }
}

/// A task. Names are stored as text.
#[derive(Serialize, Deserialize)]
pub struct TaskRecord {
    pub id: TaskId,
    token: Option<String>,
    slice_id: Option<String>,
    workload: TaskWorkload,
    pub limits: Limits,
    timeout_ms: Option<u64>,
    /// Reuse and placement, as [`packed`] returns them.
    packed_options: u8,
    accepted_ms: u64,
    /// Arguments and assets, in one part.
    pub arguments: StoredBlob,
    pub slice: StoredBlob,
    pub ended: Option<EndRecord>,
    #[serde(deserialize_with = "default_at_end")]
    owners: Vec<OwnerName>,
    #[serde(deserialize_with = "default_at_end")]
    audit_one_in: Option<NonZeroU64>,
    #[serde(deserialize_with = "default_at_end")]
    price_max: Option<u64>,
    /// Whether the input is still stored although the task has ended.
    #[serde(deserialize_with = "default_at_end")]
    pub keeps_input: bool,
    /// Up to release 0.7.0, empty if only the module has a name.
    #[serde(deserialize_with = "default_at_end")]
    file_name: Option<String>,
    #[serde(deserialize_with = "default_at_end")]
    module_name: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub struct EndRecord {
    pub order: u64,
    how: EndKind,
}

#[derive(Serialize, Deserialize)]
enum EndKind {
    Done { slice_id: String, outcome: String, failure: Option<i32>, output: StoredBlob },
    Failed { code: String, message: String },
}

impl TaskRecord {
    pub fn new(task: &Task, arguments: StoredBlob, slice: StoredBlob) -> Self {
        let file = task.names.file.as_deref();
        let module = task.names.module.as_deref();
        Self {
            id: task.id,
            token: task.options.tenant.token().map(str::to_owned),
            slice_id: task.options.id.as_ref().map(ToString::to_string),
            workload: task.workload,
            limits: task.limits,
            timeout_ms: task.options.timeout.map(millis),
            packed_options: packed(&task.options),
            accepted_ms: task.accepted_ms,
            arguments,
            slice,
            ended: None,
            owners: task.options.policy.owners.clone(),
            audit_one_in: task.options.policy.audit_one_in,
            price_max: task.options.policy.price_max,
            keeps_input: false,
            file_name: file.map(str::to_owned),
            module_name: module.map(str::to_owned),
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        encode_as(VERSION, self)
    }

    /// Returns `None` if a stored name is invalid.
    pub fn task(&self) -> Option<Task> {
        let tenant = self.token.as_ref().map_or(Some(Tenant::OWNER), |token| token.parse().ok())?;
        let options = RunOptions {
            tenant,
            id: self.slice_id.as_ref().map(|id| id.parse()).transpose().ok()?,
            reuse: if self.packed_options & RUN_AGAIN == 0 { Reuse::Allowed } else { Reuse::Never },
            timeout: self.timeout_ms.map(Duration::from_millis),
            policy: Policy {
                placement: match NonZeroU8::new(self.packed_options >> OWNERS_SHIFT) {
                    _ if self.packed_options & HERE != 0 => Placement::Here,
                    Some(owners) => Placement::Quorum(owners),
                    None => Placement::Anywhere,
                },
                owners: self.owners.clone(),
                audit_one_in: self.audit_one_in,
                price_max: self.price_max,
            },
            priority: Priority::Background,
            ..RunOptions::default()
        };
        let file_name = self.file_name.as_deref().filter(|name| !name.is_empty());
        Some(Task {
            id: self.id,
            workload: self.workload,
            limits: self.limits,
            options,
            accepted_ms: self.accepted_ms,
            names: RunNames::new(file_name, self.module_name.as_deref()),
        })
    }

    /// Returns the bytes of the slice, the arguments and the assets.
    pub const fn input_bytes(&self) -> u64 {
        self.arguments.bytes().saturating_add(self.slice.bytes())
    }

    /// Returns the bytes that an ended task holds: its output, and its input if that is kept.
    pub fn held_bytes(&self) -> u64 {
        let output = self.output().map_or(0, |output| output.stored_bytes());
        output + if self.keeps_input { self.input_bytes() } else { 0 }
    }

    /// Returns the parts that are stored, each with the first byte of its key.
    pub fn parts(&self) -> impl Iterator<Item = (u8, StoredBlob)> + use<> {
        let has_input = self.ended.is_none() || self.keeps_input;
        let input = has_input.then_some([(ASSETS, self.arguments), (SLICE, self.slice)]);
        let output = self.output().filter(|part| !part.is_gone()).map(|part| (OUTPUT, part));
        input.into_iter().flatten().chain(output)
    }

    /// Returns the guest's output, if the task is done.
    pub const fn output(&self) -> Option<StoredBlob> {
        match &self.ended {
            Some(EndRecord { how: EndKind::Done { output, .. }, .. }) => Some(*output),
            _ => None,
        }
    }

    /// Records the location of the output.
    pub const fn set_output(&mut self, part: StoredBlob) {
        if let Some(EndRecord { how: EndKind::Done { output, .. }, .. }) = &mut self.ended {
            *output = part;
        }
    }
}

impl EndRecord {
    /// Creates the record of an outcome. Its output starts as not stored.
    pub fn new(order: u64, ending: &TaskOutcome) -> Self {
        let how = match ending {
            TaskOutcome::Done { slice_id, outcome, output } => {
                let (name, failure) = outcome.code();
                let (slice_id, outcome, output) =
                    (slice_id.to_string(), name.to_owned(), StoredBlob::gone(*output));
                EndKind::Done { slice_id, outcome, failure, output }
            }
            TaskOutcome::Failed { code, message } => {
                EndKind::Failed { code: code.clone(), message: message.clone() }
            }
        };
        Self { order, how }
    }

    /// Returns `None` if a stored name is invalid.
    pub fn ending(&self) -> Option<TaskOutcome> {
        Some(match &self.how {
            EndKind::Done { slice_id, outcome, failure, output } => TaskOutcome::Done {
                slice_id: slice_id.parse().ok()?,
                outcome: Outcome::from_code(outcome, *failure)?,
                output: output.blob(),
            },
            EndKind::Failed { code, message } => {
                TaskOutcome::Failed { code: code.clone(), message: message.clone() }
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use compute_base::digest::Digest;
    use compute_base::storage::{decode, encode};
    use compute_proof::Blob;

    /// The program that wrote the former record knew no owners and no audits.
    #[test]
    fn a_record_without_its_last_fields_is_read() {
        let id = TaskId::from_bytes([7; 16]);
        let input = StoredBlob::gone(Blob { blake3: Digest::of(b"x"), bytes: 1 });
        let ended: Option<EndRecord> = None;
        let former = (
            (id, Some("anna"), None::<String>, TaskWorkload::Transcode, Limits::DEFAULT),
            (Some(5_u64), RUN_AGAIN | 2 << OWNERS_SHIFT, 9_u64, input, input, ended),
        );
        let task = decode::<TaskRecord>(&encode(&former)).unwrap().task().unwrap();
        assert_eq!((task.id, task.options.reuse, task.accepted_ms), (id, Reuse::Never, 9));
        let placement = Placement::Quorum(NonZeroU8::new(2).unwrap());
        assert_eq!(task.options.policy, Policy { placement, ..Policy::default() });
    }
}
