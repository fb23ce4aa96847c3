//! The routes for a command without a running node. Each opens only the stores that it needs.

use std::sync::Arc;

use axum::{Extension, Router};
use compute_agents::{AgentService, Runtimes};
use compute_market::MarketService;
use tokio::sync::watch;

use super::token_data::TokenDataService;
use super::{
    LockedDataDir, NodeError, OpenNotice, Queues, empty_spool, open_courier, open_market,
    open_prices, signer,
};
use crate::base::time::system_clock;
use crate::config::Config;
use crate::courier::ClosedCourier;
use crate::interface::keys::KeyService;
use crate::interface::pools::ServicePools;
use crate::modules;
use crate::prices::PriceService;
use crate::slices::service::SliceService;
use crate::storage::Reserve;

impl LockedDataDir {
    /// Opens the node and its tasks, and returns the routes of runs. No task runs meanwhile.
    pub fn run_routes(self, notify: fn(OpenNotice)) -> Result<Router, NodeError> {
        Ok(self.open_slices(notify)?.routes())
    }

    /// Does the same for the routes about the data of tokens.
    pub fn token_routes(self, notify: fn(OpenNotice)) -> Result<Router, NodeError> {
        let market = open_market(&self.directory, &self.directory.read_config()?)?;
        let runtimes = Arc::new(Runtimes::in_state(&self.directory.state()));
        // A killed node leaves its sessions and uploads there.
        empty_spool(&self.directory)?;
        let slices = self.open_slices(notify)?;
        let agents = AgentService::new(slices.clone(), runtimes);
        Ok(TokenDataService { slices, agents, market }.owner_routes())
    }

    fn open_slices(self, notify: fn(OpenNotice)) -> Result<SliceService, NodeError> {
        let directory = self.directory.clone();
        let node = self.open_node(None, notify)?;
        let queues = Queues::open(&directory, &node, node.config.capacity(None), 0)?;
        let pools = ServicePools::new(&node.config.serve, directory.cache(), node.reserve.clone());
        // No request outlives the command.
        let (_, stopping) = watch::channel(false);
        Ok(node.slices(&queues, pools, stopping))
    }

    /// Opens the node, and returns the route of commands that change its modules.
    pub fn module_routes(self, notify: fn(OpenNotice)) -> Result<Router, NodeError> {
        let node = self.open_node(None, notify)?;
        let routes = modules::commands::owner_routes(node.runner.modules().clone());
        // Modules need the sandbox and the lock of their node.
        Ok(routes.layer(Extension(Arc::new(node))))
    }

    /// Returns the route of commands that change the node's key.
    pub fn key_routes(self) -> Router {
        let routes = KeyService { keyring: self.keyring(), signer: None }.owner_routes();
        routes.layer(Extension(Arc::new(self.lock)))
    }

    /// Returns the route of commands to the courier, which each of them opens.
    pub fn courier_routes(self) -> Router {
        let (directory, state) = (self.directory.clone(), self.directory.state());
        let open = move || {
            let signer = signer(&directory.keyring())?;
            Ok(open_courier(&directory, signer, &directory.complete_config()?)?)
        };
        let directory = self.directory.clone();
        let open_market =
            Arc::new(move || Ok(open_market(&directory, &directory.complete_config()?)?));
        let routes = ClosedCourier { state, open: Arc::new(open), open_market }.owner_routes();
        routes.layer(Extension(Arc::new(self.lock)))
    }

    /// Opens the market alone, and returns its routes.
    pub fn market_routes(self) -> Result<Router, NodeError> {
        let config = self.directory.complete_config()?;
        let market = open_market(&self.directory, &config)?;
        let keyring = self.keyring();
        let service = MarketService::new(market, signer(&keyring)?, keyring, self.pools(&config));
        Ok(service.routes().layer(Extension(Arc::new(self.lock))))
    }

    fn pools(&self, config: &Config) -> ServicePools {
        let reserve = Reserve::new(self.directory.disks(), config.store.reserve_bytes);
        ServicePools::new(&config.serve, self.directory.cache(), reserve)
    }

    /// Opens the price board alone, and returns its routes.
    pub fn price_routes(self, notify: impl Fn(OpenNotice)) -> Result<Router, NodeError> {
        let config = self.directory.config()?;
        let board = open_prices(&self.directory, &config, &notify);
        let stored = self.directory.modules(&config);
        let service = PriceService {
            board: Arc::new(board),
            pools: self.pools(&config),
            clock: system_clock,
            is_stored: Arc::new(move |digest| stored.contains(digest)),
        };
        // The directory stays locked as long as its routes exist.
        Ok(service.routes().layer(Extension(Arc::new(self.lock))))
    }
}
