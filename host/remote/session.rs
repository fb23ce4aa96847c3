//! `Session`: the data directory of a command, and the node that works for it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::key::Keyring;
use compute_base::storage::Reserve;
use compute_files::MadeFiles;
use compute_interface::client::{BlockingClient, NodeClient};
use compute_jobs::job::Allowance;
use compute_jobs::modules::{ProofParts, StoredModules};
use compute_rerun::CodeCaches;
use compute_runner::batch::BatchRunner;
use compute_sandbox::GateLimits;
use compute_sandbox::limits::Limits;
use tokio::runtime::Runtime;

use crate::{PriceBoard, RemoteOrder, SellerRunner};

/// The client that runs batches. In this process, their outputs are not copied into responses.
pub type BatchClient = NodeClient<BatchRunner, Arc<SellerRunner>>;

pub struct Session {
    /// The state directory, which need not exist yet.
    pub state: PathBuf,
    pub node: Box<dyn LocalNode>,
    /// The remotes of `--on`, which then run the jobs and respond to the API.
    pub remote: Option<RemoteOrder>,
}

/// The parts of this machine's node that need its config. The program implements them, because the
/// config has the settings of all packages.
pub trait LocalNode {
    fn config(&self) -> anyhow::Result<SliceConfig>;

    /// Returns the problems of a config that can be read, such as a missing certificate.
    fn check_config(&self) -> anyhow::Result<Vec<anyhow::Error>>;

    /// Creates the data directory if needed. Returns the space that its disks must keep free.
    fn create(&self) -> anyhow::Result<Reserve>;

    /// Returns the stored modules, which may only be read.
    fn modules(&self) -> anyhow::Result<StoredModules>;

    /// Returns the code for the engines that verify. A long module creates the data directory.
    fn code_caches(&self) -> CodeCaches;

    /// Returns a copy of the price board, if there is one.
    fn price_board(&self) -> Option<PriceBoard>;

    fn api(&self, part: ApiPart) -> anyhow::Result<BlockingClient>;

    /// `jobs` overrides the config, unless a node is running.
    fn batch_client(&self, runtime: &Runtime, jobs: Option<usize>) -> anyhow::Result<BatchClient>;
}

/// Settings of the config that commands read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SliceConfig {
    pub limits: Limits,
    pub timeout_ms: u64,
    pub of_built_in: Allowance,
    pub slice_bytes_max: u64,
    pub gate: GateLimits,
    pub models_bytes_max: u64,
    pub has_quorum: bool,
}

/// The routes that a command needs. This process opens only their stores.
#[derive(Clone, Copy)]
pub enum ApiPart {
    Runs,
    /// The routes of modules, for a command that adds one. Only this part creates a node.
    NewModules,
    Modules,
}

impl Session {
    pub fn api(&self, part: ApiPart) -> anyhow::Result<BlockingClient> {
        self.remote.as_ref().map_or_else(|| self.node.api(part), RemoteOrder::api)
    }

    pub fn data_dir(&self) -> &Path {
        self.state.parent().unwrap_or(Path::new("."))
    }

    /// Returns the node's keys, which may not exist yet.
    pub fn keyring(&self) -> Keyring {
        Keyring::new(self.state.clone())
    }

    pub fn made_files(&self) -> MadeFiles {
        MadeFiles::in_state(&self.state)
    }

    pub fn proof_parts(&self) -> ProofParts {
        ProofParts::in_state(&self.state)
    }
}
