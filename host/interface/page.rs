//! Documents of the web UI, and the elements that they share. Packages render them, and the program
//! puts each into the same frame.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::http::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, CONTENT_TYPE, REFERRER_POLICY, X_CONTENT_TYPE_OPTIONS,
};
use axum::response::{IntoResponse as _, Response};
use maud::{Html, html};

use super::auth::Caller;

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
    pub body: Html,
}

/// Adds to a document what all documents have.
pub type PageFrame = Arc<dyn Fn(&Caller, &Document) -> Html + Send + Sync>;

/// The heading of a column.
#[derive(Clone, Copy)]
pub enum TableColumn<'a> {
    Text(&'a str),
    Number(&'a str),
}

/// Returns a document or a part of one, with the headers that all of them have.
pub fn respond(status: StatusCode, content: Html) -> Response {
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

/// Renders the title of a page, and a sentence about its purpose.
pub fn heading(title: &str, purpose: &str) -> Html {
    html! { h1 { (title) } @if !purpose.is_empty() { p .purpose { (purpose) } } }
}

/// Renders content that the script replaces with `/page/{name}` at an interval.
pub fn live(name: &str, seconds: u32, content: &Html) -> Html {
    html! { div data-part=(name) data-seconds=(seconds) { (content) } }
}

/// Renders the place of content that does not exist yet. `hint` says how to get some.
pub fn empty(title: &str, hint: &Html) -> Html {
    html! { div .empty { p { strong { (title) } } p .note { (hint) } } }
}

/// Renders a control with its label.
pub fn field(label: &str, control: &Html) -> Html {
    html! { label { span { (label) } (control) } }
}

/// Renders an action for dropped files. The script shows it if a file is of one of the `kinds`, and
/// passes the files to the function that is registered as `name`.
pub fn offer(name: &str, kinds: &str, action: &str, fields: &Html) -> Html {
    html! {
        form .offer.panel data-offer=(name) data-kinds=(kinds) hidden {
            (fields)
            @if !["proof", "upload"].contains(&name) { p .estimate {} }
            button type="submit" { (action) span .share {} }
        }
    }
}

/// Renders a table whose first column names the rows. On a narrow screen, each row is a list.
pub fn table<const N: usize>(
    caption: &str,
    columns: [TableColumn<'_>; N],
    rows: impl IntoIterator<Item = [Html; N]>,
) -> Html {
    let columns = columns.map(|column| match column {
        TableColumn::Text(name) => (name, None),
        TableColumn::Number(name) => (name, Some("number")),
    });
    html! {
        table .stacks {
            caption { (caption) }
            thead { tr { @for (name, class) in columns { th scope="col" class=[class] { (name) } } } }
            tbody {
                @for row in rows {
                    tr {
                        th scope="row" { (row[0]) }
                        @for (cell, (name, class)) in row.iter().zip(columns).skip(1) {
                            td class=[class] data-label=(name) { (cell) }
                        }
                    }
                }
            }
        }
    }
}
