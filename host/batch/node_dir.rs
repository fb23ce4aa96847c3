//! `NodeDir`: the data directory of a command's node, and the ways to the node itself. The program
//! opens them, because it depends on all packages.

use std::path::PathBuf;

use compute_base::key::Keyring;
use compute_interface::local_api::{ApiServer, LocalApi};
use compute_remote::{PriceBoard, RemoteOrder};
use compute_sandbox::GateLimits;
use compute_sandbox::limits::Limits;
use compute_slices::batch::BatchRunner;
use compute_slices::modules::{CompiledCode, ProofParts, StoredModules};
use tokio::runtime::Runtime;

use crate::made_files::MadeFiles;

/// Settings of the config that commands read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SliceConfig {
    pub limits: Limits,
    pub slice_bytes_max: u64,
    pub gate: GateLimits,
}

/// The process that runs the slices of a command.
pub enum BatchExecutor {
    /// The running node.
    Node(ApiServer),
    /// This process.
    InProcess(BatchRunner),
}

pub trait NodeDir {
    /// Returns the remotes of `--on`, which then run the jobs and respond to the API.
    fn remote(&self) -> Option<&RemoteOrder> {
        None
    }

    /// Returns a copy of the price board, if there is one.
    fn price_board(&self) -> Option<PriceBoard> {
        None
    }

    fn config(&self) -> anyhow::Result<SliceConfig>;

    /// Returns the directory that is worth a backup.
    fn state(&self) -> PathBuf;

    /// Returns the node's keys, which may not exist yet.
    fn keyring(&self) -> Keyring;

    /// Returns the list of files that commands have written for the owner.
    fn made_files(&self) -> MadeFiles;

    /// Returns what proofs name by digest.
    fn proof_parts(&self) -> ProofParts;

    /// Returns the stored modules, which may only be read.
    fn modules(&self) -> anyhow::Result<StoredModules>;

    /// Opens the cache of code for the engines that verify, if there is one.
    fn verifier_code(&self) -> Option<CompiledCode>;

    /// Returns the API of the running node, if there is one.
    fn running(&self) -> anyhow::Result<Option<LocalApi>>;

    /// Returns the API with the routes of tasks and runs: that of the running node, or else of this
    /// process.
    fn run_api(&self) -> anyhow::Result<LocalApi>;

    /// Returns the API with the route of commands that change modules.
    fn module_api(&self) -> anyhow::Result<LocalApi>;

    /// Connects to the running node, or else opens the runner in this process. `jobs` overrides the
    /// config.
    fn executor(&self, runtime: &Runtime, jobs: Option<usize>) -> anyhow::Result<BatchExecutor>;
}
