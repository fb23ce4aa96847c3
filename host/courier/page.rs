//! The web UI's section about the courier: its bundles, and the credit that it has earned.

use std::time::Duration;

use compute_interface::figures::{ago, bytes, count, span};
use compute_interface::problem::HttpProblem;
use maud::{Markup, html};

use super::Courier;
use super::wire::{Receipt, ReceiptState};
use crate::base::text::printable;
use crate::key::KeyName;

/// Receipts of each state among which failed ones are searched, and how many of these are shown.
const SEARCHED: usize = 100;
const STUCK_MAX: usize = 10;

impl Courier {
    /// Renders the part.
    pub fn page(&self) -> Result<Markup, HttpProblem> {
        render(self)
    }
}

fn render(courier: &Courier) -> Result<Markup, HttpProblem> {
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
        (stuck(courier)?)
    })
}

/// Renders the oldest bundles whose last attempt failed: to whom, and why.
fn stuck(courier: &Courier) -> Result<Markup, HttpProblem> {
    let mut failed = Vec::new();
    for state in [ReceiptState::Dead, ReceiptState::Pending] {
        let receipts = courier.store().receipts_in(state, None, SEARCHED);
        let receipts = receipts.map_err(|error| HttpProblem::of_host("store", &error))?;
        failed.extend(receipts.into_iter().filter(|receipt| receipt.last_error.is_some()));
    }
    failed.truncate(STUCK_MAX);
    let now_ms = courier.now_ms();
    Ok(html! {
        @if !failed.is_empty() {
            table .stacks {
                caption { "Bundles that could not be delivered" }
                thead {
                    tr {
                        th scope="col" { "To" }
                        th scope="col" { "Why" }
                        th scope="col" .number { "Size" }
                        th scope="col" .number { "Attempts" }
                        th scope="col" { "Sent" }
                        th scope="col" { "Next attempt" }
                    }
                }
                tbody { @for receipt in &failed { (stuck_row(receipt, now_ms)) } }
            }
        }
    })
}

fn stuck_row(receipt: &Receipt, now_ms: u64) -> Markup {
    let to = receipt.destination.as_ref().map_or("the default destination", KeyName::as_str);
    let wait = Duration::from_millis(receipt.due_ms.saturating_sub(now_ms));
    html! {
        tr data-key=(receipt.id) {
            th scope="row" { (to) }
            td data-label="Why" { (printable(receipt.last_error.as_deref().unwrap_or_default())) }
            td data-label="Size" .number { (bytes(receipt.bundle.bytes)) }
            td data-label="Attempts" .number { (count(receipt.attempts.into())) }
            td data-label="Sent" { (ago(receipt.created_ms, now_ms)) }
            td data-label="Next attempt" {
                @match receipt.state {
                    ReceiptState::Pending => { "in " (span(wait)) }
                    ReceiptState::Dead => span .bad { "none: it is a dead letter" }
                }
            }
        }
    }
}

fn counted_bytes(number: u64, size: u64) -> String {
    match number {
        0 => "0".to_owned(),
        _ => format!("{} ({})", count(number), bytes(size)),
    }
}
