//! A run as one file for a buyer: a page with the proof, the output, the arguments and the program.

use axum::http::header::{
    CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse as _, Response};

use super::proof::file_name;
use super::scope::RunScope;
use crate::digest::Digest;
use crate::interface::problem::HttpProblem;
use crate::job::Tenant;
use crate::proof::Job;
use crate::slices::export::{Packed, PackedFile, extension_of};
use crate::slices::routes::slices::media::media_type;
use crate::slices::service::SliceService;

/// Longest output in a page that the node makes; `node proof page` takes longer ones.
const OUTPUT_BYTES_MAX: u64 = 32 << 20;

/// Returns the page of the run `id`. The node keeps no inputs but prompts, so the page's script
/// adds the original.
pub fn page(service: &SliceService, scope: &RunScope, id: &str) -> Result<Response, HttpProblem> {
    let tenant = &scope.tenant;
    let run = scope.readable_run(service, id)?;
    let proof = run.proof(service, tenant)?;
    let job = proof.job();
    let mut packed = Packed { title: file_name(&proof), ..Packed::default() };
    let mut add = |name: String, bytes: Vec<u8>| {
        packed.files.push(PackedFile { name, bytes: bytes.into(), is_gzip: false });
    };
    add(format!("{}.proof", file_name(&proof)), proof.to_bytes());
    if (1..=OUTPUT_BYTES_MAX).contains(&run.output.bytes)
        && let Ok(output) = run.read(service, tenant)
    {
        let output = output
            .first(run.output.bytes as usize)
            .map_err(|error| HttpProblem::of_host("store", &error))?;
        add(media_name(&output).unwrap_or_else(|| "output".to_owned()), output);
    }
    if let Some(input) = kept_text(service, tenant, &job.input.blake3) {
        add("input".to_owned(), input);
    }
    packed.args = kept_text(service, tenant, &job.args).unwrap_or_default();
    // Variables may be secrets.
    if scope.is_own() {
        packed.environment = kept_text(service, tenant, &job.world.environment).unwrap_or_default();
    }
    packed.files.extend(kept_module(service, job)?);
    let saved = format!("attachment; filename=\"{}.html\"", file_name(&proof));
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8")),
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; frame-ancestors 'none'")),
        (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (CONTENT_DISPOSITION, HeaderValue::try_from(saved)?),
    ];
    Ok((headers, packed.page()).into_response())
}

/// Returns the file name for an output that is an image, audio or a video.
pub fn media_name(output: &[u8]) -> Option<String> {
    media_type(output).map(|media| format!("output.{}", extension_of(media)))
}

/// Returns the arguments, the environment, the script or the prompt of one of the tenant's jobs.
pub fn kept_text(service: &SliceService, tenant: &Tenant, digest: &Digest) -> Option<Vec<u8>> {
    service.runner.modules().parts()?.text(tenant, digest)
}

/// Returns the module of a job, compressed by gzip; `None` for a reference workload.
pub fn kept_module(
    service: &SliceService,
    job: &Job,
) -> Result<Option<PackedFile<'static>>, HttpProblem> {
    let modules = service.runner.modules();
    let Some(parts) = modules.parts().filter(|_| job.workload == "module") else { return Ok(None) };
    Ok(PackedFile::find_module(&job.module, modules.store()?, parts))
}
