//! `IdleWorkers`: the workers that wait for another run, as far as memory allows.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, OnceLock};
use std::thread::Builder;
use std::time::{Duration, Instant};

use crossbeam_channel::{RecvTimeoutError, Sender, unbounded};
use parking_lot::Mutex;

use super::host::WorkerProcess;
use super::preparation::WorkerKey;
use super::turns::SystemMemory;
use crate::available::available_memory;

/// Memory of a worker that keeps neither assets nor a snapshot, with its page tables.
const WORKER_BYTES: u64 = 2 << 20;

/// Bytes that idle workers may keep without a look at the system. They may keep more, as long as
/// the system still has as much available memory.
const IDLE_BYTES: u64 = 1 << 30;

/// Longest time that a worker waits for another run. After [`AWAKE_TIME`] it is stopped, because a
/// guest that has escaped could use the CPU meanwhile.
const IDLE_TIME_MAX: Duration = Duration::from_secs(60 * 60);
const AWAKE_TIME: Duration = Duration::from_secs(10);

pub struct IdleWorkers {
    count_max: usize,
    /// Most bytes of assets and snapshots, also if the system has more.
    kept_bytes_max: u64,
    /// Those that have waited longest come first.
    workers: Mutex<Vec<IdleWorker>>,
    reaper: OnceLock<Sender<WorkerProcess>>,
}

struct IdleWorker {
    key: WorkerKey,
    process: WorkerProcess,
    since: Instant,
    /// Its assets, its snapshot and its prefix cache.
    kept_bytes: u64,
}

/// An amount of something limited that an idle worker holds.
type HeldAmount = fn(&IdleWorker) -> u64;

const KEPT: HeldAmount = |worker| worker.kept_bytes;
const MEMORY: HeldAmount = |worker| worker.kept_bytes + WORKER_BYTES;

impl IdleWorkers {
    pub fn new(count_max: usize, kept_bytes_max: u64) -> Arc<Self> {
        let (workers, reaper) = Default::default();
        Arc::new(Self { count_max, kept_bytes_max, workers, reaper })
    }

    /// Starts the thread that waits for the end of killed workers, and ends those that are idle for
    /// too long. To free the memory of a worker takes the system some time.
    pub fn start_reaper(self: &Arc<Self>) -> io::Result<()> {
        // No owner: the channel holds killed workers, of which there are no more than runs.
        let (killed, waiting) = unbounded();
        let idle = Arc::downgrade(self);
        Builder::new().name("worker-reaper".to_owned()).spawn(move || {
            loop {
                match waiting.recv_timeout(AWAKE_TIME / 4) {
                    Ok(worker) => drop::<WorkerProcess>(worker),
                    Err(RecvTimeoutError::Timeout) => {}
                    Err(RecvTimeoutError::Disconnected) => return,
                }
                idle.upgrade().inspect(|idle| idle.expire());
            }
        })?;
        self.reaper.get_or_init(|| killed);
        Ok(())
    }

    pub fn count(&self) -> usize {
        self.workers.lock().len()
    }

    /// Returns the latest worker of this key that `fits`.
    pub fn take(
        &self,
        key: &WorkerKey,
        fits: impl Fn(&WorkerProcess) -> bool,
    ) -> Option<WorkerProcess> {
        loop {
            let mut workers = self.workers.lock();
            let at = workers.iter().rposition(|it| it.key == *key && fits(&it.process))?;
            let mut process = workers.remove(at).process;
            drop(workers);
            if process.is_alive() && process.go_on() {
                return Some(process);
            }
        }
    }

    /// Keeps a worker for another run.
    pub fn keep(&self, key: WorkerKey, process: WorkerProcess) {
        let (since, kept_bytes) = (Instant::now(), kept_bytes_of(&process));
        let worker = IdleWorker { key, process, since, kept_bytes };
        self.end(|workers| {
            workers.push(worker);
            self.surplus(workers)
        });
    }

    /// Kills a worker.
    pub fn retire(&self, mut process: WorkerProcess) {
        process.kill();
        if let Some(reaper) = self.reaper.get() {
            // The thread lives as long as this sender.
            let _ = reaper.send(process);
        }
    }

    pub fn end_all_of(&self, tenant: &str) {
        self.end(|workers| workers.extract_if(.., |worker| *worker.key.0 == *tenant).collect());
    }

    /// Ends the workers that `remove` takes from the list, and returns whether there are any.
    fn end(&self, remove: impl FnOnce(&mut Vec<IdleWorker>) -> Vec<IdleWorker>) -> bool {
        let ended = remove(&mut self.workers.lock());
        let has_ended = !ended.is_empty();
        ended.into_iter().for_each(|worker| self.retire(worker.process));
        has_ended
    }

    fn expire(&self) {
        self.end(|workers| {
            let mut ended = Vec::from_iter(workers.extract_if(.., IdleWorker::expires));
            // The part of a common snapshot grows when other workers end.
            workers.iter_mut().for_each(|it| it.kept_bytes = kept_bytes_of(&it.process));
            ended.extend(self.surplus(workers));
            ended
        });
    }

    fn surplus(&self, workers: &mut Vec<IdleWorker>) -> Vec<IdleWorker> {
        let used = workers.iter().map(MEMORY).sum();
        let mut surplus = remove_above(workers, KEPT, self.kept_bytes_max);
        surplus.extend(remove_above(workers, |_| 1, self.count_max as u64));
        if used > IDLE_BYTES {
            surplus.extend(remove_above(workers, MEMORY, idle_bytes_max(used, available_memory())));
        }
        surplus
    }
}

impl SystemMemory for IdleWorkers {
    fn available(&self) -> u64 {
        available_memory()
    }

    fn free_some(&self) -> bool {
        self.end(|workers| {
            let used: u64 = workers.iter().map(MEMORY).sum();
            remove_above(workers, MEMORY, used / 2)
        })
    }
}

impl IdleWorker {
    /// Returns whether the worker has waited for too long. Before that, stops it.
    fn expires(&mut self) -> bool {
        let time = self.since.elapsed();
        time > IDLE_TIME_MAX || time > AWAKE_TIME && !self.process.stop()
    }
}

fn kept_bytes_of(process: &WorkerProcess) -> u64 {
    process.kept_bytes() + process.prefix_bytes()
}

/// Removes the workers above a limit that were idle longest, of the tenant that holds most. So a
/// tenant with many workers does not end those of others.
fn remove_above(workers: &mut Vec<IdleWorker>, amount: HeldAmount, max: u64) -> Vec<IdleWorker> {
    let mut removed = Vec::new();
    while workers.iter().map(amount).sum::<u64>() > max {
        let held = Vec::from_iter(workers.iter().map(|worker| (&*worker.key.0, amount(worker))));
        let Some(at) = oldest_of_largest(&held) else { break };
        removed.push(workers.remove(at));
    }
    removed
}

/// Returns how much idle workers may keep that keep `kept` bytes now: as much as they then leave
/// available.
fn idle_bytes_max(kept: u64, available: u64) -> u64 {
    (kept.saturating_add(available) / 2).max(IDLE_BYTES)
}

/// Returns the first holder that holds anything, of the tenant that holds most. `held` has the
/// tenant and the amount of each holder.
fn oldest_of_largest(held: &[(&str, u64)]) -> Option<usize> {
    let mut sums = HashMap::<&str, u64>::new();
    held.iter().for_each(|(tenant, amount)| *sums.entry(tenant).or_default() += amount);
    let most = *sums.values().max()?;
    held.iter().position(|(tenant, amount)| *amount > 0 && sums[tenant] == most)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_workers_keep_no_more_than_they_leave() {
        let gib = 1 << 30;
        assert_eq!(idle_bytes_max(2 * gib, 10 * gib), 6 * gib);
        assert_eq!(idle_bytes_max(6 * gib, 2 * gib), 4 * gib, "others need the memory now");
        assert_eq!(idle_bytes_max(2 * gib, 0), gib);
    }

    #[test]
    fn the_tenant_that_holds_most_loses_its_oldest() {
        for (held, at) in [
            (&[("a", 1), ("b", 1), ("b", 1)][..], Some(1)),
            (&[("a", 500), ("b", 0), ("b", 300), ("b", 300)], Some(2)),
            (&[("a", 700), ("b", 300), ("b", 300)], Some(0)),
            (&[("a", 0)], None),
            (&[], None),
        ] {
            assert_eq!(oldest_of_largest(held), at, "{held:?}");
        }
    }
}
