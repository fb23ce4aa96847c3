//! The host's side of one worker: starts it, sends it runs, and watches it.

use std::io;
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use sendfd::SendWithFd as _;

use super::channel::{
    AssetHeader, Channel, HAS_MAPPED, HAS_SNAPSHOT, INLINE_BYTES_MAX, IS_BASELINE, LOAD_BYTES,
    RunEnd, STREAMED_CHUNK_BYTES, StartRun, WindowHalf, WorkerMessage, invalid,
};
use super::code_file::CodeFile;
use super::cores::CoreShare;
use super::feed::{FeedError, InputFeed};
use super::preparation::CommonSnapshot;
use super::shared::{SharedMemory, Side};
use super::turns::CoreTurns;
use super::watch::{CHECK_EVERY, LOAD_TIME, WatchedStream};
use super::zygote::{Zygote, ZygoteCopy};
use crate::digest::Digest;
use crate::engine::CodeTier;
use crate::error::{SandboxError, WorkerError};
use crate::mapped::{MappedFiles, is_mapped};
use crate::priority::Priority;
use crate::snapshot::{SNAPSHOT_BYTES_MAX, SnapshotKey, SnapshotWanted, snapshot_file};
use crate::worker::{Hello, HelloError};
use compute_world::asset::Asset;
use compute_world::interrupt::InputError;
use compute_world::invocation::{Invocation, OutputListener};
use compute_world::limits::{Limits, Usage};
use compute_world::observed::AnswerSource;
use compute_world::outcome::Outcome;
use compute_world::run::{Execution, GuestEnd, LastState};
use compute_world::streaming::streamed_bytes_max;
use compute_world::world::WorldSettings;

/// A worker process. Dropping it kills the process and waits for its end.
pub struct WorkerProcess {
    process: ZygoteCopy,
    channel: Channel<WatchedStream>,
    /// The snapshot that the worker keeps, and its bytes.
    snapshot: Option<(SnapshotKey, u64)>,
    /// The snapshot, if other workers may use it too.
    common: Option<Arc<CommonSnapshot>>,
    /// Assets that the worker has from its last run.
    assets: Vec<Digest>,
    /// Bytes of those that it holds as copies.
    assets_bytes: u64,
    /// The files that the worker maps. Each of its runs has these assets.
    pub mapped: MappedFiles,
    /// Whether the process is stopped, and uses no CPU time.
    is_stopped: bool,
    /// Whether the last guest read a longer input. Then the next one gets the first part at once.
    reads_input: bool,
}

/// The reason why a worker gave no result.
enum WorkerFailure {
    /// The worker can serve further runs.
    Reported(SandboxError),
    /// The worker must be killed.
    Lost(SandboxError),
    /// The connection broke off, or the worker sent something invalid. The worker must be killed.
    Broken(io::Error),
}

impl From<io::Error> for WorkerFailure {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

impl WorkerProcess {
    /// Starts a worker without a module, with a thread for each core of `share`.
    pub fn start(zygote: &mut Zygote, share: &CoreShare) -> Result<Self, WorkerError> {
        let (socket, remote) = UnixStream::pair().map_err(WorkerError::Resources)?;
        let (shared, shared_file) = SharedMemory::new().map_err(WorkerError::Resources)?;
        let shared = Arc::new(shared);
        shared.numbers().threads.store(share.cores, Ordering::Relaxed);
        socket.set_read_timeout(Some(CHECK_EVERY)).map_err(WorkerError::Resources)?;
        socket.set_write_timeout(Some(CHECK_EVERY)).map_err(WorkerError::Resources)?;
        let process = zygote.copy([OwnedFd::from(remote), shared_file])?;
        let stream = WatchedStream::new(socket, shared.clone(), process.id, share.clone());
        let channel = Channel::new(stream, shared, Side::Host);
        Ok(Self {
            process,
            channel,
            snapshot: None,
            common: None,
            assets: Vec::new(),
            assets_bytes: 0,
            mapped: MappedFiles::default(),
            is_stopped: false,
            reads_input: false,
        })
    }

    /// Loads the module that this worker then serves, with this priority. The worker prepares
    /// `common` in its first run, or begins with it.
    pub fn load(
        &mut self,
        code: &CodeFile,
        settings: &Digest,
        priority: Priority,
        common: Option<(Arc<CommonSnapshot>, SnapshotKey)>,
        mapped: MappedFiles,
    ) -> Result<(), WorkerError> {
        // A change to the files from which a snapshot was made must fail all runs that use it.
        self.mapped = common.as_ref().map_or(mapped, |(common, _)| common.mapped.clone());
        self.assets = self.mapped.digests().collect();
        let has_mapped = if self.mapped.is_empty() { 0 } else { HAS_MAPPED };
        let snapshot =
            common.as_ref().and_then(|(common, key)| Some((key.clone(), common.bytes()?)));
        let is_baseline = if code.tier() == CodeTier::Baseline { IS_BASELINE } else { 0 };
        let has_snapshot = if snapshot.is_some() { HAS_SNAPSHOT } else { 0 };
        (self.snapshot, self.common) = (snapshot, common.map(|(common, _)| common));
        // Without this file, each run calls the start functions.
        let own = if self.common.is_none() { snapshot_file().ok() } else { None };
        let file = self.common.as_ref().map(|common| common.as_fd());
        let file = file.or(own.as_ref().map(|own| own.as_fd()));
        let files = [Some(code.as_fd()), file].into_iter().flatten();
        let files: Vec<_> = files.map(|file| file.as_raw_fd()).collect();
        let mut message = [0; LOAD_BYTES];
        message[..32].copy_from_slice(settings.as_bytes());
        message[32] = is_baseline | has_snapshot | has_mapped;
        let stream = self.channel.stream();
        stream.watch_loading();
        let sent = stream.socket.send_with_fd(&message, &files);
        let sent = sent.and_then(|bytes| send_mapped(&self.mapped, &stream.socket).map(|()| bytes));
        let hello = match sent {
            Ok(LOAD_BYTES) => Hello::read(stream, settings),
            Ok(_) => Err(HelloError::Pipe(io::ErrorKind::WriteZero.into())),
            Err(error) => Err(error.into()),
        };
        match hello {
            // The compiler's child has reported what this kernel lacks.
            Ok(_confinement) => {
                stream.set_priority(priority);
                Ok(())
            }
            Err(HelloError::OtherBuild) => Err(WorkerError::OtherBuild),
            Err(HelloError::Pipe(cause)) => Err(self.process.death(cause)),
        }
    }

    /// Lets the long runs of this worker take turns with those of others.
    pub fn take_turns(&mut self, turns: Arc<CoreTurns>, tenant: Arc<str>) {
        self.channel.stream().turns = Some((turns, tenant));
    }

    /// Ends the process. Its memory is freed when `self` is dropped.
    pub fn kill(&mut self) {
        self.process.kill();
    }

    pub fn is_alive(&mut self) -> bool {
        self.process.is_alive()
    }

    /// Stops the process until [`WorkerProcess::go_on`]. Returns whether that was possible.
    pub fn stop(&mut self) -> bool {
        self.is_stopped = self.is_stopped || self.process.signal(Signal::STOP);
        self.is_stopped
    }

    /// Resumes a stopped process. Returns whether that was possible.
    pub fn go_on(&mut self) -> bool {
        self.is_stopped = self.is_stopped && !self.process.signal(Signal::CONT);
        !self.is_stopped
    }

    /// Returns the memory that the worker keeps for its next run, with its part of a common
    /// snapshot. A mapped file counts only if it would not exist without workers.
    pub fn kept_bytes(&self) -> u64 {
        let holders = self.common.as_ref().map_or(1, Arc::strong_count) as u64;
        let snapshot_bytes = self.snapshot.as_ref().map_or(0, |(_, bytes)| *bytes);
        self.assets_bytes + (snapshot_bytes + self.mapped.orphaned_bytes()) / holders
    }

    /// Returns the memory of the worker's prefix cache. More than a job's memory is a lie.
    pub fn prefix_bytes(&self) -> u64 {
        let bytes = self.channel.shared.numbers().prefix_bytes.load(Ordering::Relaxed);
        bytes.min(Limits::MEMORY_BYTES_MAX)
    }

    /// Returns the snapshot that the worker keeps.
    pub fn snapshot(&self) -> Option<&SnapshotKey> {
        self.snapshot.as_ref().map(|(key, _)| key)
    }

    /// Returns whether the last run began from a snapshot.
    pub fn was_restored(&self) -> bool {
        self.channel.shared.numbers().is_restored.load(Ordering::Relaxed) != 0
    }

    /// Runs the worker's module, which may leave a snapshot of `snapshot_max` bytes. The second
    /// value says whether the worker can run it again.
    pub fn run(
        &mut self,
        invocation: Invocation,
        snapshot_max: u64,
    ) -> (Result<Execution, SandboxError>, bool) {
        let (limits, control) = (invocation.limits, invocation.control.clone());
        // The worker sets it again if this run begins from a snapshot.
        let numbers = self.channel.shared.numbers();
        numbers.is_restored.store(0, Ordering::Relaxed);
        numbers.has_started.store(0, Ordering::Relaxed);
        let is_cancelled = control.is_cancelled.load(Ordering::Relaxed);
        if is_cancelled || limits.memory_bytes > Limits::MEMORY_BYTES_MAX {
            // Another worker prepares the common snapshot.
            self.common = None;
            let error = SandboxError::MemoryLimitTooHigh(limits.memory_bytes);
            return (Err(if is_cancelled { SandboxError::CANCELLED } else { error }), true);
        }
        let snapshot = SnapshotKey::of(&invocation);
        self.channel.stream().watch_run(control, limits.gas, self.common.clone());
        // The last run may have been cancelled.
        self.channel.shared.numbers().cancelled.store(0, Ordering::Relaxed);
        let result = self.exchange(invocation, snapshot_max);
        let bytes = self.channel.shared.numbers().snapshot_bytes.load(Ordering::Relaxed);
        // More is a lie of the worker, and would end the workers of others.
        self.snapshot = (bytes > 0).then_some((snapshot, bytes.min(SNAPSHOT_BYTES_MAX)));
        if result.is_err() && self.snapshot.is_none() {
            self.common = None;
        }
        let stream = self.channel.stream();
        stream.end_run();
        let error = stream.watch.error.take();
        // A slow process that begins from a snapshot is still faster than a new one.
        let is_reusable = !stream.is_slow || self.snapshot.is_some();
        if let Err(changed) = self.mapped.check() {
            return (Err(changed), false);
        }
        match result {
            Ok(end) => (Ok(end.into_execution()), is_reusable),
            Err(WorkerFailure::Reported(error)) => {
                // Any other error may come from the state of the worker, and happen again.
                let is_the_callers =
                    matches!(error, SandboxError::Deadline { .. } | SandboxError::Cancelled { .. });
                (Err(error), is_reusable && is_the_callers)
            }
            Err(WorkerFailure::Lost(error)) => (Err(error), false),
            Err(WorkerFailure::Broken(cause)) if cause.kind() == io::ErrorKind::OutOfMemory => {
                (Err(SandboxError::HostMemory), false)
            }
            Err(WorkerFailure::Broken(cause)) => {
                (Err(error.unwrap_or_else(|| self.process.death(cause).into())), false)
            }
        }
    }

    fn exchange(
        &mut self,
        invocation: Invocation,
        snapshot_max: u64,
    ) -> Result<GuestEnd, WorkerFailure> {
        let Invocation {
            mut input,
            args,
            assets,
            limits,
            world,
            control,
            trace: _,
            tenant: _,
            may_use_snapshot,
            listener,
            answers,
        } = invocation;
        let known = std::mem::take(&mut self.assets);
        let header = |asset: &Asset| AssetHeader {
            name: asset.name().map(str::to_owned),
            digest: *asset.digest().as_bytes(),
            bytes: asset.bytes().len() as u64,
            is_sent: !known.contains(&asset.digest()),
        };
        let mut start = StartRun {
            limits,
            timeout: control.deadline.map(time_left),
            input_bytes: input.len(),
            input_digest: *input.digest().as_bytes(),
            has_first_part: false,
            args_bytes: args.len() as u64,
            assets: assets.iter().map(header).collect(),
            is_streamed: listener.is_some(),
            has_answers: answers.is_some(),
            world: (*world.settings != WorldSettings::default()).then(|| (*world.settings).clone()),
            random_key: world.random_key.map(|key| *key.as_bytes()),
            unpinned: world.unpinned,
            snapshot: may_use_snapshot.then_some(SnapshotWanted {
                bytes_max: snapshot_max,
                is_for_others: self.common.is_some(),
            }),
        };
        let is_short = input.len() <= INLINE_BYTES_MAX;
        let mut feed = InputFeed::new(&mut *input, self.channel.shared.clone());
        // An error is ignored: it counts if the guest requests the part.
        start.has_first_part =
            self.reads_input && !is_short && !start.uses_window() && feed.begin().is_ok();
        self.channel.queue(&start)?;
        self.channel.queue_bytes(&args)?;
        for (asset, header) in assets.iter().zip(&start.assets) {
            if header.is_sent {
                self.channel.queue_bytes(asset.bytes())?;
            }
        }
        if is_short {
            let mut bytes = vec![0; feed.input.len() as usize];
            feed.input.read(0, &mut bytes)?;
            self.channel.queue_bytes(&bytes)?;
        }
        self.channel.flush()?;
        self.assets = assets.iter().map(Asset::digest).collect();
        let copies = assets.iter().filter(|asset| !is_mapped(asset));
        self.assets_bytes = copies.map(|asset| asset.bytes().len() as u64).sum();
        self.reads_input = start.has_first_part;
        if start.has_first_part {
            feed.prepare_next(WindowHalf::Second);
        }
        let streamed_max = streamed_bytes_max(&world.settings);
        self.serve(&mut feed, answers, limits, listener.as_ref(), streamed_max)
    }

    /// Serves the worker's requests, and gives the listener the output, until the run has ended.
    fn serve(
        &mut self,
        feed: &mut InputFeed<'_>,
        mut answers: Option<Box<dyn AnswerSource>>,
        limits: Limits,
        listener: Option<&OutputListener>,
        streamed_bytes_max: usize,
    ) -> Result<GuestEnd, WorkerFailure> {
        let mut streamed_bytes = 0;
        loop {
            if answers.is_some() {
                // The worker may have waited for a pipe of the command.
                self.channel.stream().excuse_wait();
            }
            match self.channel.receive()? {
                WorkerMessage::Wrote => {
                    let output = self.channel.receive_block(STREAMED_CHUNK_BYTES)?;
                    streamed_bytes += output.len();
                    let listener = listener.filter(|_| streamed_bytes <= streamed_bytes_max);
                    let unwanted = || invalid("the worker sent output that has no listener");
                    listener.ok_or_else(unwanted)?(&output);
                }
                WorkerMessage::ReadInput { offset, bytes, half } => {
                    self.reads_input = true;
                    let is_sequential = feed.provide(offset, bytes, half)?;
                    self.channel.signal()?;
                    if is_sequential {
                        feed.prepare_next(half.other());
                    }
                }
                WorkerMessage::Ask(question) => {
                    let answer = answers.as_mut().map(|source| source.answer(&question));
                    let answer = answer.transpose()?.flatten();
                    let answer = answer.ok_or_else(|| invalid("a question has no answer"))?;
                    self.channel.send_block(&answer)?;
                }
                WorkerMessage::FetchInput => {
                    feed.input.fetch()?;
                    self.channel.queue(&(feed.input.len(), feed.input.digest().as_bytes()))?;
                    self.channel.flush()?;
                }
                WorkerMessage::Prepared => {
                    self.common.iter().for_each(|common| common.save());
                    self.channel.signal()?;
                }
                WorkerMessage::Ended(end) => return Ok(self.receive_end(end, limits)?),
                WorkerMessage::Failed(fault) => return Err(WorkerFailure::Reported(fault.into())),
            }
        }
    }

    /// Receives the output and the log. Refuses an end that no guest can reach within its limits.
    fn receive_end(&mut self, end: RunEnd, limits: Limits) -> io::Result<GuestEnd> {
        let is_possible = end.outcome != Outcome::Failed(0)
            && end.gas <= limits.gas
            && end.memory_bytes <= limits.memory_bytes
            && end.output_bytes <= limits.output_bytes
            && end.log_bytes <= limits.log_bytes;
        if !is_possible {
            return Err(invalid("the worker exceeded the limits of its run"));
        }
        if end.uses_window() {
            // The host no longer writes parts of the input to the window.
            self.channel.signal()?;
        }
        let output = self.channel.receive_bytes(end.output_bytes)?;
        let log = self.channel.receive_bytes(end.log_bytes)?;
        Ok(GuestEnd {
            outcome: end.outcome,
            committed: end.committed.map(Digest::from),
            output,
            log,
            usage: Usage { gas: end.gas, memory_bytes: end.memory_bytes },
            has_read: end.has_read,
            trace: None,
            last_state: LastState::default(),
        })
    }
}

impl From<InputError> for WorkerFailure {
    fn from(error: InputError) -> Self {
        Self::Lost(error.into())
    }
}

impl From<FeedError> for WorkerFailure {
    fn from(error: FeedError) -> Self {
        match error {
            FeedError::BeyondInput => invalid("the worker requested bytes beyond its input").into(),
            FeedError::Input(error) => error.into(),
        }
    }
}

/// Sends the files of mapped assets, if there are any. Many do not fit in the socket's buffer.
fn send_mapped(mapped: &MappedFiles, socket: &UnixStream) -> io::Result<()> {
    if mapped.is_empty() {
        return Ok(());
    }
    socket.set_write_timeout(Some(LOAD_TIME))?;
    mapped.send(socket)?;
    socket.set_write_timeout(Some(CHECK_EVERY))
}

fn time_left(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now())
}
