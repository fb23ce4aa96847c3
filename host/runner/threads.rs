//! Threads of the runner, each of which takes up one slice after another. To wake a thread for each
//! slice takes longer than a short run (`benches/overhead.rs`).

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::{Builder, sleep};
use std::time::Duration;

use compute_base::process::{ProcessError, check_threads};
use compute_sandbox::{GUEST_STACK_BYTES, Priority, SandboxError, enter_guest_pool, had_long_run};
use crossbeam_channel::{Receiver, Sender, bounded, unbounded};
use parking_lot::Mutex;

type SliceWork = Box<dyn FnOnce() + Send>;

/// Threads with the stack that guests need. Once this is dropped, they end with their work.
pub struct SliceThreads {
    /// Queue of work. The callers bound its length.
    work: Sender<SliceWork>,
    /// Pieces of work that wait or are in progress.
    unfinished: Arc<AtomicUsize>,
    /// Places whose threads have not started yet, and their total number.
    unfilled: Mutex<Vec<ThreadPlace>>,
    places: usize,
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

impl SliceThreads {
    /// Starts `count` threads. A command starts most of them when there is work for them: it often
    /// has one slice.
    pub fn start(count: u32) -> Result<Self, ThreadsError> {
        let places = count as usize;
        // No owner: each piece of work holds a permit, which has an owner.
        let (work, waiting) = unbounded();
        let (left, free) = unbounded();
        let unfinished = Arc::default();
        let place = ThreadPlace { waiting, left, unfinished: Arc::clone(&unfinished) };
        let unfilled = Mutex::new(vec![place; places]);
        let threads = Self { work, unfinished, unfilled, places };
        // The threads of a command keep their priority.
        let is_command = Priority::current() == Priority::Command;
        let at_once = if is_command { places.min(1) } else { places };
        let started = (0..at_once).try_for_each(|_| threads.fill_place());
        // The system allows the other threads, too, and those that read and write files.
        check_threads(threads.unfilled.lock().len() + FILE_THREADS)?;
        started.map_err(SandboxError::Thread)?;
        if !is_command {
            let keeper = Builder::new().name("slices-keeper".to_owned());
            keeper.spawn(move || keep_filled(&free)).map_err(SandboxError::Thread)?;
        }
        Ok(threads)
    }

    /// Queues `work`, and returns at once.
    pub fn submit(&self, work: impl FnOnce() + Send + 'static) {
        let unfinished = self.unfinished.fetch_add(1, Ordering::Relaxed) + 1;
        // Sending cannot fail while the threads live, and they live as long as `self`.
        let _ = self.work.send(Box::new(work));
        if unfinished > self.places - self.unfilled.lock().len() {
            // Without another thread, those that there are do the work.
            let _ = self.fill_place();
        }
    }

    /// Starts another thread, if there is a place for it.
    fn fill_place(&self) -> io::Result<()> {
        let mut unfilled = self.unfilled.lock();
        if let Some(place) = unfilled.last() {
            place.clone().fill()?;
            unfilled.pop();
        }
        Ok(())
    }
}

/// One thread's place among the others.
#[derive(Clone)]
struct ThreadPlace {
    waiting: Receiver<SliceWork>,
    /// Takes the place of a thread that ends although there may be more work.
    left: Sender<Self>,
    unfinished: Arc<AtomicUsize>,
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
        while let Ok(work) = self.waiting.recv() {
            // The panic hook has reported a panic, and the caller notices it because no result
            // arrives.
            let _ = catch_unwind(AssertUnwindSafe(work));
            self.unfinished.fetch_sub(1, Ordering::Relaxed);
            // The priority stays low, so another thread takes the place, if somebody starts one.
            if had_long_run() && self.left.send(self.clone()).is_ok() {
                return;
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
    use std::sync::atomic::AtomicU64;
    use std::sync::mpsc::channel;

    use super::*;
    use compute_jobs::job::{Slice, Workload};
    use compute_sandbox::digest::HashThreads;
    use compute_sandbox::limits::Limits;
    use compute_sandbox::meter::QUANTUM;
    use compute_sandbox::{Invocation, Sandbox, prioritise_server};

    #[test]
    fn a_panic_ends_no_thread() {
        let threads = SliceThreads::start(2).unwrap();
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
        let threads = Priority::Command.during(|| SliceThreads::start(3)).unwrap();
        let missing = || threads.unfilled.lock().len();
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
        let threads = SliceThreads::start(1).unwrap();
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
