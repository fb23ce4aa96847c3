//! JSON bodies of the routes.

use std::convert::Infallible;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::queue::VideoStatus;
use compute_interface::log::Route;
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
    /// Alias of `video`.
    #[serde(rename = "film")]
    #[schema(value_type = TaskIdSchema, deprecated)]
    pub released_key: String,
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
    /// Alias of `videos`.
    #[serde(rename = "films")]
    #[schema(deprecated)]
    pub released_key: Vec<VideoBody>,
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

/// Path of the videos as a request spells it. The paths in its response have the same spelling.
#[derive(Clone, Copy)]
pub struct Collection(&'static str);

impl<S: Sync> FromRequestParts<S> for Collection {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        let alias = parts.extensions.get::<Route>();
        let is_released = alias.is_some_and(|alias| alias.0.starts_with("/v1/films"));
        Ok(Self(if is_released { "/v1/films" } else { "/v1/videos" }))
    }
}

impl Collection {
    pub fn body(
        self,
        VideoStatus { id, known, phase, shortfall, cost }: &VideoStatus,
    ) -> VideoBody {
        let task = &known.task;
        let status = format!("{}/{id}", self.0);
        let body = VideoBody {
            video: id.to_string(),
            released_key: id.to_string(),
            to: task.request.clone(),
            source_bytes: task.bytes,
            accepted_unix_ms: task.accepted_ms,
            cost: *cost,
            ..VideoBody::default()
        };
        let body = match phase {
            TaskPhase::Waiting { .. } => VideoBody { reason: shortfall.clone(), ..body },
            TaskPhase::Running { progress } => {
                let counts = progress.counts();
                VideoBody {
                    state: RunState::Running,
                    frames: Some(counts.units).filter(|frames| *frames > 0),
                    frames_done: Some(counts.finished),
                    frames_per_second: counts.per_second,
                    ..body
                }
            }
            TaskPhase::Ended(PartsOutcome::Done(PartsResult { units, output, notes, .. })) => {
                VideoBody {
                    state: RunState::Done,
                    frames: Some(*units),
                    output: Some(format!("{status}/output")),
                    output_bytes: Some(output.bytes),
                    proof: Some(format!("{status}/proof")),
                    notes: Some(notes.clone()).filter(|notes| !notes.is_empty()),
                    ..body
                }
            }
            TaskPhase::Ended(PartsOutcome::Failed { code, message, .. }) => {
                let error = TaskErrorBody { code: code.clone(), message: message.clone() };
                VideoBody { state: RunState::Failed, error: Some(error), ..body }
            }
        };
        VideoBody { status, ..body }
    }
}
