//! `ClosedCourier`: the owner's commands without a running node.
//!
//! Commands take turns with the store. A *long* command, such as a flush, must keep the store while
//! it waits for a network or a drive. So it executes the other commands meanwhile, on a socket of
//! its own.

use std::fs;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::post;
use compute_folders::InboxComparison;
use compute_interface::client::{SOCKET, bind_socket};
use compute_interface::event_stream::{self, FollowingFile, LongOperation as _};
use compute_interface::in_turns::read_ahead;
use compute_interface::log::Routes as _;
use compute_interface::serve::serve_local;
use compute_interface::terminal::interrupted;
use compute_market::Market;
use tokio::sync::{mpsc, watch};
use tokio::task::block_in_place;

use super::delegated::DelegatedCommand;
use super::owner::{command_failure, execute_for_client, send_event};
use crate::args::CourierCommand;
use crate::commands::{INTERRUPTED, execute};
use crate::events::CourierEvent;
use crate::storage::{HeldStore, StorageError, StoreTurns, if_exists};
use crate::store::{CourierStore, FsckReport};
use crate::{Courier, directory_in};

type HeldCourier = Arc<HeldStore<Arc<Courier>>>;

type StoreOpener<T> = Box<dyn Fn() -> anyhow::Result<T> + Send + Sync>;

pub struct ClosedCourier {
    /// Dropped first, because `open` has the lock of the data directory.
    pub turns: StoreTurns<Arc<Courier>>,
    /// State directory of the node.
    pub state: PathBuf,
    /// Directory for temporary files.
    pub cache: PathBuf,
    /// Returns the inbox that the config names.
    pub inbox: Box<dyn Fn() -> Option<PathBuf> + Send + Sync>,
    pub open: StoreOpener<Courier>,
    /// Opens the ledger of rewards. Other commands wait for it until the result is dropped.
    pub open_market: StoreOpener<Arc<HeldStore<Arc<Market>>>>,
}

impl ClosedCourier {
    /// Returns the route of the owner's commands. They end early by the signals of this process.
    pub fn owner_routes(self) -> Router {
        let closed = Arc::new(self);
        Router::new().at(CourierCommand::PATH, post(move |request| closed.respond(request)))
    }

    async fn respond(self: Arc<Self>, request: Request) -> Response {
        let cache = self.cache.clone();
        let work = |request, bundle, events: mpsc::Sender<CourierEvent>| async move {
            let reply = |event| send_event(&events, event);
            self.execute(request, bundle, reply).await.map_err(command_failure)
        };
        event_stream::respond(request, work).await.map(|body| read_ahead(body, &cache, ()))
    }

    /// Executes a command here, or in the process of a long command for as long as that lasts.
    async fn execute(
        &self,
        mut request: CourierCommand,
        mut bundle: FollowingFile,
        reply: impl Fn(CourierEvent),
    ) -> anyhow::Result<()> {
        let is_long = request.is_long();
        let mut interrupted = pin!(interrupted());
        let mut delegated = DelegatedCommand::new(self.turns.directory(), &self.cache, &reply);
        let courier = loop {
            if !matches!(request, CourierCommand::Fsck) {
                if let Some(courier) = block_in_place(|| self.take_turn())? {
                    break courier;
                }
            } else if let Some(_lock) =
                block_in_place(|| self.turns.lock_unless(|| self.is_served()))?
            {
                // Nothing else has the store open, so what is damaged can be rebuilt.
                reply(CourierEvent::Checked(block_in_place(|| self.fsck())?));
                return Ok(());
            }
            let is_done = tokio::select! {
                is_done = delegated.attempt(&mut request, &mut bundle) => is_done?,
                () = &mut interrupted, if is_long => {
                    reply(CourierEvent::Problem { what: INTERRUPTED.to_owned() });
                    true
                }
            };
            if is_done {
                return Ok(());
            }
        };
        let work = execute(&courier, request, bundle, |event| delegated.reply(event), interrupted);
        if is_long { self.serve_during(work, &courier).await } else { work.await }
    }

    fn fsck(&self) -> anyhow::Result<FsckReport> {
        let (store, mut report) = CourierStore::open_checked(&directory_in(&self.state))?;
        store.check_inbox(
            (self.inbox)().as_deref(),
            InboxComparison::Content,
            &|| false,
            &mut report,
        )?;
        Ok(report)
    }

    /// Opens the store, or returns `None` while a long command has it.
    fn take_turn(&self) -> anyhow::Result<Option<HeldCourier>> {
        let open = || {
            // A killed command has left its socket.
            if_exists(fs::remove_file(self.socket())).map_err(StorageError::at(&self.socket()))?;
            (self.open)().map(Arc::new).map_err(|error| anyhow::anyhow!("{error:#}"))
        };
        self.turns.take_unless(|| self.is_served(), open)
    }

    /// Executes the commands of other processes during `work`. The ledger is opened only before and
    /// after it, so that `node account` does not wait either.
    async fn serve_during(
        &self,
        work: impl Future<Output = anyhow::Result<()>>,
        courier: &HeldCourier,
    ) -> anyhow::Result<()> {
        let record_rewards =
            || block_in_place(|| (self.open_market)().map(|it| courier.record_rewards_in(&it)));
        record_rewards()?;
        let archive_end = courier.tally().archive_end;
        let (working, mut ended) = watch::channel(());
        let routes = routes_for_others(courier.clone(), ended.clone());
        // On a file system without sockets, the other commands wait for their turn.
        let server = bind_socket(self.turns.directory()).map(|listener| {
            tokio::spawn(serve_local(listener, routes, async move { drop(ended.changed().await) }))
        });
        let result = work.await;
        // The next command removes a socket that stays.
        let _ = fs::remove_file(self.socket());
        drop(working);
        if let Ok(server) = server {
            server.await?;
        }
        if courier.tally().archive_end != archive_end {
            record_rewards()?;
        }
        result
    }

    fn is_served(&self) -> bool {
        self.socket().exists()
    }

    fn socket(&self) -> PathBuf {
        self.turns.directory().join(SOCKET)
    }
}

/// Once the long command has `ended`, a flush of another process ends here, and goes on there.
fn routes_for_others(courier: HeldCourier, mut ended: watch::Receiver<()>) -> Router {
    let work = move |request: CourierCommand, bundle, events| async move {
        let is_flush = request.is_flush();
        let stopping = async {
            if is_flush { drop(ended.changed().await) } else { std::future::pending().await }
        };
        execute_for_client(&courier, request, bundle, events, stopping).await
    };
    Router::new().at(CourierCommand::PATH, post(|request| event_stream::respond(request, work)))
}
