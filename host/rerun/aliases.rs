//! Released items that this program no longer calls. They meter each module at once.

use std::path::PathBuf;

use super::JobInputs;
use super::answer::AnswerCheck;
use super::caches::{CodeCaches, CodeOpener};
use super::guest::{GuestError, GuestReader, NamedGuest};
use super::module::GuestModule;
use super::verifier::Verifier;
use crate::Verdict;
use crate::digest::Digest;
use crate::job::Workload;
use crate::proof::{Job, SliceProof};
use crate::sandbox::{MeterFor, MeteredModule};

impl NamedGuest {
    pub fn new(name: impl Into<String>, module: MeteredModule) -> Self {
        let guest = Self::of_module(name, GuestModule::from_metered(&module.metered));
        Self { digest: module.admitted.digest(), ..guest }
    }
}

impl GuestReader {
    pub fn with_cache(self, open: CodeOpener) -> Self {
        self.with_caches(CodeCaches::new(None, open))
    }

    pub fn workload(&self, purpose: MeterFor, of: &Workload) -> Result<MeteredModule, GuestError> {
        Ok(self.meter(purpose, self.guest_of_workload(of)?.wasm().to_vec())?)
    }

    pub fn stored_module(
        &self,
        purpose: MeterFor,
        digest: &Digest,
    ) -> Result<MeteredModule, GuestError> {
        Ok(self.meter(purpose, self.stored().read(digest)?)?)
    }

    #[doc(hidden)]
    #[deprecated(note = "use `was_built_in`")]
    pub fn was_included(&self, module: &Digest) -> bool {
        self.was_built_in(module)
    }

    pub fn of_job(&self, job: &Job) -> Result<MeteredModule, GuestError> {
        Ok(self.meter(MeterFor::Runs, self.guest_of_job(job)?.wasm().to_vec())?)
    }
}

impl Verifier {
    pub fn opening(program: impl Into<PathBuf>, open: CodeOpener) -> Self {
        Self::with_caches(program, CodeCaches::new(None, open))
    }
}

/// Runs one [`AnswerCheck`].
pub fn check_answer(
    verifier: &Verifier,
    proof: &SliceProof,
    guest: &NamedGuest,
    inputs: &JobInputs,
    answer: Vec<u8>,
) -> Verdict {
    let run = |check| AnswerCheck::run_all(verifier, &[check]).remove(0);
    AnswerCheck::new(proof, guest, inputs, answer).map_or_else(Verdict::NotComparable, run)
}
