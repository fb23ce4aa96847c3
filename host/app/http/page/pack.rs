//! The routes for the pack and the page of a run. They add videos, split jobs, runtimes and models.

use axum::extract::{Path, Request, State};
use axum::response::Response;
use compute_base::private_file;
use compute_interface::body::{FormReader, UploadSource, is_form};
use compute_interface::pools::RequestMemory;
use compute_interface::problem::HttpProblem;
use compute_interface::query;
use compute_interface::response::ContentLocation;
use compute_jobs::job::{ASSETS_BYTES_MAX, ASSETS_MAX, Tenant};
use compute_media::VideoProof;
use compute_proof::{Blob, Job, SliceProof};
use compute_split::SplitProof;
use compute_tasks::routes::slices::upload::{FormAsset, receive_asset};
use compute_tasks::runs::TaskFile;
use serde::Deserialize;
use tempfile::NamedTempFile;
use utoipa::IntoParams;

use super::runs::{PackRequest, RunPack, RunScope};
use crate::http::AppState;
use compute_jobs::export::{OmittedKind, OmittedPart};

/// Most files of a form: the assets, the input, the output and the module.
const FILES_MAX: usize = ASSETS_MAX + 3;

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct PackQuery {
    /// `true` includes the environment variables, which may be secrets.
    with_env: Option<bool>,
    /// [`RunScope`] reads it.
    #[serde(rename = "token")]
    _token: Option<String>,
}

/// `POST /runs/{id}/pack`. The body is empty, or a form with the files that the node does not keep.
pub async fn pack(
    State(state): State<AppState>,
    scope: RunScope,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, HttpProblem> {
    let request = receive(&state, &scope, request).await?;
    scope.read(state, move |state, scope| respond(state, scope, &id, request)).await
}

/// `/runs/{id}/page`. The browser adds the files that the node does not keep. It has no BLAKE3, so
/// it sends them as the form of a `POST`, which is refused if one is no file of the run.
pub async fn page(
    State(state): State<AppState>,
    scope: RunScope,
    Path(id): Path<String>,
    request: Request,
) -> Result<Response, HttpProblem> {
    let mut request = receive(&state, &scope, request).await?;
    let files = std::mem::take(&mut request.files);
    let respond = move |state: &AppState, scope: &RunScope| {
        let (pack, proof) = of_run(state, scope, &id, request)?;
        files.iter().try_for_each(|file| check_is_of_run(file, &proof))?;
        pack.respond_with_page(&proof)
    };
    scope.read(state, respond).await
}

fn check_is_of_run(file: &FormAsset, proof: &SliceProof) -> Result<(), HttpProblem> {
    let (job, digest) = (proof.job(), file.content.digest());
    let parts = [job.input.blake3, proof.output().blake3, job.module];
    if parts.contains(&digest) || job.assets.contains(&digest) {
        return Ok(());
    }
    Err(HttpProblem::malformed(format!(
        "{} is not the input of this run, nor an asset or its output; choose the file with which \
        it ran",
        file.file_name.as_deref().unwrap_or("a file")
    )))
}

async fn receive(
    state: &AppState,
    scope: &RunScope,
    request: Request,
) -> Result<PackRequest, HttpProblem> {
    let caller = &scope.caller;
    let query = request.uri().query().unwrap_or_default();
    let PackQuery { with_env, .. } = query::parse(query, &PackQuery::into_params(|| None))?;
    let mut memory = state.pools.memory_of(&caller.tenant)?;
    let files = receive_files(state, &caller.tenant, request, &mut memory).await?;
    let has_environment = with_env == Some(true);
    if has_environment && !scope.is_own() {
        let detail = "only the run's own token gets its environment; leave out `with_env`";
        return Err(HttpProblem::new(403, "forbidden", detail));
    }
    Ok(PackRequest { files, has_environment, omissible: Vec::new(), memory })
}

async fn receive_files(
    state: &AppState,
    tenant: &Tenant,
    request: Request,
    memory: &mut RequestMemory,
) -> Result<Vec<FormAsset>, HttpProblem> {
    let mut files = Vec::new();
    let (head, body) = request.into_parts();
    if !is_form(&head.headers) {
        return Ok(files);
    }
    let mut form = FormReader::new(&head.headers, body)?;
    while form.next_part().await?.is_some() {
        if files.len() == FILES_MAX {
            return Err(HttpProblem::malformed(format!(
                "the form has more than {FILES_MAX} files"
            )));
        }
        let file_name = form.file_name().map(str::to_owned);
        let source = &mut UploadSource::Part(&mut form);
        let content =
            receive_asset(&state.slices, tenant, source, ASSETS_BYTES_MAX, memory).await?;
        files.push(FormAsset { content, file_name });
    }
    Ok(files)
}

fn respond(
    state: &AppState,
    scope: &RunScope,
    id: &str,
    mut request: PackRequest,
) -> Result<Response, HttpProblem> {
    let service = &state.slices;
    let tenant = &scope.tenant;
    if let Some(task) = service.runs.task(tenant, id)?
        && let Some(proof) = task.queue.open(tenant, &task.id, TaskFile::Proof)?
        && let Some(output) = task.queue.open(tenant, &task.id, TaskFile::Output)?
    {
        request.memory.hold(proof.bytes.size() as usize)?;
        let file = copy_of(state, &proof.bytes).map_err(failed)?;
        if let Some(known) = state.splits.queue.kind().store.task(&task.id) {
            let split = SplitProof::read(file.path()).map_err(failed)?;
            request.omissible = stored_parts(state, split.parts[0].job()).map_err(failed)?;
            let mut pack = RunPack::new(service, tenant, request);
            pack.add_input(Blob { blake3: known.task.request.source, bytes: known.input_bytes })?;
            split.texts.iter().chain([&split.lengths()]).for_each(|text| pack.skip(text));
            split
                .parts
                .iter()
                .take(1)
                .chain(&split.reduce)
                .try_for_each(|it| pack.add_job(it.job()))?;
            let layout = pack.add_result(proof.bytes, Some(output.bytes))?;
            if let Some(outputs) = state.splits.queue.kind().open_part_outputs(&task.id)? {
                pack.add_file(layout.part_outputs(), outputs.bytes);
            }
            return pack.respond();
        }
        let video = VideoProof::read(file.path()).map_err(failed)?;
        let mut pack = RunPack::new(service, tenant, request);
        pack.add_input(video.split.job().input)?;
        video.proofs().try_for_each(|proof| pack.add_module(proof.job()))?;
        pack.add_result(proof.bytes, Some(output.bytes))?;
        return pack.respond();
    }
    of_run(state, scope, id, request)?.0.respond()
}

fn of_run<'a>(
    state: &'a AppState,
    scope: &'a RunScope,
    id: &str,
    mut request: PackRequest,
) -> Result<(RunPack<'a>, SliceProof), HttpProblem> {
    let run = scope.readable_run(&state.slices, id)?;
    let proof = run.proof(&state.slices, &scope.tenant)?;
    request.omissible = stored_parts(state, proof.job()).map_err(failed)?;
    let mut pack = RunPack::new(&state.slices, &scope.tenant, request);
    pack.add_run(&run, &proof)?;
    Ok((pack, proof))
}

fn failed(error: anyhow::Error) -> HttpProblem {
    HttpProblem::of_host("store", &error)
}

fn copy_of(state: &AppState, proof: &ContentLocation) -> anyhow::Result<NamedTempFile> {
    let file = private_file::temporary_in(&state.pools.directory, "proof-")?;
    std::fs::write(&file, proof.first(usize::MAX)?)?;
    Ok(file)
}

/// Returns the files of the job's runtime and of the stored models. No token may download them.
fn stored_parts(state: &AppState, job: &Job) -> anyhow::Result<Vec<OmittedPart>> {
    let mut parts = Vec::new();
    for (name, runtime) in state.runtimes.list()? {
        let part =
            |blake3| OmittedPart { blake3, kind: OmittedKind::Runtime, source: name.to_string() };
        if job.assets.contains(&runtime.root) {
            parts.extend([runtime.module, runtime.root].map(part));
        }
    }
    let mut models = state.models.models.list()?;
    // Models can share a tokenizer, so the job's own one comes first.
    models.sort_by_key(|it| it.files.iter().any(|file| !job.assets.contains(&file.digest)));
    for model in models {
        parts.extend(model.files.iter().map(|file| OmittedPart {
            blake3: file.digest,
            kind: OmittedKind::Model,
            source: model.name.to_string(),
        }));
    }
    Ok(parts)
}
