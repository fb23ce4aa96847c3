//! JSON bodies of the routes.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::queue::{FilmPhase, FilmStatus};
use super::task::FilmEnding;
use compute_interface::schema::{BinarySchema, TaskIdSchema};
use compute_slices::routes::schema::TaskErrorBody;
use compute_slices::runs::RunState;

/// Status of a film. Members that are not required depend on the state.
#[derive(Default, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = Film)]
pub struct FilmBody {
    #[schema(value_type = TaskIdSchema)]
    pub film: String,
    pub state: RunState,
    /// Words for the new film.
    pub to: String,
    /// Length of the film that was sent.
    pub source_bytes: u64,
    pub accepted_unix_ms: u64,
    /// Path of this status.
    pub status: String,
    /// `running` and `done`: number of frames to convert; absent until the film is cut into parts.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub frames: Option<u64>,
    /// `running`: number of frames that are converted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub frames_done: Option<u64>,
    /// `running`: frames converted each second; absent until a part is converted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub frames_per_second: Option<f64>,
    /// `done`: path of the new film.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub output: Option<String>,
    /// `done`: length of the new film.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub output_bytes: Option<u64>,
    /// `done`: path of the proof.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub proof: Option<String>,
    /// `done`: remarks on the film, for example that it was cut off.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub notes: Option<Vec<String>>,
    /// `failed`: why there is no new film.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub error: Option<TaskErrorBody>,
}

/// Page of the list of films.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = FilmPage)]
pub struct FilmPageBody {
    /// The newest first.
    pub films: Vec<FilmBody>,
    /// Value of `after` for the next page; absent on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<TaskIdSchema>, nullable = false)]
    pub next: Option<String>,
}

/// Form with a film.
#[derive(Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(as = FilmForm)]
pub struct FilmFormSchema {
    /// Words for the new film, unless the query has them.
    #[serde(default)]
    to: Option<String>,
    /// The film, as the last part of the form.
    film: BinarySchema,
}

impl From<&FilmStatus> for FilmBody {
    fn from(FilmStatus { id, task, phase }: &FilmStatus) -> Self {
        let status = format!("/v1/films/{id}");
        let body = Self {
            film: id.to_string(),
            to: task.to.clone(),
            source_bytes: task.bytes,
            accepted_unix_ms: task.accepted_ms,
            ..Self::default()
        };
        let body = match phase {
            FilmPhase::Waiting => body,
            FilmPhase::Running(counts) => Self {
                state: RunState::Running,
                frames: Some(counts.frames).filter(|frames| *frames > 0),
                frames_done: Some(counts.finished),
                frames_per_second: counts.per_second,
                ..body
            },
            FilmPhase::Ended(FilmEnding::Done { frames, film, notes, .. }) => Self {
                state: RunState::Done,
                frames: Some(*frames),
                output: Some(format!("{status}/output")),
                output_bytes: Some(film.bytes),
                proof: Some(format!("{status}/proof")),
                notes: Some(notes.clone()).filter(|notes| !notes.is_empty()),
                ..body
            },
            FilmPhase::Ended(FilmEnding::Failed { code, message }) => {
                let error = TaskErrorBody { code: code.clone(), message: message.clone() };
                Self { state: RunState::Failed, error: Some(error), ..body }
            }
        };
        Self { status, ..body }
    }
}
