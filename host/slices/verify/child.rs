//! Child process of the verifier, for one engine and one job. The child reads its job, opens its
//! slice and confines itself. Only then does it compile and run the untrusted module.

use std::fs::File;
use std::io::{self, BufReader, BufWriter, Write};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::FileTypeExt as _;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::process::{ChildStdin, ChildStdout};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::thread::Builder;
use std::time::{Duration, Instant};

use super::job::{EngineJob, EngineResult, EngineRun, SliceSource, read_code, write_code};
use crate::digest::HashThreads;
use crate::job::{Asset, OpenSlice, Slice};
use crate::limits::Limits;
use crate::proof::{Blob, profile};
use crate::sandbox::mapped::{MappedFiles, receive_assets};
use crate::sandbox::worker::{
    self, Bounds, Hello, HelloError, IDLE_MAX, ProcessExit, ProcessPurpose,
};
use crate::sandbox::{
    DecoderResources, Input as _, Invocation, Reference, ReferenceEngine, RunControl, SandboxError,
    WorldStart, with_guest_stack,
};

/// Hidden subcommand that runs the child.
pub const COMMAND: &str = "run-on-one-engine";

/// Address space in addition to the guest's memory. An engine reserves about 8 GiB for that memory;
/// an interpreter moves the memory to grow it.
const MEMORY_BYTES: u64 = 12 << 30;

/// Address space of a helper thread: its stack, and the arena that the allocator maps for it.
const HELPER_BYTES: u64 = 130 << 20;

/// Minimum gas per second of the slowest engine. The base time covers compilation. One microsecond
/// per unit is far slower than anything measured, so that this bound cannot make a true proof
/// unverifiable.
const GAS_A_SECOND: u64 = 1_000_000;
const CPU_SECONDS: u64 = 300;

/// The result of a run, with the memory if it was requested.
pub type JobAnswer = (EngineResult, Option<Vec<u8>>);

/// Runs `job` in a child process of `program`, which must be the same binary as this `node`.
/// Returns the result of each run, with the memory if it was requested; and the code of the module,
/// if it was requested and the child compiled it.
pub fn run(program: &Path, job: &EngineJob) -> (Vec<JobAnswer>, Option<Vec<u8>>) {
    let failed = |message: String| {
        let failed = EngineResult::Failed { code: "engine_failed".to_owned(), message };
        (vec![(failed, None)], None)
    };
    let mut job = job.clone();
    if let SliceSource::File(path) = &mut job.inputs.slice
        && let Ok(absolute) = std::path::absolute(&*path)
    {
        // The child starts in the root directory.
        *path = absolute;
    }
    let child = match worker::start_with_socket(program, &[COMMAND]) {
        Ok(child) => child,
        Err(error) => {
            return failed(format!("cannot start a process for {}, {error}", job.engine));
        }
    };
    let (mut answers, mut code) = (Vec::new(), None);
    let mapped = MappedFiles::of(&job.inputs.settings.assets);
    let write_job = |input: ChildStdin| {
        let socket = UnixStream::from(OwnedFd::from(input));
        mapped.send(&socket).and_then(|()| job.write(&mut BufWriter::new(socket)))
    };
    let exchange = |input, output| {
        std::thread::scope(|scope| {
            let writer = Builder::new().spawn_scoped(scope, || write_job(input))?;
            // The child's answer is more useful than the error of writing to it. If the answer is
            // invalid, its pipe is closed. So a child that keeps answering without reading its
            // job ends, and the writer thread ends too.
            let read = read_answers(output, &job, &mut answers, &mut code);
            read.and(writer.join().unwrap_or(Ok(())))
        })
    };
    let supervised = worker::supervise(child, IDLE_MAX, exchange);
    if let Err(changed) = mapped.check() {
        return (vec![(self::failed(&changed), None)], None);
    }
    match supervised {
        Ok((Ok(()), _)) => (answers, code),
        Ok((Err(_), ProcessExit { has_hung: true, .. })) => {
            failed(format!("{} has done nothing for {} s", job.engine, IDLE_MAX.as_secs()))
        }
        Ok((Err(error), ProcessExit { status, stderr, .. })) => {
            failed(format!("{} broke off: {error} ({status}){stderr}", job.engine))
        }
        Err(error) => failed(format!("cannot watch {}: {error}", job.engine)),
    }
}

fn read_answers(
    output: ChildStdout,
    job: &EngineJob,
    answers: &mut Vec<JobAnswer>,
    code: &mut Option<Vec<u8>>,
) -> io::Result<()> {
    let mut output = BufReader::new(output);
    Hello::read(&mut output, &profile().digest()).map_err(|error| match error {
        HelloError::Pipe(error) => error,
        error @ HelloError::OtherBuild => io::Error::other(error),
    })?;
    if job.returns_code {
        *code = read_code(&mut output)?;
    }
    for _ in 0..job.runs {
        answers.push(EngineResult::read(&mut output)?);
    }
    Ok(())
}

/// Computes the resource bounds of a child for `job`.
fn bounds(job: &EngineJob) -> Bounds {
    let gas_seconds = u64::from(job.runs).saturating_mul(job.gas_max() / GAS_A_SECOND);
    Bounds {
        cpu_seconds: CPU_SECONDS.saturating_add(gas_seconds),
        memory_bytes: MEMORY_BYTES
            .saturating_add(
                2 * job.inputs.settings.limits.memory_bytes.min(Limits::MEMORY_BYTES_MAX),
            )
            .saturating_add(job.output_bytes_max().saturating_mul(2))
            .saturating_add(HELPER_BYTES * job.threads.saturating_sub(1) as u64),
    }
}

/// Executes the job from standard input. The process is unusable afterwards.
pub fn serve_one_job() -> io::Result<()> {
    worker::enter()?;
    let mapped = mapped_assets()?;
    let job = EngineJob::read(&mut io::stdin().lock(), mapped)?;
    let slice = match &job.inputs.slice {
        SliceSource::File(path) => Slice::from_file(path, u64::MAX),
        SliceSource::Bytes(bytes) => Ok(Slice::from_bytes(bytes.clone())),
    };
    let open = |slice: &Slice| slice.open(&HashThreads::new(1), &AtomicU64::new(0));
    // Open one handle for each run, because nothing can be opened after confinement.
    let slices =
        slice.and_then(|slice| (0..job.runs).map(|_| open(&slice)).collect::<Result<Vec<_>, _>>());
    let slices = slices.map_err(io::Error::other)?;
    // There is still only one thread. Threads that it starts for guests inherit the same denial.
    let denied = worker::deny_access(bounds(&job), ProcessPurpose::Verify)?;
    let control = RunControl {
        decoder_resources: (job.threads > 1)
            .then(|| Arc::new(DecoderResources::with_threads(job.threads))),
        ..RunControl::default()
    };
    with_guest_stack(|| {
        let confinement = denied.confine()?;
        let mut output = BufWriter::new(io::stdout().lock());
        Hello { rules: profile().digest(), confinement }.write(&mut output)?;
        run_all(&job, &control, slices, output)
    })?
}

/// Receives the mapped assets that precede the job. Only a socket can pass files.
fn mapped_assets() -> io::Result<Vec<Asset>> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    if !input.metadata()?.file_type().is_socket() {
        return Ok(Vec::new());
    }
    receive_assets(&OwnedFd::from(input).into())
}

fn run_all(
    job: &EngineJob,
    control: &RunControl,
    slices: Vec<OpenSlice>,
    mut to: impl Write,
) -> io::Result<()> {
    let (reference, code) = compiled(job);
    if job.returns_code {
        write_code(code.as_deref(), &mut to)?;
    }
    for slice in slices {
        let input = Blob { blake3: slice.digest(), bytes: slice.len() };
        if job.claimed.is_some_and(|(claimed, _)| claimed != input) {
            EngineResult::OtherSlice(input).write(None, &mut to)?;
            continue;
        }
        let ran = match &reference {
            Ok(reference) => run_once(job, control, reference, input, slice),
            Err(error) => Err(failed(error)),
        };
        match ran {
            Ok((found, memory)) => {
                EngineResult::Found(Box::new(found)).write(memory.as_deref(), &mut to)?
            }
            Err(answer) => answer.write(None, &mut to)?,
        }
    }
    Ok(())
}

/// Loads the code that came with the job, or compiles the module. Returns the code if it is new and
/// requested.
fn compiled(job: &EngineJob) -> (Result<Reference, SandboxError>, Option<Vec<u8>>) {
    let engine = match ReferenceEngine::new(job.engine) {
        Ok(engine) => engine,
        Err(error) => return (Err(error), None),
    };
    // SAFETY: the host sends only code that it has kept under its MAC since a child of this binary
    // compiled it.
    let kept = job.code.as_ref().map(|code| unsafe { engine.load(code) });
    if let Some(Ok(reference)) = kept {
        return (Ok(reference), None);
    }
    let compiled = engine.compile(&job.module);
    let code = compiled.as_ref().ok().filter(|_| job.returns_code).and_then(Reference::code);
    (compiled, code)
}

fn failed(error: &SandboxError) -> EngineResult {
    match error {
        SandboxError::BeyondClaim(beyond) => EngineResult::Beyond(*beyond),
        error => EngineResult::Failed { code: error.code().to_owned(), message: error.to_string() },
    }
}

fn run_once(
    job: &EngineJob,
    control: &RunControl,
    reference: &Reference,
    input: Blob,
    slice: OpenSlice,
) -> Result<(EngineRun, Option<Vec<u8>>), EngineResult> {
    let clock = Instant::now();
    let work = Invocation {
        args: job.inputs.settings.args.clone(),
        assets: job.inputs.settings.assets.as_slice().into(),
        control: RunControl {
            deadline: job.inputs.timeout_ms.map(|timeout| clock + Duration::from_millis(timeout)),
            claimed: job.claimed.map(|(_, claimed)| claimed),
            ..control.clone()
        },
        trace: job.window,
        world: WorldStart {
            settings: job.inputs.settings.world.clone(),
            random_key: job.random_key,
        },
        ..Invocation::new(Box::new(slice), job.inputs.settings.limits)
    };
    let execution = reference.run(work).map_err(|error| failed(&error))?;
    let duration_us = u64::try_from(clock.elapsed().as_micros()).unwrap_or(u64::MAX);
    Ok(EngineRun::new(input, execution, duration_us, job.tells_trace))
}
