//! The parts of a run that the node keeps.

use compute_base::digest::Digest;
use compute_interface::problem::HttpProblem;
use compute_jobs::export::{PackedFile, extension_of};
use compute_jobs::job::Tenant;
use compute_proof::Job;
use compute_tasks::routes::slices::media::media_type;
use compute_tasks::service::SliceService;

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
