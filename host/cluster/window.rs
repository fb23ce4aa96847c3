//! Window: how many bytes may be in flight on a link. A NATS server disconnects a client for
//! which more than 64 MiB wait, or that takes a message for more than 10 seconds. So a window grows
//! while transfers are quick, and shrinks when they take long.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::message::PIECE_BYTES;

/// Pieces of a window. The longest message has two.
const PIECES_MIN: usize = 2;
/// 16 MiB: a quarter of what the server keeps, and enough for 1 Gbit/s over 0.1 seconds.
const PIECES_MAX: usize = 32;

/// A window grows after a transfer that was quicker, and shrinks after one that was slower.
const QUICK: Duration = Duration::from_secs(1);
const SLOW: Duration = Duration::from_secs(4);

pub struct Window {
    free: Semaphore,
    /// Pieces of the whole window.
    pieces: Mutex<usize>,
}

impl Default for Window {
    fn default() -> Self {
        // No owner: the link belongs to one member, and the longest waiter goes first.
        Self { free: Semaphore::new(PIECES_MIN), pieces: Mutex::new(PIECES_MIN) }
    }
}

impl Window {
    /// Runs `transfer` when there is capacity for so many bytes, after those that wait for longer.
    pub async fn pass<T>(&self, bytes: usize, transfer: impl Future<Output = T>) -> T {
        let pieces = bytes.div_ceil(PIECE_BYTES).clamp(1, PIECES_MIN);
        let permit = self.free.acquire_many(pieces as u32).await;
        let began = Instant::now();
        let end = transfer.await;
        if let Ok(permit) = permit {
            self.adapt(permit, began.elapsed());
        }
        end
    }

    fn adapt(&self, permit: SemaphorePermit<'_>, took: Duration) {
        let mut pieces = self.pieces.lock();
        let is_full = self.free.available_permits() == 0;
        if took < QUICK && is_full && *pieces < PIECES_MAX {
            *pieces += 1;
            self.free.add_permits(1);
        } else if took > SLOW && *pieces >= PIECES_MIN + permit.num_permits() {
            *pieces -= permit.num_permits();
            permit.forget();
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    /// Fills the window with transfers of one piece that take so long, and returns their number.
    fn fill(window: &Window, took: Duration) -> usize {
        let permit = || window.free.try_acquire().ok();
        let permits: Vec<_> = std::iter::from_fn(permit).collect();
        let count = permits.len();
        permits.into_iter().for_each(|permit| window.adapt(permit, took));
        count
    }

    #[test]
    fn a_window_follows_the_pace_of_its_line() {
        let window = Window::default();
        let quick: Vec<usize> = (0..100).map(|_| fill(&window, Duration::ZERO)).collect();
        assert_eq!((quick[0], quick[99]), (PIECES_MIN, PIECES_MAX));
        assert_eq!(fill(&window, Duration::from_secs(2)), PIECES_MAX);
        assert_eq!(fill(&window, Duration::from_secs(2)), PIECES_MAX, "neither quick nor slow");
        fill(&window, Duration::from_secs(5));
        assert_eq!(fill(&window, Duration::from_secs(5)), PIECES_MIN, "all of it was slow");
        assert_eq!(fill(&window, Duration::from_secs(5)), PIECES_MIN, "something always passes");
    }

    #[tokio::test]
    async fn a_transfer_waits_until_there_is_capacity() {
        let window = Window::default();
        let mut long = std::pin::pin!(window.pass(10 * PIECE_BYTES, std::future::pending::<()>()));
        assert!(long.as_mut().now_or_never().is_none());
        assert!(window.pass(1, std::future::ready(())).now_or_never().is_none());
    }
}
