//! The routes for a command without a running node. Each opens only the stores that it needs.
//! Commands take turns with the tasks, the courier, the ledger and the price board.

use std::sync::Arc;

use axum::{Extension, Router};
use compute_agents::{AgentService, Runtimes};
use compute_base::storage::{RecordCheck, Reserve, StoreTurns};
use compute_base::time::system_clock;
use compute_courier::{ClosedCourier, has_received};
use compute_interface::in_turns::in_turns;
use compute_interface::keys::{KeyService, RotationGuard};
use compute_interface::pools::ServicePools;
use compute_jobs::modules;
use compute_market::{Market, MarketService};
use compute_prices::PriceService;
use compute_tasks::service::SliceService;
use tokio::sync::watch;

use super::token_data::TokenDataService;
use super::{
    DataDir, DirAccess, LockedDataDir, Node, NodeError, OpenNotice, Queues, empty_spool,
    open_courier, open_market, open_prices, signer,
};
use crate::config::Config;

const LEDGER: &str = "ledger";

impl LockedDataDir {
    /// Opens the node and its tasks, and returns the routes of runs. No task runs meanwhile.
    pub fn run_routes(self, notify: fn(OpenNotice)) -> Result<Router, NodeError> {
        let directory = self.directory.clone();
        let node = self.open_node(None, notify)?;
        in_turns(directory.turns("tasks"), directory.cache(), move || {
            Ok(open_slices(&directory, &node)?.routes())
        })
    }

    /// Returns the routes about the data of tokens. To remove data, they need the directory alone.
    pub fn token_routes(self, notify: fn(OpenNotice)) -> Result<Router, NodeError> {
        let directory = self.directory.clone();
        if matches!(self.access, DirAccess::Exclusive) {
            // A killed node leaves its sessions and uploads there.
            empty_spool(&directory)?;
        }
        let node = self.open_node(None, notify)?;
        let ledger = directory.turns(LEDGER);
        in_turns(directory.turns("tasks"), directory.cache(), move || {
            let held = ledger.take(|| open_market(&directory, &directory.read_config()?))?;
            let slices = open_slices(&directory, &node)?;
            let runtimes = Arc::new(Runtimes::in_state(&directory.state()));
            let agents = AgentService::new(slices.clone(), runtimes);
            let service = TokenDataService { slices, agents, market: Arc::<Market>::clone(&held) };
            Ok(service.owner_routes().layer(Extension(held)))
        })
    }

    /// Opens the node, and returns the route of commands that change its modules.
    pub fn module_routes(self, notify: fn(OpenNotice)) -> Result<Router, NodeError> {
        let node = self.open_node(None, notify)?;
        let routes = modules::commands::owner_routes(node.runner.modules().clone());
        // Modules need the sandbox and the lock of their node.
        Ok(routes.layer(Extension(Arc::new(node))))
    }

    /// Returns the route of commands that change the node's key. It needs the directory alone.
    pub fn key_routes(self) -> Router {
        let (directory, keyring) = (self.directory.clone(), self.keyring());
        let guard: Arc<RotationGuard> = Arc::new(move |rotate| {
            if !has_received(&directory.state()) {
                return Ok(rotate()?);
            }
            let config = directory.complete_config()?;
            open_courier(&directory, signer(&keyring)?, &config, RecordCheck::OnUse)?
                .rotate_key(rotate)
        });
        let routes = KeyService { keyring: self.keyring(), signer: None, guard }.owner_routes();
        routes.layer(Extension(Arc::new(self.lock)))
    }

    /// Returns the route of commands to the courier, which each of them opens.
    pub fn courier_routes(self) -> Router {
        let directory = self.directory.clone();
        let configured = directory.clone();
        let inbox = move || Some(configured.path().join(configured.config().ok()?.courier.inbox?));
        // The closure takes all of `self`, and so keeps the directory locked.
        let open = move || {
            let signer = signer(&self.keyring())?;
            let config = self.directory.complete_config()?;
            Ok(open_courier(&self.directory, signer, &config, RecordCheck::OnUse)?)
        };
        let courier = ClosedCourier {
            turns: directory.turns("courier"),
            state: directory.state(),
            cache: directory.cache(),
            inbox: Box::new(inbox),
            open: Box::new(open),
            open_market: Box::new(move || {
                let open = || open_market(&directory, &directory.complete_config()?);
                Ok(directory.turns(LEDGER).take(open)?)
            }),
        };
        courier.owner_routes()
    }

    /// Opens the market alone, and returns its routes.
    pub fn market_routes(self) -> Result<Router, NodeError> {
        let config = self.directory.complete_config()?;
        in_turns(self.directory.turns(LEDGER), self.directory.cache(), move || {
            let market = open_market(&self.directory, &config)?;
            let keyring = self.keyring();
            Ok(MarketService::new(market, signer(&keyring)?, keyring, self.pools(&config)).routes())
        })
    }

    fn pools(&self, config: &Config) -> ServicePools {
        let reserve = Reserve::new(self.directory.disks(), config.store.reserve_bytes);
        ServicePools::new(&config.serve, self.directory.cache(), reserve)
    }

    /// Opens the price board alone, and returns its routes.
    pub fn price_routes(self, notify: fn(OpenNotice)) -> Result<Router, NodeError> {
        let config = self.directory.config()?;
        in_turns(self.directory.turns("prices"), self.directory.cache(), move || {
            let board = open_prices(&self.directory, &config, &notify);
            let stored = self.directory.modules(&config);
            let service = PriceService {
                board: Arc::new(board),
                pools: self.pools(&config),
                clock: system_clock,
                is_stored: Arc::new(move |digest| stored.contains(digest)),
            };
            Ok(service.routes())
        })
    }
}

impl DataDir {
    fn turns<T: Send + Sync + 'static>(&self, store: &str) -> StoreTurns<T> {
        StoreTurns::new(self.state().join("turns").join(store))
    }
}

fn open_slices(directory: &DataDir, node: &Node) -> Result<SliceService, NodeError> {
    let queues = Queues::open(directory, node, node.config.capacity(None), 0)?;
    let pools = ServicePools::new(&node.config.serve, directory.cache(), node.reserve.clone());
    // No request outlives the command.
    let (_, stopping) = watch::channel(false);
    Ok(node.slices(&queues, pools, stopping))
}
