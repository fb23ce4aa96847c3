//! Runs of a process whose files and input come on demand. Its job is known only after its guest
//! has ended. The result then takes the usual path of that job.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};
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

use super::active_runs::{FinishedGuest, RunProgress};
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
        let (core, is_cancelled) = (self.0.clone(), caller.is_gone.clone().into());
        let (reply, ended) = oneshot::channel();
        let runtime = Handle::current();
        let run = move || {
            let _runtime = runtime.enter();
            let (priority, control) = (request.options.priority, RunControl::default());
            let control = RunControl { is_cancelled, ..control };
            let ran = priority.during(move || core.run_for_command(request, &directory, control));
            drop(reply.send(ran));
        };
        Builder::new().name("process".to_owned()).spawn(run).map_err(SandboxError::Thread)?;
        let (request, guest) = ended.await.map_err(|_| RunError::Lost)??;
        self.run_watched(request.without_reuse(), &RunProgress::after(guest)).await
    }
}

impl RunnerCore {
    /// Returns the request with all that the guest has observed, and the end of the guest.
    fn run_for_command(
        self: Arc<Self>,
        mut request: RunRequest,
        directory: &Path,
        control: RunControl,
    ) -> Result<(RunRequest, FinishedGuest), RunError> {
        let of_link = |error| SandboxError::Input(InputError::Io(error));
        let link = Arc::new(Mutex::new(CommandLink::connect(directory).map_err(of_link)?));
        let progress = RunProgress::default();
        let active = self.active.begin(&request, &progress);
        let fetched = Arc::new(OnceLock::new());
        let input = CommandInput {
            core: self.clone(),
            link: link.clone(),
            fetched: fetched.clone(),
            open: None,
        };
        let (streams, is_cancelled) = (link.clone(), control.is_cancelled.clone());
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
        let (guest, root) = (guest?, root.map_err(of_link)?);

        let settings = &mut request.job.settings;
        if !root.is_empty() {
            let digest = Digest::of(&root);
            settings.assets.push(Asset::known(SharedBytes::of(root), digest).named(ROOT_TREE));
        }
        match fetched.get() {
            Some(slice) => request.slice = slice.clone().with_names(request.slice.names().clone()),
            None => {
                Arc::make_mut(&mut settings.world).input = JobInput::Stdin(StdinAccess::Withheld)
            }
        }
        Ok((request, guest))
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
    fetched: Arc<OnceLock<Slice>>,
    open: Option<OpenSlice>,
}

impl Input for CommandInput {
    fn len(&self) -> u64 {
        self.open.as_ref().map_or(0, Input::len)
    }

    fn digest(&self) -> Digest {
        self.open.as_ref().map_or_else(|| Digest::of(b""), Input::digest)
    }

    fn read(&mut self, offset: u64, buffer: &mut [u8]) -> Result<(), InputError> {
        self.open.as_mut().map_or(Ok(()), |open| open.read(offset, buffer))
    }

    fn fetch(&mut self) -> Result<(), InputError> {
        if self.open.is_none() {
            let path = Binary(self.link.lock().input()?).into_path();
            let slice = Slice::from_file(path, u64::MAX).map_err(std::io::Error::other)?;
            let open = slice.open(&self.core.hash_threads, &Default::default());
            let open = open.map_err(std::io::Error::other)?;
            // The job must have the bytes that the guest has read.
            self.fetched.get_or_init(|| slice.expecting(open.digest()));
            self.open = Some(open);
        }
        Ok(())
    }
}
