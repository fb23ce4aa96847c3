//! Style sheet and scripts of the web UI. The URL of each contains its digest, so a browser may
//! cache the file forever, and still loads a new version at once.

use std::sync::LazyLock;

use axum::http::header::{
    CACHE_CONTROL, CONTENT_TYPE, ETAG, HeaderName, HeaderValue, IF_NONE_MATCH,
    X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderMap, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use compute_base::digest::Digest;
use compute_interface::problem::HttpProblem;

const STYLE: &str =
    concat!(include_str!("../../../../javascript/page/shared.css"), include_str!("style.css"));

/// File that is compiled into this program.
pub struct PageAsset {
    pub path: &'static str,
    text: String,
    digest: String,
    /// The address below `/`.
    pub address: String,
}

/// The style and the scripts, each after those that it imports. The first three are public.
pub static ASSETS: LazyLock<Vec<PageAsset>> = LazyLock::new(|| {
    let files = [
        ("/page/style.css", STYLE),
        ("/page/script.js", include_str!("scripts/script.js")),
        ("/page/sign-in.js", include_str!("scripts/sign-in.js")),
        ("/page/vendor/idiomorph.js", include_str!("scripts/vendor/idiomorph.js")),
        ("/page/live.js", include_str!("scripts/live.js")),
        ("/page/costs.js", include_str!("scripts/costs.js")),
        ("/page/verify.js", include_str!("scripts/verify.js")),
        ("/page/cards.js", include_str!("scripts/cards.js")),
        ("/page/drop.js", include_str!("scripts/drop.js")),
        ("/page/accounts.js", include_str!("scripts/accounts.js")),
        ("/page/run.js", include_str!("scripts/run.js")),
        ("/page/upload.js", include_str!("scripts/upload.js")),
        ("/page/run-page.js", include_str!("scripts/run-page.js")),
        ("/page/media.js", include_str!("scripts/media.js")),
        ("/page/models.js", include_str!("scripts/models.js")),
    ];
    let mut assets: Vec<PageAsset> = Vec::new();
    for (path, source) in files {
        // An import has the digest too: a browser runs a module once for each of its addresses.
        let text = assets.iter().fold(source.to_owned(), |text, PageAsset { path, digest, .. }| {
            let import = path.replace("/page/", "from './");
            text.replace(&import, &format!("{import}?{digest}"))
        });
        let digest = Digest::of(text.as_bytes()).to_string();
        assets.push(PageAsset { path, text, address: format!("{}?{digest}", &path[1..]), digest });
    }
    assets
});

/// Serves an asset.
pub async fn asset(uri: Uri, headers: HeaderMap) -> Result<Response, HttpProblem> {
    let asset = ASSETS.iter().find(|asset| asset.path == uri.path());
    let asset = asset.ok_or_else(|| HttpProblem::internal("the web UI has no such asset"))?;
    Ok(asset.respond(&uri, &headers))
}

impl PageAsset {
    fn respond(&'static self, uri: &Uri, headers: &HeaderMap) -> Response {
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
            (fixed, [(ETAG, tag)], self.text.as_str()).into_response()
        }
    }
}
