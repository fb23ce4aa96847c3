//! Input, output, log and proof of a run that has ended, found by its slice id or by a task's id.

use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use compute_base::digest::Digest;
use compute_interface::auth::Caller;
use compute_interface::negotiate::{BYTES, PROOF};
use compute_interface::problem::HttpProblem;
use compute_interface::query::KnownParameters;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_interface::schema::{BinarySchema, SliceIdSchema};
use compute_jobs::job::{SliceId, Tenant};
use compute_proof::{Blob, SliceProof};
use compute_runner::{RecordedResult, RunResult, TenantEvidence};
use compute_sandbox::Outcome;
use serde::Deserialize;
use utoipa::IntoParams;

use super::bytes_of;
use crate::queue::{TaskId, TaskPhase, TaskStoreError};
use crate::runs::{TaskFile, withdrawn_output};
use crate::service::SliceService;
use crate::slice_tasks::{TaskOutcome, TaskOutput};

/// Run that has ended.
pub struct EndedRun {
    pub slice_id: SliceId,
    outcome: Outcome,
    pub output: Blob,
    pub task: Option<TaskId>,
}

impl EndedRun {
    /// Finds the run of `tenant` whose slice id, or whose task's id, is `id`. Reads the disk.
    pub fn find(service: &SliceService, tenant: &Tenant, id: &str) -> Result<Self, HttpProblem> {
        if let Some(task) = service.runs.task(tenant, id)? {
            let phase = service.queue.status(tenant, &task.id)?.map(|status| status.phase);
            let Some(TaskPhase::Ended(TaskOutcome::Done { slice_id, outcome, output })) = phase
            else {
                let detail =
                    "the task has no such file; its status says whether it has ended, and how";
                return Err(HttpProblem::new(409, "not_done", detail));
            };
            return Ok(Self { slice_id, outcome, output, task: Some(task.id) });
        }
        let proof = id.parse::<SliceId>().ok().map(|id| service.runner.proof(tenant, &id));
        let proof = proof.transpose()?.flatten().ok_or_else(|| {
            let detail = "this token has no run or task with this id, or it ended long ago";
            HttpProblem::new(404, "no_such_task", detail)
        })?;
        Self::of(service, tenant, &proof)
    }

    fn of(
        service: &SliceService,
        tenant: &Tenant,
        proof: &SliceProof,
    ) -> Result<Self, HttpProblem> {
        let (slice_id, outcome, output) =
            (proof.slice_id().clone(), proof.outcome(), proof.output());
        let task = service.queue.store().task_of_run(tenant, &slice_id);
        let known = task.map(|task| service.queue.store().task(&task)).transpose()?.flatten();
        // The task may have an earlier result under this id.
        let ending = Some(TaskOutcome::Done { slice_id: slice_id.clone(), outcome, output });
        let task = known.filter(|it| it.ending == ending).and(task);
        Ok(Self { slice_id, outcome, output, task })
    }

    const fn result(&self) -> RecordedResult<'_> {
        RecordedResult {
            slice_id: &self.slice_id,
            outcome: self.outcome,
            output: self.output.blake3,
        }
    }

    /// Returns the stored proof. Reads the disk.
    pub fn proof(
        &self,
        service: &SliceService,
        tenant: &Tenant,
    ) -> Result<SliceProof, HttpProblem> {
        let stored = service.runner.proof(tenant, &self.slice_id)?;
        let mut proof = stored.filter(|it| self.result().is_of(it));
        if proof.is_none()
            && let Some(evidence) = TenantEvidence::open(service.runner.store(), tenant)?
        {
            proof = evidence.proof(self.result())?;
            service.runner.sign_for_members(proof.iter_mut());
        }
        proof.ok_or_else(|| {
            HttpProblem::new(
                410,
                "proof_gone",
                "the proof is no longer stored; run the slice again",
            )
        })
    }

    /// Returns the output, from memory, a task, the stored completions or the cache of outputs.
    /// Reads the disk.
    pub fn read(
        &self,
        service: &SliceService,
        tenant: &Tenant,
    ) -> Result<ContentLocation, HttpProblem> {
        if let Some(evidence) = TenantEvidence::open(service.runner.store(), tenant)?
            && evidence.has(self.result())?
        {
            return Err(withdrawn_output());
        }
        self.read_any(service, tenant)
    }

    fn read_any(
        &self,
        service: &SliceService,
        tenant: &Tenant,
    ) -> Result<ContentLocation, HttpProblem> {
        // Once the proof is evicted, the slice's id may belong to another job.
        let is_output = |result: &Arc<RunResult>| {
            result.output.is_some() && result.proof.output() == self.output
        };
        if let Some(result) = service.runner.cached(tenant, &self.slice_id).filter(is_output) {
            return Ok(ContentLocation::Memory(bytes_of(result)));
        }
        if self.output.bytes == 0 {
            return Ok(ContentLocation::Memory(Bytes::new()));
        }
        let Some(task) = &self.task else {
            let parts = service.runner.modules().parts();
            let completion = parts.and_then(|parts| parts.text(tenant, &self.output.blake3));
            let kept = completion.or_else(|| service.runner.kept_output(tenant, &self.output));
            let kept = kept.map(|bytes| ContentLocation::Memory(bytes.into()));
            return kept.ok_or_else(|| output_gone("the output is no longer in memory"));
        };
        match service.queue.output(tenant, task) {
            Ok(TaskOutput::Held(output)) => Ok(ContentLocation::Memory(output.into())),
            Ok(TaskOutput::File { file, bytes }) => Ok(ContentLocation::File { file, bytes }),
            Ok(TaskOutput::Gone) => Err(output_gone("the output is no longer stored")),
            Err(error @ TaskStoreError::OutputDamaged { .. }) => {
                tracing::warn!(%task, "{error}");
                Err(output_gone("the output was damaged on the disk of this node"))
            }
            Err(error) => Err(HttpProblem::of_host("store", &error)),
        }
    }
}

/// Opens a file of a task or a run. Reads the disk.
pub fn open(
    service: &SliceService,
    tenant: &Tenant,
    id: &str,
    file: TaskFile,
) -> Result<ImmutableContent, HttpProblem> {
    if let Some(task) = service.runs.task(tenant, id)?
        && let Some(content) = task.queue.open(tenant, &task.id, file)?
    {
        return Ok(content);
    }
    let run = EndedRun::find(service, tenant, id)?;
    let output = |bytes| ImmutableContent { media_type: BYTES, digest: run.output.blake3, bytes };
    Ok(match file {
        TaskFile::Output => output(run.read(service, tenant)?),
        TaskFile::AnyOutput => output(run.read_any(service, tenant)?),
        TaskFile::Proof => {
            let proof = run.proof(service, tenant)?.to_bytes();
            let digest = Digest::of(&proof);
            let bytes = ContentLocation::Memory(proof.into());
            ImmutableContent { media_type: PROOF, digest, bytes }
        }
    })
}

fn output_gone(reason: &str) -> HttpProblem {
    let detail = format!("{reason}; its proof remains. Send the slice again to compute the output");
    HttpProblem::new(410, "output_gone", detail)
}

/// Returns the slice that the node made of an OpenAI request, for `node verify`.
#[utoipa::path(
    get, path = "/v1/runs/{id}/input", operation_id = "showRunInput", tag = "slices",
    params(("id" = SliceIdSchema, Path, description = "Slice id, percent-encoded.")),
    responses(
        (status = 200, body = BinarySchema, content_type = "application/octet-stream",
            description = "The bytes that the guest read."),
        (status = 404, description = "The caller has no task or run with this id."),
        (status = 409, description = "The task has not ended yet, or it failed without a run."),
        (status = 410, description = "The node has not kept the input, or the proof."),
    ),
)]
pub async fn input(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Vec<u8>, HttpProblem> {
    let found = service.read_for(&caller, move |service, tenant| {
        let input = EndedRun::find(service, tenant, &id)?.proof(service, tenant)?.job().input;
        let text =
            service.runner.modules().parts().and_then(|parts| parts.text(tenant, &input.blake3));
        let detail = "the node keeps only recent prompts, and none with `\"store\": false`";
        text.ok_or_else(|| HttpProblem::new(410, "input_gone", detail))
    });
    found.await?
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RunOutputQuery {
    /// Also return an output that is withdrawn, and so may be false.
    pub withdrawn: Option<bool>,
}

/// Returns the output of a task or a run.
///
/// The output of a task is stored, as is a recent completion. That of another run is only
/// cached, for a while.
#[utoipa::path(
    get, path = "/v1/runs/{id}/output", operation_id = "showRunOutput", tag = "slices",
    params(
        ("id" = SliceIdSchema, Path,
            description = "Task id, the field `task` of the response 202; or a slice id, \
                percent-encoded."),
        ("Range" = Option<String>, Header, nullable = false,
            description = "One range of bytes, such as `bytes=100-`. Several ranges return the \
                whole."),
        RunOutputQuery,
    ),
    responses(
        (status = 200, description = "The bytes that the guest wrote, or the new video.",
            content((BinarySchema = "application/octet-stream"), (BinarySchema = "video/*"),
                (BinarySchema = "image/*"))),
        (status = 206, description = "The bytes of the output that `Range` selects.",
            content((BinarySchema = "application/octet-stream"), (BinarySchema = "video/*"),
                (BinarySchema = "image/*"))),
        (status = 304, description = "The output is unchanged: `If-None-Match` has its `ETag`."),
        (status = 404, description = "The caller has no task or run with this id, or it ended \
            long ago and was forgotten."),
        (status = 409, description = "The task has not ended yet, or it failed and has no output."),
        (status = 410, description = "The output was evicted, damaged or withdrawn; the proof \
            remains. Send the slice again to compute the output."),
        (status = 416, description = "The range begins after the last byte of the output."),
        (status = 422, description = "A parameter is invalid."),
    ),
)]
pub async fn output(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    KnownParameters(RunOutputQuery { withdrawn }): KnownParameters<RunOutputQuery>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let file = if withdrawn == Some(true) { TaskFile::AnyOutput } else { TaskFile::Output };
    let open = move |service: &_, tenant: &_| open(service, tenant, &id, file);
    service.read_for(&caller, open).await??.respond(&headers)
}

/// Returns the proof of a task or a run, for `node verify`.
#[utoipa::path(
    get, path = "/v1/runs/{id}/proof", operation_id = "showRunProof", tag = "slices",
    params(("id" = SliceIdSchema, Path, description = "Task id, or a slice id, percent-encoded.")),
    responses(
        (status = 200, description = "The proof of a slice, a video or a split job.",
            content((BinarySchema = "application/vnd.compute-host.proof"),
                (BinarySchema = "application/octet-stream"))),
        (status = 304, description = "The proof is unchanged: `If-None-Match` has its `ETag`."),
        (status = 404, description = "The caller has no task or run with this id."),
        (status = 409, description = "The task has not ended yet, or it failed without a run."),
        (status = 410, description = "The proof was evicted."),
    ),
)]
pub async fn proof(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let open = move |service: &_, tenant: &_| open(service, tenant, &id, TaskFile::Proof);
    service.read_for(&caller, open).await??.respond(&headers)
}

/// Returns the log of a task or a run.
#[utoipa::path(
    get, path = "/v1/runs/{id}/log", operation_id = "showRunLog", tag = "slices",
    params(("id" = SliceIdSchema, Path,
        description = "Task id, the field `task` of the response 202; or a slice id, \
            percent-encoded.")),
    responses(
        (status = 200, body = String, content_type = "text/plain",
            description = "The text that the guest logged."),
        (status = 204, description = "No log is stored: the guest logged nothing, or the log was \
            evicted."),
        (status = 404, description = "The caller has no task or run with this id."),
        (status = 409, description = "The task has not ended yet, or it failed without a run."),
    ),
)]
pub async fn log(
    State(service): State<SliceService>,
    caller: Caller,
    Path(id): Path<String>,
) -> Result<Response, HttpProblem> {
    let found = service.read_for(&caller, move |service, tenant| {
        if let Some(log) = service.runs.task(tenant, &id)?.and_then(|task| task.log) {
            return Ok(Some(log.into_bytes()));
        }
        let run = EndedRun::find(service, tenant, &id)?;
        let logged = service.runner.logged(tenant, &run.slice_id)?;
        // Once the proof is evicted, the slice's id may belong to another job.
        let of_run = logged.filter(|(proof, _)| proof.output() == run.output);
        Ok::<_, HttpProblem>(of_run.map(|(_, log)| log))
    });
    Ok(match found.await??.filter(|log| !log.is_empty()) {
        Some(log) => {
            let text = String::from_utf8_lossy(&log).into_owned();
            ([(CONTENT_TYPE, "text/plain; charset=utf-8")], text).into_response()
        }
        None => StatusCode::NO_CONTENT.into_response(),
    })
}
