//! HTML frame of the web UI: the document, its navigation for keyboards and screen readers, and the
//! response headers.

use maud::{DOCTYPE, Markup, html};

use super::PagePart;
use super::assets::ASSETS;
use crate::base::program;
use crate::http::AppState;
use crate::interface::access::Permission;
use crate::interface::auth::Caller;
use crate::interface::page::Document;
use crate::slices::page::{form, modules};
use crate::{media, models};

/// Icon: a slice with a piece cut out. The icon is in the document itself, because a browser would
/// otherwise request one.
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 \
16'%3E%3Cpath fill='%232563eb' d='M1 1h14v6H9v8H1z'/%3E%3C/svg%3E";

/// Reload interval for a browser without scripts.
const RELOAD_SECONDS: u32 = 30;

/// Returns the page at `/`, with the parts that the caller may see.
pub fn front(state: &AppState, caller: &Caller) -> Markup {
    let parts = || PagePart::ALL.into_iter().filter(|part| part.is_visible_to(caller, state));
    let [_, _, of_forms @ ..] = &*ASSETS;
    let head = html! {
        @for script in of_forms { script src={ "./" (script.address) } defer {} }
        noscript { meta http-equiv="refresh" content=(RELOAD_SECONDS); }
    };
    let body = html! {
            header {
                h1 { "Node" }
                nav aria-label="Parts of this page" {
                    ul {
                        @for part in parts() {
                            li { a href={ "#" (part.name()) } { (part.title()) } }
                        }
                    }
                }
                p #freshness .note role="status" {}
            }
            main #main tabindex="-1" {
                @for part in parts() { (section(part, state, caller)) }
            }
    };
    document(&Document { title: "Node".to_owned(), root: "./", body }, &head)
}

fn section(part: PagePart, state: &AppState, caller: &Caller) -> Markup {
    let (name, seconds) = (part.name(), part.refresh_seconds());
    let content = part.render(state, caller);
    html! {
        section id=(name) aria-labelledby={ (name) "-title" } {
            h2 id={ (name) "-title" } tabindex="-1" { (part.title()) }
            @match part {
                PagePart::Modules => (modules::upload(caller)),
                PagePart::Slices if caller.may(Permission::Run) => {
                    (models::page::chat_form(&state.models))
                    (media::page::convert_form())
                    (media::page::video_form())
                    (models::page::onnx_form())
                    (form::form(&state.slices, caller))
                }
                _ => {}
            }
            div .part data-part=(name) data-seconds=(seconds) {
                @match content {
                    Ok(content) => (content),
                    // The error is already in the log.
                    Err(_) => p .bad {
                        "This part cannot be shown now; the log of the node has the cause."
                    }
                }
            }
        }
    }
}

/// Puts a document about one subject into the frame of all.
pub fn frame(content: &Document) -> Markup {
    document(content, &html! {})
}

fn document(Document { title, root, body }: &Document, head: &Markup) -> Markup {
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) }
                link rel="icon" href=(ICON);
                @let [style, script, ..] = &*ASSETS;
                link rel="stylesheet" href={ (root) (style.address) };
                script src={ (root) (script.address) } defer {}
                (head)
            }
            body {
                a .skip href="#main" { "Skip to the content" }
                (body)
                footer {
                    p {
                        "compute-host " (env!("CARGO_PKG_VERSION"))
                        " · " a href={ (root) "metrics" } { "metrics" }
                        " · " a href={ (root) "readyz" } { "readiness" }
                    }
                    noscript {
                        p {
                            "Without scripts, the front page reloads every " (RELOAD_SECONDS)
                            " seconds. Add and remove modules with the command line: "
                            code { (program::name()) " compute module --help" } "."
                        }
                    }
                }
            }
        }
    }
}
