//! The worker's side: loads one module, and runs it on one input after another.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd as _, FromRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use compute_decoder::Threads;
use parking_lot::Mutex;
use sendfd::RecvWithFd as _;

use super::channel::{
    Channel, HAS_MAPPED, HAS_SNAPSHOT, INLINE_BYTES_MAX, IS_BASELINE, LOAD_BYTES, RunEnd, RunFault,
    StartRun, WorkerMessage, invalid,
};
use super::from_host::{HostAnswers, HostInput, WorkerChannel, pass_on};
use super::shared::{SharedMemory, Side};
use super::zygote::serve_copies;
use crate::digest::Digest;
use crate::engine::{CodeTier, Engine};
use crate::error::SandboxError;
use crate::guest_engine::{GuestEngine, LoadedProgram};
use crate::mapped::receive_assets;
use crate::snapshot::{SnapshotMemory, SnapshotProgram, SnapshotWanted, run_with_hidden_state};
use crate::threads::with_guest_stack;
use crate::worker::{self, Bounds, Hello, ProcessPurpose};
use compute_world::asset::{Asset, SharedBytes};
use compute_world::decoder_run::DecoderResources;
use compute_world::gas_meter::RunControl;
use compute_world::invocation::{Invocation, OutputListener};
use compute_world::world::WorldStart;

/// Limits of a worker. Its CPU time is unlimited, because it serves many runs. Of the memory, 8 GiB
/// are for arguments, assets, output and log, in addition to the address space that the engines
/// have reserved. The rest is for the memory of a run that begins from a snapshot, with its guards,
/// and for two maps of the snapshot. Mapped assets are added.
const BOUNDS: Bounds = Bounds { cpu_seconds: u64::MAX, memory_bytes: (8 + 5 + 2 * 4) << 30 };

/// The engines of a worker, one for each kind of code.
struct TierEngines {
    optimised: TierEngine,
    /// `None` on CPUs without a baseline compiler.
    baseline: Option<TierEngine>,
    /// Settings by which worker and host recognise each other.
    settings: Digest,
}

/// The engines for code of one compiler.
struct TierEngine {
    running: GuestEngine,
    /// For runs that begin from a snapshot.
    restoring: GuestEngine,
}

impl TierEngine {
    fn new(tier: CodeTier) -> Result<Self, SandboxError> {
        Ok(Self {
            running: GuestEngine::new(Engine::new(tier, 1)?)?,
            restoring: GuestEngine::new(Engine::without_pool(tier)?)?,
        })
    }
}

impl TierEngines {
    /// Creating an engine queries the CPU, reserves memory and installs signal handlers.
    fn new() -> Result<Self, SandboxError> {
        let optimised = TierEngine::new(CodeTier::Optimised)?;
        let settings = optimised.running.settings_digest();
        let baseline = TierEngine::new(CodeTier::Baseline).ok();
        Ok(Self { optimised, baseline, settings })
    }
}

/// Serves the host's requests for workers, and in each worker runs of one module. Returns when the
/// host closes the connection, which is standard input. Call it while the process has one thread.
pub fn serve_runs() -> io::Result<()> {
    worker::enter()?;
    let engines = TierEngines::new().map_err(io::Error::other)?;
    if !serve_copies()? {
        return Ok(());
    }
    // Here a worker begins. Its standard output is the shared memory.
    let socket = UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    let shared = SharedMemory::open(&File::from(io::stdout().as_fd().try_clone_to_owned()?))?;
    // The memory is mapped as long as this process lives.
    let shared: &'static Arc<SharedMemory> = Box::leak(Box::new(Arc::new(shared)));
    let numbers = shared.numbers();
    // Without this file, runs from a snapshot take longer.
    let pagemap = File::open("/proc/self/pagemap").ok();
    let mut denied = worker::deny_access(BOUNDS, ProcessPurpose::RunGuests)?;
    // These threads inherit the denial, and the filters apply to all. If the system has no helper
    // threads to give, runs take longer.
    let threads = || numbers.threads.load(Ordering::Relaxed) as usize;
    let count = threads();
    denied.allow_threads(count.saturating_sub(1));
    let threads = Threads::start(count, threads).unwrap_or_default();
    with_guest_stack(|| {
        denied.allow_loading()?;
        let loaded = receive_program(&engines, &socket, pagemap)?;
        let mapped = loaded.as_ref().map_or(&[][..], |loaded| &loaded.mapped);
        denied.allow_mapped(mapped.iter().map(|asset| asset.bytes().len() as u64).sum());
        let assets = mapped.iter().map(|asset| (asset.digest(), asset.clone())).collect();
        let confinement = denied.confine()?;
        // SAFETY: the host writes only 0 or 1, and this process nothing.
        let is_cancelled = unsafe { AtomicBool::from_ptr(numbers.cancelled.as_ptr().cast()) };
        let stream = File::from(OwnedFd::from(socket));
        let mut channel = Channel::new(stream, shared.clone(), Side::Worker);
        Hello { rules: engines.settings, confinement }.write(channel.stream())?;
        let Some(loaded) = loaded else { return Ok(()) };
        let channel = Arc::new(Mutex::new(channel));
        let control = RunControl {
            is_cancelled: is_cancelled.into(),
            gas_granted: (&numbers.gas_granted).into(),
            cached_tokens: (&numbers.cached_tokens).into(),
            names_calls: true,
            decoder_resources: Some(Arc::new(DecoderResources::new(threads))),
            ..RunControl::default()
        };
        let mut worker = Worker { loaded, channel, control, assets };
        loop {
            match worker.serve_run() {
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                served => served?,
            }
        }
    })?
}

/// The module that a worker serves.
struct ServedProgram<'a> {
    engine: &'a GuestEngine,
    program: LoadedProgram,
    /// `None` if no run can begin from a snapshot.
    snapshots: Option<SnapshotProgram<'a>>,
    /// The assets that each run has as mapped files.
    mapped: Vec<Asset>,
}

/// Receives the native code of a module: the digest of the host's engine settings, the kind of
/// code, and the files of code, snapshot and assets. Returns `None` if the host has other settings,
/// so that the code cannot run here.
fn receive_program<'a>(
    engines: &'a TierEngines,
    socket: &UnixStream,
    pagemap: Option<File>,
) -> io::Result<Option<ServedProgram<'a>>> {
    let (mut message, mut files) = ([0; LOAD_BYTES], [-1; 2]);
    let (bytes, count) = socket.recv_with_fd(&mut message, &mut files)?;
    if bytes == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    if bytes != LOAD_BYTES || count == 0 {
        return Err(invalid("the first message has no code"));
    }
    let mut files = files.into_iter().take(count).map(|number| {
        // SAFETY: the kernel has just created this file number for this process.
        unsafe { File::from_raw_fd(number) }
    });
    let (Some(file), snapshot) = (files.next(), files.next()) else {
        return Err(invalid("the first message has no code"));
    };
    let (settings, kind) = message.split_at(32);
    let mapped = if kind[0] & HAS_MAPPED != 0 { receive_assets(socket)? } else { Vec::new() };
    let engine = if kind[0] & IS_BASELINE != 0 {
        engines.baseline.as_ref()
    } else {
        Some(&engines.optimised)
    };
    let Some(engine) = engine.filter(|_| settings == engines.settings.as_bytes()) else {
        return Ok(None);
    };
    let load = |engine: &GuestEngine, file| {
        // SAFETY: the host sends the output of its compiler, and discards the results if the file
        // changes. The digest shows that both have the same engine settings.
        unsafe { engine.load_file(file) }.map_err(io::Error::other)
    };
    let TierEngine { running: engine, restoring } = engine;
    let program = load(engine, file.try_clone()?)?;
    let mut snapshots = None;
    if let Some(snapshot) = snapshot.filter(|_| program.exports_whole_state()) {
        // A failure is ignored: each run then calls the start functions.
        if let Ok(memory) = SnapshotMemory::new(snapshot, pagemap) {
            let program = load(restoring, file)?;
            let mut program = SnapshotProgram::new(restoring, program, memory);
            if kind[0] & HAS_SNAPSHOT != 0 {
                program.adopt()?;
            }
            snapshots = Some(program);
        }
    }
    Ok(Some(ServedProgram { engine, program, snapshots, mapped }))
}

struct Worker<'a> {
    loaded: ServedProgram<'a>,
    channel: Arc<Mutex<WorkerChannel>>,
    control: RunControl,
    /// Assets of the last run. Often the next run has the same.
    assets: HashMap<Digest, Asset>,
}

impl Worker<'_> {
    fn serve_run(&mut self) -> io::Result<()> {
        let (invocation, wanted) = self.receive_run()?;
        let shared = self.channel.lock().shared.clone();
        let numbers = shared.numbers();
        let started = |snapshot_bytes, is_shared: bool| {
            numbers.snapshot_bytes.store(snapshot_bytes, Ordering::Relaxed);
            numbers.is_shared.store(is_shared.into(), Ordering::Relaxed);
            numbers.has_started.store(1, Ordering::Release);
            if is_shared {
                // If the host has gone, the end of the run shows it.
                let _ = wait_until_stored(&mut self.channel.lock());
            }
        };
        let ServedProgram { engine, program, snapshots, .. } = &mut self.loaded;
        let (result, is_restored) = match (snapshots.as_mut(), wanted) {
            (Some(snapshots), Some(wanted)) => {
                snapshots.run(engine, program, invocation, wanted, started)
            }
            (None, _) if !program.exports_whole_state() => {
                (run_with_hidden_state(engine, program, invocation), false)
            }
            _ => (engine.run(program, invocation), false),
        };
        let mut channel = self.channel.lock();
        numbers.is_restored.store(is_restored.into(), Ordering::Relaxed);
        let snapshot_bytes = snapshots.as_ref().map_or(0, SnapshotProgram::bytes);
        numbers.snapshot_bytes.store(snapshot_bytes, Ordering::Relaxed);
        let prefix_bytes = self.control.decoder_resources.as_ref().map_or(0, |own| own.bytes());
        numbers.prefix_bytes.store(prefix_bytes, Ordering::Relaxed);
        if result.is_ok() {
            numbers.has_started.store(1, Ordering::Release);
        }
        match result {
            Ok(end) => {
                let header = RunEnd {
                    outcome: end.outcome,
                    committed: end.committed.map(|digest| *digest.as_bytes()),
                    gas: end.usage.gas,
                    memory_bytes: end.usage.memory_bytes,
                    output_bytes: end.output.len() as u64,
                    log_bytes: end.log.len() as u64,
                    has_read: end.has_read,
                };
                channel.queue(&WorkerMessage::Ended(header))?;
                if header.uses_window() {
                    channel.flush()?;
                    channel.wait_for_signal()?;
                }
                channel.queue_bytes(&end.output)?;
                channel.queue_bytes(&end.log)?;
            }
            Err(error) => channel.queue(&WorkerMessage::Failed(match error {
                SandboxError::Deadline { log } => RunFault::Deadline { log },
                SandboxError::Cancelled { log } => RunFault::Cancelled { log },
                SandboxError::HostMemory => RunFault::HostMemory,
                error => RunFault::Engine(error.to_string()),
            }))?,
        }
        channel.flush()?;
        if let Some(snapshots) = snapshots {
            snapshots.reset();
        }
        Ok(())
    }

    /// Receives a run, and says which snapshot it may leave.
    fn receive_run(&mut self) -> io::Result<(Invocation, Option<SnapshotWanted>)> {
        let mut channel = self.channel.lock();
        let start: StartRun = channel.receive()?;
        let deadline = start.timeout.and_then(|timeout| Instant::now().checked_add(timeout));
        let args = channel.receive_bytes(start.args_bytes)?;
        let mut assets = Vec::new();
        for header in &start.assets {
            let digest = Digest::from(header.digest);
            let mut asset = match self.assets.get(&digest) {
                _ if header.is_sent => {
                    Asset::known(SharedBytes::of(channel.receive_bytes(header.bytes)?), digest)
                }
                Some(asset) => asset.clone(),
                None => return Err(invalid("the worker does not have this asset")),
            };
            asset.set_name(header.name.as_deref());
            assets.push(asset);
        }
        self.assets = assets.iter().map(|asset| (asset.digest(), asset.clone())).collect();
        let is_short = start.input_bytes <= INLINE_BYTES_MAX;
        let held = if is_short { channel.receive_bytes(start.input_bytes)? } else { Vec::new() };
        let input = HostInput::new(&start, held, channel.shared.clone(), self.channel.clone());
        let world = WorldStart {
            settings: start.world.unwrap_or_default().into(),
            random_key: start.random_key.map(Digest::from),
            unpinned: start.unpinned,
            ..WorldStart::default()
        };
        let listener = start.is_streamed.then(|| {
            let channel = self.channel.clone();
            Arc::new(move |output: &[u8]| pass_on(&channel, output)) as OutputListener
        });
        let answers = start.has_answers.then(|| Box::new(HostAnswers(self.channel.clone())) as _);
        let invocation = Invocation {
            world,
            answers,
            listener,
            args: args.into(),
            assets: assets.into(),
            control: RunControl { deadline, ..self.control.clone() },
            ..Invocation::new(Box::new(input), start.limits)
        };
        Ok((invocation, start.snapshot))
    }
}

fn wait_until_stored(channel: &mut WorkerChannel) -> io::Result<()> {
    channel.queue(&WorkerMessage::Prepared)?;
    channel.flush()?;
    channel.wait_for_signal()
}
