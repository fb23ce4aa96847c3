//! Output of a guest as an image or as audio, for clients that accept these media types.

use std::sync::Arc;

use axum::response::Response;
use compute_interface::negotiate::ResponseFormat;
use compute_interface::problem::HttpProblem;
pub use compute_layout::media_type;
use compute_runner::RunResult;

use super::{content_of, describe};

/// Returns the output with its own media type, if it is in the format that the client accepts.
pub fn respond(result: &Arc<RunResult>, format: ResponseFormat) -> Result<Response, HttpProblem> {
    let (kind, _) = format.media_type().split_once('/').unwrap_or_default();
    let own = media_type(result.output.as_deref().unwrap_or_default());
    let own = own.filter(|own| own.starts_with(kind)).ok_or_else(|| {
        let what = if format == ResponseFormat::Audio { "audio" } else { "image" };
        let detail = format!("the output is no {what}; request it as `application/octet-stream`");
        HttpProblem::new(406, "not_acceptable", detail)
    })?;
    describe(result, content_of(result.clone(), own))
}
