//! `/v1/videos`: converts videos for clients, which poll for the result.

use std::sync::Arc;

use axum::extract::{Path, Request, State};
use axum::http::header::{HeaderValue, LOCATION};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use serde::Deserialize;
use utoipa::{IntoParams, OpenApi};

use super::options::check_conversion;
use super::queue::store::VideoFile;
use super::queue::task::{OPTIONS_BYTES_MAX, VideoOutcome};
use super::queue::{VideoPhase, VideoQueue, VideoRefused, VideoStatus, VideoUpload};
use super::schema::{Collection, VideoBody, VideoFormSchema, VideoPageBody};
use compute_base::tenant::Tenant;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::body::{BodyPieces, FormReader, UploadSource, content_length, is_form};
use compute_interface::disk::of_storage;
use compute_interface::log::Routes as _;
use compute_interface::negotiate::BYTES;

use compute_interface::pools::{RequestMemory, ServicePools};
use compute_interface::problem::{HOST_RETRY, HttpProblem};
use compute_interface::query::Parameters;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_interface::schema::{BinarySchema, TaskIdSchema};
use compute_slices::routes::slices::media::media_type;
use compute_slices::tasks::TaskId;

const PATHS: [&str; 4] =
    ["/v1/videos", "/v1/videos/{video}", "/v1/videos/{video}/output", "/v1/videos/{video}/proof"];

/// Aliases of [`PATHS`].
const RELEASED_PATHS: [&str; 4] =
    ["/v1/films", "/v1/films/{film}", "/v1/films/{film}/output", "/v1/films/{film}/proof"];

/// Number of videos in one page of a list, if the request has none.
const PAGE_VIDEOS: usize = 100;

/// Bytes by which the media type of a video is recognised.
const HEAD_BYTES: usize = 16;

/// The videos of a node's clients. The description of its routes is its `OpenApi`.
#[derive(Clone, OpenApi)]
#[openapi(paths(convert, list, status, remove, output, proof), components(schemas(TaskIdSchema)))]
pub struct VideoService {
    pub queue: Arc<VideoQueue>,
    pub pools: ServicePools,
}

impl VideoService {
    pub fn routes(self) -> Router {
        let routes = |[videos, video, output_path, proof_path]: [&'static str; 4]| {
            Router::new()
                .at(videos, post(convert).put(convert).get(list))
                .at(video, get(status).delete(remove))
                .at(output_path, get(output))
                .at(proof_path, get(proof))
                .layer(Extension(Collection(videos)))
        };
        routes(PATHS).merge(routes(RELEASED_PATHS)).with_state(self)
    }

    /// Returns a video of the caller.
    fn find(&self, caller: &Caller, id: &str) -> Result<VideoStatus, HttpProblem> {
        caller.require(Permission::Run)?;
        let found = id.parse().ok().and_then(|id| self.queue.status(&caller.tenant, &id));
        found.ok_or_else(no_such_video)
    }

    /// Returns a file of a converted video.
    async fn file(
        self,
        caller: &Caller,
        id: &str,
        which: VideoFile,
        headers: &HeaderMap,
    ) -> Result<Response, HttpProblem> {
        let VideoStatus { id, phase, .. } = self.find(caller, id)?;
        let VideoPhase::Ended(VideoOutcome::Done { video, proof, .. }) = phase else {
            let detail = "there is no new video; the status says whether it is still being \
                converted or has failed";
            return Err(HttpProblem::new(409, "not_done", detail));
        };
        let blob = if which == VideoFile::Video { video } else { proof };
        let open = move || {
            let file = self.queue.store().open_file(&id, which)?;
            let bytes = ContentLocation::File { file, bytes: blob.bytes };
            let head = bytes.first(HEAD_BYTES).unwrap_or_default();
            Ok((media_type(&head).unwrap_or(BYTES), bytes))
        };
        let opened = self.pools.on_disk(&caller.tenant, open).await?;
        let (media_type, bytes) = opened.map_err(|error| of_storage("store", &error))?;
        ImmutableContent { media_type, digest: blob.blake3, bytes }.respond(headers)
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct NewVideoQuery {
    /// Output format, size and options, such as `webm 720`. A form may have them instead.
    to: Option<String>,
}

/// Accepts a video, and converts it.
#[utoipa::path(
    post, path = "/v1/videos", operation_id = "convertVideo", tag = "videos", params(NewVideoQuery),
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
    Extension(collection): Extension<Collection>,
    Parameters(NewVideoQuery { to }): Parameters<NewVideoQuery>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let tenant = &caller.tenant;
    to.as_deref().map_or(Ok(()), check_options)?;
    let upload = service.queue.begin(tenant)?;
    let mut memory = service.pools.memory_of(tenant)?;
    let (to, upload) = receive(to, upload, request, &mut memory).await?;
    if upload.bytes() == 0 {
        return Err(HttpProblem::malformed("the video is missing: send its bytes as the body"));
    }
    let id = service.pools.on_disk(tenant, move || upload.finish(to)).await??;
    tracing::debug!(video = %id, "accepted a video");
    // A quick client may have deleted it.
    let status = service.queue.status(tenant, &id).ok_or_else(no_such_video)?;
    let location = HeaderValue::try_from(format!("/v1/{}/{id}", collection.name()))?;
    Ok((StatusCode::ACCEPTED, [(LOCATION, location)], Json(collection.body(&status)))
        .into_response())
}

/// Receives the video, and the output options unless the query has them.
async fn receive(
    mut to: Option<String>,
    mut upload: VideoUpload,
    request: Request,
    memory: &mut RequestMemory,
) -> Result<(String, VideoUpload), HttpProblem> {
    let missing =
        || HttpProblem::malformed("`to` is missing: name the output format, as in `?to=webm+720`");
    if !is_form(request.headers()) {
        let to = to.ok_or_else(missing)?;
        upload.reserve(content_length(request.headers()).unwrap_or(0))?;
        let source = UploadSource::Body(BodyPieces::new(request.into_body()));
        return Ok((to, write(source, upload, memory).await?));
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
            Some("video" | "film") => {
                let to = to.ok_or_else(missing)?;
                let upload = write(source, upload, memory).await?;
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

async fn write(
    mut source: UploadSource<'_>,
    upload: VideoUpload,
    memory: &mut RequestMemory,
) -> Result<VideoUpload, HttpProblem> {
    let write = |upload: &mut VideoUpload, bytes: &[u8]| Ok(upload.write(bytes)?);
    source.write_to(Vec::new(), memory, upload, write, Ok).await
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
    Extension(collection): Extension<Collection>,
    Parameters(VideosQuery { max, after }): Parameters<VideosQuery>,
) -> Result<Json<VideoPageBody>, HttpProblem> {
    caller.require(Permission::Run)?;
    let max = max.unwrap_or(PAGE_VIDEOS);
    let before = match after {
        Some(after) => service.find(&caller, &after)?.task.number,
        None => u64::MAX,
    };
    let mut videos = service.queue.list(&caller.tenant);
    videos.retain(|video| video.task.number < before);
    let has_more = videos.len() > max;
    videos.truncate(max);
    let next = videos.last().filter(|_| has_more).map(|video| video.id.to_string());
    let videos: Vec<VideoBody> = videos.iter().map(|video| collection.body(video)).collect();
    Ok(Json(VideoPageBody { released_key: videos.clone(), videos, next }))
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
    Extension(collection): Extension<Collection>,
    Path(video): Path<String>,
) -> Result<Json<VideoBody>, HttpProblem> {
    service.find(&caller, &video).map(|status| Json(collection.body(&status)))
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
    let permit = service.pools.disk_permit(&caller.tenant).await?;
    let removed = remove_whole(&service.queue, &caller.tenant, id).await;
    drop(permit);
    if removed? { Ok(StatusCode::NO_CONTENT) } else { Err(no_such_video()) }
}

/// Removes a video completely, even if the client disconnects.
async fn remove_whole(
    queue: &Arc<VideoQueue>,
    tenant: &Tenant,
    id: TaskId,
) -> Result<bool, HttpProblem> {
    let (queue, tenant) = (queue.clone(), tenant.clone());
    let removed = tokio::spawn(async move { queue.remove(&tenant, id).await }).await?;
    removed.map_err(|error| of_storage("store", &error))
}

/// Returns the converted video, or a byte range of it, so that players can seek.
#[utoipa::path(
    get, path = "/v1/videos/{video}/output", operation_id = "showNewVideo", tag = "videos",
    params(
        ("video" = TaskIdSchema, Path, description = "The field `video` of the response 202."),
        ("Range" = Option<String>, Header, nullable = false,
            description = "One range of bytes, such as `bytes=100-`. Several ranges return the \
                whole."),
    ),
    responses(
        (status = 200, description = "The new video.",
            content((BinarySchema = "video/*"), (BinarySchema = "image/*"))),
        (status = 206, description = "The bytes of the new video that `Range` selects.",
            content((BinarySchema = "video/*"), (BinarySchema = "image/*"))),
        (status = 304, description = "The video is unchanged: `If-None-Match` has its `ETag`."),
        (status = 404, description = "The caller has no video with this id."),
        (status = 409, description = "The video is not converted yet, or that has failed."),
        (status = 416, description = "The range begins after the last byte of the video."),
    ),
)]
pub async fn output(
    State(service): State<VideoService>,
    caller: Caller,
    Path(video): Path<String>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    service.file(&caller, &video, VideoFile::Video, &headers).await
}

/// Returns the proof of the new video, for `node verify`.
#[utoipa::path(
    get, path = "/v1/videos/{video}/proof", operation_id = "showVideoProof", tag = "videos",
    params(("video" = TaskIdSchema, Path, description = "The field `video` of the response 202.")),
    responses(
        (status = 200, body = BinarySchema, content_type = "application/octet-stream",
            description = "The proofs of the split, each segment, the audio and the \
                concatenation."),
        (status = 304, description = "The proof is unchanged: `If-None-Match` has its `ETag`."),
        (status = 404, description = "The caller has no video with this id."),
        (status = 409, description = "The video is not converted yet, or that has failed."),
    ),
)]
pub async fn proof(
    State(service): State<VideoService>,
    caller: Caller,
    Path(video): Path<String>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    service.file(&caller, &video, VideoFile::Proof, &headers).await
}

fn no_such_video() -> HttpProblem {
    let detail = "this token has no video with this id, or it was evicted for newer ones";
    HttpProblem::new(404, "no_such_film", detail)
}

impl From<VideoRefused> for HttpProblem {
    fn from(error: VideoRefused) -> Self {
        match &error {
            VideoRefused::Full => {
                Self::new(429, "queue_full", error.to_string()).after(Some(HOST_RETRY))
            }
            VideoRefused::TooLarge { .. } => Self::new(413, "too_large", error.to_string()),
            VideoRefused::Store(cause) => of_storage("store", cause),
            VideoRefused::Payment(error) => error.into(),
            VideoRefused::Random(_) => Self::of_host("no_randomness", &error),
        }
    }
}
