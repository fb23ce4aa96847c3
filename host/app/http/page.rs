//! The web UI: its pages, and the parts of them that the script refreshes.
//!
//! The node renders every page, so the state can be read without scripts; the forms need them.
//! maud escapes untrusted text, and [`printable`] escapes bidirectional control characters.
//!
//! [`printable`]: compute_base::text::printable

mod runs;
mod verify;
mod form;
mod modules;
mod assets;
mod navigation;
mod money;
mod frame;
mod error;
mod overview;
mod courier;
mod tokens;
mod start;
mod module;
mod backtrace;
mod accounts;
mod usage;
mod bill;
mod buyer;
mod seller;
mod front_door;
mod pack;

use std::sync::Arc;

use axum::Router;
use axum::extract::{Path, RawQuery, Request, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::{get, post};
use compute_base::program;
use compute_interface::access::Permission;
use compute_interface::auth::Caller;
use compute_interface::credentials::{SIGN_IN, SIGN_OUT};
use compute_interface::log::Routes as _;
use compute_interface::page::{Document, empty, heading, live, respond};
use compute_interface::problem::HttpProblem;
use compute_interface::spool::BodySpool;
use maud::{Html, html};

use self::assets::{ASSETS, asset};
use self::frame::frame;
pub use self::front_door::sign_in_layer;
use self::navigation::UiPage;
pub use self::tokens::TokenRegistry;
pub use self::usage::UsageCache;
use super::AppState;

/// Longest answer of a model that is rendered.
const MARKDOWN_BYTES_MAX: u64 = 256 << 10;

/// Returns the routes of all pages, their parts and their assets.
pub fn routes(state: &AppState) -> Router<AppState> {
    let mut routes = Router::new()
        .at("/page/{part}", get(part))
        .at("/modules/{module}", get(module::page))
        .at("/page/module-name", get(module::name))
        .at("/page/backtrace/{id}", post(backtrace::backtrace))
        .at("/page/markdown", post(markdown))
        .at("/page/invitation", post(seller::invite))
        .at("/runs/{id}/pack", post(pack::pack))
        .at("/runs/{id}/page", get(pack::page).post(pack::page))
        .at("/verify", get(verify::verify))
        .at("/courier/flush", post(courier::actions::flush))
        .at("/courier/retry", post(courier::actions::retry))
        .at("/courier/received/{carrier}/{id}", get(courier::actions::save))
        .at("/tokens/revoke", post(tokens::revoke))
        .at("/shop", get(front_door::shop))
        .at(SIGN_IN, get(front_door::sign_in_page).post(front_door::sign_in))
        .at(SIGN_OUT, post(front_door::sign_out));
    for page in UiPage::ALL {
        let show = move |State(state), caller, RawQuery(query)| show(page, state, caller, query);
        routes = routes.at(page.path(), get(show));
    }
    let framed = state.clone();
    let of_sessions = move |caller: &Caller, document: &Document| {
        frame(&framed, caller, UiPage::Sessions, document)
    };
    let routes = routes.merge(runs::sessions::routes(Arc::new(of_sessions)));
    let framed = state.clone();
    let frame =
        move |caller: &Caller, document: &Document| frame(&framed, caller, UiPage::Runs, document);
    let routes = routes.merge(runs::routes(state, Arc::new(frame)));
    ASSETS.iter().fold(routes, |routes, file| routes.at(file.path, get(asset)))
}

/// Responds with a page, which may only say why it has no content.
async fn show(page: UiPage, state: AppState, caller: Caller, query: Option<String>) -> Response {
    let query = query.unwrap_or_default();
    let body = match page {
        UiPage::Account => buyer::account(&state, &caller, &query).await,
        UiPage::Cluster if caller.may(Permission::Admin) && state.cluster.is_none() => {
            let hint = "it runs all slices itself; `node cluster --help` shows how to add members";
            let hint = error::sentence(&program::named(hint));
            Ok(html! { (heading(page.title(), "")) (empty("This node is in no cluster", &hint)) })
        }
        _ if !page.is_visible_to(&caller, &state) => {
            let detail = "this token lacks the permission for this page; ask the node's owner";
            Err(HttpProblem::new(403, "forbidden", detail))
        }
        UiPage::Customers => seller::customers(&state, &caller).await,
        UiPage::Earnings => seller::earnings(&state, &caller).await,
        _ => {
            let (shared, asking) = (state.clone(), caller.clone());
            let render = move || render(page, &shared, &asking, &query);
            state.pools.on_disk(&caller.tenant, render).await.flatten()
        }
    };
    let (status, body) = match body {
        Ok(body) => (StatusCode::OK, body),
        Err(problem) => {
            let reason = empty("This page cannot be shown", &html! { (problem.detail()) "." });
            (problem.status(), html! { (heading(page.title(), "")) (reason) })
        }
    };
    let document = Document { title: page.title().to_owned(), root: "./", body };
    respond(status, frame(&state, &caller, page, &document))
}

/// Renders a page that reads the node's stores.
fn render(
    page: UiPage,
    state: &AppState,
    caller: &Caller,
    query: &str,
) -> Result<Html, HttpProblem> {
    // The interval depends on how often a part changes, and on how much it costs to render.
    let live = |name, seconds| render_part(name, state, caller).map(|it| live(name, seconds, &it));
    Ok(html! {
        (heading(page.title(), page.purpose()))
        @match page {
            UiPage::Start => {
                (start::drop_area(state, caller))
                @if UiPage::Runs.is_visible_to(caller, state) {
                    h2 { "Recent runs" }
                    (live("runs", 5)?)
                }
            }
            UiPage::Chat => (compute_models::page::chat(&state.models)?),
            UiPage::Runs => {
                h2 { "Now" }
                (live("slices", 2)?)
                h2 { "History" }
                (runs::list(state, caller, query)?)
            }
            UiPage::Sessions => (runs::sessions::list(state, caller)?),
            UiPage::Modules => { (modules::actions(caller)) (live("modules", 15)?) }
            UiPage::Prices => {
                (buyer::price_list(state, caller))
                h2 { "Price board" }
                (live("prices", 10)?)
            }
            UiPage::Courier => (courier::page(&state.courier, caller, query)?),
            UiPage::Tokens => (tokens::render(state, caller)?),
            UiPage::Cluster => (live("cluster", 2)?),
            UiPage::Status => (live("overview", 10)?),
            UiPage::Account | UiPage::Customers | UiPage::Earnings => {}
        }
    })
}

/// Renders a part that the script refreshes, if the caller may see its page.
fn render_part(name: &str, state: &AppState, caller: &Caller) -> Result<Html, HttpProblem> {
    let sees = |page: UiPage| page.is_visible_to(caller, state);
    match name {
        "overview" => Ok(overview::render(state, caller)),
        "slices" if sees(UiPage::Runs) => runs::active(&state.slices, caller),
        "runs" if sees(UiPage::Runs) => runs::newest(&state.slices, caller),
        "modules" if sees(UiPage::Modules) => modules::render(&state.slices, caller),
        "prices" if sees(UiPage::Prices) => Ok(state.prices.board.page(state.slices.now_ms())),
        "courier" if sees(UiPage::Courier) => courier::part(&state.courier, caller, ""),
        "cluster" if sees(UiPage::Cluster) => state.cluster_service().page(),
        _ => {
            let detail = "the web UI has no part with this name for this token";
            Err(HttpProblem::new(404, "not_found", detail))
        }
    }
}

/// `GET /page/{part}`
async fn part(
    State(state): State<AppState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, HttpProblem> {
    let (pools, tenant) = (state.pools.clone(), caller.tenant.clone());
    let part = pools.on_disk(&tenant, move || render_part(&name, &state, &caller)).await??;
    Ok(respond(StatusCode::OK, part))
}

/// `POST /page/markdown`
async fn markdown(
    State(AppState { pools, .. }): State<AppState>,
    Caller { tenant, .. }: Caller,
    request: Request,
) -> Result<Response, HttpProblem> {
    let mut memory = pools.memory_of(&tenant)?;
    let spool = BodySpool { pools: &pools, owner: &tenant, bytes_max: MARKDOWN_BYTES_MAX };
    let text = spool.collect(request, &mut memory).await?;
    let render = move || compute_models::page::markdown(&String::from_utf8_lossy(&text));
    Ok(respond(StatusCode::OK, pools.on_disk(&tenant, render).await?))
}
