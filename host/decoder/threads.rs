//! Helper threads for parallel loops that take microseconds. A token has hundreds of such loops,
//! so between them the helpers spin; waking a thread would take longer than a loop.

use std::marker::PhantomData;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize};
use std::sync::{Arc, Barrier};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use std::{fmt, io, ptr};

/// Time without a loop after which a helper sleeps. It covers the sampling between two tokens.
const SPIN_TIME: Duration = Duration::from_millis(2);

/// Checks of a condition before a thread offers its core to others.
const SPINS: usize = 64;

/// The calling thread and its helpers. The default has no helpers.
#[derive(Default)]
pub struct Threads {
    board: Arc<LoopBoard>,
    helpers: Vec<Thread>,
    /// Returns how many threads may work at the moment.
    allowed: Option<Box<dyn Fn() -> usize + Send + Sync>>,
}

/// The place where helpers find work.
#[derive(Default)]
struct LoopBoard {
    /// The current loop, or null.
    current: AtomicPtr<ParallelLoop<'static>>,
    /// Number of loops so far.
    started: AtomicUsize,
    /// Number of threads that the current loop wants.
    wanted: AtomicUsize,
    /// Number of helpers that may be using the current loop.
    inside: AtomicUsize,
    is_closed: AtomicBool,
}

struct ParallelLoop<'a> {
    body: &'a (dyn Fn(usize) + Sync),
    /// Each thread begins with its own range, which reads memory in order, and then helps others.
    ranges: Vec<TaskRange>,
}

/// On a cache line of its own.
#[repr(align(128))]
struct TaskRange {
    next: AtomicUsize,
    end: usize,
}

impl Threads {
    /// Starts helpers, so that there are `count` threads, and waits until they run. Each loop uses
    /// as many threads as `allowed` then returns.
    ///
    /// # Errors
    ///
    /// The system cannot start a thread.
    pub fn start(
        count: usize,
        allowed: impl Fn() -> usize + Send + Sync + 'static,
    ) -> io::Result<Self> {
        let mut threads = Self::default();
        threads.allowed = Some(Box::new(allowed));
        for index in 1..count {
            let (board, ready) = (threads.board.clone(), Arc::new(Barrier::new(2)));
            let is_running = ready.clone();
            let helper = thread::Builder::new().spawn(move || {
                is_running.wait();
                board.help(index);
            })?;
            threads.helpers.push(helper.thread().clone());
            ready.wait();
        }
        Ok(threads)
    }

    /// Calls `body` once with each index below `tasks`.
    #[doc(hidden)]
    pub fn for_each(&self, tasks: usize, body: &(dyn Fn(usize) + Sync)) {
        let allowed = self.allowed.as_ref().map_or(1, |allowed| allowed());
        let count = allowed.min(self.helpers.len() + 1).min(tasks);
        if count <= 1 {
            return (0..tasks).for_each(body);
        }
        let range = |index: usize| TaskRange {
            next: (index * tasks / count).into(),
            end: (index + 1) * tasks / count,
        };
        let work = ParallelLoop { body, ranges: (0..count).map(range).collect() };
        let (board, address) = (&self.board, ptr::from_ref(&work).cast_mut().cast());
        if board.current.compare_exchange(ptr::null_mut(), address, SeqCst, SeqCst).is_err() {
            return work.run(0);
        }
        board.wanted.store(count, SeqCst);
        board.started.fetch_add(1, SeqCst);
        self.helpers[..count - 1].iter().for_each(Thread::unpark);
        work.run(0);
        board.current.store(ptr::null_mut(), SeqCst);
        while !spin_until(|| board.inside.load(SeqCst) == 0) {}
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.board.is_closed.store(true, SeqCst);
        self.helpers.iter().for_each(Thread::unpark);
    }
}

impl fmt::Debug for Threads {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} threads", self.helpers.len() + 1)
    }
}

impl LoopBoard {
    /// The life of the helper that is thread number `index`.
    fn help(&self, index: usize) {
        let mut seen = 0;
        while !self.is_closed.load(SeqCst) {
            let since = Instant::now();
            let has_work = || self.started.load(SeqCst) != seen && self.wanted.load(SeqCst) > index;
            while !spin_until(has_work) && !self.is_closed.load(SeqCst) {
                if since.elapsed() > SPIN_TIME {
                    thread::park();
                }
            }
            seen = self.started.load(SeqCst);
            self.inside.fetch_add(1, SeqCst);
            // SAFETY: the loop's owner clears the pointer, and then waits until `inside` is 0.
            if let Some(work) = unsafe { self.current.load(SeqCst).as_ref() } {
                work.run(index);
            }
            self.inside.fetch_sub(1, SeqCst);
        }
    }
}

impl ParallelLoop<'_> {
    fn run(&self, thread: usize) {
        let run = || {
            for range in self.ranges.iter().cycle().skip(thread).take(self.ranges.len()) {
                let tasks = std::iter::repeat_with(|| range.next.fetch_add(1, Relaxed));
                tasks.take_while(|task| *task < range.end).for_each(self.body);
            }
        };
        // After a panic, the result would lack a part, or other threads would use a freed loop.
        catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|_| std::process::abort());
    }
}

/// Waits briefly for a condition, and returns whether it holds.
fn spin_until(condition: impl Fn() -> bool) -> bool {
    for _ in 0..SPINS {
        if condition() {
            return true;
        }
        std::hint::spin_loop();
    }
    thread::yield_now();
    false
}

/// A slice of which each task of a loop writes other parts.
pub struct DisjointParts<'a, T>(*mut [T], PhantomData<&'a mut [T]>);

// SAFETY: each element is used by one thread.
unsafe impl<T: Send> Sync for DisjointParts<'_, T> {}

impl<'a, T> DisjointParts<'a, T> {
    pub fn new(slice: &'a mut [T]) -> Self {
        Self(slice, PhantomData)
    }

    /// # Safety
    ///
    /// No other part that is in use may overlap this one.
    #[inline(always)]
    pub unsafe fn part(&self, range: Range<usize>) -> &'a mut [T] {
        assert!(range.start <= range.end && range.end <= self.0.len());
        // SAFETY: the range is within the slice, and the caller is its only user.
        unsafe { std::slice::from_raw_parts_mut(self.0.cast::<T>().add(range.start), range.len()) }
    }
}
