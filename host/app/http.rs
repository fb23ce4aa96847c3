//! HTTP service of the node: the routes of all subjects, in their layers.
//!
//! * Each subject brings its own routes.
//! * `page` is the web UI.
//! * `probes` answers health checks and the metrics scraper.
//! * `openapi` describes the API.
//!
//! On its way to its route, a request passes the layers `trace_request`, `auth_layer`,
//! `relative_links`, `answer_before_the_end`, `order_layer`, `check_codings`, `reserve_response`
//! and `check_free_space`, in this order: the layer that the code adds last is the first.

mod stores;
mod probes;
mod openapi;
mod page;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{HeaderValue, X_CONTENT_TYPE_OPTIONS};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_request, map_response};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use compute_agents::{AgentService, Runtimes};
use compute_base::digest::Digest;
use compute_base::storage::Reserve;
use compute_base::time::system_clock;
use compute_cluster::{ClusterService, Coordinator};
use compute_courier::{Courier, CourierService, carrier_routes};
use compute_interface::auth::{Authenticator, auth_layer, owner_layer};
use compute_interface::body::drain_on_drop;
use compute_interface::client::OWNERS_BODY_BYTES_MAX;
use compute_interface::disk::check_free_space;
use compute_interface::forwarded::relative_links;
use compute_interface::interim::interim_layer;
use compute_interface::keys::{KeyService, RotationGuard};
use compute_interface::line_limit::LineLimit;
use compute_interface::log::{Routes as _, trace_request};
use compute_interface::negotiate::check_codings;
use compute_interface::pools::ServicePools;
use compute_interface::problem::{HOST_RETRY, HttpProblem};
use compute_interface::response::reserve_response;
use compute_interface::serve::DRAIN;
use compute_market::{MarketService, order_layer};
use compute_media::VideoService;
use compute_models::{ModelService, accept_api_key, add_errors, mark_repeatable};
use compute_prices::PriceService;
use compute_split::SplitService;
use compute_tasks::disputes::{DisputeJudge, DisputeService};
use compute_tasks::incidents::log_failed_guest;
use compute_tasks::service::SliceService;
use tokio::sync::watch;

pub(crate) use self::page::TokenRegistry;
use crate::metrics::Metrics;
use crate::node::Services;
use crate::node::token_data::TokenDataService;

/// Time for the last responses of a node that stops.
const LAST_ANSWER_TIME: Duration = Duration::from_secs(1);

/// The subjects of a serving node.
#[derive(Clone)]
pub struct AppState {
    pub slices: SliceService,
    pub models: ModelService,
    agents: AgentService,
    runtimes: Arc<Runtimes>,
    pub videos: VideoService,
    splits: SplitService,
    pub courier: Arc<Courier>,
    pub prices: PriceService,
    pub market: MarketService,
    judge: Arc<DisputeJudge>,
    /// `None` if this node is in no cluster.
    pub cluster: Option<Arc<Coordinator>>,
    pub keys: KeyService,
    pub metrics: Arc<Metrics>,
    pub reserve: Reserve,
    pools: ServicePools,
    usage: page::UsageCache,
    /// `None` unless the node serves.
    pub(crate) tokens: Option<Arc<dyn TokenRegistry>>,
    /// Locked during a flush that the web UI has started.
    page_flush: Arc<tokio::sync::Mutex<()>>,
    started: Instant,
}

impl AppState {
    /// `stopping` is true when the node is to shut down.
    pub fn new(services: Services, metrics: Metrics, stopping: watch::Receiver<bool>) -> Self {
        let Services { node, courier, queues, prices, market, judge, spool } = services;
        let metrics = Arc::new(metrics);
        let counts = metrics.clone();
        let (modules, limit) = (node.runner.modules().clone(), LineLimit::default());
        node.runner.observe(move |observation| {
            counts.slices.slice(observation, &modules);
            log_failed_guest(&limit, &modules, observation);
        });
        let counts = metrics.clone();
        node.runner.observe_usage(move |usage| {
            counts.http.tokens.usage(usage.tenant, usage.gas, usage.bytes);
        });
        let counts = metrics.clone();
        node.runner.modules().observe(move |event| counts.slices.module(event));
        let pools = ServicePools::new(&node.config.serve, spool, node.reserve.clone());
        let modules = node.runner.modules().clone();
        let is_stored =
            move |digest: &Digest| modules.store().is_ok_and(|stored| stored.contains(digest));
        let prices = PriceService {
            board: Arc::new(prices),
            pools: pools.clone(),
            clock: system_clock,
            is_stored: Arc::new(is_stored),
        };
        let courier = Arc::new(courier);
        let receiver = courier.clone();
        let guard: Arc<RotationGuard> = Arc::new(move |rotate| receiver.rotate_key(rotate));
        let slices = node.slices(&queues, pools.clone(), stopping);
        slices.record_calls();
        Self {
            models: ModelService { models: node.models, slices: slices.clone() },
            agents: AgentService::new(slices.clone(), node.runtimes.clone()),
            runtimes: node.runtimes,
            splits: SplitService { queue: queues.splits, slices: slices.clone() },
            slices,
            videos: VideoService { queue: queues.videos, pools: pools.clone() },
            courier,
            prices,
            market: MarketService::new(
                market,
                node.signer.clone(),
                node.keyring.clone(),
                pools.clone(),
            ),
            judge: Arc::new(judge),
            cluster: None,
            keys: KeyService { keyring: node.keyring, signer: Some(node.signer), guard },
            metrics,
            reserve: node.reserve,
            pools,
            usage: page::UsageCache::default(),
            tokens: None,
            page_flush: Arc::default(),
            started: Instant::now(),
        }
    }

    /// Returns whether the node is to shut down, and each change of that.
    pub fn stopping(&self) -> watch::Receiver<bool> {
        self.slices.stopping.clone()
    }

    fn cluster_service(&self) -> ClusterService {
        let (queue, runner) = (self.slices.queue.clone(), self.slices.runner.clone());
        ClusterService { cluster: self.cluster.clone(), queue, runner }
    }

    fn token_data(&self) -> TokenDataService {
        let (slices, agents) = (self.slices.clone(), self.agents.clone());
        TokenDataService { slices, agents, market: self.market.market.clone() }
    }

    fn courier_service(&self) -> CourierService {
        let (pools, stopping) = (self.pools.clone(), self.stopping());
        let market = self.market.market.clone();
        CourierService { courier: self.courier.clone(), pools, market, stopping }
    }
}

/// Returns the routes for the network, behind the authentication layer.
pub fn network_routes(state: AppState, authenticator: Arc<Authenticator>) -> Router {
    let connections = state.pools.connections.clone();
    let (metrics, stopping) = (state.metrics.http.clone(), state.stopping());
    let market = state.market.clone();
    routes(state)
        .layer(from_fn_with_state(market.clone(), order_layer))
        .layer(from_fn_with_state(stopping, answer_before_the_end))
        .layer(from_fn_with_state(authenticator.exposure(), relative_links))
        .layer(from_fn_with_state((authenticator, connections), auth_layer))
        .layer(from_fn_with_state(market.market, page::sign_in_layer))
        .layer(map_request(mark_repeatable))
        .layer(from_fn(accept_api_key))
        .layer(from_fn(add_errors))
        .layer(from_fn_with_state(metrics, trace_request))
        .layer(from_fn(interim_layer))
}

/// Returns the routes for the courier's listener. They check signatures themselves. No layer makes
/// a `Caller` here, so no request counts as that of a token or of the owner.
pub(crate) fn courier_listener_routes(state: &AppState) -> Router {
    let detail = "this is the courier's listener, which only receives bundles from peers";
    let disk = (state.reserve.clone(), state.slices.upload_bytes_max);
    carrier_routes(state.courier.clone())
        .fallback(async move || HttpProblem::new(404, "not_found", detail))
        .method_not_allowed_fallback(method_not_allowed)
        .layer(from_fn_with_state(disk, check_free_space))
        .layer(from_fn(check_codings))
        .layer(map_response(nosniff))
        .layer(from_fn_with_state(state.stopping(), answer_before_the_end))
        .layer(map_request(async |request: Request| drain_on_drop(request)))
        .layer(from_fn_with_state(state.metrics.http.clone(), trace_request))
}

/// Returns the routes for the local socket, where every request is the owner's.
pub fn local_routes(state: AppState) -> Router {
    let (metrics, slices) = (state.metrics.http.clone(), state.slices.clone());
    slices
        .owner_routes()
        .merge(state.courier_service().owner_routes())
        .merge(state.cluster_service().owner_routes())
        .merge(state.token_data().owner_routes())
        .merge(state.keys.clone().owner_routes())
        .layer(DefaultBodyLimit::max(OWNERS_BODY_BYTES_MAX))
        .merge(routes(state))
        .layer(from_fn(owner_layer))
        .layer(from_fn_with_state(metrics, trace_request))
}

/// Returns the routes that the network and the local socket share. `openapi` lists those of the
/// API too.
fn routes(state: AppState) -> Router {
    let (reserve, pools) = (state.reserve.clone(), state.pools.clone());
    let (slices, videos, prices) =
        (state.slices.clone(), state.videos.clone(), state.prices.clone());
    let (models, courier, market) =
        (state.models.clone(), state.courier_service(), state.market.clone());
    let disputes = DisputeService { slices: slices.clone(), judge: state.judge.clone() };
    let (splits, bytes_max) = (state.splits.clone(), slices.upload_bytes_max);
    let agents = state.agents.clone();
    page::routes(&state)
        .at("/v1/openapi.json", get(openapi::describe))
        .at("/metrics", get(probes::scrape))
        .at("/healthz", get(probes::alive))
        .at("/readyz", get(probes::ready))
        .with_state(state)
        .merge(slices.routes())
        .merge(models.routes())
        .merge(splits.routes())
        .merge(agents.routes())
        .merge(videos.routes())
        .merge(courier.routes())
        .merge(prices.routes())
        .merge(market.routes())
        .merge(disputes.routes())
        .fallback(async || HttpProblem::new(404, "not_found", "this node has no such path"))
        .method_not_allowed_fallback(method_not_allowed)
        .layer(from_fn_with_state((reserve, bytes_max), check_free_space))
        .layer(from_fn_with_state(pools, reserve_response))
        .layer(from_fn(check_codings))
        .layer(map_response(nosniff))
}

async fn method_not_allowed() -> HttpProblem {
    let detail = "this path does not support the method of the request";
    HttpProblem::new(405, "method_not_allowed", detail)
}

/// Responds to a request that the node has not finished when it stops, while there is still time.
async fn answer_before_the_end(
    State(mut stopping): State<watch::Receiver<bool>>,
    request: Request,
    next: Next,
) -> Response {
    let too_late = async {
        if stopping.wait_for(|stopping| *stopping).await.is_err() {
            std::future::pending().await
        }
        tokio::time::sleep(DRAIN - LAST_ANSWER_TIME).await;
    };
    tokio::select! {
        response = next.run(request) => response,
        () = too_late => {
            let detail = "this node is stopping; send the request again later";
            HttpProblem::new(503, "stopping", detail).after(Some(HOST_RETRY)).into_response()
        }
    }
}

/// Sets `X-Content-Type-Options: nosniff`, so that browsers do not guess another content type.
async fn nosniff(mut response: Response) -> Response {
    response.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    response
}
