//! Starter of workers: keeps spare ones that have run nothing.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::Builder;

use crossbeam_channel::{Receiver, Sender, bounded, unbounded};

use super::cores::CoreShare;
use super::host::WorkerProcess;
use super::zygote::Zygote;
use crate::error::WorkerError;

/// Spare workers that have run nothing.
const SPARE_WORKERS: usize = 2;

type StartedWorker = Result<WorkerProcess, WorkerError>;

/// The thread that starts workers. They die with the thread that has started their zygote, so that
/// must be one that lives as long as the pool.
pub struct Starter {
    /// A request without a share and a receiver of its own is for a spare worker.
    requests: Sender<Option<(CoreShare, Sender<StartedWorker>)>>,
    started: Receiver<StartedWorker>,
    has_namespaces: Arc<AtomicBool>,
}

/// Starts a worker, and before it a new zygote if there is none or if it has died.
fn start_worker(
    program: &Path,
    zygote: &mut Option<Zygote>,
    has_namespaces: &AtomicBool,
    share: &CoreShare,
) -> StartedWorker {
    if let Some(running) = zygote {
        match WorkerProcess::start(running, share) {
            Err(WorkerError::Zygote { .. }) => {}
            started => return started,
        }
    }
    // The former one must end first: its namespaces may count towards a limit.
    *zygote = None;
    WorkerProcess::start(zygote.insert(start_zygote(program, has_namespaces)?), share)
}

fn start_zygote(program: &Path, has_namespaces: &AtomicBool) -> Result<Zygote, WorkerError> {
    let zygote = Zygote::start(program)?;
    has_namespaces.store(zygote.has_namespaces, Ordering::Relaxed);
    Ok(zygote)
}

impl Starter {
    pub fn new(program: PathBuf) -> io::Result<Self> {
        // No owner: at most one request waits for each run.
        let ((requests, waiting), (ready, started)) = (unbounded(), unbounded());
        let has_namespaces = Arc::<AtomicBool>::default();
        let shared = has_namespaces.clone();
        Builder::new().name("worker-starter".to_owned()).spawn(move || {
            // After a failure, the first request tries again and gets the error.
            let mut zygote = start_zygote(&program, &shared).ok();
            for request in waiting {
                let (share, ready) =
                    Option::unwrap_or(request, (CoreShare::single(), ready.clone()));
                // If the pool has gone, the worker is dropped here.
                drop(ready.send(start_worker(&program, &mut zygote, &shared, &share)));
            }
        })?;
        Ok(Self { requests, started, has_namespaces })
    }

    /// Requests the first spare workers.
    pub fn fill_stock(&self) {
        self.request_workers(SPARE_WORKERS);
    }

    /// Returns whether workers have namespaces of their own, once one has started.
    pub fn has_namespaces(&self) -> bool {
        self.has_namespaces.load(Ordering::Relaxed)
    }

    fn request_workers(&self, count: usize) {
        for _ in 0..count {
            // The thread lives as long as this sender.
            let _ = self.requests.send(None);
        }
    }

    /// Starts a worker with helper threads. A spare one is confined, and can start none.
    pub fn start_with_threads(&self, share: CoreShare) -> StartedWorker {
        let (ready, started) = bounded(1);
        drop(self.requests.send(Some((share, ready))));
        started.recv().unwrap_or(Err(WorkerError::Resources(io::ErrorKind::BrokenPipe.into())))
    }

    /// Returns a worker that has run nothing, and requests another spare one. A worker may
    /// have died since, or could not start at that time; then tries the next.
    pub fn take(&self) -> StartedWorker {
        let mut taken = Err(WorkerError::Resources(io::ErrorKind::BrokenPipe.into()));
        for _ in 0..=SPARE_WORKERS {
            self.request_workers(1);
            let Ok(started) = self.started.recv() else { return taken };
            taken = started;
            if taken.as_mut().is_ok_and(WorkerProcess::is_alive) {
                break;
            }
        }
        taken
    }
}
