use std::io::Cursor;
use std::path::PathBuf;

use axum::body::Body;
use axum::http::Request;
use axum::http::header::{ACCEPT, CONTENT_LENGTH, CONTENT_TYPE};
use compute_base::digest::Digest;
use compute_base::random::random_bytes;
use compute_interface::query;
use compute_proof::Job;
use compute_slices::job::{JobSpec, LimitsChoice, PolicyChoice, SliceId};
use serde_json::json;
use tokio::io::AsyncReadExt as _;
use tokio_util::io::ReaderStream;

use crate::uploads::is_inline;

/// Bytes of a slice that are read at once.
const PIECE_BYTES: usize = 256 << 10;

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
}

impl RemoteJob {
    /// Returns the request for `POST /v1/slices`. The slice is read while it is sent.
    pub async fn request(&self, accept: &'static str) -> anyhow::Result<Request<Body>> {
        let boundary = Digest::of(&random_bytes::<16>()?);
        let (head, tail) = (self.form_head(&boundary), format!("\r\n--{boundary}--\r\n"));
        let slice = tokio::fs::File::open(&self.path).await?.take(self.expected.input.bytes);
        let bytes = (head.len() + tail.len()) as u64 + slice.limit();
        let form = Cursor::new(head).chain(slice).chain(Cursor::new(tail));
        Ok(Request::post(format!("/v1/slices?{}", self.query()?))
            .header(ACCEPT, accept)
            .header(CONTENT_TYPE, format!("multipart/form-data; boundary={boundary}"))
            .header(CONTENT_LENGTH, bytes)
            .body(Body::from_stream(ReaderStream::with_capacity(form, PIECE_BYTES)))?)
    }

    fn query(&self) -> serde_json::Result<String> {
        let (workload, world) = (&self.spec.workload, &self.spec.settings.world);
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

    /// Returns the form up to the first byte of the slice.
    fn form_head(&self, boundary: &Digest) -> Vec<u8> {
        let mut parts = Vec::new();
        let mut add = |name: &str, content: &[u8]| {
            let head = format!("--{boundary}\r\nContent-Disposition: form-data; name=\"{name}\"");
            parts.push([head.as_bytes(), b"\r\n\r\n", content].concat());
        };
        add("arg", &self.spec.settings.args);
        for asset in &self.spec.settings.assets {
            match is_inline(asset) {
                true => add("asset", asset.bytes()),
                false => add("asset_digest", asset.digest().to_string().as_bytes()),
            }
        }
        add("slice", b"");
        parts.join(&b"\r\n"[..])
    }
}
