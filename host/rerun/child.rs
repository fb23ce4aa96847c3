//! Child process of the verifier, for one engine and one module. The child reads its jobs, opens
//! their slices and confines itself. Only then does it load or compile the module, and run it.

use std::fs::File;
use std::io::{self, BufReader, BufWriter};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout};
use std::sync::Arc;
use std::thread::Builder;

use super::jobs::{SeriesRunner, open_runs};
use super::messages::{EngineJob, EngineResult};
use super::module::CodePurpose;
use super::observation::SeriesObserver;
use super::series::{CodeSource, JobSeries, read_code, write_code};
use super::symbols::ModuleSymbols;
use super::varied_code::MeteredCode;
use crate::job::Asset;
use crate::limits::Limits;
use crate::proof::profile;
use crate::sandbox::examine::{
    ReferenceRuns, SNAPSHOT_BYTES_MAX, SnapshotMemory, prepare_pools, snapshot_file,
};
use crate::sandbox::isolation::CodeFile;
use crate::sandbox::mapped::{receive_assets, receive_file, send_file};
use crate::sandbox::worker::{
    self, Bounds, Hello, HelloError, IDLE_MAX, ProcessExit, ProcessPurpose,
};
use crate::sandbox::{
    DecoderResources, Reference, ReferenceEngine, RunControl, SandboxError, with_guest_stack,
};

/// Hidden subcommand that runs the child.
pub const COMMAND: &str = "run-on-one-engine";

/// Address space in addition to the guest's memory. An engine reserves about 8 GiB for that memory;
/// an interpreter moves the memory to grow it.
const MEMORY_BYTES: u64 = 12 << 30;
const POOL_BYTES: u64 = 5 << 30;

/// Minimum gas per second of the slowest engine. The base time covers compilation. One microsecond
/// per unit is far slower than anything measured, so that this bound cannot make a true proof
/// unverifiable.
const GAS_A_SECOND: u64 = 1_000_000;
const CPU_SECONDS: u64 = 300;
const CPU_SECONDS_A_MIB: u64 = 10;

/// Code of the failure of an engine that cannot load the file that it got.
const CODE_REFUSED: &str = "code_refused";

/// The result of a run, with the memory if it was requested.
pub type JobAnswer = (EngineResult, Option<Vec<u8>>);

/// The end of a child that has not given all results.
pub struct BrokenSeries {
    /// The results of the runs that had ended.
    pub answers: Vec<JobAnswer>,
    pub failure: EngineResult,
}

/// The result of each run of a series.
pub type SeriesEnd = Result<Vec<JobAnswer>, BrokenSeries>;

/// Runs `series` in a child process of `program`, which must be the same binary as this `node`.
/// If the series returns code, `on_compiled` gets it before the first run ends.
pub fn run(
    program: &Path,
    series: &JobSeries,
    file: Option<&CodeFile>,
    on_compiled: impl FnOnce(Vec<u8>),
) -> SeriesEnd {
    let failed =
        |answers, why| Err(BrokenSeries { answers, failure: EngineResult::engine_failed(why) });
    let engine = series.jobs[0].engine;
    let child = match worker::start_with_socket(program, &[COMMAND]) {
        Ok(child) => child,
        Err(error) => {
            return failed(Vec::new(), format!("cannot start a process for {engine}, {error}"));
        }
    };
    let mut answers = Vec::new();
    let mapped = series.mapped_files();
    let write_job = |input: ChildStdin| {
        let socket = UnixStream::from(OwnedFd::from(input));
        send_file(&socket, file.map(CodeFile::as_fd))?;
        mapped.send(&socket).and_then(|()| series.write(&mut BufWriter::new(socket)))
    };
    let exchange = |input, output| {
        std::thread::scope(|scope| {
            let writer = Builder::new().spawn_scoped(scope, || write_job(input))?;
            // The child's answer is more useful than the error of writing to it. If the answer is
            // invalid, its pipe is closed. So a child that keeps answering without reading its
            // job ends, and the writer thread ends too.
            let read = read_answers(output, series, &mut answers, on_compiled);
            read.and(writer.join().unwrap_or(Ok(())))
        })
    };
    let supervised = worker::supervise(child, IDLE_MAX, exchange);
    if let Err(changed) = mapped.check() {
        return Err(BrokenSeries {
            answers: Vec::new(),
            failure: EngineResult::of_error(&changed),
        });
    }
    match supervised {
        Ok((Ok(()), _)) => Ok(answers),
        Ok((Err(_), ProcessExit { has_hung: true, .. })) => {
            failed(answers, format!("{engine} has done nothing for {} s", IDLE_MAX.as_secs()))
        }
        Ok((Err(error), ProcessExit { status, stderr, .. })) => {
            failed(answers, format!("{engine} broke off: {error} ({status}){stderr}"))
        }
        Err(error) => failed(answers, format!("cannot watch {engine}: {error}")),
    }
}

/// Returns whether the child could not load its file of code.
pub fn has_refused_code(end: &SeriesEnd) -> bool {
    let (Ok(answers) | Err(BrokenSeries { answers, .. })) = end;
    let mut results = answers.iter().map(|(result, _)| result);
    results.any(|it| matches!(it, EngineResult::Failed { code, .. } if code == CODE_REFUSED))
}

fn read_answers(
    output: ChildStdout,
    series: &JobSeries,
    answers: &mut Vec<JobAnswer>,
    on_compiled: impl FnOnce(Vec<u8>),
) -> io::Result<()> {
    let mut output = BufReader::new(output);
    Hello::read(&mut output, &profile().digest()).map_err(|error| match error {
        HelloError::Pipe(error) => error,
        error @ HelloError::OtherBuild => io::Error::other(error),
    })?;
    if series.returns_code()
        && let Some(code) = read_code(&mut output)?
    {
        on_compiled(code);
    }
    for _ in series.jobs.iter().flat_map(|job| 0..job.runs) {
        answers.push(EngineResult::read(&mut output)?);
    }
    Ok(())
}

/// Computes the resource bounds of a child for `series`.
fn bounds(series: &JobSeries) -> Bounds {
    let gas_seconds =
        |job: &EngineJob| u64::from(job.runs).saturating_mul(job.gas_max() / GAS_A_SECOND);
    let guest_bytes = |job: &EngineJob| {
        let memory = job.inputs.settings.limits.memory_bytes.min(Limits::MEMORY_BYTES_MAX);
        memory.saturating_add(job.output_bytes_max()).saturating_mul(2)
    };
    let compile_seconds = CPU_SECONDS_A_MIB * (series.wasm.len() as u64 >> 20);
    let seconds = series.jobs.iter().map(gas_seconds);
    Bounds {
        cpu_seconds: seconds.fold(CPU_SECONDS + compile_seconds, u64::saturating_add),
        memory_bytes: MEMORY_BYTES
            .saturating_add(series.jobs.iter().map(guest_bytes).max().unwrap_or(0)),
    }
}

/// Executes the jobs from standard input. The process is unusable afterwards.
pub fn serve_one_job() -> io::Result<()> {
    worker::enter()?;
    let (code, mapped) = receive_files()?;
    let series = JobSeries::read(&mut io::stdin().lock(), &mapped)?;
    let runs = open_runs(&series.jobs);
    let may_share = may_share(&series.jobs);
    let snapshot = may_share.then(snapshot_memory).flatten();
    prepare_pools();
    // There is still only one thread. Threads that it starts later inherit the same denial.
    let mut denied = worker::deny_access(bounds(&series), ProcessPurpose::Verify)?;
    // The compiler and the decoder each have their threads.
    denied.allow_threads(2 * series.threads);
    if let Some(code) = &code {
        denied.allow_mapped(code.metadata()?.len());
    }
    if snapshot.is_some() {
        // A second map writes the snapshot.
        denied.allow_mapped(SNAPSHOT_BYTES_MAX);
    }
    let engine = engine_of(&series);
    let pooled = engine.as_ref().ok().filter(|_| may_share).and_then(ReferenceEngine::with_pool);
    if pooled.is_some() {
        denied.allow_mapped(POOL_BYTES);
    }
    // Repeated runs are compared, so they share no cache.
    let is_repeated = runs.len() > series.jobs.len();
    let control = RunControl {
        decoder_resources: (!is_repeated)
            .then(|| Arc::new(DecoderResources::with_threads(series.threads))),
        ..RunControl::default()
    };
    with_guest_stack(|| {
        denied.allow_loading()?;
        let loaded = engine.as_ref().ok().zip(code).map(|(engine, code)| {
            let copy = code.try_clone();
            Ok(in_pool(load(engine, code)?, |_| load(pooled.as_ref()?, copy.ok()?).ok()))
        });
        let confinement = denied.confine()?;
        let mut output = BufWriter::new(io::stdout().lock());
        Hello { rules: profile().digest(), confinement }.write(&mut output)?;
        let mut symbols = None;
        let varies_code = series.jobs[0].variation.varies_code();
        let meter = || {
            let meter = if varies_code { MeteredCode::varied } else { MeteredCode::plain };
            meter(&series.wasm).map_err(SandboxError::Meter)
        };
        let compile = || {
            if series.source != CodeSource::Unmetered {
                let varied = varies_code.then(meter).transpose()?;
                let metered = varied.as_ref().map_or(&series.wasm[..], |it| &it.metered);
                // SAFETY: an engine with the same settings has just made the code.
                let copy = |it: &Reference| unsafe { pooled.as_ref()?.load(&it.code()?) }.ok();
                return Ok(in_pool(engine?.compile(metered)?, copy));
            }
            let read = ModuleSymbols::new(&series.wasm, meter()?);
            engine?.compile(&symbols.insert(read).metered)
        };
        let reference = match loaded {
            Some(loaded) => loaded,
            None => compile().map_err(|error| EngineResult::of_error(&error)),
        };
        if series.returns_code() {
            write_code(reference.as_ref().ok().and_then(Reference::code).as_deref(), &mut output)?;
        }
        let guest = reference.as_ref().map(|reference| ReferenceRuns::new(reference, snapshot));
        let runner = SeriesRunner { control, symbols, observer: SeriesObserver::default() };
        runner.run_all(guest, runs, output)
    })?
}

/// Returns whether the jobs may share a snapshot or a pool. A run that checks a claim or an engine
/// shares nothing.
fn may_share(jobs: &[EngineJob]) -> bool {
    let only_observes = |job: &EngineJob| {
        job.observes.is_some() && job.window.is_none() && job.claimed.is_none() && job.runs == 1
    };
    jobs.len() > 1 && jobs[0].engine.tier().is_some() && jobs.iter().all(only_observes)
}

/// After a failure here, each run calls the start functions.
fn snapshot_memory() -> Option<SnapshotMemory> {
    SnapshotMemory::new(snapshot_file().ok()?.into(), None).ok()
}

/// Returns the `copy` of a program in a pool, unless a snapshot may save more time.
fn in_pool(plain: Reference, copy: impl FnOnce(&Reference) -> Option<Reference>) -> Reference {
    if plain.allows_snapshots() { plain } else { copy(&plain).unwrap_or(plain) }
}

/// Receives the code and the mapped assets that precede the job. Only a socket can pass files.
fn receive_files() -> io::Result<(Option<File>, Vec<Asset>)> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    if !input.metadata()?.file_type().is_socket() {
        return Ok((None, Vec::new()));
    }
    let socket = OwnedFd::from(input).into();
    Ok((receive_file(&socket)?, receive_assets(&socket)?))
}

fn engine_of(series: &JobSeries) -> Result<ReferenceEngine, SandboxError> {
    let engine = series.jobs[0].engine;
    match (series.source, engine.tier()) {
        (CodeSource::File(CodePurpose::Runs), Some(tier)) => ReferenceEngine::of_tier(tier),
        (CodeSource::File(_), _) => ReferenceEngine::new(engine),
        (CodeSource::Module { .. }, _) => ReferenceEngine::with_threads(engine, series.threads),
        (CodeSource::Unmetered, _) => ReferenceEngine::with_backtraces(engine, series.threads),
    }
}

fn load(engine: &ReferenceEngine, code: File) -> Result<Reference, EngineResult> {
    // SAFETY: the host sends only code from its own program or under its MAC, and discards the
    // results if the file changes.
    unsafe { engine.load_file(code) }.map_err(|error| EngineResult::Failed {
        code: CODE_REFUSED.to_owned(),
        message: error.to_string(),
    })
}
