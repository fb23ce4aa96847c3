//! `/`: the dashboard, which shows people the state of the node.
//!
//! One function renders each part, both for the whole page and for the script that refreshes the
//! part. So the state can be read without the script; the forms need it. Parts that the caller has
//! no permission to see are left out. maud escapes untrusted text, and [`printable`] escapes
//! bidirectional control characters.
//!
//! [`printable`]: crate::base::text::printable

mod assets;
mod overview;
mod frame;

use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use maud::Markup;

use self::assets::{ASSETS, asset};
pub use self::frame::frame;
use super::AppState;
use crate::interface::access::Permission;
use crate::interface::auth::Caller;
use crate::interface::log::Routes as _;
use crate::interface::page::respond;
use crate::interface::problem::HttpProblem;
use crate::slices::page::{modules, runs, slices};

/// A part of the page that the script refreshes by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PagePart {
    Overview,
    Slices,
    Runs,
    Modules,
    Prices,
    Courier,
    Cluster,
}

impl PagePart {
    const ALL: [Self; 7] = [
        Self::Overview,
        Self::Slices,
        Self::Runs,
        Self::Modules,
        Self::Prices,
        Self::Courier,
        Self::Cluster,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Overview => "overview",
            Self::Slices => "slices",
            Self::Runs => "runs",
            Self::Modules => "modules",
            Self::Prices => "prices",
            Self::Courier => "courier",
            Self::Cluster => "cluster",
        }
    }

    const fn title(self) -> &'static str {
        match self {
            Self::Overview => "This node",
            Self::Slices => "Slices",
            Self::Runs => "Runs",
            Self::Modules => "Modules",
            Self::Prices => "Prices",
            Self::Courier => "Courier",
            Self::Cluster => "Cluster",
        }
    }

    /// Returns the refresh interval of the script, chosen by how often the content changes and how
    /// much it costs to make.
    const fn refresh_seconds(self) -> u32 {
        match self {
            Self::Slices | Self::Cluster => 2,
            Self::Runs => 5,
            Self::Overview | Self::Prices | Self::Courier => 10,
            // Reads a file for each module.
            Self::Modules => 15,
        }
    }

    fn is_visible_to(self, caller: &Caller, state: &AppState) -> bool {
        match self {
            Self::Overview => true,
            Self::Slices | Self::Runs => caller.may(Permission::Run),
            Self::Modules => caller.may(Permission::Run) || caller.may(Permission::Upload),
            Self::Prices => caller.may(Permission::Price) || caller.may(Permission::Run),
            Self::Courier => caller.may(Permission::Courier),
            Self::Cluster => caller.may(Permission::Admin) && state.cluster.is_some(),
        }
    }

    fn render(self, state: &AppState, caller: &Caller) -> Result<Markup, HttpProblem> {
        match self {
            Self::Overview => Ok(overview::render(state, caller)),
            Self::Slices => slices::render(&state.slices, caller),
            Self::Runs => runs::newest(&state.slices, caller),
            Self::Modules => modules::render(&state.slices, caller),
            Self::Prices => Ok(state.prices.board.page(state.slices.now_ms())),
            Self::Courier => state.courier.page(),
            Self::Cluster => state.cluster_service().page(),
        }
    }
}

/// Returns the routes of the front page, its parts and its assets.
pub fn routes() -> Router<AppState> {
    let page = Router::new().at("/", get(front)).at("/page/{part}", get(part));
    ASSETS.iter().fold(page, |page, file| page.at(file.path, get(asset)))
}

/// `GET /`
async fn front(State(state): State<AppState>, caller: Caller) -> Result<Response, HttpProblem> {
    let (pools, tenant) = (state.pools.clone(), caller.tenant.clone());
    let page = pools.on_disk(&tenant, move || frame::front(&state, &caller)).await?;
    Ok(respond(StatusCode::OK, page))
}

/// `GET /page/{part}`
async fn part(
    State(state): State<AppState>,
    caller: Caller,
    Path(name): Path<String>,
) -> Result<Response, HttpProblem> {
    let part = PagePart::ALL
        .into_iter()
        .find(|part| part.name() == name && part.is_visible_to(&caller, &state));
    let part = part.ok_or_else(|| {
        HttpProblem::new(404, "not_found", "the web UI has no part with this name for this token")
    })?;
    let (pools, tenant) = (state.pools.clone(), caller.tenant.clone());
    let part = pools.on_disk(&tenant, move || part.render(&state, &caller)).await??;
    Ok(respond(StatusCode::OK, part))
}
