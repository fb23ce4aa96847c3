//! HTML frame of all pages: the document, its header with the navigation, and its footer.

use maud::{DOCTYPE, Markup, html};

use super::assets::ASSETS;
use super::navigation::{UiPage, navigation};
use crate::http::AppState;
use crate::interface::auth::Caller;
use crate::interface::page::Document;

/// Icon: a slice with a piece cut out. The icon is in the document itself, because a browser would
/// otherwise request one.
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 \
16'%3E%3Cpath fill='%234f6bed' d='M1 1h14v6H9v8H1z'/%3E%3C/svg%3E";

/// Puts a document that belongs to `page` into the frame.
pub fn frame(state: &AppState, caller: &Caller, page: UiPage, document: &Document) -> Markup {
    let Document { title, root, body } = document;
    let [style, scripts @ ..] = &*ASSETS;
    let unit = state.market.market.price_list().map(|list| list.unit.clone());
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta name="color-scheme" content="light dark";
                title { (title) " – Node" }
                link rel="icon" href=(ICON);
                link rel="stylesheet" href={ (root) (style.address) };
                @for script in scripts { script src={ (root) (script.address) } defer {} }
            }
            body data-unit=[unit.filter(|_| UiPage::Account.is_visible_to(caller, state))] {
                a .skip href="#main" { "Skip to the content" }
                header {
                    p .brand { strong { "Node" } span .note { (caller.name()) } }
                    (navigation(state, caller, page, root))
                }
                main #main tabindex="-1" {
                    p #freshness role="status" {}
                    noscript { p .note { "Uploads, chat and live updates need JavaScript." } }
                    (body)
                }
                div #outcome role="status" {}
                footer {
                    "compute-node " (env!("CARGO_PKG_VERSION"))
                    " · " a href={ (root) "verify" } { "Check a proof" }
                    " · " a href={ (root) "metrics" } { "Metrics" }
                    " · " a href={ (root) "readyz" } { "Readiness" }
                }
            }
        }
    }
}
