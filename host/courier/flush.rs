//! Flush: attempts all pending receipts, or all that are due. Each destination has a queue and a
//! circuit breaker, so a failed node is not flooded, and delays no other destination.
//!
//! Pending receipts are read page by page, so memory use does not grow with their number.

mod event;
mod turns;
mod archiving;
mod window;
mod destination;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::JoinSet;

use self::archiving::PendingArchive;
use self::destination::{DestinationQueue, ReceiptGroup};
pub use self::event::{FlushEvent, FlushMode, Summary};
pub use self::turns::FlushTurns;
use super::attempt::{AttemptOutcome, AttemptTarget, EndedAttempt};
use super::circuit_breaker::AttemptKind;
use super::forward::Forwarder;
use super::store::DestinationTag;
use super::wire::Receipt;
use super::wire::group::GROUP_BUNDLES_MAX;
use super::{Courier, CourierError, Peer};
use crate::base::blocking::blocking;
use crate::base::time::{millis, timestamp};
use crate::key::KeyName;

/// Receipts of a destination per read.
const PAGE: usize = GROUP_BUNDLES_MAX;

/// Maximum sleep, in milliseconds. It bounds the delay if the clock is set back during the sleep.
const SLEEP_MS_MAX: u64 = 1_000;

/// Attempts in progress: each returns the index of its queue, and the results of its receipts.
type RunningAttempts = JoinSet<(usize, Result<Vec<EndedAttempt>, CourierError>)>;

impl Courier {
    /// Attempts the receipts that `mode` selects, through `forwarder`. `route` returns the peer for
    /// a destination, or the reason why there is none. It returns `None` for a destination that
    /// must not be tried. Ends early when `interrupted` completes; nothing is lost by that.
    pub async fn flush<F: Forwarder>(
        self: &Arc<Self>,
        forwarder: Arc<F>,
        mode: FlushMode,
        route: impl Fn(Option<&KeyName>) -> Result<Option<Peer>, String>,
        mut on_event: impl FnMut(FlushEvent),
        interrupted: impl Future<Output = ()>,
    ) -> Result<Summary, CourierError> {
        let mut on_event = |event: FlushEvent| {
            self.attempts.observe(&event);
            on_event(event);
        };
        let mut interrupted = pin!(interrupted);
        let mut new_work = self.new_work.subscribe();
        let mut turn = tokio::select! {
            biased;
            () = &mut interrupted => return Ok(self.interrupted_before_flush()),
            turn = self.flushes.begin(mode) => turn,
        };
        let began_ms = self.now_ms();
        let courier = self.clone();
        let prepare = move || {
            courier.expire_partials()?;
            Ok::<_, CourierError>(courier.store.revive_unexpired(began_ms)?)
        };
        blocking(prepare).await??;
        let tally = self.store.tally();
        on_event(FlushEvent::Begun { pending: tally.pending, pending_bytes: tally.pending_bytes });
        let mut run = FlushRun::new(self.clone(), forwarder, mode, began_ms);
        run.open_queues(&route, &mut on_event).await?;
        let is_done = loop {
            tokio::select! {
                biased;
                is_overtaken = turn.resume() => if is_overtaken { run.reread_queues()? },
                () = &mut interrupted => {
                    run.summary.interrupted = true;
                    break false;
                }
            }
            run.start_attempts(&mut on_event).await?;
            let wake = run.wake_ms();
            if run.attempts.is_empty() {
                if wake.is_some_and(|wake| !run.is_too_late(wake)) {
                    turn.pause();
                } else if run.deadline_ms().is_none() || run.last_pending.is_some() {
                    break true;
                } else {
                    run.last_pending = Some(self.store.tally().pending);
                    run.open_queues(&route, &mut on_event).await?;
                    continue;
                }
            }
            run.last_pending = None;
            let sleep_ms =
                wake.unwrap_or(u64::MAX).saturating_sub(self.now_ms()).clamp(1, SLEEP_MS_MAX);
            tokio::select! {
                biased;
                () = &mut interrupted => {
                    run.summary.interrupted = true;
                    break false;
                }
                Some(done) = run.attempts.join_next(), if !run.attempts.is_empty() => {
                    let (at, ended) = done?;
                    let before = run.summary.forwarded_bytes;
                    run.end_attempt(at, ended?, &mut on_event);
                    let bytes = run.summary.forwarded_bytes - before;
                    run.archiving.advance(&run.courier, bytes).await?;
                }
                _ = new_work.changed(), if mode != FlushMode::Once => {
                    run.open_queues(&route, &mut on_event).await?;
                }
                () = turn.displaced() => break false,
                () = tokio::time::sleep(Duration::from_millis(sleep_ms)) => {}
            }
        };
        run.end_attempts(&mut on_event).await?;
        run.finish(is_done).await
    }

    fn interrupted_before_flush(&self) -> Summary {
        let tally = self.store.tally();
        Summary {
            pending: tally.pending,
            dead: tally.dead,
            interrupted: true,
            ..Summary::default()
        }
    }
}

struct FlushRun<F> {
    courier: Arc<Courier>,
    forwarder: Arc<F>,
    mode: FlushMode,
    began_ms: u64,
    /// The first pass leaves out the receipts that were attempted since this time.
    pass_began_ms: u64,
    /// Destinations of this flush. Attempts in progress refer to them by index.
    queues: Vec<DestinationQueue>,
    /// Destinations without a queue, because they cannot be reached as configured.
    unroutable: HashSet<DestinationTag>,
    /// Index of the next queue (round robin).
    next: usize,
    attempts: RunningAttempts,
    /// Ends the attempts that have no reply yet.
    abandon: watch::Sender<bool>,
    /// Number of attempts that are probes.
    probes: usize,
    summary: Summary,
    /// The pending receipts before the last look at all queues. A receipt that another command adds
    /// later was not tried, and must not make this flush fail.
    last_pending: Option<u64>,
    archiving: PendingArchive,
}

impl<F: Forwarder> FlushRun<F> {
    fn new(courier: Arc<Courier>, forwarder: Arc<F>, mode: FlushMode, began_ms: u64) -> Self {
        Self {
            courier,
            forwarder,
            mode,
            began_ms,
            pass_began_ms: began_ms,
            queues: Vec::new(),
            unroutable: HashSet::new(),
            next: 0,
            attempts: RunningAttempts::new(),
            abandon: watch::Sender::new(false),
            probes: 0,
            summary: Summary::default(),
            last_pending: None,
            archiving: PendingArchive::default(),
        }
    }

    /// Creates the missing queues, and schedules an immediate check of the others.
    async fn open_queues(
        &mut self,
        route: impl Fn(Option<&KeyName>) -> Result<Option<Peer>, String>,
        on_event: &mut impl FnMut(FlushEvent),
    ) -> Result<(), CourierError> {
        let (courier, began_ms, now_ms) =
            (self.courier.clone(), self.began_ms, self.courier.now_ms());
        let known: HashSet<DestinationTag> = self.queues.iter().map(|queue| queue.tag).collect();
        let read = move || {
            // Times are corrected to the current clock before any attempt starts.
            for (tag, _) in courier.store.destinations()? {
                if !known.contains(&tag) {
                    courier.store.correct_times(tag, began_ms)?;
                }
            }
            courier.store.destinations()
        };
        let mut destinations = blocking(read).await??;
        // Destinations with the fewest failures are probed first.
        destinations.sort_by_key(|(_, breaker)| breaker.failures);
        for (tag, mut breaker) in destinations {
            let destination = breaker.destination.clone();
            let known = self.queues.iter_mut().find(|queue| queue.tag == tag);
            let to = match route(destination.as_ref()) {
                Ok(Some(to)) => to,
                Ok(None) => continue,
                Err(reason) => {
                    if known.is_none() && self.unroutable.insert(tag) {
                        on_event(FlushEvent::NoRoute { destination, reason });
                    }
                    continue;
                }
            };
            if let Some(known) = known {
                (known.to, known.check_at_ms) = (to, 0);
                continue;
            }
            // No destination waits longer than this maximum. A later time comes from another clock.
            let is_wrong_clock =
                breaker.not_before_ms > now_ms.saturating_add(Receipt::WAIT_MS_MAX);
            if self.mode != FlushMode::Due || is_wrong_clock {
                breaker.not_before_ms = 0;
            }
            self.queues.push(DestinationQueue::new(tag, to, breaker, self.mode));
        }
        Ok(())
    }

    /// Begins the first pass anew after the turn of another flush. That flush may have delivered
    /// the receipts that were read ahead, or postponed them beyond the deadline of this one.
    fn reread_queues(&mut self) -> Result<(), CourierError> {
        self.pass_began_ms = self.courier.now_ms();
        for queue in &mut self.queues {
            queue.page.clear();
            queue.cursor = Some(None);
            if self.courier.store.page(queue.tag, None, u64::MAX, 1)?.is_empty() {
                queue.check_at_ms = u64::MAX;
            }
        }
        Ok(())
    }

    /// Starts as many attempts as are allowed, from the queues in turn.
    async fn start_attempts(
        &mut self,
        on_event: &mut impl FnMut(FlushEvent),
    ) -> Result<(), CourierError> {
        let mut idle = 0;
        while idle < self.queues.len() {
            let at = self.next % self.queues.len();
            self.next = at + 1;
            idle = if self.start_attempt(at, on_event).await? { 0 } else { idle + 1 };
        }
        Ok(())
    }

    /// Returns whether a slot for one more attempt is free. Probes have their own slots, so that
    /// failed destinations cannot block working ones. If there are several destinations, one of
    /// them gets at most three quarters of the regular slots: it may stop replying.
    fn has_free_slot(&self, kind: AttemptKind, at: usize) -> bool {
        let max = usize::try_from(self.courier.settings.concurrency).unwrap_or(usize::MAX);
        let queue_max = if self.queues.len() > 1 { max - max / 4 } else { max };
        match kind {
            AttemptKind::Probe => self.probes < max,
            AttemptKind::Regular => {
                self.attempts.len() - self.probes < max && self.queues[at].attempts < queue_max
            }
        }
    }

    /// Starts an attempt for the next receipts of a queue. Returns whether it did.
    async fn start_attempt(
        &mut self,
        at: usize,
        on_event: &mut impl FnMut(FlushEvent),
    ) -> Result<bool, CourierError> {
        let kind = match self.queues[at].next_attempt(self.courier.now_ms(), self.deadline_ms()) {
            Some(kind) if self.has_free_slot(kind, at) => kind,
            _ => return Ok(false),
        };
        let takes_groups = self.forwarder.takes_groups(&self.queues[at].to);
        let mut group = ReceiptGroup::new(kind, takes_groups);
        while group.is_open
            && let Some(receipt) = self.next_receipt(at, on_event).await?
        {
            self.queues[at].add(receipt, &mut group);
        }
        if group.receipts.is_empty() {
            return Ok(false);
        }
        let queue = &mut self.queues[at];
        queue.attempts += 1;
        self.probes += usize::from(kind == AttemptKind::Probe);
        let (courier, forwarder) = (self.courier.clone(), self.forwarder.clone());
        let (to, breaker) = (queue.to.clone(), queue.breaker.clone());
        let failures_before = breaker.lock().failures();
        let retry_ms = self.began_ms..self.deadline_ms().unwrap_or(self.began_ms);
        let target = AttemptTarget { to, breaker, failures_before, retry_ms };
        let mut abandon = self.abandon.subscribe();
        self.attempts.spawn(async move {
            let abandoned = async { drop(abandon.wait_for(|abandon| *abandon).await) };
            (at, courier.attempt(forwarder, group.receipts, target, abandoned).await)
        });
        Ok(true)
    }

    /// Returns the next receipt of a queue. `None` sets the time of the next check. Expired
    /// receipts become dead letters on the way.
    async fn next_receipt(
        &mut self,
        at: usize,
        on_event: &mut impl FnMut(FlushEvent),
    ) -> Result<Option<Receipt>, CourierError> {
        loop {
            let Some(receipt) = self.queues[at].page.pop_front() else {
                if self.fill_page(at).await? { continue } else { return Ok(None) }
            };
            let (courier, now_ms) = (self.courier.clone(), self.courier.now_ms());
            if let Some(times) = receipt.with_corrected_times(now_ms) {
                let corrected = blocking(move || courier.store.set_times(&times)).await??;
                self.queues[at].page.extend(corrected);
                continue;
            }
            if receipt.expires_ms > now_ms {
                return Ok(Some(receipt));
            }
            let error = format!(
                "the receipt has expired: it was sent at {}, its time ended at {}, and it is {} by \
                this node's clock; `node courier retry` extends its time",
                timestamp(receipt.created_ms),
                timestamp(receipt.expires_ms),
                timestamp(now_ms)
            );
            let reason = error.clone();
            blocking(move || courier.store.give_up_expired(&receipt.id, &reason)).await??;
            self.summary.dead_lettered += 1;
            on_event(FlushEvent::DeadLettered {
                id: receipt.id,
                to: Some(self.queues[at].to.name.clone()),
                error,
                took_us: None,
            });
        }
    }

    /// Reads the next page. Returns whether there may be more to read.
    async fn fill_page(&mut self, at: usize) -> Result<bool, CourierError> {
        let (tag, cursor, now_ms) =
            (self.queues[at].tag, self.queues[at].cursor, self.courier.now_ms());
        let courier = self.courier.clone();
        if let Some(after) = cursor {
            let page = blocking(move || courier.store.page(tag, after, u64::MAX, PAGE)).await??;
            let queue = &mut self.queues[at];
            queue.cursor = page.last().map(|last| Some((last.due_ms, last.id)));
            // A receipt that failed in this flush appears again, further behind in the queue.
            let (began_ms, in_flight) = (self.pass_began_ms, &queue.in_flight);
            let is_untried = |receipt: &Receipt| {
                // An attempt in the future was made by another clock.
                let is_tried = (began_ms..=now_ms).contains(&receipt.attempted_ms);
                !is_tried && !in_flight.contains_key(&receipt.id)
            };
            queue.page.extend(page.into_iter().filter(is_untried));
            return Ok(true);
        }
        if self.mode == FlushMode::Once {
            self.queues[at].check_at_ms = u64::MAX;
            return Ok(false);
        }
        let max = self.queues[at].in_flight.len() + PAGE;
        let page = blocking(move || courier.store.page(tag, None, u64::MAX, max)).await??;
        let queue = &mut self.queues[at];
        let idle: Vec<Receipt> =
            page.into_iter().filter(|receipt| !queue.in_flight.contains_key(&receipt.id)).collect();
        queue.check_at_ms = idle.first().map_or(u64::MAX, |first| first.due_ms);
        queue.page.extend(idle.into_iter().filter(|receipt| receipt.due_ms <= now_ms));
        Ok(!queue.page.is_empty())
    }

    /// Ends the attempts in progress. Those with a reply are recorded and counted.
    async fn end_attempts(
        &mut self,
        on_event: &mut impl FnMut(FlushEvent),
    ) -> Result<(), CourierError> {
        self.abandon.send_replace(true);
        while let Some(done) = self.attempts.join_next().await {
            let (at, ended) = done?;
            self.end_attempt(at, ended?, on_event);
        }
        Ok(())
    }

    /// Returns the next start time; `None` if attempts in progress decide it, or there is none.
    fn wake_ms(&self) -> Option<u64> {
        let (now_ms, running) = (self.courier.now_ms(), self.attempts.len());
        self.queues.iter().filter_map(|queue| queue.wake_ms(now_ms, running)).min()
    }

    /// Returns the end of the time for retries; `None` if this flush waits for no retry.
    fn deadline_ms(&self) -> Option<u64> {
        match self.mode {
            FlushMode::All { retry_for } => Some(self.began_ms.saturating_add(millis(retry_for))),
            FlushMode::Due | FlushMode::Once => None,
        }
    }

    fn is_too_late(&self, wake_ms: u64) -> bool {
        self.deadline_ms().is_none_or(|deadline_ms| wake_ms > deadline_ms)
    }

    fn end_attempt(
        &mut self,
        at: usize,
        ended: Vec<EndedAttempt>,
        on_event: &mut impl FnMut(FlushEvent),
    ) {
        self.queues[at].attempts -= 1;
        ended.into_iter().for_each(|attempt| self.count(at, attempt, on_event));
    }

    /// Counts the result of a receipt, and reports it.
    fn count(&mut self, at: usize, attempt: EndedAttempt, on_event: &mut impl FnMut(FlushEvent)) {
        let queue = &mut self.queues[at];
        if queue.end(&attempt) == Some(AttemptKind::Probe) {
            self.probes -= 1;
        }
        let EndedAttempt { receipt, outcome, took } = attempt;
        let id = receipt.id;
        let to = queue.to.name.clone();
        let bytes = receipt.bundle.bytes;
        let took_us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
        let summary = &mut self.summary;
        let is_attempt = !matches!(
            outcome,
            AttemptOutcome::Exported
                | AttemptOutcome::Merged { .. }
                | AttemptOutcome::Held { .. }
                | AttemptOutcome::Abandoned
                | AttemptOutcome::Ungrouped
        );
        summary.attempts += u64::from(is_attempt);
        match outcome {
            AttemptOutcome::Forwarded { credit } => {
                summary.forwarded += 1;
                summary.forwarded_bytes += bytes;
                summary.credit = summary.credit.saturating_add(credit);
                on_event(FlushEvent::Forwarded { id, to, bytes, credit, took_us });
            }
            AttemptOutcome::Exported => {
                summary.exported += 1;
                on_event(FlushEvent::Exported { id, to, bytes });
            }
            AttemptOutcome::Interrupted { error, due_ms } => {
                // Others would only begin, and be interrupted, too.
                queue.page.push_front(Receipt { attempts: 1, ..receipt });
                summary.failures += 1;
                on_event(FlushEvent::Failed { id, to, error, due_ms, took_us });
            }
            AttemptOutcome::Failed { error, due_ms } => {
                summary.failures += 1;
                on_event(FlushEvent::Failed { id, to, error, due_ms, took_us });
            }
            AttemptOutcome::DeadLettered { error } => {
                summary.failures += 1;
                summary.dead_lettered += 1;
                on_event(FlushEvent::DeadLettered {
                    id,
                    to: Some(to),
                    error,
                    took_us: Some(took_us),
                });
            }
            AttemptOutcome::Held { repeated } => on_event(FlushEvent::Held { id, to, repeated }),
            AttemptOutcome::Merged { into } => on_event(FlushEvent::Merged { id, into }),
            AttemptOutcome::Ungrouped => queue.retry_alone(receipt),
            AttemptOutcome::ReceiptRemoved | AttemptOutcome::Abandoned => {}
        }
    }

    /// Returns the summary. If the flush ends early, the next one completes the archiving.
    async fn finish(self, is_done: bool) -> Result<Summary, CourierError> {
        let courier = self.courier.clone();
        let tags: Vec<DestinationTag> = self.queues.iter().map(|queue| queue.tag).collect();
        let archive = move || {
            if is_done {
                courier.archive_all()?;
            }
            Ok::<_, CourierError>((courier.store.tally(), courier.store.next_due_ms(&tags)?))
        };
        let (tally, next_due_ms) = blocking(archive).await??;
        let pending = tally.pending.min(self.last_pending.unwrap_or(u64::MAX));
        let next_due_ms = next_due_ms.filter(|_| self.last_pending != Some(0));
        Ok(Summary { pending, dead: tally.dead, next_due_ms, ..self.summary })
    }
}
