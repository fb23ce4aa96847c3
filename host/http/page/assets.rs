//! Style sheet and scripts of the web UI. The URL of each contains its digest, so a browser may
//! cache the file forever, and still loads a new version at once.

use std::sync::LazyLock;

use axum::http::header::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderName, HeaderValue, IF_NONE_MATCH,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};

use crate::digest::Digest;
use crate::interface::problem::HttpProblem;
use crate::{media, models, slices};

/// File that is compiled into this program.
pub struct PageAsset {
    pub path: &'static str,
    text: &'static str,
    digest: String,
    /// The address below `/`.
    pub address: String,
}

/// The style, and the scripts in the order in which they run. The first three are public.
pub static ASSETS: LazyLock<[PageAsset; 9]> = LazyLock::new(|| {
    let files = [
        ("/page/style.css", include_str!("style.css")),
        ("/page/script.js", include_str!("script.js")),
        ("/page/sign-in.js", include_str!("sign-in.js")),
        ("/page/costs.js", include_str!("costs.js")),
        ("/page/drop.js", include_str!("drop.js")),
        ("/page/accounts.js", include_str!("accounts.js")),
        slices::page::form::SCRIPT,
        media::page::SCRIPT,
        models::page::SCRIPT,
    ];
    files.map(|(path, text)| {
        let digest = Digest::of(text.as_bytes()).to_string();
        PageAsset { path, text, address: format!("{}?{digest}", &path[1..]), digest }
    })
});

/// Serves an asset.
pub async fn asset(uri: Uri, headers: HeaderMap) -> Result<Response, HttpProblem> {
    let asset = ASSETS.iter().find(|asset| asset.path == uri.path());
    let asset = asset.ok_or_else(|| HttpProblem::internal("the web UI has no such asset"))?;
    Ok(asset.respond(&uri, &headers))
}

impl PageAsset {
    fn respond(&self, uri: &Uri, headers: &HeaderMap) -> Response {
        let tag = format!("\"{}\"", self.digest);
        // Any other address will have other content after an update.
        let is_immutable = uri.query() == Some(&self.digest);
        let caching =
            if is_immutable { "private, max-age=31536000, immutable" } else { "no-cache" };
        let is_cached = headers
            .get_all(IF_NONE_MATCH)
            .iter()
            .filter_map(|value| value.to_str().ok())
            .flat_map(|value| value.split(','))
            .any(|known| known.trim().trim_start_matches("W/") == tag);
        let is_style = self.path.ends_with(".css");
        let content_type =
            if is_style { "text/css; charset=utf-8" } else { "text/javascript; charset=utf-8" };
        let fixed: [(HeaderName, HeaderValue); 3] = [
            (CONTENT_TYPE, HeaderValue::from_static(content_type)),
            (CACHE_CONTROL, HeaderValue::from_static(caching)),
            (X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff")),
        ];
        if is_cached {
            (StatusCode::NOT_MODIFIED, fixed, [(ETAG, tag)]).into_response()
        } else {
            (fixed, [(ETAG, tag)], self.text).into_response()
        }
    }
}
