//! Tasks and runs: the newest ones on the start page, and all of them on a page of their own, with
//! filters that work without scripts.

use axum::extract::Query;
use axum::http::Uri;
use compute_base::digest::Digest;
use compute_base::text::printable;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::figures::{ago, bytes, duration_us, short};
use compute_interface::page::{empty, field};
use compute_interface::problem::HttpProblem;
use compute_jobs::job::{Tenant, built_in};
use compute_tasks::runs::{
    ListRuns, MODULE_DIGITS_MIN, RunPage, RunPosition, RunState, RunSummary, RunsError,
};
use compute_tasks::service::SliceService;
use maud::{Html, html};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;

use super::scope::{OWNER, OWNER_LABEL, RunScope, token_query};
use super::{hours, of_query};
use crate::http::AppState;

/// Number of runs on the start page, and on a page of the list.
const NEWEST: usize = 10;
const AT_ONCE: usize = 50;

/// Most pages of the list that one search reads.
const SEARCHED_PAGES_MAX: usize = 20;

/// Longest reason in a table. The run's page has all of it.
const REASON_CHARS: usize = 120;

/// Filters of the list, as the form sends them: an empty field is no filter.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ListQuery {
    search: String,
    id: String,
    token: String,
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
            search: text(&self.search),
            id: text(&self.id),
            module: text(&self.module),
            failed: (self.show == ShownRuns::Failed).then_some(true),
            state: match self.show {
                ShownRuns::All | ShownRuns::Failed => None,
                ShownRuns::Waiting => Some(RunState::Waiting),
                ShownRuns::Running => Some(RunState::Running),
            },
            after: self.after.parse().ok(),
            ..ListRuns::default()
        }
    }

    /// Reads pages until there are enough runs: with a filter, each may have few.
    fn find(
        &self,
        service: &SliceService,
        caller: &Caller,
        tenants: &[Tenant],
    ) -> Result<RunPage, RunsError> {
        let mut list = ListRuns { is_isolated: caller.is_isolated(), ..self.list() };
        let mut runs = Vec::new();
        for _ in 0..SEARCHED_PAGES_MAX {
            list.max = Some(AT_ONCE - runs.len());
            let page = service.runs.page_of_tenants(tenants, &list)?;
            runs.extend(page.runs);
            list.after = page.next;
            if list.after.is_none() || runs.len() == AT_ONCE {
                break;
            }
        }
        Ok(RunPage { runs, next: list.after })
    }

    /// Returns the address of the page that begins at `next`.
    fn address(&self, next: &RunPosition) -> String {
        let (_, show) = ShownRuns::ALL[self.show as usize];
        let next = next.to_string();
        let fields = [
            ("search", &*self.search),
            ("id", &self.id),
            ("token", &self.token),
            ("module", &self.module),
            ("show", show),
            ("after", &next),
        ];
        let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        format!("runs?{query}")
    }
}

/// Renders the newest runs.
pub fn newest(service: &SliceService, caller: &Caller) -> Result<Html, HttpProblem> {
    let tenant = &caller.tenant;
    let after = Some(service.runs.after_unfinished());
    let page =
        service.runs.page(tenant, &ListRuns { after, max: Some(NEWEST), ..ListRuns::default() })?;
    if page.runs.is_empty() {
        return Ok(empty("No runs yet", &html! { "Each file that you process appears here." }));
    }
    Ok(html! {
        (table("Newest first", &page.runs, caller, service.now_ms()))
        p { a href="runs" { "All runs and tasks" } }
    })
}

/// Returns the tenants whose runs the caller may list, by name.
fn visible_tenants(state: &AppState, scope: &RunScope) -> Result<Vec<Tenant>, HttpProblem> {
    let mut tenants = vec![scope.caller.tenant.clone()];
    if scope.caller.may(Permission::Admin) {
        tenants.extend(state.slices.runs.tenants()?);
        // A token may have only tasks that failed without a run.
        let tokens = state.tokens.as_ref().and_then(|tokens| tokens.list().ok());
        tenants.extend(tokens.iter().flatten().filter_map(|(name, _)| name.parse::<Tenant>().ok()));
        tenants.extend([Tenant::OWNER, scope.tenant.clone()]);
    }
    tenants.sort_by(|one, other| one.token().cmp(&other.token()));
    tenants.dedup();
    Ok(tenants)
}

/// Renders the list, a page at a time, and the chart of the last hours.
pub fn list(state: &AppState, caller: &Caller, query: &str) -> Result<Html, HttpProblem> {
    let service = &state.slices;
    let uri = format!("/?{query}").parse::<Uri>();
    let uri = uri.map_err(|error| HttpProblem::malformed(error.to_string()))?;
    let Query(query) = Query::<ListQuery>::try_from_uri(&uri).map_err(of_query)?;
    let scope = RunScope::new(caller.clone(), &query.token)?;
    let visible = visible_tenants(state, &scope)?;
    let listed = if query.token.is_empty() { visible.clone() } else { vec![scope.tenant] };
    let page = query.find(service, caller, &listed);
    let text = |name: &str, value: &str| {
        html! {
            input name=(name) value=(value) maxlength="255" autocomplete="off" autocapitalize="none"
                spellcheck="false";
        }
    };
    Ok(html! {
        form .fields method="get" action="runs" role="search" {
            (field("File or arguments", &text("search", &query.search)))
            (field("Show", &html! {
                select name="show" {
                    @for (shown, name) in ShownRuns::ALL {
                        option value=(name) selected[shown == query.show] { (name) }
                    }
                }
            }))
            (field("Module", &text("module", &query.module)))
            (field("Run or proof id", &text("id", &query.id)))
            @if visible.len() > 1 { (field("Token", &token_choice(&visible, &query.token))) }
            button type="submit" { "Search" }
        }
        @match &page {
            Ok(RunPage { runs, next: Some(_) }) if runs.is_empty() => {
                p .none { "No match so far. Older runs remain to be searched." }
            }
            Ok(page) if page.runs.is_empty() => {
                (empty("No runs found", &html! {
                    "Change the search, or " a href="./" { "drop a file" } "."
                }))
            }
            Ok(page) => {
                (table("Unfinished first, then the newest", &page.runs, caller, service.now_ms()))
            }
            Err(error) => p .bad { (printable(&error.to_string())) }
        }
        @if let Ok(RunPage { next: Some(next), .. }) = &page {
            p { a href=(query.address(next)) { "Older" } }
        }
        (hours::figure(service, &listed)?)
    })
}

fn token_choice(tenants: &[Tenant], chosen: &str) -> Html {
    html! {
        select name="token" {
            option value="" { "all" }
            @for token in tenants.iter().map(Tenant::token) {
                @let value = token.unwrap_or(OWNER);
                option value=(value) selected[value == chosen] { (token.unwrap_or(OWNER_LABEL)) }
            }
        }
    }
}

pub fn table(caption: &str, runs: &[RunSummary], caller: &Caller, now_ms: u64) -> Html {
    let shows_token = runs.iter().any(|run| run.token.as_deref() != caller.tenant.token());
    html! {
        table .stacks.runs {
            caption { (caption) }
            thead {
                tr {
                    th scope="col" { "Run" }
                    @if shows_token { th scope="col" { "Token" } }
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
                    @let token = run.token.as_deref();
                    @let query = token_query(caller, token);
                    tr data-key={ (run.id()) (query) } {
                        th scope="row" { (link(run, &query)) }
                        @if shows_token { td data-label="Token" { (token.unwrap_or(OWNER_LABEL)) } }
                        td data-label="Module" { (module(&run.module)) (build(run)) }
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

/// Returns the name of the module in a summary, unless that has its digest.
pub fn module_name(module: &str) -> Option<&str> {
    (module.len() != 64).then_some(module)
}

/// Renders the name of a module, or the beginning of its digest.
pub fn module(module: &str) -> Html {
    module_name(module).map_or_else(|| short(module), |name| html! { (printable(name)) })
}

/// Renders the first digits of a stored module's digest, which tell the builds of a name apart.
fn build(run: &RunSummary) -> Html {
    let is_named =
        |module: &Digest| module_name(&run.module).is_some() && built_in(module).is_none();
    html! {
        @if let Some(digest) = run.module_digest.filter(is_named).map(|it| it.to_string()) {
            " " code .build title=(digest) { (digest[..MODULE_DIGITS_MIN]) }
        }
    }
}

/// Renders how a run ended, and why it failed.
pub fn outcome(run: &RunSummary) -> Html {
    let Some(outcome) = run.ending() else { return html! { span .badge { (run.state.name()) } } };
    if !run.is_unsuccessful() {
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
fn link(run: &RunSummary, query: &str) -> Html {
    let id = run.id();
    let file_name = |name| html! { span .long title=(id) { (printable(name)) } };
    let name = run.file_name.as_deref().map_or_else(|| short(id), file_name);
    if matches!(id, "." | "..") {
        return name;
    }
    html! { a href={ (address("runs/", id)) (query) } { (name) } }
}

/// Returns an address that ends with an id. Everything but letters and digits is escaped, because
/// an id may be a path.
pub fn address(path: &str, id: &str) -> String {
    format!("{path}{}", utf8_percent_encode(id, NON_ALPHANUMERIC))
}
