use std::path::PathBuf;

use axum::body::Body;
use axum::http::Request;
use axum::http::header::ACCEPT;
use compute_interface::body::FormWriter;
use compute_interface::query;
use compute_interface::remote::RemoteName;
use compute_jobs::job::{JobSpec, LimitsChoice, PolicyChoice, SliceId};
use compute_proof::Job;
use compute_sandbox::OutputSource;
use serde_json::json;

use crate::retries::code_of;
use crate::stream::StreamedOutput;
use crate::uploads::is_inline;

/// A job for a remote.
#[derive(Clone)]
pub struct RemoteJob {
    pub spec: JobSpec,
    /// The job that the proof must name, except for the limits that the remote chooses.
    pub expected: Job,
    /// File with the slice.
    pub path: PathBuf,
    pub id: Option<SliceId>,
    pub limits: LimitsChoice,
    pub policy: PolicyChoice,
    pub no_cache: bool,
    pub stream: Option<StreamedOutput>,
}

impl RemoteJob {
    /// Replaces the error of a remote that lacks a feature of this job. A remote announces no
    /// release, and this node has checked the job.
    pub fn explain(&self, error: anyhow::Error, remote: &RemoteName) -> anyhow::Error {
        let world = &self.spec.settings.world;
        let feature = match code_of(&error) {
            Some("malformed") if world.output == OutputSource::Changes => "the output `changes`",
            Some("no_file_name") if world.input.has_alias() => "named inputs",
            _ => return error,
        };
        anyhow::anyhow!("the remote `{remote}` is too old for {feature}; have it upgraded to 0.7.0")
    }

    /// Returns the request for `POST /v1/slices`. The slice is read while it is sent.
    pub async fn request(&self, accept: &'static str) -> anyhow::Result<Request<Body>> {
        let mut form = FormWriter::new()?;
        form.add("arg", &self.spec.settings.args);
        for asset in &self.spec.settings.assets {
            match is_inline(asset) {
                true => form.add("asset", asset.bytes()),
                false => form.add("asset_digest", asset.digest().to_string().as_bytes()),
            }
        }
        let request = Request::post(format!("/v1/slices?{}", self.query()?)).header(ACCEPT, accept);
        let mut request = form.finish("slice", &self.path, request).await?;
        if let Some(stream) = &self.stream {
            request.extensions_mut().insert(stream.listener());
        }
        Ok(request)
    }

    fn query(&self) -> serde_json::Result<String> {
        let (workload, world) = (&self.spec.workload, self.spec.settings.encoded_world());
        let environment = String::from_utf8_lossy(&world.environment);
        let is_module = workload.name() == "module";
        let job = json!({
            "module": is_module.then(|| workload.digest()),
            "workload": (!is_module).then(|| workload.name()),
            "id": self.id.as_ref().map(SliceId::as_str),
            "no_cache": self.no_cache,
            "asset_name": world.asset_names,
            "env": environment.split_terminator('\0').collect::<Vec<_>>(),
            "time_unix_ms": world.time_unix_ms,
            "seed": world.seed,
            "input_name": world.input_name,
            "output": world.output,
        });
        let parts =
            [query::format(&job)?, query::format(&self.limits)?, query::format(&self.policy)?];
        Ok(parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("&"))
    }
}
