//! `FairSemaphore`: permits for a scarce resource, such as threads for guests or processes for
//! compilers. Owners get permits round robin, and the callers of one owner in order of arrival.

use std::collections::HashMap;
use std::sync::{Arc, mpsc};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use crate::round_robin::RoundRobin;
use crate::shares::{Owner, Shares};

/// A number of permits, and the queue of callers that wait for one.
pub struct FairSemaphore<K: Owner>(Arc<SemaphoreShared<K>>);

/// The number of permits, and who may have them.
#[derive(Clone, Copy, Debug)]
pub enum PermitRule {
    /// For work that ends soon. All owners share `permits`, and `spare` more are for owners that
    /// hold none.
    Shared { permits: usize, spare: usize },
    /// Each owner has `permits` of its own, until `total` are in use.
    PerOwner { permits: usize, total: usize },
}

struct SemaphoreShared<K: Owner> {
    rule: PermitRule,
    state: Mutex<SemaphoreState<K>>,
}

struct SemaphoreState<K: Owner> {
    in_use: usize,
    /// Number of permits of each owner that holds some.
    held: HashMap<K, usize>,
    waiting: RoundRobin<K, OnPermit<K>>,
    /// Callers in the queue, counted by the rule of [`Shares`].
    queued: Shares<K>,
}

/// Callback that gets the permit. It runs on the thread that releases a permit, so it must only
/// hand the work on.
type OnPermit<K> = Box<dyn FnOnce(Permit<K>) + Send>;

/// Error of a full queue, in total or for this owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("too many requests wait already; try again later")]
pub struct QueueFull;

/// A permit. Dropping it gives it to the next caller in the queue.
pub struct Permit<K: Owner> {
    shared: Arc<SemaphoreShared<K>>,
    owner: K,
}

/// A request for a permit. Dropping it removes the request from the queue.
pub struct PendingAcquire<K: Owner> {
    shared: Arc<SemaphoreShared<K>>,
    owner: K,
    /// Its number in the queue; `None` if it got a permit at once.
    number: Option<u64>,
}

impl<K: Owner> Clone for FairSemaphore<K> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<K: Owner + Send + 'static> FairSemaphore<K> {
    /// Creates a semaphore with [`PermitRule::Shared`].
    pub fn new(permits: usize, spare: usize, waiting_max: u64) -> Self {
        Self::with_rule(PermitRule::Shared { permits, spare }, waiting_max)
    }

    /// At most `waiting_max` callers can wait, by the rule of [`Shares`].
    pub fn with_rule(rule: PermitRule, waiting_max: u64) -> Self {
        let state = SemaphoreState {
            in_use: 0,
            held: HashMap::new(),
            waiting: RoundRobin::default(),
            queued: Shares::new(waiting_max),
        };
        Self(Arc::new(SemaphoreShared { rule, state: Mutex::new(state) }))
    }

    /// Waits for a permit. A caller that drops the future leaves the queue.
    pub async fn acquire(&self, owner: &K) -> Result<Permit<K>, QueueFull> {
        let (sender, permit) = oneshot::channel();
        let pending = self.acquire_then(owner, move |permit| drop(sender.send(permit)))?;
        let permit = permit.await;
        drop(pending);
        Ok(permit.expect("a request in the queue gets a permit"))
    }

    /// Waits as [`FairSemaphore::acquire`] does, and blocks the thread.
    pub fn acquire_blocking(&self, owner: &K) -> Result<Permit<K>, QueueFull> {
        // No owner: the channel carries one permit.
        let (sender, permit) = mpsc::channel();
        let pending = self.acquire_then(owner, move |permit| drop(sender.send(permit)))?;
        let permit = permit.recv();
        drop(pending);
        Ok(permit.expect("a request in the queue gets a permit"))
    }

    /// Returns a permit if one is free for `owner` now.
    pub fn try_acquire(&self, owner: &K) -> Option<Permit<K>> {
        let mut state = self.0.lock();
        self.0.is_free_for(&state, owner).then(|| self.0.grant(&mut state, owner))
    }

    /// Calls `start` with a permit: at once, or later on the thread that releases one. That thread
    /// continues when `start` returns. If the returned request is dropped before that, `start` is
    /// never called.
    pub fn acquire_then(
        &self,
        owner: &K,
        start: impl FnOnce(Permit<K>) + Send + 'static,
    ) -> Result<PendingAcquire<K>, QueueFull> {
        let mut state = self.0.lock();
        // Nobody in the queue can use a permit that is free for `owner`.
        let number = if self.0.is_free_for(&state, owner) {
            let permit = self.0.grant(&mut state, owner);
            drop(state);
            start(permit);
            None
        } else {
            state.queued.reserve(owner, 1).map_err(|_| QueueFull)?;
            Some(state.waiting.push_last(owner, Box::new(start)))
        };
        Ok(PendingAcquire { shared: self.0.clone(), owner: owner.clone(), number })
    }

    /// Returns the number of waiting callers.
    pub fn waiting(&self) -> u64 {
        self.0.lock().queued.reserved()
    }

    /// Returns the number of permits in use.
    pub fn in_use(&self) -> usize {
        self.0.lock().in_use
    }
}

impl<K: Owner> SemaphoreShared<K> {
    fn lock(&self) -> MutexGuard<'_, SemaphoreState<K>> {
        self.state.lock()
    }

    /// Returns whether a permit would be free for `owner` if it were next.
    fn is_free_for(&self, state: &SemaphoreState<K>, owner: &K) -> bool {
        let held = state.held.get(owner).copied().unwrap_or(0);
        match self.rule {
            PermitRule::Shared { permits, spare } => {
                state.in_use < permits + if held == 0 { spare } else { 0 }
            }
            PermitRule::PerOwner { permits, total } => held < permits && state.in_use < total,
        }
    }

    fn grant(self: &Arc<Self>, state: &mut SemaphoreState<K>, owner: &K) -> Permit<K> {
        state.in_use += 1;
        *state.held.entry(owner.clone()).or_default() += 1;
        Permit { shared: self.clone(), owner: owner.clone() }
    }

    /// Releases a permit of `owner`, and grants permits while a caller in the queue may have one.
    /// Skips at most as many owners as hold permits.
    fn release(self: &Arc<Self>, owner: &K) {
        let mut state = self.lock();
        state.release(owner);
        let next = |state: &SemaphoreState<K>| {
            state.waiting.owners().find(|owner| self.is_free_for(state, owner)).cloned()
        };
        while let Some(owner) = next(&state) {
            let Some((_, start)) = state.waiting.pop(&owner) else { return };
            state.queued.release(&owner, 1);
            let permit = self.grant(&mut state, &owner);
            // If the caller leaves at this moment, `start` drops the permit and so releases it.
            drop(state);
            start(permit);
            state = self.lock();
        }
    }
}

impl<K: Owner> SemaphoreState<K> {
    fn release(&mut self, owner: &K) {
        self.in_use -= 1;
        match self.held.get_mut(owner) {
            Some(held) if *held > 1 => *held -= 1,
            _ => drop(self.held.remove(owner)),
        }
    }
}

impl<K: Owner> Drop for Permit<K> {
    fn drop(&mut self) {
        self.shared.release(&self.owner);
    }
}

impl<K: Owner> Drop for PendingAcquire<K> {
    fn drop(&mut self) {
        let Some(number) = self.number else { return };
        let mut state = self.shared.lock();
        if state.waiting.remove(&self.owner, number).is_some() {
            state.queued.release(&self.owner, 1);
        }
    }
}

#[cfg(test)]
mod tests;
