//! JSON bodies of the API. The OpenAPI description contains their schemas.
//!
//! * `...Body` types are what the handlers send and receive.
//! * `...Schema` types describe values that other modules write. A test reads real JSON with them.
//!
//! `deny_unknown_fields` also states in a schema that there are no other fields.

mod proof;

use std::borrow::Cow;

use compute_base::digest::Digest;
use compute_interface::schema::{BinarySchema, DigestSchema, SliceIdSchema, TaskIdSchema};
use compute_jobs::modules::{EarlierBuild, ModuleName};
use compute_market::Money;
use compute_runner::CacheSource;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::openapi::{Object, Ref, RefOr, Schema, Type};
use utoipa::{PartialSchema, ToSchema};

pub use self::proof::ProofSchema;
use crate::runs::RunState;
use crate::trial::TrialReport;

/// Record of a stored module.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Module)]
pub struct ModuleBody {
    #[schema(value_type = DigestSchema)]
    pub digest: Digest,
    #[schema(value_type = Vec<String>)]
    pub names: Vec<ModuleName>,
    pub bytes: u64,
    pub added_unix_ms: u64,
    /// First caller that added the module: `token NAME`, `owner` or `user UID`.
    pub added_by: String,
    /// Other callers that added the module. The module is removed when its last adder removes it.
    pub also_added_by: Vec<String>,
    /// The earlier builds of the requested name that are still stored, the latest first; absent if
    /// there are none. A token without `admin` sees only those that it has added.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<EarlierBuild>,
    /// True if this request has stored the module. Only the response to an upload has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub new: Option<bool>,
    /// Digest of the module that had the name before; null if there was none. Only the response to
    /// an upload or to a rollback has this field.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DigestSchema>)]
    pub renamed: Option<Option<Digest>>,
    /// The functions of a component that a job can invoke. Only the response to an upload has this
    /// field, and `warnings`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub functions: Option<Vec<String>>,
    /// Reasons why the module may not run as its author expects.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub warnings: Option<Vec<String>>,
    /// The result of `if_equal`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub trial: Option<TrialReport>,
}

/// Page of the list of modules.
#[derive(Serialize, ToSchema)]
#[schema(as = ModulePage)]
pub struct ModulePageBody {
    pub modules: Vec<ModuleBody>,
    /// Value of `after` for the next page, which may be empty; absent on the last page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<DigestSchema>, nullable = false)]
    pub next: Option<Digest>,
}

/// Name of a workload that comes with the program.
#[derive(Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[schema(as = ReferenceWorkload)]
pub enum ReferenceWorkloadSchema {
    Transcode,
    Inference,
    Image,
    Audio,
    Video,
    Mux,
    Onnx,
    Language,
}

/// Form with the parts of a job.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = SliceForm)]
pub struct SliceFormSchema {
    #[serde(default)]
    arg: Vec<String>,
    #[serde(default)]
    asset: Vec<BinarySchema>,
    /// An asset that the node has, by its digest, in place of a part `asset`.
    #[serde(default)]
    asset_digest: Vec<DigestSchema>,
    /// The slice, as the last part of the form.
    slice: BinarySchema,
}

/// Response to a run. [`ProofSchema`] describes it.
#[derive(Serialize)]
pub struct RunBody<'a> {
    pub source: CacheSource,
    /// JSON format of the proof.
    #[serde(flatten)]
    pub proof: Value,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub log: Option<Cow<'a, str>>,
}

/// Status of a task. Fields that are not required depend on the state.
#[derive(Default, PartialEq, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Task)]
pub struct TaskBody {
    #[schema(value_type = TaskIdSchema)]
    pub task: String,
    pub state: RunState,
    /// `transcode`, `inference`, the released name of a built-in workload, such as `media`, `sound`
    /// or `onnx`, or the digest of a module.
    pub workload: String,
    pub slice_bytes: u64,
    pub accepted_unix_ms: u64,
    /// Path of this status.
    pub status: String,
    /// Path of the events, which show each change of the status.
    pub events: String,
    /// Its charges so far; absent if it is free.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cost: Option<Money>,
    /// `waiting`: number of tasks that run before this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub ahead: Option<u64>,
    /// `waiting`: number of attempts that have failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub attempts: Option<u32>,
    /// `waiting`: present if the task waits for a deposit, and says how much it needs.
    /// `done`: present if its result is withdrawn.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reason: Option<String>,
    /// `running`: gas that the guest has been granted so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub gas: Option<u64>,
    /// `running`: the guest's gas limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub gas_max: Option<u64>,
    /// `running`: bytes of the slice that have been read so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub bytes_read: Option<u64>,
    /// `done`: slice id of the run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<SliceIdSchema>, nullable = false)]
    pub slice_id: Option<String>,
    /// `done`: code of the outcome. If it is not `done`, the guest has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub outcome: Option<&'static str>,
    /// `done`: path of the proof.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub proof: Option<String>,
    /// `done`: path of the output.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub output: Option<String>,
    /// `done`: length of the output.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub output_bytes: Option<u64>,
    /// `done`: text that the guest logged, if it has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub log: Option<String>,
    /// `failed`: why there is no run.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<TaskErrorBody>,
}

/// Reason why a task ended without a proof.
#[derive(Clone, PartialEq, Serialize, ToSchema)]
#[schema(as = TaskError)]
pub struct TaskErrorBody {
    pub code: String,
    pub message: String,
}

/// Server-sent event. Its data is a [`TaskBody`] as text.
pub struct TaskEventSchema;

impl ToSchema for TaskEventSchema {
    fn name() -> Cow<'static, str> {
        "TaskEvent".into()
    }
}

impl PartialSchema for TaskEventSchema {
    fn schema() -> RefOr<Schema> {
        let text = || Object::builder().schema_type(Type::String);
        let task = Ref::from_schema_name(TaskBody::name());
        let data = text().content_media_type("application/json").content_schema(Some(task));
        let event = Object::builder().property("event", text().enum_values(Some(["status"])));
        let event = event.property("id", text().enum_values(Some(["ended"])));
        event.property("data", data).required("event").required("data").into()
    }
}
