//! Work on all cores, with results that do not depend on which thread ends first.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{Builder, Scope};

use parking_lot::Mutex;

use compute_base::process::cores;
use compute_layout::Verdict;

/// Runs functions on one thread for each core, and returns their results in order. The caller
/// limits [`OrderedPool::unread`]. Dropping the pool discards the functions that have not begun.
pub struct OrderedPool<'scope, 'env, R> {
    scope: &'scope Scope<'scope, 'env>,
    backlog: Arc<Mutex<PoolBacklog<'scope, R>>>,
    results: VecDeque<Receiver<R>>,
}

type PoolWork<'scope, R> = Box<dyn FnOnce() -> R + Send + 'scope>;

struct PoolBacklog<'scope, R> {
    waiting: VecDeque<(PoolWork<'scope, R>, SyncSender<R>)>,
    threads: usize,
}

impl<'scope, 'env, R: Send + 'scope> OrderedPool<'scope, 'env, R> {
    pub fn new(scope: &'scope Scope<'scope, 'env>) -> Self {
        let backlog = Mutex::new(PoolBacklog { waiting: VecDeque::new(), threads: 0 });
        Self { scope, backlog: Arc::new(backlog), results: VecDeque::new() }
    }

    /// Returns the number of functions whose results have not been taken.
    pub fn unread(&self) -> usize {
        self.results.len()
    }

    pub fn add(&mut self, work: impl FnOnce() -> R + Send + 'scope) {
        // No owner: the channel has the result of one function.
        let (sender, result) = sync_channel(1);
        self.results.push_back(result);
        let mut backlog = self.backlog.lock();
        backlog.waiting.push_back((Box::new(work), sender));
        if backlog.threads == cores() {
            return;
        }
        backlog.threads += 1;
        drop(backlog);
        let shared = self.backlog.clone();
        if Builder::new().spawn_scoped(self.scope, move || work_off(&shared)).is_err() {
            work_off(&self.backlog);
        }
    }

    /// Waits for the oldest result.
    pub fn take(&mut self) -> Option<R> {
        Some(self.results.pop_front()?.recv().expect("a thread of the pool has panicked"))
    }

    /// Returns the oldest result if it is ready.
    pub fn take_ready(&mut self) -> Option<R> {
        let result = self.results.front()?.try_recv().ok()?;
        self.results.pop_front();
        Some(result)
    }
}

impl<R> Drop for OrderedPool<'_, '_, R> {
    fn drop(&mut self) {
        self.backlog.lock().waiting.clear();
    }
}

fn work_off<R>(backlog: &Mutex<PoolBacklog<'_, R>>) {
    loop {
        let mut backlog = backlog.lock();
        let Some((work, result)) = backlog.waiting.pop_front() else {
            backlog.threads -= 1;
            return;
        };
        drop(backlog);
        // The pool may have been dropped.
        let _ = result.send(work());
    }
}

/// Checks items on all cores. Returns the objection to the first item, whichever thread ends first.
pub fn try_in_parallel<T: Sync>(
    items: &[T],
    check: impl Fn(&T) -> Result<(), Verdict> + Sync,
) -> Result<(), Verdict> {
    let (next, objections) = (AtomicUsize::new(0), Mutex::new(BTreeMap::new()));
    let work = || {
        while objections.lock().is_empty() {
            let index = next.fetch_add(1, Ordering::Relaxed);
            let Some(item) = items.get(index) else { return };
            if let Err(verdict) = check(item) {
                objections.lock().insert(index, verdict);
            }
        }
    };
    std::thread::scope(|scope| {
        // This thread does the work of those that cannot start.
        for _ in 1..cores().min(items.len()) {
            drop(Builder::new().spawn_scoped(scope, work));
        }
        work();
    });
    objections.into_inner().into_values().next().map_or(Ok(()), Err)
}
