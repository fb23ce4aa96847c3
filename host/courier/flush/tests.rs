//! Tests of a flush that ends early, and of flushes after clocks were set back or set at last.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use super::super::forward::{ForwardError, ForwardOutcome, Message, OutboundBundle};
use super::super::{Peer, Settings};
use super::*;
use crate::key::{NodeKey, Signer};
use crate::wire::{Acknowledgement, CLOCK_SET_MS, ReceiptId, ReceiptState};

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;

/// The correct time.
const TIME_MS: u64 = CLOCK_SET_MS + 500 * DAY_MS;

/// A destination that can be unreachable.
#[derive(Default)]
struct FakeDestination {
    is_reachable: AtomicBool,
    /// Whether it replies with `Retry-After: 0` instead.
    is_busy: AtomicBool,
    /// Notified with each reply.
    replied: Notify,
}

impl FakeDestination {
    fn key() -> NodeKey {
        NodeKey::from_secret([2; 32])
    }
}

impl Forwarder for FakeDestination {
    async fn forward(&self, outbound: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
        self.replied.notify_one();
        if self.is_reachable.load(Ordering::SeqCst) {
            return Ok(ForwardOutcome::Acknowledged(
                Acknowledgement::sign(outbound.delivery, 1, &Self::key()).to_bytes().into(),
            ));
        }
        if self.is_busy.load(Ordering::SeqCst) {
            return Err(ForwardError::Refused {
                message: Message::new("is busy"),
                status: 429,
                code: None,
                signed: None,
                retry_after: Some(Duration::ZERO),
            });
        }
        Err(ForwardError::Unreachable { message: Message::new("cannot be reached") })
    }
}

/// A line that breaks twice after a part of a bundle, and then works.
#[derive(Default)]
struct BreakingLine(parking_lot::Mutex<Vec<ReceiptId>>);

impl Forwarder for BreakingLine {
    async fn forward(&self, outbound: OutboundBundle) -> Result<ForwardOutcome, ForwardError> {
        let mut attempted = self.0.lock();
        attempted.push(outbound.delivery.receipt);
        if attempted.len() <= 2 {
            return Err(ForwardError::Interrupted { message: Message::new("a part has arrived") });
        }
        let acknowledgement = Acknowledgement::sign(outbound.delivery, 1, &FakeDestination::key());
        Ok(ForwardOutcome::Acknowledged(acknowledgement.to_bytes().into()))
    }
}

struct TestCourier {
    _directory: tempfile::TempDir,
    courier: Arc<Courier>,
    destination: Arc<FakeDestination>,
}

impl TestCourier {
    fn new(clock: fn() -> u64) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let signer = Arc::new(Signer::new(NodeKey::from_secret([1; 32])));
        let settings = Settings { expires_ms: Some(7 * DAY_MS), ..Settings::default() };
        let courier = Arc::new(Courier::open(directory.path(), signer, settings, clock).unwrap());
        Self { _directory: directory, courier, destination: Arc::default() }
    }

    fn send(&self, bundle: &[u8]) {
        let mut upload = self.courier.begin_send("alice".parse().unwrap(), None, None).unwrap();
        upload.write(bundle).unwrap();
        upload.finish().unwrap();
    }

    async fn flush(&self, mode: FlushMode, is_reachable: bool) -> Summary {
        self.flush_until(std::future::pending(), mode, is_reachable).await
    }

    async fn flush_until(
        &self,
        interrupted: impl Future<Output = ()>,
        mode: FlushMode,
        is_reachable: bool,
    ) -> Summary {
        self.destination.is_reachable.store(is_reachable, Ordering::SeqCst);
        let flush = self.courier.flush(self.destination.clone(), mode, route, |_| {}, interrupted);
        flush.await.unwrap()
    }
}

fn route(_: Option<&KeyName>) -> Result<Option<Peer>, String> {
    let public_key = FakeDestination::key().public();
    Ok(Some(Peer { name: "bob".parse().unwrap(), address: None, public_key }))
}

const ALL: FlushMode = FlushMode::All { retry_for: Duration::ZERO };

/// Bundles were sent and attempted by a wrong clock. Once the clock is right, one flush forwards
/// them all, and also the bundles that are sent then. This holds for scheduled flushes and for
/// commanded ones.
#[tokio::test]
async fn bundles_from_a_wrong_clock_are_forwarded_by_the_right_one() {
    static NOW_MS: AtomicU64 = AtomicU64::new(0);
    let set = |now_ms: u64| NOW_MS.store(now_ms, Ordering::SeqCst);
    let histories = [
        ("ten minutes ahead", TIME_MS + HOUR_MS / 6),
        ("five hours ahead", TIME_MS + 5 * HOUR_MS),
        ("two days ahead", TIME_MS + 2 * DAY_MS),
        ("a year ahead", TIME_MS + 365 * DAY_MS),
        ("never set", 600_000),
        ("a day behind", TIME_MS - DAY_MS),
    ];
    for (name, wrong_ms) in histories {
        for is_tried in [false, true] {
            for mode in [ALL, FlushMode::Due, FlushMode::Once] {
                let node = TestCourier::new(|| NOW_MS.load(Ordering::SeqCst));
                set(wrong_ms);
                (0..3).for_each(|number| node.send(&[number]));
                if is_tried {
                    assert_eq!(node.flush(ALL, false).await.pending, 3, "{name}");
                }
                set(TIME_MS);
                node.send(b"sent when the clock is right");
                let summary = node.flush(mode, true).await;
                assert_eq!(
                    (summary.forwarded, summary.pending, summary.dead),
                    (4, 0, 0),
                    "{name}, {mode:?}"
                );
            }
        }
    }
}

/// A node that ends, or that gives way to another flush, counts a bundle whose acknowledgement has
/// arrived.
#[tokio::test]
async fn a_reply_is_counted_although_the_flush_ends() {
    let node = TestCourier::new(|| TIME_MS);
    node.send(b"acknowledged at the last moment");
    let replied = node.destination.replied.notified();
    let summary = node.flush_until(replied, FlushMode::Due, true).await;
    assert!(summary.interrupted);
    assert_eq!((summary.attempts, summary.forwarded, summary.pending), (1, 1, 0));
}

#[tokio::test]
async fn an_interrupted_bundle_is_continued_before_others() {
    // Each look at the clock takes a tenth of a second.
    static NOW_MS: AtomicU64 = AtomicU64::new(TIME_MS);
    let node = TestCourier::new(|| NOW_MS.fetch_add(100, Ordering::SeqCst));
    (0..3).for_each(|number| node.send(&[number]));
    let line = Arc::<BreakingLine>::default();
    let mode = FlushMode::All { retry_for: Duration::from_secs(3_600) };
    let flush = node.courier.flush(line.clone(), mode, route, |_| {}, std::future::pending());
    let summary = flush.await.unwrap();
    assert_eq!((summary.forwarded, summary.failures, summary.attempts), (3, 2, 5));
    let attempted = line.0.lock();
    assert!(attempted[1..3].iter().all(|id| *id == attempted[0]), "{attempted:?}");
}

/// A destination that returns by the deadline gets its bundles, within twice its absence.
#[tokio::test]
async fn a_flush_retries_until_its_deadline_after_any_outage() {
    static NOW_MS: AtomicU64 = AtomicU64::new(TIME_MS);
    const RETRY_MS: u64 = 30_000;
    let mode = FlushMode::All { retry_for: Duration::from_millis(RETRY_MS) };
    let outages = [(0, 1, false), (6, 3, false), (15, 1, false), (15, 3, true), (0, 40, true)];
    for (failed_flushes, bundles, is_busy) in outages {
        for absence_ms in [1_000, 5_000, RETRY_MS, RETRY_MS + 1] {
            let node = TestCourier::new(|| NOW_MS.load(Ordering::SeqCst));
            (0..bundles).for_each(|number| node.send(&[number]));
            node.destination.is_busy.store(is_busy, Ordering::SeqCst);
            for _ in 0..failed_flushes {
                node.flush(ALL, false).await;
                NOW_MS.fetch_add(1, Ordering::SeqCst);
            }
            let began_ms = NOW_MS.load(Ordering::SeqCst);
            // The clock moves only to the announced time of the next attempt.
            let skip_wait = |event| {
                if let FlushEvent::Failed { due_ms, .. } = event {
                    let elapsed_ms = (due_ms - began_ms).min(RETRY_MS);
                    NOW_MS.store(began_ms + elapsed_ms, Ordering::SeqCst);
                    node.destination.is_reachable.store(elapsed_ms >= absence_ms, Ordering::SeqCst);
                }
            };
            let stuck = tokio::time::sleep(Duration::from_secs(60));
            let flush = node.courier.flush(node.destination.clone(), mode, route, skip_wait, stuck);
            let summary = flush.await.unwrap();
            let case = format!("{failed_flushes} flushes, {absence_ms} ms: {summary:?}");
            assert_eq!(summary.pending == 0, absence_ms <= RETRY_MS, "{case}");
            assert!(!summary.interrupted && summary.failures < 30, "{case}");
            assert!(NOW_MS.load(Ordering::SeqCst) - began_ms <= 2 * absence_ms, "{case}");
        }
    }
}

/// A flush may take longer to record a failure than the wait after it lasts.
#[tokio::test]
async fn a_slow_flush_does_not_retry_after_its_deadline() {
    static NOW_MS: AtomicU64 = AtomicU64::new(TIME_MS);
    static STEP_MS: AtomicU64 = AtomicU64::new(0);
    let clock = || NOW_MS.fetch_add(STEP_MS.load(Ordering::SeqCst), Ordering::SeqCst);
    for step_ms in [1, 100, 2_000, 60_000] {
        for bundles in [1, 3] {
            STEP_MS.store(step_ms, Ordering::SeqCst);
            let node = TestCourier::new(clock);
            (0..bundles).for_each(|number| node.send(&[number]));
            let summary = node.flush(ALL, false).await;
            assert_eq!((summary.attempts, summary.pending), (1, bundles.into()), "{step_ms} ms");
        }
    }
}

/// A clock that jumps ahead for one flush makes no final dead letter, and extends no expiry time.
#[tokio::test]
async fn receipts_that_expired_by_a_fast_clock_are_retried() {
    static NOW_MS: AtomicU64 = AtomicU64::new(TIME_MS);
    let set = |now_ms: u64| NOW_MS.store(now_ms, Ordering::SeqCst);
    let node = TestCourier::new(|| NOW_MS.load(Ordering::SeqCst));
    (0..300_u16).for_each(|number| node.send(&number.to_le_bytes()));
    set(TIME_MS + 8 * DAY_MS);
    let summary = node.flush(ALL, true).await;
    assert_eq!((summary.dead_lettered, summary.dead, summary.pending), (300, 300, 0));
    let dead = node.courier.store.receipts_in(ReceiptState::Dead, None, 1).unwrap().remove(0);
    assert!(dead.last_error.unwrap().contains("by this node's clock"));
    assert_eq!(
        node.flush(ALL, true).await.dead,
        300,
        "the receipts stay dead while the clock is ahead"
    );
    set(TIME_MS + HOUR_MS);
    let summary = node.flush(FlushMode::Due, true).await;
    assert_eq!((summary.forwarded, summary.dead), (300, 0));

    // A receipt from a clock that was ahead lives for the requested time, counted from the
    // correction of the clock.
    set(TIME_MS + 365 * DAY_MS);
    node.send(b"from the future");
    set(TIME_MS + DAY_MS);
    assert_eq!(node.flush(ALL, false).await.pending, 1);
    let pending = node.courier.store.receipts_in(ReceiptState::Pending, None, 1).unwrap().remove(0);
    assert_eq!(pending.expires_ms, TIME_MS + 8 * DAY_MS);
    set(TIME_MS + 8 * DAY_MS);
    assert_eq!(node.flush(ALL, true).await.dead, 1);
    assert!(node.courier.store.check(|| false).unwrap().is_intact());
}
