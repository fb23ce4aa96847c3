//! Slices part: running and waiting slices.

use std::time::SystemTime;

use maud::{Markup, html};

use super::run::{gas, usual_gas};
use super::runs::module;
use crate::base::time::unix_ms;
use crate::job::Workload;
use crate::runner::ActiveRun;
use crate::service::SliceService;
use crate::tasks::SliceStatus;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::{ago, bar, bytes, count, short};
use compute_interface::problem::HttpProblem;

/// Limit on the waiting slices that the web UI shows.
const WAITING_MAX: usize = 10;

pub fn render(service: &SliceService, caller: &Caller) -> Result<Markup, HttpProblem> {
    let sees_all = caller.may(Permission::Admin);
    let mut running = service.runner.running();
    running.retain(|run| sees_all || run.tenant == caller.tenant);
    running.sort_by_key(|run| run.since);
    let waiting = service.queue.waiting(&caller.tenant, WAITING_MAX);
    let (waiting, first) = waiting.map_err(|error| HttpProblem::of_host("store", &error))?;
    let now_ms = service.now_ms();
    Ok(html! {
        @if running.is_empty() {
            p .none { "No slice runs now." }
        } @else {
            (running_table(service, &running, sees_all, now_ms)?)
        }
        @if waiting > 0 {
            (waiting_table(service, waiting, &first, now_ms))
        } @else if !sees_all {
            p .none { "No slice of yours is waiting." }
        }
        @if sees_all {
            @let depth = service.queue.depth();
            p .note {
                "Tasks of all tokens: " (count(depth.waiting)) " waiting, "
                (count(depth.running)) " running, " (bytes(depth.bytes))
                ". Requests that wait for a thread: " (count(service.runner.waiting())) "."
            }
        }
    })
}

fn running_table(
    service: &SliceService,
    running: &[ActiveRun],
    shows_token: bool,
    now_ms: u64,
) -> Result<Markup, HttpProblem> {
    let runner = &service.runner;
    Ok(html! {
        table .stacks {
            caption { "Running: " (count(running.len() as u64)) }
            thead {
                tr {
                    th scope="col" { "Slice" }
                    @if shows_token { th scope="col" { "Token" } }
                    th scope="col" { "Module" }
                    th scope="col" { "Started" }
                    th scope="col" { "Gas" }
                    th scope="col" { "Input" }
                }
            }
            tbody {
                @for run in running {
                    @let id = run.id.as_ref().map(|id| id.as_str());
                    @let name = id.unwrap_or("no id yet");
                    tr data-key=(key(run)) {
                        th scope="row" {
                            @match id {
                                Some(id) => (short(id)),
                                // A slice without an id gets one only after all of it was read.
                                None => span .none { (name) }
                            }
                        }
                        @if shows_token {
                            td data-label="Token" { (run.tenant.token().unwrap_or("owner")) }
                        }
                        td data-label="Module" {
                            (module(&runner.modules().name_of(&run.module, run.workload)))
                        }
                        td data-label="Started" { (ago(unix_ms(run.since), now_ms)) }
                        td data-label="Gas" {
                            (gas(&format!("Gas of {name}"), run.gas_granted,
                                usual_gas(service, &run.tenant, &run.module)?))
                        }
                        td data-label="Input" {
                            @if run.bytes_read < run.input_bytes {
                                @let label = format!("Input of {name}");
                                (bar(&label, run.bytes_read, run.input_bytes, bytes)) " read"
                            } @else {
                                (bytes(run.input_bytes))
                            }
                        }
                    }
                }
            }
        }
    })
}

/// Returns a key for the row of a run. Two runs with the same start in nanoseconds would have the
/// same key; the script would then confuse their rows.
fn key(run: &ActiveRun) -> String {
    let since = run.since.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    format!("{}-{}", run.tenant.token().unwrap_or_default(), since.as_nanos())
}

fn waiting_table(
    service: &SliceService,
    count_of_all: u64,
    first: &[SliceStatus],
    now_ms: u64,
) -> Markup {
    html! {
        table .stacks {
            caption {
                "Waiting: " (count(count_of_all))
                @if count_of_all > first.len() as u64 { "; the next " (first.len()) " are shown" }
            }
            thead {
                tr {
                    th scope="col" { "Task" }
                    th scope="col" { "Module" }
                    th scope="col" { "Slice" }
                    th scope="col" { "Accepted" }
                }
            }
            tbody {
                @for status in first {
                    @let task = &status.known.task;
                    @let id = task.id.to_string();
                    tr data-key=(id) {
                        th scope="row" { a href={ "runs/" (id) } { (short(&id)) } }
                        td data-label="Module" {
                            @let workload = Workload::from(task.workload);
                            @let modules = service.runner.modules();
                            (module(&modules.name_of(&workload.digest(), workload.name())))
                        }
                        td data-label="Slice" { (bytes(status.known.input_bytes)) }
                        td data-label="Accepted" { (ago(task.accepted_ms, now_ms)) }
                    }
                }
            }
        }
    }
}
