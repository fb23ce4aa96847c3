//! Errors as pages, for a browser.

use axum::body::to_bytes;
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::response::Response;
use compute_base::text::printable;
use compute_interface::page::{heading, respond};
use compute_interface::problem::PROBLEM;
use maud::{Html, html};

use super::frame::public_frame;

const PROBLEM_BYTES_MAX: usize = 64 << 10;

/// Turns an error into a page with the same status. The visitor may have no token, so the page has
/// no navigation.
pub async fn as_page(response: Response, root: &str) -> Response {
    if response.headers().get(CONTENT_TYPE).is_none_or(|kind| kind != PROBLEM) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let body = to_bytes(body, PROBLEM_BYTES_MAX).await.unwrap_or_default();
    let problem: serde_json::Value = serde_json::from_slice(&body).unwrap_or_default();
    let title = head.status.canonical_reason().unwrap_or("Error");
    let body = html! {
        (heading(title, ""))
        @if let Some(detail) = problem["detail"].as_str() { p { (sentence(detail)) } }
        p { a href=(root) { "Go to the start page" } }
    };
    let (page, body) = respond(head.status, public_frame(title, root, &body)).into_parts();
    head.headers.remove(CONTENT_LENGTH);
    head.headers.extend(page.headers);
    Response::from_parts(head, body)
}

/// Renders an error message as a sentence, with the text between backticks as code.
pub fn sentence(message: &str) -> Html {
    let mut text = format!("{}.", printable(message));
    if let Some(first) = text.get_mut(..1) {
        first.make_ascii_uppercase();
    }
    html! {
        @for (index, piece) in text.split('`').enumerate() {
            @if index % 2 == 1 { code { (piece) } } @else { (piece) }
        }
    }
}
