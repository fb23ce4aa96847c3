//! Connects a command to the node of its data directory: the running one, or else this process.

use std::time::Duration;

use axum::{Extension, Router};
use compute_base::storage::Reserve;
use compute_base::time::system_clock;
use compute_interface::client::{BlockingClient, NodeClient, as_owner, runtime};
use compute_interface::terminal::note_missing_node;
use compute_jobs::modules::StoredModules;
use compute_prices::{PriceBoard, saved_board};
use compute_remote::{ApiPart, BatchClient, LocalNode, Session, SliceConfig};
use tokio::runtime::Runtime;

use super::{print_error, print_notice};
use crate::node::{DataDir, DirAccess, LockedDataDir, NodeError, OpenNotice};
use compute_rerun::CodeCaches;

/// Poll interval while another process holds the directory: it may be released, or a node may start
/// to serve.
const POLL_EVERY: Duration = Duration::from_millis(50);

/// Connects to the running node. Without one, locks the data directory and calls `open`. Waits
/// while the lock of another process excludes this `access`.
fn connect<L, R>(
    data_dir: &DataDir,
    access: DirAccess,
    runtime: &Runtime,
    open: impl FnOnce(LockedDataDir) -> Result<L, NodeError>,
) -> anyhow::Result<NodeClient<L, R>> {
    let mut is_waiting = false;
    loop {
        if let Some(client) = runtime.block_on(NodeClient::running(&data_dir.state()))? {
            print_error("note", &"the running node executes this command");
            return Ok(client);
        }
        if let Some(locked) = data_dir.try_lock(access)? {
            return Ok(NodeClient::InProcess(open(locked)?));
        }
        if !std::mem::replace(&mut is_waiting, true) {
            print_notice(OpenNotice::Waiting { directory: data_dir.path().to_owned() });
        }
        std::thread::sleep(POLL_EVERY);
    }
}

/// Returns a client of the HTTP API. `open` returns the routes that the command needs, and opens
/// only their stores.
pub fn api(
    data_dir: &DataDir,
    access: DirAccess,
    open: impl FnOnce(LockedDataDir) -> Result<Router, NodeError>,
) -> anyhow::Result<BlockingClient> {
    let runtime = runtime()?;
    let client = connect(data_dir, access, &runtime, |locked| {
        // A stand-in lasts as long as its routes.
        Ok(as_owner(open(locked)?).layer(Extension(data_dir.clone())))
    })?;
    Ok(BlockingClient { runtime, client })
}

/// Returns the directory for a command that only reads or removes state. Such a command creates no
/// node.
pub fn existing(data_dir: &DataDir) -> Result<DataDir, NodeError> {
    if note_missing_node(&data_dir.state()) { data_dir.stand_in() } else { Ok(data_dir.clone()) }
}

/// Returns the session of a command without `--on`.
pub fn session(data_dir: &DataDir) -> Session {
    Session { state: data_dir.state(), node: Box::new(data_dir.clone()), remote: None }
}

impl LocalNode for DataDir {
    fn config(&self) -> anyhow::Result<SliceConfig> {
        let config = self.config()?;
        Ok(SliceConfig {
            limits: config.limits,
            timeout_ms: config.run_defaults().of_strangers.timeout_ms,
            of_built_in: config.run_defaults().of_built_in,
            slice_bytes_max: config.compute.slice_bytes_max,
            gate: config.gate,
            models_bytes_max: config.models.bytes_max,
            has_quorum: config.cluster.quorum.is_some(),
        })
    }

    fn check_config(&self) -> anyhow::Result<Vec<anyhow::Error>> {
        self.check_readable()?;
        let damage = self.check_logs().into_iter().map(anyhow::Error::msg);
        Ok(self.check_config(&self.config()?).into_iter().chain(damage).collect())
    }

    fn create(&self) -> anyhow::Result<Reserve> {
        let config = self.config()?;
        self.create()?;
        Ok(Reserve::new(self.disks(), config.store.reserve_bytes))
    }

    fn modules(&self) -> anyhow::Result<StoredModules> {
        Ok(self.modules(&self.config()?))
    }

    fn code_caches(&self) -> CodeCaches {
        self.code_caches()
    }

    fn price_board(&self) -> Option<PriceBoard> {
        let settings = self.config().ok()?.prices;
        saved_board(&self.path().join(&settings.file), &settings, system_clock())
    }

    fn api(&self, part: ApiPart) -> anyhow::Result<BlockingClient> {
        let data_dir = if matches!(part, ApiPart::NewModules) { self } else { &existing(self)? };
        api(data_dir, DirAccess::Shared, |locked| match part {
            ApiPart::Runs => locked.run_routes(print_notice),
            ApiPart::NewModules | ApiPart::Modules => locked.module_routes(print_notice),
        })
    }

    fn batch_client(&self, runtime: &Runtime, jobs: Option<usize>) -> anyhow::Result<BatchClient> {
        connect(self, DirAccess::Shared, runtime, |locked| {
            Ok(locked.open_node(jobs, print_notice)?.batch_runner())
        })
    }
}
