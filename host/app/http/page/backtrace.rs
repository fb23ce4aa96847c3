//! The backtrace on the card of a failed run. It needs a rerun that nobody pays for, so only the
//! authors of modules get one, and only if it is quick.

use axum::extract::{Path, Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::text::printable;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::page::respond;
use compute_interface::problem::HttpProblem;
use compute_interface::query::Parameters;
use compute_interface::spool::BodySpool;
use compute_jobs::job::{JobSpec, RunSettings, Workload, limits_of};
use compute_proof::SliceProof;
use compute_rerun::{
    GuestReader, JobInputs, SliceSource, Verifier, backtrace_of_proof, has_backtrace,
    is_backtrace_quick,
};
use compute_sandbox::limits::Limits;
use compute_tasks::routes::slices::output::EndedRun;
use maud::html;
use serde::Deserialize;
use utoipa::IntoParams;

use crate::http::AppState;

/// Longest input, which the rerun holds in memory. `scripts/run.js` sends no longer one.
const INPUT_BYTES_MAX: u64 = 16 << 20;

#[derive(Default, Deserialize, IntoParams)]
#[serde(default)]
#[into_params(parameter_in = Query)]
pub struct BacktraceQuery {
    /// An argument of the run; may be repeated.
    #[param(style = Form, explode, required = false)]
    arg: Vec<String>,
}

/// `POST /page/backtrace/{id}`. The body is the input, which the node does not keep.
pub async fn backtrace(
    State(state): State<AppState>,
    caller: Caller,
    Path(id): Path<String>,
    Parameters(BacktraceQuery { arg }): Parameters<BacktraceQuery>,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    caller.require(Permission::Upload)?;
    let mut memory = state.pools.memory_of(&caller.tenant)?;
    let spool =
        BodySpool { pools: &state.pools, owner: &caller.tenant, bytes_max: INPUT_BYTES_MAX };
    let input = spool.collect(request, &mut memory).await?;
    let slices = state.slices.clone();
    let proof = slices.read_for(&caller, move |service, tenant| {
        EndedRun::find(service, tenant, &id)?.proof(service, tenant)
    });
    let proof = proof.await??;
    if !has_backtrace(proof.outcome()) {
        return Ok(respond(StatusCode::OK, html! {}));
    }
    let permit = state.judge.permit(&caller.tenant).await?;
    let lines = blocking(move || {
        let (reader, verifier) = state.judge.engines(&permit);
        rerun(reader, verifier, &proof, &arg, input)
    });
    let content = match lines.await? {
        Ok(lines) if lines.is_empty() => html! {},
        Ok(lines) => html! {
            p .note { "Backtrace, most recent call first:" }
            (compute_view::text("Backtrace", lines.join("\n").as_bytes()))
        },
        Err(why) => html! { p .note { "No backtrace: " (printable(&why)) "." } },
    };
    Ok(respond(StatusCode::OK, content))
}

fn rerun(
    reader: &GuestReader,
    verifier: &Verifier,
    proof: &SliceProof,
    args: &[String],
    input: Vec<u8>,
) -> Result<Vec<String>, String> {
    let job = proof.job();
    if Digest::of(&input) != job.input.blake3 {
        return Err(match input.is_empty() {
            true => "the node does not keep the input; choose its file first".to_owned(),
            false => "this file is not the input of the run".to_owned(),
        });
    }
    let guest = reader.guest_of_job(job).map_err(|error| error.to_string())?;
    if !is_backtrace_quick(guest.wasm(), proof.claim().gas()) {
        return Err("it needs a long rerun; the command “run --backtrace” does that".to_owned());
    }
    let settings = RunSettings {
        args: args.join("\0").into_bytes().into(),
        limits: limits_of(job.limits, Limits::DEFAULT),
        ..RunSettings::default()
    };
    let inputs = JobInputs {
        slice: SliceSource::Bytes(input.into()),
        settings: JobSpec { workload: Workload::Stored(job.module), settings }.completed().settings,
        timeout_ms: None,
    };
    backtrace_of_proof(verifier, proof, &guest, &inputs)
}
