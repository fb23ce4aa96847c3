use super::*;
use crate::Settings;
use crate::base::time::system_clock;
use crate::key::{NodeKey, Signer};

/// The reader of a list may close the pipe early, and the store is large.
#[tokio::test]
async fn an_interrupted_list_ends_early() {
    let state = tempfile::tempdir().unwrap();
    let signer = Arc::new(Signer::new(NodeKey::from_secret([1; 32])));
    let courier = Courier::open(state.path(), signer, Settings::default(), system_clock);
    let courier = Arc::new(courier.unwrap());
    for number in 0..1_000 {
        let sender = format!("sender-{number}").parse().unwrap();
        let mut sending = courier.begin_send(sender, None, None).unwrap();
        sending.write(b"bundle").unwrap();
        sending.finish().unwrap();
    }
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
