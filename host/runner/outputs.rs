//! Runs whose caller needs the output. The proof store has none, so the output of a known result
//! comes from the [`OutputCache`], or else from another run.

use std::ops::Range;
use std::sync::Arc;

use compute_base::blocking::blocking;
use compute_base::digest::Digest;
use compute_base::storage::Reserve;
use compute_jobs::job::{Placement, RunRequest, Tenant};
use compute_proof::Blob;
use serde::{Deserialize, Serialize};

use super::{
    CacheSource, OutputCache, RunAnswer, RunError, RunProgress, RunResult, RunnerCore,
    WorkloadRunner,
};

/// The parts of a result that a caller needs beside the proof.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WantedParts {
    /// The lengths at which the output is needed.
    pub output_bytes: Range<u64>,
    /// Whether a guest runs again if the store lacks some of its log.
    pub has_whole_log: bool,
}

impl WantedParts {
    pub const PROOF: Self = Self { output_bytes: 0..0, has_whole_log: false };
    pub const OUTPUT: Self = Self { output_bytes: 0..u64::MAX, has_whole_log: false };
    pub const ALL: Self = Self { has_whole_log: true, ..Self::OUTPUT };

    /// Returns the wish for an output that is not empty, and is short enough to show.
    pub const fn output_up_to(bytes_max: u64) -> Self {
        Self { output_bytes: 1..bytes_max.saturating_add(1), ..Self::PROOF }
    }

    pub fn has_any_output(&self) -> bool {
        self.output_bytes == Self::OUTPUT.output_bytes
    }
}

impl WorkloadRunner {
    /// Keeps the outputs that this node computes for its owner, while the disks have `reserve`
    /// free.
    pub fn set_output_cache(&self, cache: OutputCache, reserve: Reserve) {
        // A file that stays is checked again when it is used.
        let _ = cache.prune();
        let _ = self.0.outputs.set((cache, reserve));
    }

    /// Runs like [`WorkloadRunner::run`], and includes the guest's output. If only the proof is
    /// known, the guest runs again.
    pub async fn run_for_output(&self, request: RunRequest) -> Result<RunAnswer, RunError> {
        self.run_for(request, &WantedParts::OUTPUT, None, &RunProgress::default()).await
    }

    /// Runs a slice, and completes a known result. The caller has the output `known` already.
    pub async fn run_for(
        &self,
        request: RunRequest,
        wanted: &WantedParts,
        known: Option<Digest>,
        progress: &RunProgress,
    ) -> Result<RunAnswer, RunError> {
        let answer = self.run_watched(request.clone(), progress).await?;
        let output = answer.result.proof.output();
        let is_wanted = wanted.output_bytes.contains(&output.bytes) && known != Some(output.blake3);
        if wanted.has_whole_log && answer.result.has_partial_log {
            self.rerun(request, &answer.result, progress).await
        } else if is_wanted && answer.result.output.is_none() {
            self.restore_output(request, &answer.result, progress).await
        } else {
            Ok(answer)
        }
    }

    /// Completes a paid result that came without its output.
    pub async fn restore_output(
        &self,
        request: RunRequest,
        paid: &RunResult,
        progress: &RunProgress,
    ) -> Result<RunAnswer, RunError> {
        if let Some(result) = self.with_kept_output(&request, paid).await {
            return Ok(RunAnswer { result: Arc::new(result), source: CacheSource::Store });
        }
        self.rerun(request, paid, progress).await
    }

    /// Runs the guest of a paid result again.
    async fn rerun(
        &self,
        request: RunRequest,
        paid: &RunResult,
        progress: &RunProgress,
    ) -> Result<RunAnswer, RunError> {
        let mut again = request.clone().without_reuse();
        if self.market().is_some_and(|it| it.account_of(&request.options.tenant).is_some()) {
            // Members would earn for gas that the buyer does not pay again.
            again.options.policy.placement = Placement::Here;
        }
        let answer = self.run_observed(again, progress, None).await?;
        if answer.result.job == paid.job && answer.result.claim() != paid.claim() {
            // The paid result was false, and a dispute refunds it. The true one needs its charge.
            self.run_watched(request, progress).await?;
        }
        Ok(answer)
    }

    /// Returns an output of the tenant from the cache, which has only the owner's. Reads the disk.
    pub fn kept_output(&self, tenant: &Tenant, output: &Blob) -> Option<Vec<u8>> {
        let (cache, _) = self.0.outputs.get().filter(|_| *tenant == Tenant::OWNER)?;
        cache.read(output)
    }

    /// Returns a known result with its output from the cache.
    async fn with_kept_output(&self, request: &RunRequest, known: &RunResult) -> Option<RunResult> {
        // The rerun of a member's result is also its check.
        let (cache, _) = self.0.outputs_for(request).filter(|_| known.member_proof.is_none())?;
        let cache = cache.clone();
        let output = match known.proof.output() {
            Blob { bytes: 0, .. } => Vec::new(),
            output => blocking(move || cache.read(&output)).await.ok()??,
        };
        Some(RunResult { output: Some(output), ..known.clone() })
    }
}

impl RunnerCore {
    /// Returns the cache, if it may have the output of this request.
    pub fn outputs_for(&self, request: &RunRequest) -> Option<&(OutputCache, Reserve)> {
        let is_kept = request.options.tenant == Tenant::OWNER && !request.slice.is_confidential();
        self.outputs.get().filter(|_| is_kept)
    }
}
