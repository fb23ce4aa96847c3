//! Verification of a result in memory, for programs that use the node as a library.

use std::path::Path;
use std::sync::Arc;

use super::guest::NamedGuest;
use super::module::GuestModule;
use super::recheck::recheck;
use super::verifier::Verifier;
use super::{JobInputs, SliceSource};
use crate::Verdict;
use crate::digest::Digest;
use crate::job::{JobSpec, WorkloadGuest};
use crate::proof::SliceProof;
use crate::sandbox::{CodeTier, CompileEngine, Compiler};

/// Reruns `job` on `input` in a confined process. Agrees only if `proof` is true for that job, and
/// `output` is its output. `program` is the result of `compute_host::serve_if_child`.
///
/// [`SliceProof::from_bytes`] has checked the signature, and [`SliceProof::signer`] names its key.
pub fn verify_result(
    program: &Path,
    proof: &SliceProof,
    job: &JobSpec,
    input: &[u8],
    output: &[u8],
) -> Verdict {
    let WorkloadGuest::Admitted(module) = job.workload.module() else {
        let why = "the job has only the digest of its module; use `Workload::Module`";
        return Verdict::Unverifiable(why.to_owned());
    };
    let compiler = match CompileEngine::new(CodeTier::Optimised) {
        Ok(engine) => Arc::new(Compiler::child(program, engine.settings_digest())),
        Err(error) => return Verdict::Unverifiable(error.to_string()),
    };
    let module = GuestModule::new(module.wasm().to_vec(), *module.limits(), compiler);
    let guest = NamedGuest::of_module(job.workload.name(), Arc::new(module));
    let slice = SliceSource::Bytes(input.into());
    let inputs = JobInputs { slice, settings: job.settings.clone(), timeout_ms: None };
    let verifier = Verifier::new(program, None);
    match recheck(&verifier, proof, &guest, &inputs, &[verifier.engine_for(&guest)]) {
        Verdict::Agree if Digest::of(output) != proof.output().blake3 => {
            Verdict::Disagree("the proof is true, but this is not its output".to_owned())
        }
        verdict => verdict,
    }
}
