//! Page of one run or task: how it ended and why, its log, its output, and its proof.

use maud::{Markup, html};

use super::{output, proof, runs};
use crate::base::program;
use crate::base::text::printable;
use crate::digest::Digest;
use crate::job::{Tenant, Workload};
use crate::proof::SliceProof;
use crate::queue::{TaskId, TaskPhase};
use crate::routes::slices::output::EndedRun;
use crate::runs::{RunState, RunSummary, ShownRun};
use crate::service::SliceService;
use compute_interface::figures::{ago, bar, bytes, count, duration_us, long};
use compute_interface::page::{empty, field, heading, live};
use compute_interface::problem::HttpProblem;

/// Refresh interval of a task that has not ended.
const REFRESH_SECONDS: u32 = 2;

/// Longest part of a log on the page; `/v1/runs/{id}/log` has all of it.
const LOG_BYTES_MAX: usize = 64 << 10;

/// Renders the page of the run or task whose id is `id`.
pub fn page(service: &SliceService, tenant: &Tenant, id: &str) -> Result<Markup, HttpProblem> {
    let shown = service.runs.show(tenant, id)?;
    let run = &shown.summary;
    let is_live = matches!(run.state, RunState::Waiting | RunState::Running);
    let content = content(service, tenant, &shown)?;
    Ok(html! {
        h1 { (runs::module(&run.module)) }
        @if is_live {
            (live(&format!("run/{id}"), REFRESH_SECONDS, &content))
            p .actions.scripted {
                button type="button" data-cancel={ "/v1/runs/" (id) "/cancel" } { "Cancel" }
            }
        } @else {
            (content)
        }
    })
}

/// Renders the part of the page that changes while a task runs.
pub fn part(service: &SliceService, tenant: &Tenant, id: &str) -> Result<Markup, HttpProblem> {
    content(service, tenant, &service.runs.show(tenant, id)?)
}

fn content(
    service: &SliceService,
    tenant: &Tenant,
    ShownRun { summary: run, log }: &ShownRun,
) -> Result<Markup, HttpProblem> {
    let slice_id = run.slice_id.as_ref().and_then(|id| id.parse().ok());
    let proof = slice_id.map(|id| service.runner.proof(tenant, &id)).transpose()?.flatten();
    let task = service.runs.task(tenant, run.task.as_deref().unwrap_or_default())?;
    Ok(html! {
        p .outcome data-final[run.outcome.is_some()] {
            (runs::outcome(run))
            @if proof.is_some() { " " span #trust .badge { "signed" } }
        }
        @if let Some(task) = &task { (progress(service, tenant, &task.id)?) }
        @if let Some(log) = log.as_ref().filter(|log| !log.is_empty()) {
            (self::log(run, log.as_bytes()))
        }
        @if let Some(task) = task.as_ref().filter(|task| task.can_retry) {
            p .actions.scripted {
                button type="button" data-retry={ "/v1/runs/" (task.id) "/retry" } { "Run again" }
            }
        }
        (facts(run, service))
        @if let Some(proof) = &proof {
            (result(service, tenant, run, proof))
        } @else if run.output_bytes.is_some() {
            @let path = runs::address("../v1/runs/", run.id());
            p .actions {
                a href={ (path) "/output" } download { "Save the output" }
                a href={ (path) "/proof" } download { "Save the proof" }
            }
            div .fields.scripted {
                (field("The input", &html! {
                    input #original type="file" data-bytes=(run.input_bytes);
                }))
                @if run.kind == "split" {
                    (field("Assets", &html! { input #other-files type="file" multiple; }))
                }
                (pack_button(run.id(), "run"))
            }
        }
    })
}

fn facts(run: &RunSummary, service: &SliceService) -> Markup {
    let now_ms = service.now_ms();
    let cost = run.cost.zip(service.runner.market());
    let fact = |name: &str, value: Option<String>| {
        html! { @if let Some(value) = value { div { dt { (name) } dd { (value) } } } }
    };
    html! {
        dl .facts {
            (fact("Input", Some(bytes(run.input_bytes))))
            (fact("Output", run.output_bytes.map(bytes)))
            (fact("Duration", run.duration_us.map(duration_us)))
            (fact("Gas", run.gas.map(count)))
            (fact("Cost", cost.map(|(cost, market)| format!("{cost} {}", market.unit()))))
            div { dt { "Started" } dd { (ago(run.started_unix_ms, now_ms)) } }
            @if let Some(id) = &run.slice_id { div .wide { dt { "Slice id" } dd { (long(id)) } } }
            @if let Some(id) = &run.task { div .wide { dt { "Task" } dd { (long(id)) } } }
        }
    }
}

/// Renders the log: first of all if the guest has failed, since it has the reason.
fn log(run: &RunSummary, log: &[u8]) -> Markup {
    let shown = String::from_utf8_lossy(&log[log.len().saturating_sub(LOG_BYTES_MAX)..]);
    let text = shown.lines().map(printable).collect::<Vec<_>>().join("\n");
    html! {
        details open[run.has_failed()] {
            summary { h2 #log-title { "Log" } }
            @if log.len() > LOG_BYTES_MAX {
                p .note { "The last " (bytes(LOG_BYTES_MAX as u64)) " of " (bytes(log.len() as u64)) }
            }
            pre tabindex="0" role="region" aria-labelledby="log-title" { (text) }
        }
    }
}

fn result(service: &SliceService, tenant: &Tenant, run: &RunSummary, proof: &SliceProof) -> Markup {
    let id = proof.slice_id().as_str();
    let ended = EndedRun::of(service, tenant, proof);
    html! {
        @if let Some(section) = (service.run_section)(service, tenant, proof) { (section) }
        section aria-labelledby="output-title" {
            h2 #output-title { "Output" }
            (output::show(id, ended.output.bytes, ended.read(service, tenant)))
        }
        section aria-labelledby="verify-title" {
            h2 #verify-title { "Verify" }
            p {
                "The signature shows which node claims this result. Only another run verifies it: \
                in this browser, or with " code { (program::name()) " verify PROOF FILE" } "."
            }
            @let source = runs::address("/runs/", id) + "/page";
            div .fields.scripted {
                (field("The input, unless it is a prompt that the node keeps", &html! {
                    input #original type="file" data-bytes=(proof.job().input.bytes);
                }))
                (field("Assets, or an output that the node no longer has", &html! {
                    input #other-files type="file" multiple;
                }))
                @if proof.job().world.environment != Digest::of(b"") {
                    label .check {
                        input #with-env type="checkbox";
                        "Put the environment variables into the pack"
                    }
                }
            }
            p .actions.scripted {
                button .primary type="button" data-verify=(source) { "Verify in this browser" }
                (pack_button(id, &proof::file_name(proof)))
                button type="button" data-page=(source)
                    data-file={ (proof::file_name(proof)) ".html" } { "Save a page for a buyer" }
            }
            noscript { p { a href={ ".." (source) } download { "Save a page for a buyer" } } }
            // The drop area offers modules by name.
            @if run.module != proof.job().module.to_string() {
                p {
                    a href=(runs::address("../?module=", &run.module)) {
                        "Run other files with this module"
                    }
                }
            }
        }
        section aria-labelledby="proof-title" {
            h2 #proof-title { "Proof" }
            (proof::details(proof))
        }
    }
}

fn pack_button(id: &str, name: &str) -> Markup {
    html! {
        button type="button" data-pack={ (runs::address("/runs/", id)) "/pack" } data-name=(name) {
            "Save a pack"
        }
    }
}

/// Renders how far the task of a slice is.
fn progress(service: &SliceService, tenant: &Tenant, id: &TaskId) -> Result<Markup, HttpProblem> {
    let Some(status) = service.queue.status(tenant, id)? else { return Ok(html! {}) };
    Ok(match &status.phase {
        TaskPhase::Waiting { ahead, attempts } => html! {
            p { (count(*ahead)) " tasks run before this one." }
            @if *attempts > 0 { p .bad { (count((*attempts).into())) " attempts have failed." } }
        },
        TaskPhase::Running { progress } => {
            let module = Workload::from(status.known.task.workload).digest();
            let usual = usual_gas(service, tenant, &module)?;
            html! { p { "Gas: " (gas("Gas", progress.gas_granted(), usual)) } }
        }
        TaskPhase::Ended(_) => html! {},
    })
}

/// Renders the gas of a run. The bar is relative to the last run of the same module, because the
/// gas limit says nothing about a run.
pub fn gas(label: &str, granted: u64, usual: Option<u64>) -> Markup {
    match usual {
        Some(usual) => html! { (bar(label, granted, usual.max(granted), count)) " last time" },
        None => html! { (count(granted)) },
    }
}

/// Recent runs among which that of the same module is searched.
const SEARCHED: usize = 200;

/// Returns the gas of the last run of a module that ended as `done`.
pub fn usual_gas(
    service: &SliceService,
    tenant: &Tenant,
    module: &Digest,
) -> Result<Option<u64>, HttpProblem> {
    for proof in service.runner.newest(tenant, u64::MAX).take(SEARCHED) {
        let (_, proof) = proof?;
        if proof.job().module == *module && proof.outcome().is_done() {
            return Ok(Some(proof.claim().gas()));
        }
    }
    Ok(None)
}

pub fn not_found() -> Markup {
    let hint = html! { "The node may have removed its proof for newer ones. Run the slice again." };
    html! { (heading("No such run", "")) (empty("You have no run or task with this id", &hint)) }
}
