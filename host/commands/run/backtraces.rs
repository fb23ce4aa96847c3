//! Backtraces of `node run`. Each needs a rerun on this machine, so only the first trap of a
//! command gets one unasked, and only if that is quick.

use std::io::{self, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{anyhow, bail};

use crate::step::read_assets;
use crate::waiting::while_showing;
use crate::{guest, print_error};
use compute_agents::Runtimes;
use compute_agents::known::KnownProgram;
use compute_jobs::job::{RunSettings, built_in, is_reference};
use compute_remote::Session;
use compute_rerun::{
    GuestReader, JobInputs, SliceSource, Verifier, backtrace_of_proof, has_backtrace,
    is_backtrace_quick,
};
use compute_runner::batch::{BatchJob, GuestSource};
use compute_runner::{RunResult, panic_in};
use compute_sandbox::Outcome;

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
    pub fn print(&self, name: &str, slice: &Path, batch: &BatchJob, result: &RunResult) {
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
        match while_showing("running again for a backtrace", || self.lines(slice, batch, result)) {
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
        batch: &BatchJob,
        result: &RunResult,
    ) -> anyhow::Result<Vec<String>> {
        const SLOW: &str = "it needs a rerun, which may take long; --backtrace does that";
        let job = result.proof.job();
        let must_be_quick = self.scope == BacktraceScope::FirstTrap;
        if must_be_quick && (is_interpreter(result) || job.input.bytes > QUICK_SLICE_BYTES_MAX) {
            bail!(SLOW);
        }
        let guest = match &batch.guest {
            GuestSource::Module(wasm) => self.reader.guest(&batch.guest_name, wasm.0.clone())?,
            _ => self.reader.guest_of_job(job)?,
        };
        if must_be_quick && !is_backtrace_quick(guest.wasm(), result.proof.claim().gas()) {
            bail!(SLOW);
        }
        let (args, environment) = (batch.args.0.clone(), batch.world.environment.clone());
        let assets = read_assets(batch, &self.runtimes)?;
        let settings = RunSettings::of_job(job, args, environment, assets);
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
    job.world.has_script() || KnownProgram::of_digest(&job.module).is_some()
}
