use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use compute_base::digest::Digest;
use compute_interface::client::NodeClient;
use compute_interface::remote::Remotes;
use compute_jobs::job::{AMPLE, Asset, RunOptions, RunSettings, Workload, limits_of};
use compute_jobs::modules::{ModulesError, ProofParts, StoredError};
use compute_layout::Verdict;
use compute_proof::SliceProof;
use compute_rerun::{GuestError, GuestReader, JobInputs, NamedGuest, SliceSource, Verifier};
use compute_runner::batch::{BatchError, BatchRequest, GuestSource, ReadySlice, StoredAssets};
use compute_sandbox::MeterFor;
use compute_sandbox::limits::Limits;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::block_in_place;

use crate::modules;
use crate::request::RemoteJob;
use crate::uploads::placeholder;

/// The parts of the buyer's data directory that a remote run needs. None of them takes its lock.
pub struct LocalParts {
    pub reader: GuestReader,
    pub verifier: Verifier,
    pub stored_assets: Box<dyn StoredAssets>,
    pub proof_parts: ProofParts,
    pub state: PathBuf,
    pub slice_bytes_max: u64,
}

impl StoredAssets for LocalParts {
    fn asset_at(&self, path: &Path) -> Option<Asset> {
        self.stored_assets.asset_at(path)
    }

    fn asset_of(&self, digest: &Digest) -> Option<Asset> {
        self.stored_assets.asset_of(digest).or_else(|| Some(placeholder(*digest)))
    }
}

impl LocalParts {
    pub(crate) fn remotes(&self) -> Remotes {
        Remotes::in_state(&self.state)
    }

    /// Reads the module and the assets of a batch, and finds its slices, as a local run does.
    pub(crate) fn slices(&self, request: BatchRequest) -> anyhow::Result<Vec<ReadySlice>> {
        let workload = match &request.job.guest {
            GuestSource::FromFileName => None,
            GuestSource::Named(name) => Workload::named(name),
            GuestSource::Stored(digest) => Some(Workload::Stored(*digest)),
            GuestSource::Module(wasm) => match self.reader.meter(MeterFor::Runs, wasm.0.clone()) {
                Ok(module) => Some(Workload::Module(module.admitted)),
                Err(error) => {
                    let cause = Arc::new(ModulesError::from(error));
                    return Err(BatchError::of_module(&request.job.guest_name, cause).into());
                }
            },
        };
        request.policy().check()?;
        // The remote chooses the limits that the request leaves open.
        Ok(request.slices(workload, AMPLE, RunOptions::default(), self, self.slice_bytes_max)?)
    }
}

/// Runs the jobs of a remote again on this machine.
pub struct LocalAuditor {
    guests: Mutex<HashMap<Digest, NamedGuest>>,
    cores: Semaphore,
}

impl Default for LocalAuditor {
    fn default() -> Self {
        let cores = compute_base::process::cores();
        // No owner: the audits belong to one command.
        Self { guests: Mutex::default(), cores: Semaphore::new(cores) }
    }
}

impl LocalAuditor {
    pub async fn audit(
        &self,
        local: &LocalParts,
        api: &NodeClient,
        job: &RemoteJob,
        proof: &SliceProof,
    ) -> anyhow::Result<Verdict> {
        let guest = self.guest(local, api, &job.spec.workload).await?;
        let limits = limits_of(proof.job().limits, Limits::DEFAULT);
        let settings = RunSettings { limits, ..job.spec.settings.clone() };
        let slice = SliceSource::File(job.path.clone());
        let (inputs, engines) =
            (JobInputs { slice, settings, timeout_ms: None }, [local.verifier.engine_for(&guest)]);
        let _core = self.cores.acquire().await?;
        Ok(block_in_place(|| {
            compute_rerun::recheck(&local.verifier, proof, &guest, &inputs, &engines)
        }))
    }

    /// Reads a module once. Downloads one that only the remote has.
    async fn guest(
        &self,
        local: &LocalParts,
        api: &NodeClient,
        workload: &Workload,
    ) -> anyhow::Result<NamedGuest> {
        let (mut guests, digest) = (self.guests.lock().await, workload.digest());
        if let Some(guest) = guests.get(&digest) {
            return Ok(guest.clone());
        }
        let guest = match block_in_place(|| local.reader.guest_of_workload(workload)) {
            Err(GuestError::Stored(StoredError::NotFound(_))) => {
                let wasm = modules::download(api, &digest).await?;
                block_in_place(|| local.reader.guest(workload.name(), wasm))?
            }
            guest => guest?,
        };
        Ok(guests.entry(digest).or_insert(guest).clone())
    }
}
