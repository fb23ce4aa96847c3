//! `FlushTurns`: which flush may make attempts, so that no bundle travels twice at once.
//!
//! | mode   | waits for                           | gives way                         |
//! |--------|-------------------------------------|-----------------------------------|
//! | `Due`  | all other flushes                   | at once                           |
//! | `All`  | the attempts of another `All`       | while it waits for its next retry |
//! | `Once` | another `Once`, but never a network | never                             |

use tokio::sync::{Mutex, MutexGuard, watch};

use super::FlushMode;

#[derive(Default)]
pub struct FlushTurns {
    /// Each counts its turns.
    network: Mutex<u64>,
    drives: Mutex<u64>,
    /// Each flush of a command has a receiver.
    commands: watch::Sender<()>,
    /// Notified when a command begins to flush.
    arrivals: watch::Sender<()>,
}

/// The place of one flush among the others.
pub struct FlushTurn<'a> {
    lock: &'a Mutex<u64>,
    guard: Option<MutexGuard<'a, u64>>,
    /// The number of its last turn.
    number: u64,
    arrivals: watch::Receiver<()>,
    command: Option<watch::Receiver<()>>,
}

impl FlushTurns {
    /// Waits for the first turn of a flush.
    pub async fn begin(&self, mode: FlushMode) -> FlushTurn<'_> {
        let mut arrivals = self.arrivals.subscribe();
        let command = (mode != FlushMode::Due).then(|| self.commands.subscribe());
        if command.is_some() {
            self.arrivals.send_replace(());
        }
        while command.is_none() && !self.commands.is_closed() {
            self.commands.closed().await;
            arrivals.mark_unchanged();
        }
        let lock = if mode == FlushMode::Once { &self.drives } else { &self.network };
        let mut turn = FlushTurn { lock, guard: None, number: 0, arrivals, command };
        turn.resume().await;
        turn
    }
}

impl FlushTurn<'_> {
    /// Lets other flushes make attempts. This one must have none in progress.
    pub fn pause(&mut self) {
        self.guard = None;
    }

    /// Waits for the end of a pause, and returns whether another flush has had a turn in it.
    pub async fn resume(&mut self) -> bool {
        if self.guard.is_some() {
            return false;
        }
        let turns = self.guard.insert(self.lock.lock().await);
        let is_overtaken = **turns != self.number;
        **turns += 1;
        self.number = **turns;
        is_overtaken
    }

    /// Completes when a flush of due receipts must give way to a command. So a destination that
    /// does not reply cannot delay the command.
    pub async fn displaced(&mut self) {
        match self.command {
            Some(_) => std::future::pending().await,
            None => drop(self.arrivals.changed().await),
        }
    }
}
