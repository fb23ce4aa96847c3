//! Operations on tasks and runs: each is a request of the HTTP API and a command.

use axum::http::Method;
use clap::Args;
use compute_base::quantity::{counts, duration_ms};
use compute_interface::operation::Operation;
use compute_interface::schema::NameSchema;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::position::RunPosition;
use super::summary::{RunState, RunSummary};

/// Maximum number of entries in one page.
pub const PAGE_RUNS_MAX: usize = 1_000;

#[derive(Args, Clone, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ListRuns {
    /// Show only this kind: `slice`, `video` or `split`
    #[arg(long, value_name = "KIND")]
    pub kind: Option<String>,
    /// Show only what is `waiting`, `running`, `done` or `failed`
    #[arg(long, value_enum)]
    pub state: Option<RunState>,
    /// Show only what failed, with the reasons; as a parameter, `false` shows all else
    #[arg(long, num_args = 0, default_missing_value = "true")]
    pub failed: Option<bool>,
    /// Show only this outcome, or this error of a task, by its code, such as `cancelled`
    #[arg(long, value_name = "CODE")]
    pub outcome: Option<String>,
    /// Show only runs of this module, given by name or digest
    #[arg(long, value_name = "NAME|DIGEST")]
    #[param(value_type = Option<NameSchema>)]
    pub module: Option<String>,
    /// Show only ids that begin so, of slices or of tasks; from 8 digits on, also of proofs
    #[arg(long, value_name = "ID")]
    pub id: Option<String>,
    /// Show only runs whose file name or arguments contain this text, in any case
    #[arg(long, value_name = "TEXT")]
    pub search: Option<String>,
    /// Earliest start, in milliseconds since 1970.
    #[arg(skip)]
    #[param(maximum = 9_223_372_036_854_775_807_u64)]
    pub since_unix_ms: Option<u64>,
    /// Latest start, in milliseconds since 1970.
    #[arg(skip)]
    #[param(maximum = 9_223_372_036_854_775_807_u64)]
    pub until_unix_ms: Option<u64>,
    /// Maximum number of entries in a page.
    #[arg(skip)]
    #[param(minimum = 1, maximum = 1_000)]
    pub max: Option<usize>,
    /// The field `next` of the previous page.
    #[arg(skip)]
    #[param(value_type = Option<String>)]
    pub after: Option<RunPosition>,
    /// Show what this token has requested, which needs the permission `admin` [default: your own
    /// requests]
    #[arg(long, value_name = "NAME")]
    #[param(value_type = Option<NameSchema>)]
    pub token: Option<String>,
    /// Whether the names of other tokens' modules are hidden from the caller.
    #[arg(skip)]
    #[serde(skip)]
    pub is_isolated: bool,
}

/// Page of the list of tasks and runs.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct RunPage {
    pub runs: Vec<RunSummary>,
    /// Value of `after` for the next page, which may be empty; absent on the last page.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub next: Option<RunPosition>,
}

#[derive(Args, Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ShowRun {
    #[arg(skip)]
    #[serde(skip)]
    #[param(ignore)]
    pub id: String,
    /// The token that has requested it, which needs the permission `admin` [default: yourself]
    #[arg(long, value_name = "NAME")]
    #[param(value_type = Option<NameSchema>)]
    pub token: Option<String>,
}

/// A task or run, and its log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ShownRun {
    #[serde(flatten)]
    pub summary: RunSummary,
    /// The log of a run or a split job, or the notes on a video. Absent until there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub log: Option<String>,
}

#[derive(Args, Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct CancelRun {
    #[arg(skip)]
    #[serde(skip)]
    #[param(ignore)]
    pub id: String,
    /// The token that has requested the task, which needs the permission `admin` [default:
    /// yourself]
    #[arg(long, value_name = "NAME")]
    #[param(value_type = Option<NameSchema>)]
    pub token: Option<String>,
}

#[derive(Args, Clone, Debug, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RetryRun {
    /// The failed task: its id, or the beginning of it
    #[arg(value_name = "TASK")]
    #[serde(skip)]
    #[param(ignore)]
    pub id: String,
    /// Gas limit in place of that of the failed task
    #[arg(long, value_name = "N", value_parser = counts::<u64>(1..=i64::MAX as u64))]
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    pub gas: Option<u64>,
    /// Time limit in place of that of the failed task, such as 30s; as a parameter, in milliseconds
    #[arg(long = "timeout", value_name = "TIME", value_parser = duration_ms)]
    #[param(minimum = 1, maximum = 9_223_372_036_854_775_807_u64)]
    pub timeout_ms: Option<u64>,
    /// The token that has requested the task, which needs the permission `admin` [default:
    /// yourself]
    #[arg(long, value_name = "NAME")]
    #[param(value_type = Option<NameSchema>)]
    pub token: Option<String>,
}

impl Operation for ListRuns {
    type Answer = RunPage;
    const PATH: &str = "/v1/runs";
}

impl Operation for ShowRun {
    type Answer = ShownRun;
    const PATH: &str = "/v1/runs/{id}";

    fn name(&self) -> Option<String> {
        Some(self.id.clone())
    }
}

impl Operation for CancelRun {
    type Answer = ShownRun;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/runs/{id}/cancel";

    fn name(&self) -> Option<String> {
        Some(self.id.clone())
    }
}

impl Operation for RetryRun {
    type Answer = ShownRun;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/runs/{id}/retry";

    fn name(&self) -> Option<String> {
        Some(self.id.clone())
    }
}
