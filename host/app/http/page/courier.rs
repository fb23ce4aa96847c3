//! The courier's page. The permission `courier` shows figures and failures; only an admin sees
//! peers and names, and can act.

pub mod actions;

use std::time::Duration;

use compute_base::program;
use compute_base::text::printable;
use compute_courier::wire::{BundleName, Receipt, ReceiptId, ReceiptState};
use compute_courier::{Courier, CourierListing};
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::{ago, bytes, count, short, span};
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::{empty, field, live, table};
use compute_interface::problem::HttpProblem;
use maud::{Html, html};

/// Bundles of each state that are read for the page, and for a search.
const LISTED_MAX: usize = 100;
const SEARCHED_MAX: usize = 10_000;

/// Rows of a table, and failures that a caller without `admin` sees.
const ROWS_MAX: usize = 25;
const FAILURES_MAX: usize = 10;

pub fn page(courier: &Courier, caller: &Caller, query: &str) -> Result<Html, HttpProblem> {
    let is_admin = caller.may(Permission::Admin);
    let name = query.split('&').find_map(|pair| pair.strip_prefix("name=")).filter(|_| is_admin);
    let name = name.unwrap_or_default().replace('+', " ");
    let name = percent_encoding::percent_decode_str(&name).decode_utf8_lossy();
    let content = part(courier, caller, name.trim())?;
    Ok(html! {
        @if is_admin {
            form #bundles .fields action="courier" role="search" {
                (field("File name", &html! { input type="search" name="name" value=(name); }))
                button type="submit" { "Search" }
                button #flush .primary.scripted type="button" data-post="/courier/flush" { "Flush" }
            }
        }
        @if name.is_empty() { (live("courier", 10, &content)) } @else { (content) }
    })
}

/// Renders the figures, the bundles whose names contain `name`, and the peers.
pub fn part(courier: &Courier, caller: &Caller, name: &str) -> Result<Html, HttpProblem> {
    let max = if name.is_empty() { LISTED_MAX } else { SEARCHED_MAX };
    let listing = courier.listing(name, max).map_err(|it| HttpProblem::of_host("store", &it))?;
    let now_ms = courier.now_ms();
    if !caller.may(Permission::Admin) {
        return Ok(html! { (figures(courier)?) (failed(&listing.failed, false, now_ms)) });
    }
    let tally = courier.tally();
    let longest = listing.failed.len().max(listing.waiting.len()).max(listing.received.len());
    let stored = tally.pending.max(tally.dead).max(tally.received);
    Ok(html! {
        (figures(courier)?)
        @if longest == 0 && name.is_empty() {
            (empty("No bundles", &html! { "Send a file with " (command("send FILE")) "." }))
        } @else if longest == 0 {
            (empty("No bundle has this name", &html! { a href="courier" { "Show all" } }))
        }
        (failed(&listing.failed, true, now_ms))
        @if tally.dead > 1 && name.is_empty() {
            p .actions {
                button .scripted type="button" data-post="/courier/retry" {
                    "Retry all dead letters"
                }
            }
        }
        @if !listing.waiting.is_empty() {
            h2 { "Waiting" }
            (waiting(courier, &listing.waiting, now_ms))
        }
        @if !listing.received.is_empty() { h2 { "Received" } (received(&listing, now_ms)) }
        @if longest > ROWS_MAX || stored > max as u64 {
            p .note {
                "A table shows " (ROWS_MAX) " bundles, and a search reads "
                (count(SEARCHED_MAX as u64)) " of each kind. " (command("list")) " and "
                (command("list --received")) " show all."
            }
        }
        h2 { "Peers" }
        (peers(&listing))
    })
}

fn figures(courier: &Courier) -> Result<Html, HttpProblem> {
    let tally = courier.tally();
    let oldest_ms = courier
        .store()
        .oldest_pending_ms()
        .map_err(|error| HttpProblem::of_host("store", &error))?;
    let age = oldest_ms
        .map(|oldest_ms| Duration::from_millis(courier.now_ms().saturating_sub(oldest_ms)));
    Ok(html! {
        dl .facts {
            div {
                dt { "Pending" }
                dd {
                    (counted_bytes(tally.pending, tally.pending_bytes))
                    @if let Some(age) = age { ", the oldest for " (span(age)) }
                }
            }
            div {
                dt { "Dead letters" }
                dd .bad[tally.dead > 0] { (counted_bytes(tally.dead, tally.dead_bytes)) }
            }
            div {
                dt { "Received bundles" }
                dd { (counted_bytes(tally.received, tally.received_bytes)) }
            }
            div {
                dt { "Attempts" }
                dd { (count(tally.attempts)) ", " (count(tally.failures)) " failed" }
            }
            div {
                dt { "Acknowledged" }
                dd { (counted_bytes(tally.credited, tally.credited_bytes)) }
            }
            div { dt { "Credit" } dd { (count(tally.credit)) } }
        }
    })
}

fn failed(receipts: &[Receipt], is_admin: bool, now_ms: u64) -> Html {
    let rows =
        receipts.iter().take(if is_admin { ROWS_MAX } else { FAILURES_MAX }).map(|receipt| {
            let wait = Duration::from_millis(receipt.due_ms.saturating_sub(now_ms));
            let next = html! {
                span {
                    @match receipt.state {
                        ReceiptState::Pending => { "in " (span(wait)) " " }
                        ReceiptState::Dead => span .bad { "none: it is a dead letter " }
                    }
                    @if is_admin {
                        button .link.scripted type="button"
                            data-post={ "/courier/retry?id=" (receipt.id) } { "Retry" }
                    }
                }
            };
            [
                title(receipt.name.as_ref().filter(|_| is_admin), &receipt.id),
                destination(receipt),
                html! { (printable(receipt.last_error.as_deref().unwrap_or_default())) },
                html! { (bytes(receipt.bundle.bytes)) },
                html! { (count(receipt.attempts.into())) },
                ago(receipt.created_ms, now_ms),
                next,
            ]
        });
    let columns = [
        Text("Bundle"),
        Text("To"),
        Text("Why"),
        Number("Size"),
        Number("Attempts"),
        Text("Sent"),
        Text("Next attempt"),
    ];
    html! {
        @if !receipts.is_empty() {
            h2 { "Failed" }
            (table("Bundles that could not be delivered", columns, rows))
        }
    }
}

fn waiting(courier: &Courier, receipts: &[Receipt], now_ms: u64) -> Html {
    let rows = receipts.iter().take(ROWS_MAX).map(|receipt| {
        let why = courier.missing_route(receipt);
        let why = why.as_deref().unwrap_or("no attempt has ended yet");
        [
            title(receipt.name.as_ref(), &receipt.id),
            destination(receipt),
            html! { (printable(&program::named(why))) },
            html! { (bytes(receipt.bundle.bytes)) },
            ago(receipt.created_ms, now_ms),
        ]
    });
    let columns = [Text("Bundle"), Text("To"), Text("Why"), Number("Size"), Text("Sent")];
    table("The oldest first", columns, rows)
}

fn received(listing: &CourierListing, now_ms: u64) -> Html {
    let rows = listing.received.iter().take(ROWS_MAX).map(|it| {
        let name = html! {
            (title(it.name.as_ref(), &it.id))
            @if let Some(mark) = it.mark() { " " span .badge { (mark) } }
            @if let Some(why) = &it.inbox_problem {
                p .note { "Not in the inbox: " (printable(why)) }
            }
            @if let Some(conflicts) = &it.conflicts {
                p .note { "Conflict: " (conflicts) }
            }
        };
        [
            name,
            it.carrier_name.as_ref().map_or_else(|| short(&it.carrier), |name| html! { (name) }),
            html! { (bytes(it.bundle.bytes)) },
            ago(it.stored_ms, now_ms),
            html! {
                @if it.is_increment {
                    code { "courier save " (it.id.to_string()[..12]) }
                } @else {
                    a href={ "courier/received/" (it.carrier) "/" (it.id) } { "Save" }
                }
            },
        ]
    });
    let columns = [Text("Bundle"), Text("From"), Number("Size"), Text("Arrived"), Text("Action")];
    table("The newest first", columns, rows)
}

fn peers(listing: &CourierListing) -> Html {
    if listing.peers.is_empty() {
        let hint = html! {
            "To send, add the receiver with " (command("peer add NAME INVITATION --default"))
            ". To receive, invite the sender with " (command("invite NAME")) "."
        };
        return empty("No peers yet", &hint);
    }
    let rows = listing.peers.iter().map(|peer| {
        [
            html! { (peer.name) @if peer.is_default { " " span .badge { "default" } } },
            html! { (peer.address.as_deref().unwrap_or("none")) },
            short(&peer.public_key),
        ]
    });
    table("The nodes that this node knows", [Text("Peer"), Text("Address"), Text("Key")], rows)
}

fn title(name: Option<&BundleName>, id: &ReceiptId) -> Html {
    name.map_or_else(|| short(&id.to_string()), |name| html! { (printable(name.as_str())) })
}

fn destination(receipt: &Receipt) -> Html {
    html! { @if let Some(name) = &receipt.destination { (name) } @else { "the default peer" } }
}

fn command(arguments: &str) -> Html {
    html! { code { (program::name()) " courier " (arguments) } }
}

fn counted_bytes(number: u64, size: u64) -> String {
    match number {
        0 => "0".to_owned(),
        _ => format!("{} ({})", count(number), bytes(size)),
    }
}
