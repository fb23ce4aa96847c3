//! Page of one run or task: its job, how it ended, its output, and last its proof.

use compute_base::digest::Digest;
use compute_base::program;
use compute_base::text::printable;
use compute_interface::access::Permission;
use compute_interface::figures::{ago, bar, bytes, count, duration_us, long};
use compute_interface::page::{empty, field, heading, live};
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{Tenant, Workload};
use compute_jobs::modules::ModuleKey;
use compute_models::page::prompt_and_completion;
use compute_proof::SliceProof;
use compute_rerun::has_backtrace;
use compute_tasks::queue::{TaskId, TaskPhase};
use compute_tasks::runs::{RunState, RunSummary, ShownRun};
use compute_tasks::service::SliceService;
use compute_view::{JobView, ShownFile, script_of};
use maud::{Html, html};

use super::kept::kept_text;
use super::list::{self, address};
use super::output::{LoadedOutput, absence};
use super::proof;
use super::scope::{OWNER_LABEL, RunScope};
use super::sessions;
use crate::http::AppState;

/// Refresh interval of a task that has not ended.
const REFRESH_SECONDS: u32 = 2;

/// Renders the page of the run or task whose id is `id`.
pub fn page(state: &AppState, scope: &RunScope, id: &str) -> Result<Html, HttpProblem> {
    let shown = state.slices.runs.show(&scope.tenant, id)?;
    let run = &shown.summary;
    let is_live = matches!(run.state, RunState::Waiting | RunState::Running);
    let content = content(state, scope, &shown)?;
    Ok(html! {
        h1 {
            @if let Some(name) = &run.file_name { (printable(name)) " · " }
            (list::module(&run.module))
        }
        @if is_live {
            (live(&format!("run/{}{}", run.id(), scope.query()), REFRESH_SECONDS, &content))
            @if let Some(path) = task_action(scope, run, "cancel") {
                p .actions.scripted { button type="button" data-cancel=(path) { "Cancel" } }
            }
        } @else {
            (content)
        }
    })
}

/// Renders the part of the page that changes while a task runs.
pub fn part(state: &AppState, scope: &RunScope, id: &str) -> Result<Html, HttpProblem> {
    content(state, scope, &state.slices.runs.show(&scope.tenant, id)?)
}

/// Returns the path of an operation on a task. No token can change the owner's tasks.
fn task_action(scope: &RunScope, run: &RunSummary, action: &str) -> Option<String> {
    let task = run.task.as_ref().filter(|_| scope.is_own() || run.token.is_some())?;
    Some(format!("/v1/runs/{task}/{action}{}", scope.query()))
}

fn content(state: &AppState, scope: &RunScope, shown: &ShownRun) -> Result<Html, HttpProblem> {
    let service = &state.slices;
    let tenant = &scope.tenant;
    let run = &shown.summary;
    let slice_id = run.slice_id.as_ref().and_then(|id| id.parse().ok());
    let proof = slice_id.map(|id| service.runner.proof(tenant, &id)).transpose()?.flatten();
    let task = service.runs.task(tenant, run.task.as_deref().unwrap_or_default())?;
    let can_retry = task.as_ref().is_some_and(|task| task.can_retry);
    let step = proof.as_ref().and_then(|proof| sessions::step(state, scope, proof));
    Ok(html! {
        p .outcome data-final[run.outcome.is_some()] {
            // A failed step of a remote session has no mark.
            @if step.is_none() || run.is_unsuccessful() { (list::outcome(run)) " " }
            @if let Some(proof) = &proof {
                span #trust .badge data-claim=(proof.claim_digest()) { "signed" }
            }
        }
        @if let Some(task) = &task { (progress(service, tenant, &task.id)?) }
        @if let Some(path) = task_action(scope, run, "retry").filter(|_| can_retry) {
            p .actions.scripted { button type="button" data-retry=(path) { "Run again" } }
        }
        @if let Some(step) = &step { (step) }
        @if step.is_none() || run.has_failed() { (job(service, scope, shown, proof.as_ref())) }
        @if let Some(proof) = &proof { (backtrace_offer(service, scope, proof)) }
        h2 { "Details" }
        (facts(run, service, scope))
        @if let Some(proof) = &proof {
            @if step.is_none() { (verification(service, scope, run, proof)) }
            section aria-labelledby="proof-title" {
                h2 #proof-title { "Proof" }
                (proof::details(proof, scope))
            }
        } @else if run.output_bytes.is_some() || run.mark.is_some() {
            @let path = address("../runs/", run.id());
            p .actions { a href={ (path) "/proof" (scope.query()) } download { "Save the proof" } }
            div .fields.scripted {
                (field("The input", &html! {
                    input #original type="file" data-bytes=(run.input_bytes);
                }))
                @if run.kind == "split" {
                    (field("Assets", &html! { input #other-files type="file" multiple; }))
                }
                (pack_button(scope, run.id(), "run"))
            }
        }
    })
}

/// Renders the job with those of its files that the node has kept.
fn job(
    service: &SliceService,
    scope: &RunScope,
    ShownRun { summary: run, log }: &ShownRun,
    proof: Option<&SliceProof>,
) -> Html {
    let kept = |digest| kept_text(service, &scope.tenant, &digest);
    let args = proof.and_then(|proof| kept(proof.job().args));
    let script = proof.and_then(|proof| kept(script_of(proof, args.as_deref())?));
    let chat = proof.and_then(|proof| prompt_and_completion(service, &scope.tenant, proof));
    let has_output = run.output_bytes.is_some_and(|bytes| bytes > 0 || !run.has_failed());
    let output = has_output.then(|| LoadedOutput::read(service, scope, run.id()));
    let view = JobView {
        proof,
        program: list::module_name(&run.module),
        input_name: run.file_name.as_deref(),
        args: args.as_deref(),
        scripts: script.iter().map(|script| ShownFile::whole("", script, None)).collect(),
        outputs: output.iter().flatten().flat_map(|output| output.files("../")).collect(),
        log: log.as_deref().unwrap_or_default().as_bytes(),
        ..JobView::default()
    };
    html! {
        @if let Some(chat) = chat { (chat) }
        (view.render())
        @match &output {
            Some(Ok(output)) => (output.archive_link("../")),
            Some(Err(problem)) => (absence(problem)),
            None => {}
        }
    }
}

/// Renders the way to a backtrace, which needs a rerun, and thus the input.
fn backtrace_offer(service: &SliceService, scope: &RunScope, proof: &SliceProof) -> Html {
    let job = proof.job();
    if !has_backtrace(proof.outcome()) {
        return html! {};
    }
    if !(scope.is_own() && scope.caller.may(Permission::Upload) && job.assets.is_empty()) {
        let command = html! { code { (program::name()) " run --backtrace" } };
        return html! { p .note { "For a backtrace, repeat the run with " (command) "." } };
    }
    let args = kept_text(service, &scope.tenant, &job.args).unwrap_or_default();
    let query = address("?arg=", &String::from_utf8_lossy(&args));
    let path = address("/page/backtrace/", proof.slice_id().as_str()) + &query;
    html! {
        div .fields.scripted {
            (field("The input, for a rerun", &html! { input #traced-input type="file"; }))
            button type="button" data-backtrace=(path) { "Show the backtrace" }
        }
        div #backtrace aria-live="polite" {}
    }
}

fn facts(run: &RunSummary, service: &SliceService, scope: &RunScope) -> Html {
    let cost = run.cost.zip(service.runner.market());
    let token = run.token.as_deref().unwrap_or(OWNER_LABEL);
    let fact = |name: &str, value: Option<String>| {
        html! { @if let Some(value) = value { div { dt { (name) } dd { (value) } } } }
    };
    html! {
        dl .facts {
            (fact("Token", (!scope.is_own()).then(|| token.to_owned())))
            (fact("Input", Some(bytes(run.input_bytes))))
            (fact("Output", run.output_bytes.map(bytes)))
            (fact("Duration", run.duration_us.map(duration_us)))
            (fact("Gas", run.gas.map(count)))
            (fact("Cost", cost.map(|(cost, market)| format!("{cost} {}", market.unit()))))
            @match &run.slice_id {
                Some(id) => div .wide { dt { "Slice id" } dd { (long(id)) } },
                None => div {
                    dt { "Started" } dd { (ago(run.started_unix_ms, service.now_ms())) }
                },
            }
            @if let Some(id) = &run.task { div .wide { dt { "Task" } dd { (long(id)) } } }
        }
    }
}

fn verification(
    service: &SliceService,
    scope: &RunScope,
    run: &RunSummary,
    proof: &SliceProof,
) -> Html {
    let id = proof.slice_id().as_str();
    html! {
        section aria-labelledby="verify-title" {
            h2 #verify-title { "Verify" }
            p {
                "The signature shows which node claims this result. Only another run verifies it: \
                in this browser, or with " code { (program::name()) " verify PROOF FILE" } "."
            }
            @let source = address("/runs/", id) + "/page" + &scope.query();
            div .fields.scripted {
                (field("The input, unless it is a prompt that the node keeps", &html! {
                    input #original type="file" data-bytes=(proof.job().input.bytes);
                }))
                (field("Assets, or an output that the node no longer has", &html! {
                    input #other-files type="file" multiple;
                }))
                @if scope.is_own() && proof.job().world.environment != Digest::of(b"") {
                    label .check {
                        input #with-env type="checkbox";
                        "Put the environment variables into the pack or the page"
                    }
                }
            }
            p .actions.scripted {
                button .primary type="button" data-verify=(source) { "Verify in this browser" }
                (pack_button(scope, id, &proof::file_name(proof)))
                button type="button" data-page=(source)
                    data-file={ (proof::file_name(proof)) ".html" } { "Save a page for a buyer" }
            }
            noscript { p { a href={ ".." (source) } download { "Save a page for a buyer" } } }
            @if let Some(key) = module_key(service, scope, run, proof.job().module) {
                p { a href=(address("../?module=", &key)) { "Run other files with this module" } }
            }
        }
    }
}

/// Returns the name of a run's module if that still leads to it, or else its digest. Returns `None`
/// if the caller cannot run the module.
fn module_key(
    service: &SliceService,
    scope: &RunScope,
    run: &RunSummary,
    module: Digest,
) -> Option<String> {
    let view = service.modules_of(&scope.caller).ok()?;
    let name = list::module_name(&run.module).and_then(|name| name.parse().ok());
    let mut keys = name.into_iter().chain([ModuleKey::Digest(module)]);
    keys.find(|key| view.find(key).is_ok_and(|found| found == module)).map(|key| key.to_string())
}

fn pack_button(scope: &RunScope, id: &str, name: &str) -> Html {
    let path = address("/runs/", id) + "/pack" + &scope.query();
    html! { button type="button" data-pack=(path) data-name=(name) { "Save a pack" } }
}

/// Renders how far the task of a slice is.
fn progress(service: &SliceService, tenant: &Tenant, id: &TaskId) -> Result<Html, HttpProblem> {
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
pub fn gas(label: &str, granted: u64, usual: Option<u64>) -> Html {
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

pub fn not_found() -> Html {
    let hint = html! { "The node may have removed its proof for newer ones. Run the slice again." };
    html! { (heading("No such run", "")) (empty("You have no run or task with this id", &hint)) }
}
