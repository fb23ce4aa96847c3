//! The data directory, as the commands about slices need it.

use std::path::PathBuf;

use tokio::runtime::Runtime;

use super::executor::{self, Executor, connect_or_lock};
use super::print_notice;
use crate::base::time::system_clock;
use crate::interface::local_api::LocalApi;
use crate::key::Keyring;
use crate::models::{ModelDir, Models};
use crate::modules::{CompiledCode, ProofParts, StoredModules};
use crate::node::DataDir;
use crate::prices::{PriceBoard, saved_board};
use crate::storage::Reserve;
use compute_batch::MadeFiles;
use compute_batch::{BatchExecutor, NodeDir, SliceConfig};

impl NodeDir for DataDir {
    fn config(&self) -> anyhow::Result<SliceConfig> {
        let config = self.config()?;
        let slice_bytes_max = config.compute.slice_bytes_max;
        Ok(SliceConfig { limits: config.limits, slice_bytes_max, gate: config.gate })
    }

    fn price_board(&self) -> Option<PriceBoard> {
        let settings = self.config().ok()?.prices;
        saved_board(&self.path().join(&settings.file), &settings, system_clock())
    }

    fn state(&self) -> PathBuf {
        self.state()
    }

    fn keyring(&self) -> Keyring {
        self.keyring()
    }

    fn made_files(&self) -> MadeFiles {
        self.made_files()
    }

    fn proof_parts(&self) -> ProofParts {
        self.proof_parts()
    }

    fn modules(&self) -> anyhow::Result<StoredModules> {
        Ok(self.modules(&self.config()?))
    }

    fn verifier_code(&self) -> Option<CompiledCode> {
        self.verifier_code(&self.config().ok()?)
    }

    fn running(&self) -> anyhow::Result<Option<LocalApi>> {
        executor::running(self)
    }

    fn run_api(&self) -> anyhow::Result<LocalApi> {
        executor::api(self, |locked| Ok(locked.run_routes(print_notice)?))
    }

    fn module_api(&self) -> anyhow::Result<LocalApi> {
        executor::api(self, |locked| Ok(locked.module_routes(print_notice)?))
    }

    fn executor(&self, runtime: &Runtime, jobs: Option<usize>) -> anyhow::Result<BatchExecutor> {
        Ok(match runtime.block_on(connect_or_lock(self))? {
            Executor::Node(node) => BatchExecutor::Node(node),
            Executor::InProcess(locked) => {
                BatchExecutor::InProcess(locked.open_node(jobs, print_notice)?.batch_runner())
            }
        })
    }
}

impl ModelDir for DataDir {
    fn models(&self) -> anyhow::Result<Models> {
        Ok(self.models(&self.config()?))
    }

    fn models_for_new(&self) -> anyhow::Result<Models> {
        let config = self.config()?;
        self.create()?;
        let reserve = Reserve::new(self.disks(), config.store.reserve_bytes);
        Ok(self.models(&config).with_reserve(reserve))
    }
}
