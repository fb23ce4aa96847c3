//! Overview part: the identity of this node, and its work since the start.

use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::{bytes, count, counted, long, span};
use maud::{Html, html};

use super::error::sentence;
use crate::http::AppState;

pub fn render(state: &AppState, caller: &Caller) -> Html {
    let runner = &state.slices.runner;
    let permissions: Vec<&str> = Permission::ALL
        .into_iter()
        .filter(|permission| caller.may(*permission))
        .map(Permission::name)
        .collect();
    let is_admin = caller.may(Permission::Admin);
    let failed = state.failed_stores();
    html! {
        dl .facts {
            div { dt { "Version" } dd { (env!("CARGO_PKG_VERSION")) } }
            div { dt { "Uptime" } dd { (span(state.started.elapsed())) } }
            div {
                dt { "State" }
                dd {
                    @if *state.stopping().borrow() { "stopping" }
                    @else if failed.is_empty() { "ready" }
                    @else { span .badge.bad { "not ready" } }
                }
            }
            @for (store, cause) in &failed {
                div .wide {
                    dt { "Cause" }
                    dd {
                        @if cause.is_no_space() { "The disk has too little free space. " }
                        @else { "The store " code { (store) } " cannot be written. " }
                        // The cause has paths and sizes.
                        @if is_admin { (sentence(&cause.to_string())) }
                    }
                }
            }
            @if is_admin {
                @for disk in state.reserve.spaces() {
                    div title=(disk.directory.display()) {
                        dt { "Free disk space" }
                        dd { (bytes(disk.free_bytes)) ", reserve " (bytes(disk.reserved_bytes)) }
                    }
                }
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
