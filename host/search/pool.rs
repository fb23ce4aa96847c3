//! `SearchPool`: worker processes, whose replies come in the order of their tasks.

use std::collections::VecDeque;
use std::io::{self, BufWriter};
use std::net::Shutdown;
use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Context as _, bail};
use compute_rerun::{EngineJob, JobSeries};
use compute_sandbox::isolation::CodeFile;
use compute_sandbox::mapped::send_file;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded};

use crate::messages::{SearchChild, SearchReply, SearchTask, WorkerSetup, receive, send};
use crate::worker;

/// Limit on the tasks without a reply, and so on the workers.
pub const TASKS_MAX: usize = 64;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// All that a worker gets at its start.
pub struct SearchedGuests {
    pub codes: Vec<CodeFile>,
    /// One for each guest. The reviewed builds follow, as their codes do.
    pub jobs: Vec<EngineJob>,
    pub setup: WorkerSetup,
}

type ReplySlot = Sender<anyhow::Result<SearchReply>>;

pub struct SearchPool {
    /// `None` ends the threads. No owner: the queue belongs to one command.
    tasks: Option<Sender<(SearchTask, ReplySlot)>>,
    replies: VecDeque<Receiver<anyhow::Result<SearchReply>>>,
    workers: Vec<(UnixStream, JoinHandle<()>)>,
}

impl SearchPool {
    pub fn start(guests: &Arc<SearchedGuests>, workers: usize) -> anyhow::Result<Self> {
        let (tasks, queue) = bounded(TASKS_MAX);
        let mut pool = Self { tasks: Some(tasks), replies: VecDeque::new(), workers: Vec::new() };
        for _ in 0..workers.min(TASKS_MAX) {
            let child = SearchChild::start(worker::COMMAND)?;
            let socket = child.socket.try_clone()?;
            let (guests, queue) = (guests.clone(), queue.clone());
            let thread = std::thread::Builder::new().spawn(move || drive(child, &guests, &queue));
            pool.workers.push((socket, thread.context("cannot start a thread; lower --jobs")?));
        }
        Ok(pool)
    }

    pub fn waiting(&self) -> usize {
        self.replies.len()
    }

    pub fn submit(&mut self, task: SearchTask) {
        let (slot, reply) = bounded(1);
        // Without any worker, an earlier reply has the reason.
        if let Some(tasks) = &self.tasks {
            let _ = tasks.send((task, slot));
        }
        self.replies.push_back(reply);
    }

    /// Returns the reply to the oldest task; `None` if there is none, or once it `is_ended`.
    pub fn next(&mut self, is_ended: &dyn Fn() -> bool) -> anyhow::Result<Option<SearchReply>> {
        let Some(oldest) = self.replies.pop_front() else { return Ok(None) };
        while !is_ended() {
            match oldest.recv_timeout(CHECK_INTERVAL) {
                Ok(Ok(SearchReply { failure: Some(why), .. })) => bail!(why),
                Ok(reply) => return reply.map(Some).context("a worker of the search has failed"),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => bail!("the search has lost its workers"),
            }
        }
        Ok(None)
    }
}

impl Drop for SearchPool {
    fn drop(&mut self) {
        self.tasks = None;
        for (socket, thread) in self.workers.drain(..) {
            let _ = socket.shutdown(Shutdown::Both);
            let _ = thread.join();
        }
    }
}

/// Passes tasks to one worker. Its failure is the reply to its task, or to the next one.
fn drive(child: SearchChild, guests: &SearchedGuests, queue: &Receiver<(SearchTask, ReplySlot)>) {
    let mut unanswered = None;
    let ended = child.exchange(|socket| {
        guests.send(&socket)?;
        for (task, slot) in queue {
            let slot = unanswered.insert(slot);
            send(&socket, &task)?;
            let _ = slot.send(Ok(receive(&socket)?));
        }
        Ok(())
    });
    if let Err(error) = ended
        && let Some(slot) = unanswered.or_else(|| Some(queue.recv().ok()?.1))
    {
        let _ = slot.try_send(Err(error));
    }
}

impl SearchedGuests {
    fn send(&self, socket: &UnixStream) -> io::Result<()> {
        self.codes.iter().try_for_each(|code| send_file(socket, Some(code.as_fd())))?;
        send_file(socket, None)?;
        let series = JobSeries::without_code(&self.jobs);
        series.mapped_files().send(socket)?;
        series.write(&mut BufWriter::new(socket))?;
        send(socket, &self.setup)
    }
}
