//! Tasks and runs: the newest ones on the start page, and all of them on a page of their own, with
//! filters that work without scripts.

use axum::extract::Query;
use axum::http::Uri;
use maud::{Markup, html};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::{hours, of_query};
use crate::base::text::printable;
use crate::runs::{ListRuns, RunPage, RunPosition, RunState, RunSummary};
use crate::service::SliceService;
use compute_interface::auth::Caller;
use compute_interface::figures::{ago, bytes, duration_us, short};
use compute_interface::page::{empty, field};
use compute_interface::problem::HttpProblem;

/// Number of runs on the start page, and on a page of the list.
const NEWEST: usize = 10;
const AT_ONCE: usize = 50;

/// Longest reason in a table. The run's page has all of it.
const REASON_CHARS: usize = 120;

/// Filters of the list, as the form sends them: an empty field is no filter.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ListQuery {
    id: String,
    module: String,
    show: ShownRuns,
    after: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum ShownRuns {
    #[default]
    All,
    Failed,
    Waiting,
    Running,
}

impl ShownRuns {
    const ALL: [(Self, &str); 4] = [
        (Self::All, "all"),
        (Self::Failed, "failed"),
        (Self::Waiting, "waiting"),
        (Self::Running, "running"),
    ];
}

impl ListQuery {
    fn list(&self) -> ListRuns {
        let text = |text: &str| Some(text.trim().to_owned()).filter(|text| !text.is_empty());
        ListRuns {
            id: text(&self.id),
            module: text(&self.module),
            failed: (self.show == ShownRuns::Failed).then_some(true),
            state: match self.show {
                ShownRuns::All | ShownRuns::Failed => None,
                ShownRuns::Waiting => Some(RunState::Waiting),
                ShownRuns::Running => Some(RunState::Running),
            },
            after: self.after.parse().ok(),
            max: Some(AT_ONCE),
            ..ListRuns::default()
        }
    }

    /// Returns the address of the page that begins at `next`.
    fn address(&self, next: &RunPosition) -> String {
        let (_, show) = ShownRuns::ALL[self.show as usize];
        let next = next.to_string();
        let fields =
            [("id", &*self.id), ("module", &self.module), ("show", show), ("after", &next)];
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        format!("runs?{query}")
    }
}

/// Renders the newest runs.
pub fn newest(service: &SliceService, caller: &Caller) -> Result<Markup, HttpProblem> {
    let tenant = &caller.tenant;
    let after = Some(service.runs.after_unfinished());
    let page =
        service.runs.page(tenant, &ListRuns { after, max: Some(NEWEST), ..ListRuns::default() })?;
    if page.runs.is_empty() {
        return Ok(empty("No runs yet", &html! { "Each file that you process appears here." }));
    }
    Ok(html! {
        (table("Newest first", &page.runs, service.now_ms()))
        p { a href="runs" { "All runs and tasks" } }
    })
}

/// Renders the chart of the last hours, and the list, a page at a time.
pub fn list(service: &SliceService, caller: &Caller, query: &str) -> Result<Markup, HttpProblem> {
    let uri = format!("/?{query}").parse::<Uri>();
    let uri = uri.map_err(|error| HttpProblem::malformed(error.to_string()))?;
    let Query(query) = Query::<ListQuery>::try_from_uri(&uri).map_err(of_query)?;
    let page = service.runs.page(&caller.tenant, &query.list());
    let text = |name: &str, value: &str| {
        html! {
            input name=(name) value=(value) maxlength="128" autocomplete="off" autocapitalize="none"
                spellcheck="false";
        }
    };
    Ok(html! {
        (hours::figure(service, &caller.tenant)?)
        form .fields method="get" action="runs" role="search" {
            (field("Show", &html! {
                select name="show" {
                    @for (shown, name) in ShownRuns::ALL {
                        option value=(name) selected[shown == query.show] { (name) }
                    }
                }
            }))
            (field("Module", &text("module", &query.module)))
            (field("Id begins with", &text("id", &query.id)))
            button type="submit" { "Search" }
        }
        @match &page {
            Ok(page) if page.runs.is_empty() => {
                (empty("No runs found", &html! {
                    "Change the search, or " a href="./" { "drop a file" } "."
                }))
            }
            Ok(page) => (table("Unfinished first, then the newest", &page.runs, service.now_ms())),
            Err(error) => p .bad { (printable(&error.to_string())) }
        }
        @if let Ok(RunPage { next: Some(next), .. }) = &page {
            p { a href=(query.address(next)) { "Older" } }
        }
    })
}

pub(super) fn table(caption: &str, runs: &[RunSummary], now_ms: u64) -> Markup {
    html! {
        table .stacks {
            caption { (caption) }
            thead {
                tr {
                    th scope="col" { "Run" }
                    th scope="col" { "Module" }
                    th scope="col" { "Outcome" }
                    th scope="col" .number { "Input" }
                    th scope="col" .number { "Output" }
                    th scope="col" .number { "Duration" }
                    th scope="col" { "Started" }
                }
            }
            tbody {
                @for run in runs {
                    @let id = run.id();
                    tr data-key=(id) {
                        th scope="row" { (link(id)) }
                        td data-label="Module" { (module(&run.module)) }
                        td data-label="Outcome" { (outcome(run)) }
                        td data-label="Input" .number { (bytes(run.input_bytes)) }
                        td data-label="Output" .number {
                            @if let Some(output_bytes) = run.output_bytes { (bytes(output_bytes)) }
                        }
                        td data-label="Duration" .number {
                            @if let Some(duration) = run.duration_us { (duration_us(duration)) }
                        }
                        td data-label="Started" { (ago(run.started_unix_ms, now_ms)) }
                    }
                }
            }
        }
    }
}

/// Returns the name of a module, or the beginning of its digest.
pub fn module(name: &str) -> Markup {
    if name.len() == 64 {
        short(name)
    } else {
        html! { (printable(name)) }
    }
}

/// Renders how a run ended, and why it failed.
pub fn outcome(run: &RunSummary) -> Markup {
    let Some(outcome) = &run.outcome else { return html! { span .badge { (run.state.name()) } } };
    if !run.has_failed() {
        return html! { span .badge.good { (outcome) } };
    }
    let reason = printable(run.reason.as_deref().unwrap_or_default());
    let end = reason.char_indices().nth(REASON_CHARS);
    html! {
        span .badge.bad { (printable(outcome)) }
        @if !reason.is_empty() {
            span .reason title=(reason) {
                " " (reason[..end.map_or(reason.len(), |(at, _)| at)])
                @if end.is_some() { "…" }
            }
        }
    }
}

/// Links to the page of a run. The ids `.` and `..` get no link, because browsers resolve them as
/// path segments even when they are escaped.
pub fn link(id: &str) -> Markup {
    let name = short(id);
    if matches!(id, "." | "..") {
        return name;
    }
    html! { a href=(address("runs/", id)) { (name) } }
}

/// Returns an address that ends with an id. Everything but letters and digits is escaped, because
/// an id may be a path.
pub fn address(path: &str, id: &str) -> String {
    format!("{path}{}", utf8_percent_encode(id, NON_ALPHANUMERIC))
}
