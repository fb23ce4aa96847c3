use super::*;
use crate::Settings;
use crate::base::time::system_clock;
use crate::key::{NodeKey, Signer};
use crate::store::ARCHIVED_AT_ONCE;
use crate::store::tests::acknowledgement;
use crate::wire::ReceiptState;

fn with_receipts(state: &tempfile::TempDir, count: usize) -> Arc<Courier> {
    let signer = Arc::new(Signer::new(NodeKey::from_secret([1; 32])));
    let courier = Courier::open(state.path(), signer, Settings::default(), system_clock);
    let courier = Arc::new(courier.unwrap());
    for number in 0..count {
        let sender = format!("sender-{number}").parse().unwrap();
        let mut sending = courier.begin_send(sender, None, None).unwrap();
        sending.write(b"bundle").unwrap();
        sending.finish().unwrap();
    }
    courier
}

/// A flush that is killed leaves its acknowledgements outside the archive.
#[tokio::test]
async fn a_list_has_all_acknowledgements_that_are_not_archived_yet() {
    let (state, count) = (tempfile::tempdir().unwrap(), 2 * ARCHIVED_AT_ONCE + 1);
    let courier = with_receipts(&state, count);
    for receipt in courier.store.receipts_in(ReceiptState::Pending, None, count).unwrap() {
        courier.store.acknowledge(&acknowledgement(&receipt).into(), 1, 2_000, None).unwrap();
    }
    let mut listed = 0;
    let count_events =
        |event| listed += usize::from(matches!(event, CourierEvent::Acknowledged(_)));
    let request =
        CourierCommand::List { pending: false, dead: false, acked: true, received: false };
    let (no_bundle, never) = (tokio::io::empty(), std::future::pending());
    execute(&courier, request, no_bundle, count_events, never).await.unwrap();
    assert_eq!(listed, count);
}

/// The reader of a list may close the pipe early, and the store is large.
#[tokio::test]
async fn an_interrupted_list_ends_early() {
    let state = tempfile::tempdir().unwrap();
    let courier = with_receipts(&state, 1_000);
    let closed = tokio::sync::Notify::new();
    let mut events = Vec::new();
    let reply = |event| {
        events.push(event);
        closed.notify_one();
    };
    let request =
        CourierCommand::List { pending: true, dead: false, acked: false, received: false };
    let listed = execute(&courier, request, tokio::io::empty(), reply, closed.notified());
    listed.await.unwrap();
    assert_eq!(events.pop(), Some(CourierEvent::Problem { what: INTERRUPTED.to_owned() }));
    assert!((1..1_000).contains(&events.len()), "{}", events.len());
}
