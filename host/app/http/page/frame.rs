//! HTML frame of all pages: the document, its header with the navigation, and its footer.

use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::page::Document;
use maud::{DOCTYPE, Html, html};

use super::assets::{ASSETS, PageAsset};
use super::money::estimates;
use super::navigation::{UiPage, navigation};
use crate::http::AppState;

/// Icon: a slice with a piece cut out. The icon is in the document itself, because a browser would
/// otherwise request one.
const ICON: &str = "data:image/svg+xml,%3Csvg xmlns='http://www.w3.org/2000/svg' viewBox='0 0 16 \
16'%3E%3Cpath fill='%234f6bed' d='M1 1h14v6H9v8H1z'/%3E%3C/svg%3E";

/// Puts a document that belongs to `page` into the frame.
pub fn frame(state: &AppState, caller: &Caller, page: UiPage, document: &Document) -> Html {
    let Document { title, root, body } = document;
    let market = &state.market.market;
    let payer = market.account_of(&caller.tenant).zip(market.price_list());
    let payer = payer.filter(|_| UiPage::Account.is_visible_to(caller, state));
    let unit = payer.as_ref().map(|(_, list)| &list.unit);
    let prices = payer.as_ref().map(|(_, list)| estimates(list));
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(title, root, &ASSETS))
            body data-unit=[unit] data-prices=[prices] {
                a .skip href="#main" { "Skip to the content" }
                header {
                    p .brand {
                        strong { "Node" } span .note { (caller.name()) }
                        @if caller.tenant.token().is_some() {
                            button .link.scripted type="button" data-sign-out { "Sign out" }
                        }
                    }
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
                    @if !caller.is_isolated() || caller.may(Permission::Metrics) {
                        " · " a href={ (root) "metrics" } { "Metrics" }
                    }
                    " · " a href={ (root) "readyz" } { "Readiness" }
                }
            }
        }
    }
}

/// Returns a page for a visitor without a token.
pub fn public_frame(title: &str, root: &str, body: &Html) -> Html {
    html! {
        (DOCTYPE)
        html lang="en" {
            (head(title, root, &ASSETS[..3]))
            body .public {
                main #main tabindex="-1" { (body) }
                div #outcome role="status" {}
            }
        }
    }
}

fn head(title: &str, root: &str, assets: &[PageAsset]) -> Html {
    html! {
        head {
            meta charset="utf-8";
            meta name="viewport" content="width=device-width, initial-scale=1";
            meta name="color-scheme" content="light dark";
            title { (title) " – Node" }
            link rel="icon" href=(ICON);
            link rel="stylesheet" href={ (root) (assets[0].address) };
            @for script in &assets[1..] { script type="module" src={ (root) (script.address) } {} }
        }
    }
}
