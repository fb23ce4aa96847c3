//! JSON bodies of the routes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::queue::VideoStatus;
use compute_interface::schema::{BinarySchema, TaskIdSchema};
use compute_market::Money;
use compute_split::tasks::{PartsOutcome, PartsResult};
use compute_tasks::queue::TaskPhase;
use compute_tasks::routes::schema::TaskErrorBody;
use compute_tasks::runs::RunState;

/// Status of a video. Fields that are not required depend on the state.
#[derive(Clone, Default, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Video)]
pub struct VideoBody {
    #[schema(value_type = TaskIdSchema)]
    pub video: String,
    pub state: RunState,
    /// Output format and options.
    pub to: String,
    /// Length of the video that was sent.
    pub source_bytes: u64,
    pub accepted_unix_ms: u64,
    /// Path of this status.
    pub status: String,
    /// Its charges so far; absent if it is free.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub cost: Option<Money>,
    /// `waiting`: present if the video waits for a deposit, and says how much it needs.
    /// `done`: present if its result is withdrawn.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub reason: Option<String>,
    /// `running` and `done`: number of frames to convert; absent until the video is split.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub frames: Option<u64>,
    /// `running`: number of frames that are converted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub frames_done: Option<u64>,
    /// `running`: frames converted per second; absent until a segment is transcoded.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub frames_per_second: Option<f64>,
    /// `done`: path of the new video.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub output: Option<String>,
    /// `done`: length of the new video.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub output_bytes: Option<u64>,
    /// `done`: path of the proof.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub proof: Option<String>,
    /// `done`: remarks on the video, for example that it was truncated.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub notes: Option<Vec<String>>,
    /// `failed`: why there is no new video.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<TaskErrorBody>,
}

/// Page of the list of videos.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = VideoPage)]
pub struct VideoPageBody {
    /// The newest first.
    pub videos: Vec<VideoBody>,
    /// Value of `after` for the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<TaskIdSchema>, nullable = false)]
    pub next: Option<String>,
}

/// Form with a video.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = VideoForm)]
pub struct VideoFormSchema {
    /// Output format and options, unless the query has them.
    #[serde(default)]
    to: Option<String>,
    /// The video, as the last part of the form.
    video: BinarySchema,
}

impl VideoBody {
    pub fn of(VideoStatus { id, known, phase, shortfall, cost }: &VideoStatus) -> Self {
        let task = &known.task;
        let body = Self {
            video: id.to_string(),
            to: task.request.clone(),
            source_bytes: task.bytes,
            accepted_unix_ms: task.accepted_ms,
            status: format!("/v1/videos/{id}"),
            cost: *cost,
            ..Self::default()
        };
        match phase {
            TaskPhase::Waiting { .. } => Self { reason: shortfall.clone(), ..body },
            TaskPhase::Running { progress } => {
                let counts = progress.counts();
                Self {
                    state: RunState::Running,
                    frames: Some(counts.units).filter(|frames| *frames > 0),
                    frames_done: Some(counts.finished),
                    frames_per_second: counts.per_second,
                    ..body
                }
            }
            TaskPhase::Ended(PartsOutcome::Done(PartsResult { units, output, notes, .. })) => {
                Self {
                    state: RunState::Done,
                    frames: Some(*units),
                    output: Some(format!("/v1/runs/{id}/output")),
                    output_bytes: Some(output.bytes),
                    proof: Some(format!("/v1/runs/{id}/proof")),
                    notes: Some(notes.clone()).filter(|notes| !notes.is_empty()),
                    ..body
                }
            }
            TaskPhase::Ended(PartsOutcome::Failed { code, message, .. }) => {
                let error = TaskErrorBody { code: code.clone(), message: message.clone() };
                Self { state: RunState::Failed, error: Some(error), ..body }
            }
        }
    }
}
