//! Runs of a process whose files and input come on demand. Its job is known only after its guest
//! has ended. The result then takes the usual path of that job.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::Builder;

use compute_base::binary::Binary;
use compute_base::digest::Digest;
use compute_jobs::job::{Asset, OpenSlice, RunRequest, Slice};
use compute_sandbox::process::{AnswerSource, Question};
use compute_sandbox::{
    Input, InputError, Invocation, JobInput, ROOT_TREE, RunControl, SandboxError, SharedBytes,
    StdinAccess,
};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::active_runs::RunProgress;
use super::attempt::CancelOnDrop;
use super::command_link::CommandLink;
use super::execute::invocation_of;
use super::{RunAnswer, RunError, RunnerCore, WorkloadRunner};

type SharedLink = Arc<Mutex<CommandLink>>;

impl WorkloadRunner {
    /// Runs a process for the command that listens in `directory`.
    ///
    /// The guest has a thread of its own, and no permit. It may wait for the next command of a
    /// pipeline, which would otherwise wait for that permit.
    pub(crate) async fn run_on_demand(
        &self,
        request: RunRequest,
        directory: PathBuf,
    ) -> Result<RunAnswer, RunError> {
        let caller = CancelOnDrop::default();
        let core = self.0.clone();
        let is_cancelled = caller.is_gone.clone().into();
        let (reply, ended) = oneshot::channel();
        let runtime = Handle::current();
        let run = move || {
            let _runtime = runtime.enter();
            let priority = request.options.priority;
            let control = RunControl::default();
            let control = RunControl { is_cancelled, ..control };
            let ran = priority.during(move || core.run_for_command(request, &directory, control));
            drop(reply.send(ran));
        };
        Builder::new().name("process".to_owned()).spawn(run).map_err(SandboxError::Thread)?;
        let (request, progress) = ended.await.map_err(|_| RunError::Lost)??;
        self.run_watched(request.without_reuse(), &progress).await
    }
}

impl RunnerCore {
    /// Returns the request with all that the guest has observed, and the end of the guest.
    fn run_for_command(
        self: Arc<Self>,
        mut request: RunRequest,
        directory: &Path,
        control: RunControl,
    ) -> Result<(RunRequest, RunProgress), RunError> {
        let of_link = |error| SandboxError::Input(InputError::Io(error));
        let link = Arc::new(Mutex::new(CommandLink::connect(directory).map_err(of_link)?));
        let progress = RunProgress::default();
        let active = self.active.begin(&request, &progress);
        let fetched = Arc::new(Mutex::new(None));
        let input =
            CommandInput { core: self.clone(), link: link.clone(), fetched: fetched.clone() };
        let streams = link.clone();
        let is_cancelled = control.is_cancelled.clone();
        let listener = move |piece: &[u8]| {
            if streams.lock().wrote(piece).is_err() {
                is_cancelled.store(true, Ordering::Relaxed);
            }
        };
        let invocation = Invocation {
            control: RunControl { gas_granted: progress.gas_counter().into(), ..control },
            listener: Some(Arc::new(listener)),
            answers: Some(Box::new(CommandAnswers(link.clone()))),
            ..invocation_of(&request, Box::new(input))
        };
        let guest = self.run_guest(&request, invocation);
        drop(active);
        // The reply also tells that the command has printed the streams.
        let root = link.lock().end(guest.as_ref().is_ok_and(|it| it.execution.has_read.time));
        let guest = guest?;
        let root = root.map_err(of_link)?;

        let settings = &mut request.job.settings;
        if !root.is_empty() {
            let digest = Digest::of(&root);
            settings.assets.push(Asset::known(SharedBytes::of(root), digest).named(ROOT_TREE));
        }
        let Some(FetchedInput { slice, open }) = fetched.lock().take() else {
            Arc::make_mut(&mut settings.world).input = JobInput::Stdin(StdinAccess::Withheld);
            return Ok((request, RunProgress::after(guest, None)));
        };
        // The job must have the bytes that the guest has read.
        request.slice = slice.expecting(open.digest()).with_names(request.slice.names().clone());
        Ok((request, RunProgress::after(guest, Some(open))))
    }
}

struct CommandAnswers(SharedLink);

impl AnswerSource for CommandAnswers {
    fn answer(&mut self, question: &Question) -> Result<Option<SharedBytes>, InputError> {
        Ok(Some(SharedBytes::of(self.0.lock().ask(question)?)))
    }
}

/// The standard input of the command, which reads it only if the guest does.
struct CommandInput {
    core: Arc<RunnerCore>,
    link: SharedLink,
    fetched: Arc<Mutex<Option<FetchedInput>>>,
}

struct FetchedInput {
    slice: Slice,
    open: OpenSlice,
}

impl Input for CommandInput {
    fn len(&self) -> u64 {
        self.fetched.lock().as_ref().map_or(0, |input| input.open.len())
    }

    fn digest(&self) -> Digest {
        self.fetched.lock().as_ref().map_or_else(|| Digest::of(b""), |input| input.open.digest())
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        self.fetched.lock().as_mut().map_or(Ok(()), |input| input.open.read(offset, buffer))
    }

    fn fetch(&mut self) -> Result<(), InputError> {
        let mut fetched = self.fetched.lock();
        if fetched.is_none() {
            let path = Binary(self.link.lock().input()?).into_path();
            let slice = Slice::from_file(path, u64::MAX).map_err(std::io::Error::other)?;
            let open = slice.open(&self.core.hash_threads, &Default::default());
            *fetched = Some(FetchedInput { slice, open: open.map_err(std::io::Error::other)? });
        }
        Ok(())
    }
}
