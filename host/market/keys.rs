//! `ActiveKeys`: the requests in progress that have an `Idempotency-Key`.
//!
//! The requests of one key run one after another. So a repeat finds the result of the first, and
//! the ledger knows that it is paid.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{OwnedMutexGuard, watch};

/// The keys by the ids of their orders. No owner: each belongs to a connection or to a run.
#[derive(Clone, Default)]
pub struct ActiveKeys(Arc<Mutex<HashMap<String, Weak<ActiveKey>>>>);

/// The state that the requests of one key share.
pub struct ActiveKey {
    id: String,
    all: ActiveKeys,
    turn: Arc<tokio::sync::Mutex<()>>,
    /// The number of clients that wait for a response.
    clients: watch::Sender<usize>,
    is_cancelled: watch::Sender<bool>,
}

/// A client that waits for a response.
pub struct WaitingClient(Arc<ActiveKey>);

impl ActiveKeys {
    pub fn join(&self, id: &str) -> Arc<ActiveKey> {
        let mut all = self.0.lock();
        all.get(id).and_then(Weak::upgrade).unwrap_or_else(|| {
            let key = Arc::new(ActiveKey {
                id: id.to_owned(),
                all: self.clone(),
                turn: Arc::default(),
                clients: watch::Sender::new(0),
                is_cancelled: watch::Sender::new(false),
            });
            all.insert(id.to_owned(), Arc::downgrade(&key));
            key
        })
    }

    /// Ends the requests of a key, and returns whether there were any.
    pub fn cancel(&self, id: &str) -> bool {
        let key = self.0.lock().get(id).and_then(Weak::upgrade);
        key.map(|key| key.is_cancelled.send_replace(true)).is_some()
    }
}

impl ActiveKey {
    /// Waits until the earlier requests have ended.
    pub async fn turn(&self) -> OwnedMutexGuard<()> {
        self.turn.clone().lock_owned().await
    }

    pub fn add_client(self: &Arc<Self>) -> WaitingClient {
        self.clients.send_modify(|clients| *clients += 1);
        WaitingClient(self.clone())
    }

    pub async fn cancelled(self: Arc<Self>) {
        // The sender lives as long as `self`.
        let _ = self.is_cancelled.subscribe().wait_for(|is_cancelled| *is_cancelled).await;
    }

    /// Completes when no client has waited for the time `grace`.
    pub async fn abandoned(&self, grace: Duration) {
        let mut clients = self.clients.subscribe();
        loop {
            let is_alone = *clients.borrow_and_update() == 0;
            tokio::select! {
                () = tokio::time::sleep(grace), if is_alone => return,
                _ = clients.changed() => {}
            }
        }
    }
}

impl Drop for WaitingClient {
    fn drop(&mut self) {
        self.0.clients.send_modify(|clients| *clients -= 1);
    }
}

impl Drop for ActiveKey {
    fn drop(&mut self) {
        let mut all = self.all.0.lock();
        // A new request may have replaced it already.
        if all.get(&self.id).is_some_and(|key| key.strong_count() == 0) {
            all.remove(&self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn a_key_is_abandoned_only_without_clients() {
        let keys = ActiveKeys::default();
        let key = keys.join("till/a");
        let client = keys.join("till/a").add_client();
        let grace = Duration::from_millis(1);
        assert!(timeout(50 * grace, key.abandoned(grace)).await.is_err());
        drop(client);
        key.abandoned(grace).await;
        drop(key);
        assert!(!keys.cancel("till/a") && keys.0.lock().is_empty());
    }
}
