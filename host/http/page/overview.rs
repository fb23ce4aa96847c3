//! Overview part: the identity of this node, and its work since the start.

use maud::{Markup, html};

use crate::http::AppState;
use crate::interface::access::Permission;
use crate::interface::auth::Caller;
use crate::interface::figures::{count, counted, long, span};

pub fn render(state: &AppState, caller: &Caller) -> Markup {
    let runner = &state.slices.runner;
    let permissions: Vec<&str> = Permission::ALL
        .into_iter()
        .filter(|permission| caller.may(*permission))
        .map(Permission::name)
        .collect();
    let is_admin = caller.may(Permission::Admin);
    html! {
        dl .facts {
            div { dt { "Version" } dd { (env!("CARGO_PKG_VERSION")) } }
            div { dt { "Uptime" } dd { (span(state.started.elapsed())) } }
            div {
                dt { "State" }
                dd { @if *state.stopping().borrow() { "stopping" } @else { "ready" } }
            }
            @if is_admin {
                @let counts = runner.counts();
                div {
                    dt { "Since the start" }
                    dd {
                        (counted(counts.runs, "run")) ", "
                        (count(counts.from_memory + counts.from_store)) " cached"
                    }
                }
            }
            @if let (true, Some(workers)) = (is_admin, runner.modules().workers()) {
                @let counts = workers.counts();
                div {
                    dt { "Guest processes" }
                    dd {
                        (count(counts.running)) " running, " (count(counts.idle)) " idle, "
                        (count(counts.died)) " died"
                    }
                }
            }
            div {
                dt { "You" }
                dd {
                    (caller.name())
                    @if !is_admin {
                        ", with the permissions " (permissions.join(", "))
                    }
                }
            }
            div .wide { dt { "Public key" } dd { (long(&runner.public_key().to_string())) } }
        }
    }
}
