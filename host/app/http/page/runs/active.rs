//! Slices part: running and waiting slices.

use std::time::SystemTime;

use compute_base::time::unix_ms;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::{ago, bar, bytes, count, short};
use compute_interface::problem::HttpProblem;
use compute_runner::ActiveRun;
use compute_tasks::runs::{ListRuns, RunState};
use compute_tasks::service::SliceService;
use maud::{Html, html};

use super::list::{module, table};
use super::run::{gas, usual_gas};

/// Limit on the waiting tasks that the web UI shows.
const WAITING_MAX: usize = 10;

pub fn render(service: &SliceService, caller: &Caller) -> Result<Html, HttpProblem> {
    let sees_all = caller.may(Permission::Admin);
    let mut running = service.runner.running();
    running.retain(|run| sees_all || run.tenant == caller.tenant);
    running.sort_by_key(|run| run.since);
    let state = Some(RunState::Waiting);
    let list = ListRuns { state, max: Some(WAITING_MAX), ..ListRuns::default() };
    let waiting = service.runs.page(&caller.tenant, &list)?;
    let now_ms = service.now_ms();
    Ok(html! {
        @if running.is_empty() {
            p .none { "No slice runs now." }
        } @else {
            (running_table(service, &running, sees_all, now_ms)?)
        }
        @if !waiting.runs.is_empty() {
            (table("Waiting, the newest first", &waiting.runs, caller, now_ms))
            @if waiting.next.is_some() { p { a href="runs?show=waiting" { "All waiting tasks" } } }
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
) -> Result<Html, HttpProblem> {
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
