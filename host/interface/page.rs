//! Documents of the web UI. Packages render them, and the program puts each into the same frame.

use axum::http::StatusCode;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse as _, Response};
use maud::Markup;

/// Content security policy. The page loads scripts, styles and data from this node only, sends
/// forms to it only, and cannot be shown in a frame of another page.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
                      img-src 'self' data: blob:; media-src 'self' blob:; form-action 'self'; \
                      frame-ancestors 'none'; base-uri 'none'";

/// A document of the web UI.
pub struct Document {
    pub title: String,
    /// The way from the document to `/` of the node. All addresses are relative, so that a proxy
    /// can have the node below a path.
    pub root: &'static str,
    pub body: Markup,
}

/// Adds to a document what all documents have.
pub type PageFrame = fn(&Document) -> Markup;

/// Returns a document or a part of one, with the headers that all of them have.
pub fn respond(status: StatusCode, content: Markup) -> Response {
    let headers = [
        (CONTENT_TYPE, "text/html; charset=utf-8"),
        (CONTENT_SECURITY_POLICY, POLICY),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (REFERRER_POLICY, "no-referrer"),
        // The content is valid for one caller at one time.
        (CACHE_CONTROL, "no-store"),
    ];
    (status, headers, content.into_string()).into_response()
}
