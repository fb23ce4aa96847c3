//! `/v1/videos`: converts videos for clients, which poll for the result.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::http::header::{HeaderValue, LOCATION};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use serde::Deserialize;
use utoipa::{IntoParams, OpenApi};

use super::options::check_conversion;
use super::queue::{OPTIONS_BYTES_MAX, VideoKind, VideoQueue, VideoStatus, VideoTaskJob};
use super::schema::{VideoBody, VideoFormSchema, VideoPageBody};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{BodyPieces, FormReader, UploadSource, content_length, is_form};
use compute_interface::log::Routes as _;
use compute_interface::pools::{RequestMemory, ServicePools};
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::schema::{BinarySchema, TaskIdSchema};
use compute_jobs::job::PolicyChoice;
use compute_runner::batch::BatchRunner;
use compute_runner::policy_warning::PolicyWarning;
use compute_tasks::queue::TaskUpload;
use compute_tasks::routes::policy::PolicyQuery;
use compute_tasks::routes::slices::upload::SliceSink as _;

/// Number of videos in one page of a list, if the request has none.
const PAGE_VIDEOS: usize = 100;

/// The videos of a node's clients. The description of its routes is its `OpenApi`.
#[derive(Clone, OpenApi)]
#[openapi(paths(convert, list, status, remove), components(schemas(TaskIdSchema)))]
pub struct VideoService {
    pub queue: Arc<VideoQueue>,
    pub pools: ServicePools,
}

impl VideoService {
    pub fn routes(self) -> Router {
        Router::new()
            .at("/v1/videos", post(convert).put(convert).get(list))
            .at("/v1/videos/{video}", get(status).delete(remove))
            .with_state(self)
    }

    /// Returns a video of the caller.
    fn find(&self, caller: &Caller, id: &str) -> Result<VideoStatus, HttpProblem> {
        caller.require(Permission::Run)?;
        let id = id.parse().map_err(|_| no_such_video())?;
        self.queue.status(&caller.tenant, &id)?.ok_or_else(no_such_video)
    }
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct NewVideoQuery {
    /// Output format, size and options, such as `webm 720`. A form may have them instead.
    to: Option<String>,
}

/// Accepts a video, and converts it.
#[utoipa::path(
    post, path = "/v1/videos", operation_id = "convertVideo", tag = "videos",
    params(NewVideoQuery, PolicyChoice),
    request_body(content(
        (BinarySchema = "application/octet-stream"), (BinarySchema = "video/*"),
        (VideoFormSchema = "multipart/form-data"),
    )),
    responses(
        (status = 202, body = VideoBody,
            description = "The video is on disk and will be converted; `Location` is the path of \
                its status.",
            headers(("Location" = String, description = "Path of the video's status."))),
        (status = 413, description = "The video is longer than one token may have here."),
        (status = 422, description = "The output options are missing or invalid, the \
            video is missing, or the form is invalid."),
        (status = 507, description = "The disk has too little free space; the node's owner can \
            lower `store.reserve_bytes`."),
    ),
)]
pub async fn convert(
    State(service): State<VideoService>,
    caller: Caller,
    Parameters(parameters): Parameters<PolicyQuery<NewVideoQuery>>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let tenant = &caller.tenant;
    let PolicyQuery { query: NewVideoQuery { to }, policy: choice } = parameters;
    let BatchRunner { defaults, runner, .. } = &service.queue.kind().work.node;
    let warning = PolicyWarning::of_job(defaults, tenant, &choice, runner);
    // The task keeps the policy of its token, even if that is removed.
    let mut policy = PolicyChoice::from(defaults.policy(tenant, &choice, runner)?);
    policy.here = policy.here.or(choice.here);
    to.as_deref().map_or(Ok(()), check_options)?;
    let upload = service.queue.begin(tenant)?;
    let mut memory = service.pools.memory_of(tenant)?;
    let (to, upload) = receive(to, upload, request, &mut memory).await?;
    if upload.is_empty() {
        return Err(HttpProblem::malformed("the video is missing: send its bytes as the body"));
    }
    let job = VideoTaskJob { to, policy };
    let id = service.pools.on_disk(tenant, move || upload.finish(job)).await??;
    tracing::debug!(task = %id, "accepted a video");
    // A quick client may have deleted it.
    let body = VideoBody::of(&service.queue.status(tenant, &id)?.ok_or_else(no_such_video)?);
    let location = HeaderValue::try_from(&body.status)?;
    Ok((StatusCode::ACCEPTED, [(LOCATION, location)], warning, Json(body)).into_response())
}

/// Receives the video, and the output options unless the query has them.
async fn receive(
    mut to: Option<String>,
    mut upload: TaskUpload<VideoKind>,
    request: Request,
    memory: &mut RequestMemory,
) -> Result<(String, TaskUpload<VideoKind>), HttpProblem> {
    let missing =
        || HttpProblem::malformed("`to` is missing: name the output format, as in `?to=webm+720`");
    if !is_form(request.headers()) {
        let to = to.ok_or_else(missing)?;
        upload.reserve(content_length(request.headers()).unwrap_or(0))?;
        let mut source = UploadSource::Body(BodyPieces::new(request.into_body()));
        return Ok((to, upload.store(&mut source, memory).await?));
    }
    let (parts, body) = request.into_parts();
    let mut form = FormReader::new(&parts.headers, body)?;
    loop {
        let part = form.next_part().await?;
        let mut source = UploadSource::Part(&mut form);
        match part.as_deref() {
            Some("to") if to.is_none() => {
                let options = source.collect(OPTIONS_BYTES_MAX as u64, memory).await?;
                let options = String::from_utf8_lossy(&options).into_owned();
                check_options(&options)?;
                to = Some(options);
            }
            Some("video") => {
                let to = to.ok_or_else(missing)?;
                let upload = upload.store(&mut source, memory).await?;
                return match form.next_part().await? {
                    None => Ok((to, upload)),
                    Some(_) => {
                        Err(HttpProblem::malformed("`video` must be the last part of the form"))
                    }
                };
            }
            _ => {
                let detail = "the form must have one part `to`, unless the query has it, and then \
                    the part `video`";
                return Err(HttpProblem::malformed(detail));
            }
        }
    }
}

fn check_options(to: &str) -> Result<(), HttpProblem> {
    match to.len() {
        _ if to.trim().is_empty() => {
            Err(HttpProblem::malformed("`to` is empty; `webm 720` is an example"))
        }
        length if length > OPTIONS_BYTES_MAX => {
            let detail =
                format!("`to` has {length} bytes; at most {OPTIONS_BYTES_MAX} are allowed");
            Err(HttpProblem::malformed(detail))
        }
        _ => check_conversion(to)
            .map_err(|failure| HttpProblem::malformed(format!("`to` is invalid: {failure}"))),
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct VideosQuery {
    /// Maximum number of videos in the response; 100 by default, and at most 1,000.
    #[param(minimum = 1, maximum = 1000)]
    max: Option<usize>,
    /// Id of the last video of the previous page.
    #[param(value_type = Option<TaskIdSchema>)]
    after: Option<String>,
}

/// Lists the caller's videos, the newest first.
#[utoipa::path(
    get, path = "/v1/videos", operation_id = "listVideos", tag = "videos", params(VideosQuery),
    responses(
        (status = 200, body = VideoPageBody, description = "A page of the list."),
        (status = 404, description = "The caller has no video with the id `after` any more."),
        (status = 422, description = "A parameter is invalid or unknown."),
    ),
)]
pub async fn list(
    State(service): State<VideoService>,
    caller: Caller,
    Parameters(VideosQuery { max, after }): Parameters<VideosQuery>,
) -> Result<Json<VideoPageBody>, HttpProblem> {
    caller.require(Permission::Run)?;
    let max = max.unwrap_or(PAGE_VIDEOS);
    let before = match after {
        Some(after) => service.find(&caller, &after)?.known.task.number,
        None => u64::MAX,
    };
    let ids = service.queue.kind().store.ids(&caller.tenant, before);
    let mut videos = Vec::new();
    for id in ids.iter().take(max) {
        let Some(status) = service.queue.status(&caller.tenant, id)? else { continue };
        // One damaged video must not fail a list. A request for its status gets the error.
        let body = explain(&service, &caller, &status).await;
        videos.push(body.unwrap_or_else(|_| VideoBody::of(&status)));
    }
    let next = videos.last().filter(|_| ids.len() > max).map(|video| video.video.clone());
    Ok(Json(VideoPageBody { videos, next }))
}

/// Shows the status of a video.
#[utoipa::path(
    get, path = "/v1/videos/{video}", operation_id = "showVideo", tag = "videos",
    params(("video" = TaskIdSchema, Path, description = "The field `video` of the response 202.")),
    responses(
        (status = 200, body = VideoBody, description = "The status of the video at this moment."),
        (status = 404, description = "The caller has no video with this id, or it was evicted."),
    ),
)]
pub async fn status(
    State(service): State<VideoService>,
    caller: Caller,
    Path(video): Path<String>,
) -> Result<Json<VideoBody>, HttpProblem> {
    explain(&service, &caller, &service.find(&caller, &video)?).await.map(Json)
}

/// Returns the body for a status, with the withdrawal of a video that is done.
async fn explain(
    service: &VideoService,
    caller: &Caller,
    status: &VideoStatus,
) -> Result<VideoBody, HttpProblem> {
    let reason = service.queue.withdrawal(&service.pools, &caller.tenant, status).await?;
    let body = VideoBody::of(status);
    Ok(VideoBody { reason: reason.or(body.reason), ..body })
}

/// Stops the conversion of a video, and deletes the video, the new one and its proof.
#[utoipa::path(
    delete, path = "/v1/videos/{video}", operation_id = "removeVideo", tag = "videos",
    params(("video" = TaskIdSchema, Path, description = "The field `video` of the response 202.")),
    responses(
        (status = 204, description = "Nothing of the video is left."),
        (status = 404, description = "The caller has no video with this id."),
    ),
)]
pub async fn remove(
    State(service): State<VideoService>,
    caller: Caller,
    Path(video): Path<String>,
) -> Result<StatusCode, HttpProblem> {
    let VideoStatus { id, .. } = service.find(&caller, &video)?;
    let _permit = service.pools.disk_permit(&caller.tenant).await?;
    VideoKind::remove(service.queue, caller.tenant, id).await.map(|()| StatusCode::NO_CONTENT)
}

fn no_such_video() -> HttpProblem {
    let detail = "this token has no video with this id, or it was evicted for newer ones";
    HttpProblem::new(404, "no_such_film", detail)
}
