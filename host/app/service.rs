//! Service: all that a serving node does, from its start until it is told to stop. It answers
//! requests, runs tasks, forwards bundles, saves the price board and reopens failed stores.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use compute_interface::access::Permission;
use compute_interface::auth::Authenticator;
use compute_interface::serve::{DRAIN, ListenerConfig, serve_local, serve_network};
use tokio::net::{TcpListener, UnixListener};
use tokio::task::{JoinError, JoinSet};

use crate::http::{AppState, courier_listener_routes, local_routes, network_routes};

/// Save interval of the price board. After a kill, later offers are read from the journal.
const SAVE_PRICES_EVERY: Duration = Duration::from_secs(60);

/// Interval between checks of the stores.
const CHECK_STORES_EVERY: Duration = Duration::from_secs(1);

/// Interval between searches for the work of revoked tokens, besides the search at each reload. An
/// upload that began before a reload can be accepted after it.
const CHECK_TOKENS_EVERY: Duration = Duration::from_secs(10);

/// Error of a background loop that panicked.
#[derive(Debug, thiserror::Error)]
#[error("the background loop that {work} has failed: {cause}")]
pub struct ServiceError {
    work: &'static str,
    cause: JoinError,
}

/// The listeners of a node.
pub struct Listeners {
    pub network: Vec<TcpListener>,
    pub config: ListenerConfig,
    pub authenticator: Arc<Authenticator>,
    pub courier: Option<CourierListener>,
    /// The owner's socket.
    pub socket: UnixListener,
    /// The routes by which a command reloads the tokens, and finds the courier's listener.
    pub reload: Router,
}

/// The listener that has only the routes of carriers, and a limit on connections of its own.
pub struct CourierListener {
    pub network: Vec<TcpListener>,
    pub config: ListenerConfig,
}

/// Serves until `state.stopping` is true, and then ends all parts.
pub async fn serve(state: AppState, listeners: Listeners) -> Result<(), ServiceError> {
    let Listeners { network, config, authenticator, courier, socket, reload } = listeners;
    let flush = tokio::spawn(state.courier.clone().work(state.stopping()));
    let save = tokio::spawn(save_prices(state.clone()));
    let reopen = tokio::spawn(reopen_stores(state.clone()));
    let queues = state.slices.runs.queues.iter();
    let tasks = queues.map(|queue| queue.clone().work_until(Box::pin(stopping(&state)))).collect();
    let cluster = tokio::spawn(give_runs_away(state.clone()));
    let revoke = tokio::spawn(cancel_revoked(state.clone(), authenticator.clone()));
    let network_routes = network_routes(state.clone(), authenticator);
    tokio::join!(
        serve_network(network, config, network_routes, stopping(&state)),
        async {
            if let Some(CourierListener { network, config }) = courier {
                let routes = courier_listener_routes(&state);
                serve_network(network, config, routes, stopping(&state)).await;
            }
        },
        serve_local(socket, local_routes(state.clone()).merge(reload), stopping(&state)),
        end_tasks(tasks, stopping(&state)),
        async {
            stopping(&state).await;
            state.market.market.stop();
        },
    );
    revoke.abort();
    let failed = |work| move |cause| ServiceError { work, cause };
    flush.await.map_err(failed("forwards bundles"))?;
    save.await.map_err(failed("saves the price board"))?;
    cluster.await.map_err(failed("gives slices to the cluster"))?;
    reopen.await.map_err(failed("reopens the stores"))
}

/// Gives runs to the members of the cluster, if this node is in one.
async fn give_runs_away(state: AppState) {
    let Some(cluster) = &state.cluster else { return };
    if let Err(error) = cluster.clone().work(stopping(&state)).await {
        tracing::error!("this node runs its slices itself: {error}");
    }
}

/// Cancels the tasks of tokens that are revoked, have expired, or have lost the
/// permission `run`.
async fn cancel_revoked(state: AppState, authenticator: Arc<Authenticator>) {
    loop {
        let kept = authenticator.tenants_with(Permission::Run);
        for queue in state.slices.runs.queues.iter() {
            let kind = queue.name();
            match queue.clone().cancel_others(kept.clone()).await {
                Ok(0) => {}
                Ok(count) => tracing::info!(count, "cancelled the {kind}s of revoked tokens"),
                Err(error) => {
                    tracing::error!("cannot cancel the {kind}s of revoked tokens: {error}")
                }
            }
        }
        let _ = tokio::time::timeout(CHECK_TOKENS_EVERY, authenticator.replaced()).await;
    }
}

/// Completes when the node is to stop.
fn stopping(state: &AppState) -> impl Future<Output = ()> + use<> {
    let mut stopping = state.stopping();
    async move { drop(stopping.wait_for(|stopping| *stopping).await) }
}

/// Gives tasks that still run the same time to finish as connections when the node shuts down.
async fn end_tasks(mut queues: JoinSet<()>, stopping: impl Future<Output = ()>) {
    stopping.await;
    tracing::info!("stopping; requests and tasks in progress have {} s", DRAIN.as_secs());
    let end = async {
        while let Some(ended) = queues.join_next().await {
            if let Err(error) = ended {
                tracing::error!("a queue of tasks has failed: {error}");
            }
        }
    };
    if tokio::time::timeout(DRAIN, end).await.is_err() {
        tracing::info!("tasks that still run start again at the next start");
    }
}

/// Reopens stores that have failed, for example because the disk was full. Logs each failure once,
/// and its end.
async fn reopen_stores(state: AppState) {
    let mut stopping = pin!(stopping(&state));
    let mut logged: Vec<&str> = Vec::new();
    loop {
        let stores = state.clone();
        let check = move || (stores.failed_stores(), stores.reopen_failed());
        if let Ok((failed, reopened)) = tokio::task::spawn_blocking(check).await {
            for (name, error) in failed.iter().filter(|(name, _)| !logged.contains(name)) {
                tracing::error!("`{name}` accepts no writes now: {error}");
            }
            reopened.iter().for_each(|name| tracing::info!("reopened the store `{name}`"));
            let failed: Vec<&str> = failed.iter().map(|(name, _)| *name).collect();
            for name in logged.iter().filter(|name| !failed.contains(name)) {
                tracing::info!("`{name}` accepts writes again");
            }
            logged = failed;
        }
        tokio::select! {
            () = &mut stopping => return,
            () = tokio::time::sleep(CHECK_STORES_EVERY) => {}
        }
    }
}

/// Saves the price board at intervals, and at shutdown.
async fn save_prices(state: AppState) {
    let mut stopping = pin!(stopping(&state));
    loop {
        let is_last = tokio::select! {
            () = &mut stopping => true,
            () = tokio::time::sleep(SAVE_PRICES_EVERY) => false,
        };
        let prices = state.prices.board.clone();
        match tokio::task::spawn_blocking(move || prices.save_if_changed()).await {
            Ok(Ok(_)) => {}
            Ok(Err(error)) => tracing::error!("{error}"),
            Err(error) => tracing::error!("cannot save the price board: {error}"),
        }
        if is_last {
            return;
        }
    }
}
