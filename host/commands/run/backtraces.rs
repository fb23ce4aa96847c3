//! Backtraces of `node run`. Each needs a rerun on this machine, so only the first trap of a
//! command gets one unasked, and only if that is quick.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{anyhow, bail};

use crate::waiting::while_showing;
use crate::{guest, print_error};
use compute_agents::Runtimes;
use compute_agents::known::KnownProgram;
use compute_files::assets::open_asset;
use compute_jobs::job::{Asset, RunSettings, built_in, is_reference, limits_of};
use compute_remote::Session;
use compute_rerun::{
    GuestReader, JobInputs, SliceSource, Verifier, backtrace_of_proof, has_backtrace,
    is_backtrace_quick,
};
use compute_runner::batch::{AssetSource, BatchRequest, GuestSource, StoredAssets as _};
use compute_runner::{RunResult, panic_in};
use compute_sandbox::limits::Limits;
use compute_sandbox::{Outcome, SCRIPT_ASSET, WorldSettings};

/// Longest slice that is hashed again unasked: about a second.
const QUICK_SLICE_BYTES_MAX: u64 = 1 << 30;

/// The failures that get a backtrace.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum BacktraceScope {
    None,
    FirstTrap,
    EachFailure,
}

pub struct BacktracePrinter {
    scope: BacktraceScope,
    reader: GuestReader,
    verifier: Verifier,
    runtimes: Runtimes,
    traps: AtomicUsize,
}

impl BacktraceScope {
    pub fn covers(self, result: &RunResult) -> bool {
        match self {
            Self::None => false,
            Self::FirstTrap => has_backtrace(result.outcome) && !is_built_in(result),
            Self::EachFailure => !result.outcome.is_done(),
        }
    }
}

impl BacktracePrinter {
    pub fn new(scope: BacktraceScope, session: &Session) -> anyhow::Result<Self> {
        Ok(Self {
            scope,
            reader: guest::caching_reader(session)?,
            verifier: guest::verifier(session).on_all_cores(),
            runtimes: Runtimes::in_state(&session.state),
            traps: AtomicUsize::new(0),
        })
    }

    /// Prints the backtrace of the run of `request` on `slice`, or the reason why there is none.
    pub fn print(&self, name: &str, slice: &Path, request: &BatchRequest, result: &RunResult) {
        if !self.scope.covers(result) {
            return;
        }
        let earlier = self.traps.fetch_add(1, Ordering::Relaxed);
        if self.scope == BacktraceScope::FirstTrap && earlier > 0 {
            if earlier == 1 {
                print_error("note", &"further traps get a backtrace only with --backtrace");
            }
            return;
        }
        match while_showing("running again for a backtrace", || self.lines(slice, request, result))
        {
            Ok(lines) => {
                print_error("backtrace", &format_args!("`{name}`, most recent call first"));
                let _ = writeln!(io::stderr(), "{}", lines.join("\n"));
            }
            Err(why) => note_no_backtrace(name, &why),
        }
        if let Some(panic) = panic_in(&result.log) {
            print_error("panic", &format_args!("`{name}`: {panic}"));
        }
    }

    fn lines(
        &self,
        slice: &Path,
        request: &BatchRequest,
        result: &RunResult,
    ) -> anyhow::Result<Vec<String>> {
        const SLOW: &str = "it needs a rerun, which may take long; --backtrace does that";
        let job = result.proof.job();
        let must_be_quick = self.scope == BacktraceScope::FirstTrap;
        if must_be_quick && (is_interpreter(result) || job.input.bytes > QUICK_SLICE_BYTES_MAX) {
            bail!(SLOW);
        }
        let guest = match &request.guest {
            GuestSource::Module(wasm) => self.reader.guest(&request.guest_name, wasm.0.clone())?,
            _ => self.reader.guest_of_job(job)?,
        };
        if must_be_quick && !is_backtrace_quick(guest.wasm(), result.proof.claim().gas()) {
            bail!(SLOW);
        }
        let assets = request.assets.iter().map(|(name, it)| read_source(name, it, &self.runtimes));
        let environment = request.world.environment.clone();
        let settings = RunSettings {
            args: request.args.0[..].into(),
            assets: assets.collect::<anyhow::Result<_>>()?,
            limits: limits_of(job.limits, Limits::DEFAULT),
            world: WorldSettings { environment, ..job.world.settings() }.into(),
        };
        let inputs = JobInputs {
            // A path such as `/dev/stdin` means another file in the child.
            slice: SliceSource::File(slice.canonicalize()?),
            settings,
            timeout_ms: None,
        };
        let lines = backtrace_of_proof(&self.verifier, &result.proof, &guest, &inputs);
        let lines = lines.map_err(|why| anyhow!(why))?;
        if lines.is_empty() {
            bail!("no function of the guest was running when the run ended");
        }
        Ok(lines)
    }
}

/// Returns an asset of a request, for a run on this machine.
pub fn read_source(name: &str, source: &AssetSource, runtimes: &Runtimes) -> anyhow::Result<Asset> {
    let path = match source {
        AssetSource::Inline(bytes) => return Ok(Asset::new(&bytes.0[..])),
        AssetSource::OnRemote(_) => bail!("only the remote has the asset `{name}`"),
        AssetSource::File(path) => path.clone().into_path(),
    };
    match runtimes.asset_at(&path) {
        Some(tree) => Ok(tree),
        None => open_asset(name, &path),
    }
}

pub fn note_no_backtrace(name: &str, why: &anyhow::Error) {
    print_error("note", &format_args!("no backtrace of `{name}`: {why:#}"));
}

/// Returns whether a profile would show the author where the gas went.
pub fn needs_profile(result: &RunResult) -> bool {
    result.outcome == Outcome::OutOfGas && !is_built_in(result) && !is_interpreter(result)
}

fn is_built_in(result: &RunResult) -> bool {
    let module = &result.proof.job().module;
    built_in(module).is_some() || is_reference(module)
}

fn is_interpreter(result: &RunResult) -> bool {
    let job = result.proof.job();
    let has_script = job.world.asset_names.iter().any(|name| name == SCRIPT_ASSET);
    has_script || KnownProgram::of_digest(&job.module).is_some()
}
