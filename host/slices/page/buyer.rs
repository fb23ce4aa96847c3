//! A run as one file for a buyer: a page with the proof, the output, the arguments and the program.

use axum::http::header::{
    CONTENT_DISPOSITION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderValue, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse as _, Response};

use super::proof::file_name;
use crate::job::Tenant;
use crate::routes::slices::media::media_type;
use crate::routes::slices::output::EndedRun;
use crate::service::SliceService;
use crate::verify::{Packed, PackedFile, extension_of};
use compute_interface::problem::HttpProblem;

/// Longest output in a page that the node makes; `node proof page` takes longer ones.
const OUTPUT_BYTES_MAX: u64 = 32 << 20;

/// Returns the page of the run `id`. The node keeps no inputs but prompts, so the page's script
/// adds the original.
pub fn page(service: &SliceService, tenant: &Tenant, id: &str) -> Result<Response, HttpProblem> {
    let run = EndedRun::find(service, tenant, id)?;
    let proof = run.proof(service, tenant)?;
    let (job, modules) = (proof.job(), service.runner.modules());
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
        let name = match media_type(&output) {
            Some(media) => format!("output.{}", extension_of(media)),
            None => "output".to_owned(),
        };
        add(name, output);
    }
    if let Some(parts) = modules.parts() {
        if let Some(input) = parts.text(tenant, &job.input.blake3) {
            add("input".to_owned(), input);
        }
        packed.args = parts.text(tenant, &job.args).unwrap_or_default();
        packed.environment = parts.text(tenant, &job.world.environment).unwrap_or_default();
        if job.workload == "module" {
            let stored = modules.store()?;
            packed.files.extend(PackedFile::find_module(&job.module, stored, parts));
        }
    }
    let saved = format!("attachment; filename=\"{}.html\"", file_name(&proof));
    let headers = [
        (CONTENT_TYPE, HeaderValue::from_static("text/html; charset=utf-8")),
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static("sandbox; frame-ancestors 'none'")),
        (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        (CONTENT_DISPOSITION, HeaderValue::try_from(saved)?),
    ];
    Ok((headers, packed.page()).into_response())
}
