//! `/verify`: the page that checks proofs in the visitor's browser. It tells nothing of this node
//! but the versions of the program that it has had.

use std::borrow::Cow;
use std::io::Write as _;
use std::sync::LazyLock;

use axum::extract::rejection::QueryRejection;
use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::http::header::{
    ACCEPT_ENCODING, CACHE_CONTROL, CONTENT_ENCODING, CONTENT_SECURITY_POLICY, CONTENT_TYPE,
    HeaderValue, VARY,
};
use axum::response::{IntoResponse, Response};
use compute_base::digest::Digest;
use compute_interface::negotiate::WASM;
use compute_interface::problem::HttpProblem;
use compute_jobs::export::page;
use compute_jobs::job::{Tenant, built_in};
use compute_tasks::service::SliceService;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde::Deserialize;

use super::runs::of_query;
use crate::http::AppState;

/// The page, compressed once. Most of it is compressed code in base64.
static COMPRESSED: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(page().as_bytes()).expect("writing to a Vec cannot fail");
    encoder.finish().expect("writing to a Vec cannot fail")
});

#[derive(Deserialize)]
pub struct VerifyQuery {
    module: Option<Digest>,
}

/// `GET /verify`. With `?module=DIGEST`, returns a module that comes with the program or with an
/// earlier one, which the page needs for their proofs. Such modules are no secrets.
pub async fn verify(
    State(state): State<AppState>,
    query: Result<Query<VerifyQuery>, QueryRejection>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let Query(VerifyQuery { module }) = query.map_err(of_query)?;
    let (media_type, plain, gzip) = match module {
        None => {
            let gzip = Cow::Borrowed(&**COMPRESSED);
            ("text/html; charset=utf-8", Cow::Borrowed(page().as_bytes()), gzip)
        }
        Some(digest) => {
            let (plain, gzip) = find(state.slices, digest).await?.ok_or_else(|| {
                let detail = format!("no module {digest} comes with this program");
                HttpProblem::new(404, "no_such_module", detail)
            })?;
            (WASM, Cow::Owned(plain), gzip)
        }
    };
    // The page has a policy of its own, which holds for a copy on a disk too. Only this rule needs
    // to be in the header.
    let fixed = [
        (CONTENT_TYPE, HeaderValue::from_static(media_type)),
        (CONTENT_SECURITY_POLICY, HeaderValue::from_static("frame-ancestors 'none'")),
        (CACHE_CONTROL, HeaderValue::from_static("no-cache")),
        (VARY, HeaderValue::from_name(ACCEPT_ENCODING)),
    ];
    let encodings = headers.get(ACCEPT_ENCODING).and_then(|value| value.to_str().ok());
    let takes_gzip = encodings.is_some_and(|encodings| {
        encodings.split(',').any(|encoding| encoding.trim().eq_ignore_ascii_case("gzip"))
    });
    Ok(if takes_gzip {
        (fixed, [(CONTENT_ENCODING, HeaderValue::from_static("gzip"))], gzip.into_owned())
            .into_response()
    } else {
        (fixed, plain.into_owned()).into_response()
    })
}

/// Returns a module and its compressed bytes.
async fn find(
    service: SliceService,
    digest: Digest,
) -> Result<Option<(Vec<u8>, Cow<'static, [u8]>)>, HttpProblem> {
    if let Some(module) = built_in(&digest) {
        return Ok(Some((module.wasm(), module.gzip().into())));
    }
    let pools = service.pools.clone();
    let former = move || {
        let (wasm, gzip) = service.runner.modules().parts()?.module(&digest)?;
        Some((wasm, gzip.into()))
    };
    pools.on_disk(&Tenant::OWNER, former).await
}
