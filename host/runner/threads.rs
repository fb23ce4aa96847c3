//! Threads of the runner, each of which takes up one slice after another. To wake a thread for each
//! slice takes longer than a short run (`benches/overhead.rs`).

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::{Builder, sleep};
use std::time::Duration;

use compute_base::process::{ProcessError, check_threads};
use compute_sandbox::{GUEST_STACK_BYTES, Priority, SandboxError, enter_guest_pool, had_long_run};
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender, bounded, unbounded};
use parking_lot::Mutex;

type SliceWork = Box<dyn FnOnce() + Send>;

/// Threads with the stack that guests need. Once this is dropped, they end with their work.
pub struct SliceThreads {
    /// Queue of work. The callers bound its length.
    work: Sender<SliceWork>,
    place: ThreadPlace,
    /// Whether the keeper starts the threads, because they must not inherit a low priority.
    has_keeper: bool,
}

struct ThreadCounts {
    /// Threads that run or are about to start.
    threads: usize,
    /// So many of them stay without work.
    kept: usize,
    max: usize,
    /// Pieces of work that wait or are in progress.
    unfinished: usize,
}

/// The reason why the threads cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ThreadsError {
    #[error(transparent)]
    Process(#[from] ProcessError),
    #[error(transparent)]
    Sandbox(#[from] SandboxError),
}

/// Threads that tokio starts for files when it needs them. It panics if it cannot.
const FILE_THREADS: usize = 4;

/// Wait after a failure to start a thread in place of one that has ended.
const RESTART_WAIT: Duration = Duration::from_secs(1);

/// Time without work after which a further thread ends.
const IDLE_TIME: Duration = Duration::from_secs(10);

impl SliceThreads {
    /// Starts `kept` threads, and up to `max` while there is work for them. A command starts most
    /// of them only then: it often has one slice.
    pub fn start(kept: usize, max: usize) -> Result<Self, ThreadsError> {
        // No owner: each piece of work holds a permit, which has an owner.
        let (work, waiting) = unbounded();
        let (vacant, free) = unbounded();
        // The threads of a command keep their priority.
        let has_keeper = Priority::current() != Priority::Command;
        let threads = if has_keeper { kept } else { kept.min(1) };
        let counts = Arc::new(Mutex::new(ThreadCounts { threads, kept, max, unfinished: 0 }));
        let place = ThreadPlace { waiting, vacant, counts };
        let started = (0..threads).try_for_each(|_| place.clone().fill());
        // The system allows the other threads, too, and those that read and write files.
        check_threads(kept - threads + FILE_THREADS)?;
        started.map_err(SandboxError::Thread)?;
        if has_keeper {
            let keeper = Builder::new().name("slices-keeper".to_owned());
            keeper.spawn(move || keep_filled(&free)).map_err(SandboxError::Thread)?;
        }
        Ok(Self { work, place, has_keeper })
    }

    /// Queues `work`, and returns at once.
    pub fn submit(&self, work: impl FnOnce() + Send + 'static) {
        let mut counts = self.place.counts.lock();
        counts.unfinished += 1;
        let needs_thread = counts.threads < counts.unfinished.min(counts.max);
        counts.threads += usize::from(needs_thread);
        drop(counts);
        // Sending cannot fail, because `self` has a receiver.
        let _ = self.work.send(Box::new(work));
        if needs_thread && self.has_keeper {
            drop(self.place.vacant.send(self.place.clone()));
        } else if needs_thread && self.place.clone().fill().is_err() {
            // Without another thread, those that there are do the work.
            self.place.counts.lock().threads -= 1;
        }
    }
}

/// One thread's place among the others.
#[derive(Clone)]
struct ThreadPlace {
    waiting: Receiver<SliceWork>,
    /// Gives the keeper a place that needs a thread.
    vacant: Sender<Self>,
    counts: Arc<Mutex<ThreadCounts>>,
}

impl ThreadPlace {
    /// Starts a thread in this place.
    fn fill(self) -> io::Result<()> {
        let (detached, is_detached) = bounded::<()>(1);
        let thread = Builder::new().name("slices".to_owned()).stack_size(GUEST_STACK_BYTES);
        let work = move || {
            let _ = is_detached.recv();
            self.work();
        };
        // glibc may read the stack of a thread that ends while it is detached.
        drop(thread.spawn(work)?);
        drop(detached);
        Ok(())
    }

    fn work(self) {
        enter_guest_pool();
        while let Some(work) = self.next_work() {
            // The panic hook has reported a panic, and the caller notices it because no result
            // arrives.
            let _ = catch_unwind(AssertUnwindSafe(work));
            self.counts.lock().unfinished -= 1;
            // The priority stays low, so another thread takes the place, if somebody starts one.
            if had_long_run() && self.vacant.send(self.clone()).is_ok() {
                return;
            }
        }
    }

    /// Returns `None` if the thread is no longer needed.
    fn next_work(&self) -> Option<SliceWork> {
        loop {
            match self.waiting.recv_timeout(IDLE_TIME) {
                Err(RecvTimeoutError::Timeout) => {}
                received => return received.ok(),
            }
            let mut counts = self.counts.lock();
            if counts.threads > counts.kept.max(counts.unfinished) {
                counts.threads -= 1;
                return None;
            }
        }
    }
}

/// Starts a thread in each place that becomes free, until all threads have ended. A thread inherits
/// the priority of the one that starts it, and this one keeps its own.
fn keep_filled(free: &Receiver<ThreadPlace>) {
    for place in free {
        while place.clone().fill().is_err() {
            sleep(RESTART_WAIT);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;
    use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
    use std::sync::mpsc::channel;

    use super::*;
    use compute_jobs::job::{Slice, Workload};
    use compute_sandbox::digest::HashThreads;
    use compute_sandbox::limits::Limits;
    use compute_sandbox::meter::QUANTUM;
    use compute_sandbox::{Invocation, Sandbox, prioritise_server};

    #[test]
    fn a_panic_ends_no_thread() {
        let threads = SliceThreads::start(2, 2).unwrap();
        let (now, most) = (Arc::new(AtomicUsize::new(0)), Arc::new(AtomicUsize::new(0)));
        let mut done = Vec::new();
        for i in 0..200 {
            let (now, most) = (now.clone(), most.clone());
            let (sender, receiver) = channel();
            done.push(receiver);
            threads.submit(move || {
                most.fetch_max(now.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
                std::thread::yield_now();
                now.fetch_sub(1, Ordering::SeqCst);
                assert!(i % 50 != 7, "a panic for the test");
                sender.send(()).unwrap();
            });
        }
        assert_eq!(done.into_iter().filter(|done| done.recv().is_err()).count(), 4);
        assert!((1..=2).contains(&most.load(Ordering::SeqCst)));
    }

    #[test]
    fn a_command_starts_threads_when_there_is_work() {
        let threads = Priority::Command.during(|| SliceThreads::start(3, 3)).unwrap();
        let missing = || 3 - threads.place.counts.lock().threads;
        let (done, is_done) = channel();
        let run_at_once = |count: usize| {
            let all = Arc::new(Barrier::new(count));
            for _ in 0..count {
                let (all, done) = (all.clone(), done.clone());
                threads.submit(move || {
                    all.wait();
                    done.send(()).unwrap();
                });
            }
            (0..count).for_each(|_| is_done.recv().unwrap());
        };
        run_at_once(1);
        assert_eq!(missing(), 2);
        run_at_once(3);
        assert_eq!(missing(), 0);
        run_at_once(3);
    }

    #[test]
    fn only_a_long_run_lowers_its_priority() {
        // A command has the priority of its caller.
        prioritise_server();
        let endless = "(module (memory (export \"memory\") 1) (func (export \"run\") (result i32)
            (loop (br 0)) unreachable))";
        let sandbox = Arc::new(Sandbox::new(1).unwrap());
        let Workload::Module(module) = Workload::from_module(endless.as_bytes()).unwrap() else {
            unreachable!()
        };
        let program = sandbox.compile(&module).unwrap();
        let nice = || rustix::process::getpriority_process(None).unwrap();
        let own = nice();
        let threads = SliceThreads::start(1, 1).unwrap();
        let of_a_run = |is_long: bool| {
            let (sender, receiver) = channel();
            let (sandbox, program) = (sandbox.clone(), program.clone());
            threads.submit(move || {
                let input = Slice::from_bytes(&b""[..]);
                let input = input.open(&HashThreads::new(1), &AtomicU64::new(0)).unwrap();
                let gas = QUANTUM * if is_long { 100 } else { 1 };
                let limits = Limits { gas, ..Limits::DEFAULT };
                sandbox.run(&program, Invocation::new(Box::new(input), limits)).unwrap();
                sender.send(nice()).unwrap();
            });
            receiver.recv().unwrap()
        };
        let [short, long, other_long, next] = [false, true, true, false].map(of_a_run);
        assert!(own < short && short < long, "{own} {short} {long}");
        assert_eq!((other_long, next), (long, short));
    }
}
