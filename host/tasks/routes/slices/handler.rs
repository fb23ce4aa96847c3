//! `/handlers/{module}`: calls a stored module like a web service. The request becomes the slice
//! of an ordinary run, and the output becomes the response.

// The request, as the handler may see it.
mod request;
// The response, as the client may see it.
mod response;
// A response that a client has saved.
mod saved;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::header::{HeaderName, HeaderValue};
use axum::response::{IntoResponse as _, Response};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::problem::HttpProblem;
use compute_interface::spool::BodySpool;
use compute_jobs::job::{RunRequest, Slice};
use data_encoding::BASE64;
use percent_encoding::percent_decode_str;
use tokio::task::block_in_place;

use self::request::HandlerRequest;
pub use self::saved::{ResponseJob, SavedResponse};
use super::query::RequestHead;
use super::{bytes_of, headers_of, of_guest, of_run_with};
use crate::routes::modules::parse_key;
use crate::service::SliceService;

/// The slice up to the body, in base64. A verifier needs it, and a client cannot know which headers
/// the node and its proxies have passed on.
const SLICE_HEAD: HeaderName = HeaderName::from_static("slice-head");
/// The output up to the body, in base64: the head as it is signed, before the node filters it.
const OUTPUT_HEAD: HeaderName = HeaderName::from_static("slice-output-head");
/// Most bytes of both. With them and the proof, the headers fit in the 4 KiB that nginx allows.
const HEAD_HEADERS_BYTES_MAX: usize = 2 << 10;

pub async fn call(
    State(service): State<SliceService>,
    caller: Caller,
    request: Request,
) -> Result<Response, HttpProblem> {
    caller.require(Permission::Run)?;
    let handled = HandlerRequest::of(&request);
    let module = percent_decode_str(handled.module()).decode_utf8_lossy().into_owned();
    let owners = service.modules_of(&caller)?.owners_meant(&parse_key(&module)?)?;
    let head = RequestHead::of_module(&service, &caller, module)?;
    let (remedies, owner) = (head.remedies, &caller.tenant);
    let _run = service.pools.runs.reserve(owner, 1)?;
    let mut memory = service.pools.memory_of(owner)?;
    let spool = BodySpool { pools: &service.pools, owner, bytes_max: service.upload_bytes_max };
    let mut slice = spool.collect(request, &mut memory).await?;
    let slice_head = handled.head(slice.len());
    memory.hold(slice_head.len())?;
    slice.splice(..0, slice_head.iter().copied());

    let warning = head.warning.clone();
    let slice = Slice::from_bytes(slice).with_names(head.names.clone());
    let (job, options) = head.with_body(Vec::new(), Vec::new())?;
    let mut request = RunRequest { job, slice, options };
    block_in_place(|| service.handlers.apply(&owners, &mut request, service.now_ms()))?;
    for owner in &owners {
        let limits = service.runner.modules().token_limits().of(owner);
        limits.lower(&mut request.job.settings.limits, &mut request.options.timeout);
    }
    let ran = service.runner.run_for_output(request).await;
    // Frees the memory of the request before the response reserves its own.
    drop(memory);
    let result = ran.map_err(|error| of_run_with(&error, &remedies))?.result;

    let (mut response, output_head) = match response::parse(bytes_of(result.clone()), &handled) {
        Ok(sent) if result.outcome.is_done() || sent.is_complete => {
            (sent.response, sent.signed_head)
        }
        Err(problem) if result.outcome.is_done() => (problem.into_response(), Bytes::new()),
        _ => (of_guest(502, &result, &remedies).into_response(), Bytes::new()),
    };
    response.headers_mut().extend(headers_of(&result));
    let mut bytes_left = HEAD_HEADERS_BYTES_MAX;
    for (name, head) in [(SLICE_HEAD, &slice_head[..]), (OUTPUT_HEAD, &output_head)] {
        let value = BASE64.encode(head);
        if (1..=bytes_left).contains(&value.len()) {
            bytes_left -= value.len();
            response.headers_mut().insert(name, HeaderValue::try_from(value)?);
        }
    }
    Ok((warning, response).into_response())
}
