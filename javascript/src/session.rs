//! One check: the files that the caller gives, the run, and the verdict.

use std::ops::ControlFlow;
use std::sync::Arc;

use compute_layout::Verdict::{self, Agree, Disagree, NotComparable, Unverifiable};
use compute_meter::{ATOMIC_TRAP, EXCEPTION, STARTS, start_gas};
use compute_proof::{
    Blob, Certificate, Claim, FoundResult, Job, JobWorld, SliceProof, likely_args, world_of,
};
use compute_world::asset::Asset;
use compute_world::component;
use compute_world::digest::Digest;
use compute_world::format::{ModuleFormat, format_of};
use compute_world::gas_meter::{Claimed, RunControl};
use compute_world::gate::Admitted;
use compute_world::input::Input;
use compute_world::interface::{COMMAND_START, RUN};
use compute_world::interrupt::{ClaimedAmount, HostFailure, InputError};
use compute_world::invocation::Invocation;
use compute_world::limits::Limits;
use compute_world::outcome::Outcome;
use compute_world::run::{Execution, GuestEnd, RunFailure, StoreData};
use compute_world::world::{WorldSettings, WorldStart};
use serde_json::{Value, json};

use super::files::{Files, Placed, place_in_tree};
use super::lent_memory::LentMemory;
use super::limited::LimitedModule;

/// Guests whose module is a part of the node, so that nobody needs to have the file.
const REFERENCE_GUESTS: [(&str, &[u8]); 2] = [
    ("transcode", include_bytes!("../../guest-workloads/transcode.wasm")),
    ("inference", include_bytes!("../../guest-workloads/inference.wasm")),
];

/// The state of a check.
#[derive(Default)]
pub struct Session {
    pub files: Files,
    claim: Option<Claim>,
    placed: Vec<Placed>,
    invocation: Option<Invocation>,
    module: LimitedModule,
    /// The host's side of the run, between `start` and its end.
    pub run: Option<StoreData<()>>,
    /// The end of a run that ended before its guest began.
    ended: Option<Result<GuestEnd, HostFailure>>,
    pub memory: LentMemory,
    execution: Option<Execution>,
}

/// The response of a step that ends the check.
pub fn response_of(verdict: Verdict) -> Value {
    json!({ "verdict": verdict.word(), "why": verdict.why() })
}

/// The response for a file that is no signed proof.
fn invalid(why: String) -> Value {
    json!({ "verdict": "invalid", "why": why })
}

impl Session {
    pub fn receive(&mut self, kind: u32, len: usize) -> *mut u8 {
        self.files.receive(kind, len)
    }

    /// Responds with the digest of the slice, and frees it.
    pub fn digest(&mut self) -> Value {
        json!(Digest::of(&self.files.slice.take().unwrap_or_default()))
    }

    /// Reads a proof or a certificate, and responds with what it says.
    pub fn read_proof(&mut self) -> Value {
        let (proof, certificate) = read_signed(&self.files.proof);
        match proof {
            Ok(proof) => {
                self.claim = Some(proof.claim().clone());
                let is_included =
                    REFERENCE_GUESTS.iter().any(|(name, _)| *name == proof.job().workload);
                json!({
                    "proof": proof.to_json(),
                    "short": proof.signer().short(),
                    "certificate": certificate,
                    "module_is_included": is_included,
                })
            }
            Err(error) => invalid(error.to_string()),
        }
    }

    /// Compares each file whose role is unknown with the proof. Responds with their roles
    /// (`places`), which need no run; but if the output is several files, a run tells them apart.
    pub fn place(&mut self) -> Value {
        let Some(claim) = &self.claim else {
            return invalid("there is no proof".to_owned());
        };
        self.placed = self.files.place(claim);
        json!({ "places": self.places(), "is_tree": is_tree(claim) })
    }

    fn places(&self) -> Vec<Option<&str>> {
        self.placed.iter().map(|placed| placed.place.as_deref()).collect()
    }

    /// Compares the files with the proof. Responds with what the engine needs to run the module, or
    /// with a verdict.
    pub fn prepare(&mut self) -> Value {
        let Some(claim) = self.claim.clone() else {
            return invalid("there is no proof".to_owned());
        };
        let files = std::mem::take(&mut self.files);
        self.try_prepare(&claim, files).unwrap_or_else(|verdict| verdict)
    }

    fn try_prepare(&mut self, claim: &Claim, files: Files) -> Result<Value, Value> {
        let job = claim.job();
        let slice = match files.slice {
            Some(slice) => slice,
            None if job.input.bytes == 0 => Vec::new(),
            None => {
                let Blob { blake3, bytes } = job.input;
                return Err(missing(format!("the slice, a file of {bytes} bytes ({blake3})")));
            }
        };
        let wasm = module_of(job, files.module)?;
        let args = match files.args.is_empty() {
            true => likely_args(job).unwrap_or_default(),
            false => files.args,
        };
        let shown_args = String::from_utf8_lossy(&args).into_owned();
        let mut assets: Vec<Asset> = files.assets.into_iter().map(Asset::new).collect();
        let settings = job.world.settings(files.environment, &mut assets);
        let input = Slice { digest: Digest::of(&slice), bytes: slice };
        let has = Job {
            module: Digest::of(&wasm),
            input: Blob { blake3: input.digest, bytes: input.len() },
            args: Digest::of(&args),
            world: JobWorld { environment: Digest::of(&settings.environment), ..job.world.clone() },
            assets: assets.iter().map(Asset::digest).collect(),
            ..job.clone()
        };
        if let Some(difference) = job.difference(&has) {
            return Err(response_of(NotComparable(difference)));
        }
        let Some(version) = world_of(&job.profile) else {
            let why = format!(
                "the proof names the execution profile {}, which this program does not know",
                job.profile
            );
            return Err(response_of(NotComparable(why)));
        };
        let settings = WorldSettings { version, ..settings };
        let unverifiable = |why: String| response_of(Unverifiable(why));
        let admitted = Admitted::new(wasm).map_err(|refusal| unverifiable(refusal.to_string()))?;
        let metered = admitted.metered().map_err(|error| unverifiable(error.to_string()))?;
        let limits = Limits {
            gas: job.limits.gas,
            memory_bytes: job.limits.memory_bytes,
            output_bytes: job.limits.output_bytes,
            ..Limits::DEFAULT
        };
        self.module = LimitedModule::new(&metered, &limits)
            .map_err(|error| unverifiable(error.to_string()))?;
        let claimed = Claimed { gas: claim.gas(), output_bytes: claim.output().bytes };
        self.invocation = Some(Invocation {
            args: args.into(),
            assets: assets.into(),
            world: WorldStart {
                settings: Arc::new(settings),
                random_key: Some(job.digest()),
                ..WorldStart::default()
            },
            control: RunControl { claimed: Some(claimed), ..RunControl::default() },
            ..Invocation::new(Box::new(input), limits)
        });
        let exports = &self.module.exports;
        let is_command = exports.iter().any(|name| name == COMMAND_START);
        let starts = STARTS.iter().filter(|start| exports.iter().any(|name| name == *start));
        Ok(json!({
            "starts": starts.collect::<Vec<_>>(),
            "run": if is_command { COMMAND_START } else { RUN },
            "is_command": is_command,
            "exception": EXCEPTION,
            "atomic_trap": ATOMIC_TRAP,
            "memory_bytes_max": limits.memory_bytes,
            "args": shown_args.split('\0').filter(|arg| !arg.is_empty()).collect::<Vec<_>>(),
        }))
    }

    pub fn take_metered(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.module.bytes)
    }

    pub fn start(&mut self) -> i64 {
        let Some(invocation) = self.invocation.take() else { return 0 };
        let gas = start_gas(self.module.exports.iter().map(String::as_str));
        match StoreData::start(invocation, self.module.memory_bytes_min, gas) {
            ControlFlow::Continue((run, state)) => {
                self.run = Some(run);
                state
            }
            ControlFlow::Break(ended) => {
                self.ended = Some(ended);
                0
            }
        }
    }

    pub fn returned(&mut self, code: i32, state: i64, exception: i64) -> Value {
        let Some(mut run) = self.run.take() else { return self.judge(None) };
        run.is_uncaught(exception);
        self.judge(Some(run.conclude(Ok((code, state)))))
    }

    pub fn interrupted(&mut self) -> Value {
        let ended = self.run.take().map(|run| {
            run.conclude(Err(RunFailure::Engine("a host call ended the run".to_owned())))
        });
        let ended = ended.or_else(|| self.ended.take());
        self.judge(ended)
    }

    /// Judges a run whose guest trapped. An engine may have one message for two traps.
    pub fn trapped(&mut self, atomic: i64) -> Value {
        let Some(mut run) = self.run.take() else { return self.judge(None) };
        run.trapped(atomic);
        let names = String::from_utf8(std::mem::take(&mut self.files.traps)).unwrap_or_default();
        let traps: Vec<Outcome> =
            names.split(' ').filter_map(|name| Outcome::from_code(name, None)).collect();
        let claimed = self.claim.as_ref().map(Claim::outcome);
        let likely = traps.iter().copied().find(|trap| Some(*trap) == claimed);
        let Some(trap) = likely.or(traps.first().copied()) else {
            return response_of(Unverifiable(format!("this engine ended the run: {names}")));
        };
        let is_certain = traps.len() == 1 || run.interrupt.is_some() || likely.is_none();
        let response = self.judge(Some(run.conclude(Err(RunFailure::Trap(trap)))));
        if is_certain || response["verdict"] != Agree.word() {
            return response;
        }
        let others: Vec<String> = traps
            .iter()
            .filter(|it| **it != trap)
            .map(|other| format!("`{}`", other.code().0))
            .collect();
        response_of(Unverifiable(format!(
            "gas and output are as claimed, but this engine cannot tell the outcome `{}` from {}",
            trap.code().0,
            others.join(" and ")
        )))
    }

    /// Compares the end of a run with the claim.
    fn judge(&mut self, ended: Option<Result<GuestEnd, HostFailure>>) -> Value {
        let (Some(ended), Some(claim)) = (ended, &self.claim) else {
            return response_of(Unverifiable("the run has not begun".to_owned()));
        };
        let execution = match ended {
            Ok(end) => end.into_execution(),
            Err(failure) => return judge_failure(failure, claim),
        };
        let result = FoundResult {
            outcome: execution.outcome,
            proof: execution.proof,
            output: Blob {
                blake3: Digest::of(&execution.output),
                bytes: execution.output.len() as u64,
            },
            gas: execution.usage.gas,
        };
        let difference = claim.difference(&result).map(|what| format!("this run has {what}"));
        let (code, failure) = execution.outcome.code();
        let tree = (difference.is_none() && is_tree(claim))
            .then(|| place_in_tree(&mut self.placed, &execution.output));
        let verdict = difference.map_or(Agree, Disagree);
        let response = json!({
            "tree": tree,
            "places": self.places(),
            "verdict": verdict.word(),
            "why": verdict.why(),
            "outcome": { "code": code, "failure": failure, "text": execution.outcome.to_string() },
            "gas": execution.usage.gas,
            "log": String::from_utf8_lossy(&execution.log),
        });
        self.execution = Some(execution);
        response
    }

    pub fn take_output(&mut self) -> Vec<u8> {
        self.execution.take().map(|execution| execution.output).unwrap_or_default()
    }
}

/// Reads a proof, or the first proof of a certificate with what the certificate says.
pub fn read_signed(bytes: &[u8]) -> (Result<SliceProof, impl std::error::Error + use<>>, Value) {
    match Certificate::from_bytes(bytes) {
        Ok(certificate) => {
            let owners: Vec<Value> = certificate
                .proofs()
                .iter()
                .map(|it| json!({ "owner": it.owner, "signer": it.proof.signer() }))
                .collect();
            let signer = certificate.signer();
            let said = json!({ "signer": signer, "short": signer.short(), "owners": owners });
            (Ok(certificate.proofs()[0].proof.clone()), said)
        }
        Err(error) if bytes.starts_with(b"SLCCERT") => (Err(error), Value::Null),
        Err(_) => (SliceProof::read(bytes), Value::Null),
    }
}

/// Returns whether a job has both the name and the module of a reference workload.
pub fn is_reference(job: &Job) -> bool {
    REFERENCE_GUESTS
        .iter()
        .any(|(name, wasm)| *name == job.workload && Digest::of(wasm) == job.module)
}

/// Returns whether the output is an archive of several files.
fn is_tree(claim: &Claim) -> bool {
    claim.job().world.has_tree_as_output()
}

/// The verdict on a proof whose files are not all there.
fn missing(what: String) -> Value {
    let mut response = response_of(Unverifiable(format!("a file is missing: {what}")));
    response["is_missing"] = true.into();
    response
}

/// Returns the module that the proof names, in binary format.
fn module_of(job: &Job, file: Option<Vec<u8>>) -> Result<Vec<u8>, Value> {
    let unverifiable = |why: String| response_of(Unverifiable(why));
    let Some(file) = file else {
        let guest = REFERENCE_GUESTS.iter().find(|(name, _)| *name == job.workload);
        return guest
            .map(|(_, wasm)| wasm.to_vec())
            .ok_or_else(|| missing(format!("the module ({})", job.module)));
    };
    match format_of(&file).map_err(|error| unverifiable(error.to_string()))? {
        ModuleFormat::Binary => Ok(file),
        ModuleFormat::Component => component::module_of(&file)
            .map(Into::into)
            .map_err(|error| unverifiable(format!("the component {error}"))),
        ModuleFormat::Text => Err(unverifiable(
            "the module is in text format; convert it to the binary format (`wat2wasm`)".to_owned(),
        )),
    }
}

/// Judges a run that the host ended. Only more gas or output than claimed says something about the
/// claim.
fn judge_failure(failure: HostFailure, claim: &Claim) -> Value {
    let why = match failure {
        HostFailure::BeyondClaim(ClaimedAmount::Gas) => {
            return response_of(Disagree(format!("this run has more gas than {}", claim.gas())));
        }
        HostFailure::BeyondClaim(ClaimedAmount::Output) => {
            let claimed = claim.output().bytes;
            return response_of(Disagree(format!(
                "this run has an output of more than {claimed} bytes"
            )));
        }
        HostFailure::HostMemory => "this engine has too little memory for the job".to_owned(),
        HostFailure::Engine(message) => message,
        other => format!("{other:?}"),
    };
    response_of(Unverifiable(why))
}

/// The slice, in memory.
struct Slice {
    bytes: Vec<u8>,
    digest: Digest,
}

impl Input for Slice {
    fn len(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn digest(&self) -> Digest {
        self.digest
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        buffer.copy_from_slice(&self.bytes[offset as usize..][..buffer.len()]);
        Ok(())
    }
}
