//! Sessions as notebooks: their list, the page of each, and the cell on the page of a step's run.

use std::borrow::Cow;
use std::ops::RangeInclusive;
use std::path::Path as FilePath;

use axum::body::Bytes;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Router};
use compute_agents::{ListedSession, StepLinks, StepOutput};
use compute_base::digest::Digest;
use compute_base::text::shell_word;
use compute_base::time::timestamp;
use compute_interface::auth::Caller;
use compute_interface::log::Routes as _;
use compute_interface::negotiate::BYTES;
use compute_interface::page::TableColumn::{Number, Text};
use compute_interface::page::{Document, PageFrame, empty, heading, respond, table};
use compute_interface::problem::HttpProblem;
use compute_interface::response::{ContentLocation, ImmutableContent};
use compute_proof::SliceProof;
use compute_view::notebook::{Notebook, NotebookCell, NotebookSource};
use compute_view::{printable, text, tree_files};
use maud::{Html, html};
use serde::Deserialize;

use super::list::address;
use super::of_query;
use super::output::download;
use super::scope::{RunScope, token_query};
use crate::http::AppState;

/// Most cells of one page.
const CELLS_MAX: u64 = 50;

/// Most steps, the newest first, among which that of a run is searched.
const SEARCHED_MAX: usize = 20_000;

#[derive(Deserialize)]
struct NotebookQuery {
    /// A step that the page must have.
    step: Option<u32>,
}

/// A session for one visitor.
struct ShownSession<'a> {
    session: &'a ListedSession,
    caller: &'a Caller,
}

pub fn routes(frame: PageFrame) -> Router<AppState> {
    Router::new()
        .at("/sessions/{session}", get(page))
        .at("/sessions/{session}/files/{file}", get(file))
        .layer(Extension(frame))
}

/// Renders the sessions that the caller may see.
pub fn list(state: &AppState, caller: &Caller) -> Result<Html, HttpProblem> {
    let sessions = state.agents.sessions_for(caller)?;
    if sessions.is_empty() {
        let hint = html! {
            "Connect an agent to " code { "/mcp" } ", or to " code { "node mcp --dir work" } "."
        };
        return Ok(empty("No sessions yet", &hint));
    }
    let rows = sessions.iter().map(|session| {
        let shown = ShownSession { session, caller };
        [
            html! { a href=(shown.url("", "")) { (shown.name()) } },
            html! { (shown.place()) },
            html! { @if let Ok(steps) = session.journal.steps() { (steps) } @else { "damaged" } },
            html! { (session.changed_unix_ms().map_or_else(|| "none".to_owned(), timestamp)) },
        ]
    });
    let columns = [Text("Session"), Text("Place"), Number("Steps"), Text("Last step")];
    Ok(table("Sessions, the newest first", columns, rows))
}

/// Renders the cell of a run; `None` if it is no step.
pub fn step(state: &AppState, scope: &RunScope, proof: &SliceProof) -> Option<Html> {
    StepLinks::check_job(proof.job()).ok()?;
    let sessions = state.agents.sessions_for(&scope.caller).unwrap_or_default();
    let steps = sessions.iter().filter(|it| it.tenant == scope.tenant).flat_map(|session| {
        (1..=session.journal.steps().unwrap_or(0)).rev().map(move |number| (session, number))
    });
    let found = steps.take(SEARCHED_MAX).find(|(it, number)| it.journal.has_claim(*number, proof));
    let Some((session, number)) = found else { return step_without_code(state, scope, proof) };
    let shown = ShownSession { session, caller: &scope.caller };
    Some(html! {
        p { "A step of the session " a href=(shown.step_url(number)) { (shown.name()) } "." }
        (shown.cells(&(number..=number)))
        (shown.commands())
    })
}

/// The journal of `mcp --on` is on the client's machine, and a refused call is in none.
fn step_without_code(state: &AppState, scope: &RunScope, proof: &SliceProof) -> Option<Html> {
    let id = proof.slice_id().to_string();
    let run = scope.readable_run(&state.slices, &id).ok().filter(|_| proof.outcome().is_done())?;
    let ContentLocation::Memory(archive) = run.read(&state.slices, &scope.tenant).ok()? else {
        return None;
    };
    let output = StepOutput::read(&archive).ok()?;
    let files = tree_files(&archive)?;
    let url = format!("{}/output{}", address("../runs/", &id), scope.query());
    let file_url = |content: &[u8]| {
        let index = files.iter().position(|(_, bytes)| std::ptr::eq(*bytes, content))?;
        Some(with_parameter(&url, &format!("file={index}")))
    };
    Some(html! {
        p {
            "No session on this node has this call, so its code is not shown. "
            code { "node verify DIR" } " runs a session again where its directory is."
        }
        (NotebookCell { step: None, proof, output: Some(&output) }.render(&file_url))
    })
}

fn with_parameter(url: &str, parameter: &str) -> String {
    format!("{url}{}{parameter}", if url.contains('?') { '&' } else { '?' })
}

fn find(state: &AppState, scope: &RunScope, id: &str) -> Result<ListedSession, HttpProblem> {
    let mut sessions = state.agents.sessions_for(&scope.caller)?.into_iter();
    sessions.find(|it| it.tenant == scope.tenant && it.id == id).ok_or_else(|| {
        let detail = "this token has no such session; a hosted one ends when its node does";
        HttpProblem::new(404, "no_such_session", detail)
    })
}

/// `GET /sessions/{session}`
async fn page(
    State(state): State<AppState>,
    Extension(frame): Extension<PageFrame>,
    scope: RunScope,
    Path(id): Path<String>,
    query: Result<Query<NotebookQuery>, QueryRejection>,
) -> Result<Response, HttpProblem> {
    let step = query.map_err(of_query)?.step.map_or(1, u64::from);
    let document = scope.read(state, move |state, scope| {
        let shown = ShownSession { session: &find(state, scope, &id)?, caller: &scope.caller };
        let title = format!("Session {}", shown.name());
        let body = html! { (heading(&title, &shown.place())) (shown.notebook(step)) };
        Ok(Document { title, root: "../", body })
    });
    let document = document.await?;
    Ok(respond(StatusCode::OK, frame(&scope.caller, &document)))
}

/// `GET /sessions/{session}/files/{file}`, where `file` is `STEP-DIGEST`
async fn file(
    State(state): State<AppState>,
    scope: RunScope,
    Path((id, name)): Path<(String, String)>,
    headers: HeaderMap,
) -> Result<Response, HttpProblem> {
    let response = scope.read(state, move |state, scope| {
        let content = output_part(&find(state, scope, &id)?, &name).ok_or_else(|| {
            HttpProblem::new(404, "not_found", "no step has this file; reload the session's page")
        })?;
        // The link has the name.
        download(content, "", &headers)
    });
    response.await
}

/// Finds only what a cell shows: neither an input nor the variables.
fn output_part(session: &ListedSession, name: &str) -> Option<ImmutableContent> {
    let (number, digest) = name.split_once('-')?;
    let digest = digest.parse().ok()?;
    let step = session.journal.step(number.parse().ok()?).ok()?;
    let StepOutput { stdout, figures, files, .. } = step.output()?;
    let mut parts = figures.into_iter().chain(files.into_iter().map(|it| it.1)).chain([stdout]);
    let part = parts.find(|part| Digest::of(part) == digest)?;
    let bytes = ContentLocation::Memory(Bytes::copy_from_slice(part));
    Some(ImmutableContent { media_type: BYTES, digest, bytes })
}

impl ShownSession<'_> {
    fn name(&self) -> String {
        let name = self.session.directory.as_deref().and_then(FilePath::file_name);
        name.map_or_else(|| self.session.id.clone(), |name| printable(&name.to_string_lossy()))
    }

    fn place(&self) -> String {
        match (&self.session.directory, self.session.tenant.token()) {
            (Some(directory), _) => printable(&directory.to_string_lossy()),
            (None, Some(token)) => format!("Hosted for {token}"),
            (None, None) => "Hosted on this node".to_owned(),
        }
    }

    fn url(&self, root: &str, below: &str) -> String {
        let query = token_query(self.caller, self.session.tenant.token());
        format!("{root}{}{below}{query}", address("sessions/", &self.session.id))
    }

    fn step_url(&self, number: u64) -> String {
        with_parameter(&self.url("../", ""), &format!("step={number}#step-{number}"))
    }

    /// Renders the page of cells that has `step`.
    fn notebook(&self, step: u64) -> Html {
        let steps = match self.session.journal.steps() {
            Ok(0) => return empty("No steps yet", &html! { "Each call of the agent adds one." }),
            Ok(steps) => steps,
            Err(error) => return damage(&error),
        };
        let first = (step.clamp(1, steps) - 1) / CELLS_MAX * CELLS_MAX + 1;
        let last = steps.min(first + CELLS_MAX - 1);
        let pages = html! {
            @if steps > CELLS_MAX {
                p .actions {
                    span { "Steps " (first) " to " (last) " of " (steps) }
                    @if first > 1 { a href=(self.step_url(first - 1)) { "Earlier" } }
                    @if last < steps {
                        a href=(self.step_url(last + 1)) { "Later" }
                        a href=(self.step_url(steps)) { "Last" }
                    }
                }
            }
        };
        html! { (self.commands()) (pages) (self.cells(&(first..=last))) (pages) }
    }

    fn cells(&self, shown: &RangeInclusive<u64>) -> Html {
        let mut notebook = Notebook::default();
        let read = notebook.read(self, shown);
        html! { @if let Err(error) = read { (damage(&error)) } (notebook.html()) }
    }

    fn commands(&self) -> Html {
        let ListedSession { id, directory, tenant, .. } = self.session;
        let path = directory.as_deref().map_or_else(|| id.clone(), shell_word);
        let commands = format!("node verify {path}\nnode proof page {path}");
        html! {
            p {
                "A browser reruns no session. "
                @if directory.is_none() {
                    @if *tenant == self.caller.tenant {
                        a href=(address("../v1/sessions/", id)) download={ (id) ".tar" } {
                            "Save the session"
                        }
                    } @else {
                        "Its own token can save the session"
                    }
                    ", and extract it into the directory " code { (id) } ". "
                }
                "The first command runs each step again; the second writes one file to send."
            }
            (text("Commands", commands.as_bytes()))
        }
    }
}

fn damage(error: &anyhow::Error) -> Html {
    html! {
        p .panel.bad.outside {
            "The session is damaged: " (printable(&format!("{error:#}")))
            ". No step is shown from there on."
        }
    }
}

impl NotebookSource for ShownSession<'_> {
    fn file(&self, path: &str) -> anyhow::Result<Option<Cow<'_, [u8]>>> {
        Ok(self.session.journal.file(path)?.map(Cow::Owned))
    }

    fn address(&self, step: u64, content: &[u8]) -> Option<String> {
        Some(self.url("../", &format!("/files/{step}-{}", Digest::of(content))))
    }

    fn is_trusted(&self) -> bool {
        self.session.directory.is_none()
    }
}
