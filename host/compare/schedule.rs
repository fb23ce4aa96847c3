//! Division of work among threads, and the choice of samples.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// Items of a thread's first chunk, and of any chunk. A process opens all its inputs at its start.
const FIRST_CHUNK_ITEMS: usize = 16;
pub const CHUNK_ITEMS_MAX: usize = 128;

/// A chunk lasts this long, so that progress shows, unless its processes are slow to start.
const CHUNK_TIME: Duration = Duration::from_secs(1);
const WORK_PER_START: u32 = 10;

/// Calls `work` for chunks of `items` in parallel, and returns its results in order. `work` also
/// returns the usual time of one item, from which the length of the next chunk follows.
pub fn in_chunks<T: Sync, R: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&[T]) -> (Vec<R>, Duration) + Sync,
) -> Vec<R> {
    let next = AtomicUsize::new(0);
    let done = Mutex::new(Vec::new());
    let share = items.len().div_ceil(threads).max(1);
    let take_chunks = || {
        let mut length = FIRST_CHUNK_ITEMS.min(share);
        let mut taken = 0;
        loop {
            let first = next.fetch_add(length, Ordering::Relaxed);
            if first >= items.len() {
                return;
            }
            let chunk = &items[first..items.len().min(first + length)];
            let began = Instant::now();
            let (results, item_time) = work(chunk);
            let start_time = began.elapsed().saturating_sub(item_time * chunk.len() as u32);
            done.lock().push((first, results));
            taken += chunk.len();
            let time = CHUNK_TIME.max(start_time * WORK_PER_START);
            let left_of_share = if taken < share { share - taken } else { FIRST_CHUNK_ITEMS };
            length = (time.div_duration_f64(item_time) as usize).clamp(2, CHUNK_ITEMS_MAX);
            length = length.min(left_of_share);
        }
    };
    std::thread::scope(|scope| {
        for _ in 1..threads.min(items.len()) {
            // If the system has no thread to give, the others do its work.
            let _ = std::thread::Builder::new().spawn_scoped(scope, take_chunks);
        }
        take_chunks();
    });
    let mut done = done.into_inner();
    done.sort_by_key(|(first, _)| *first);
    done.into_iter().flat_map(|(_, results)| results).collect()
}

/// Returns up to `count` items at even distances, from the greatest to the least.
pub fn spread<T: Ord + Copy>(mut items: Vec<T>, count: usize) -> Vec<T> {
    items.sort_unstable_by(|one, other| other.cmp(one));
    let count = count.min(items.len());
    (0..count).map(|rank| items[rank * (items.len() - 1) / (count - 1).max(1)]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_item_is_done_once_and_returned_in_order() {
        for (count, threads) in [(0, 2), (1, 8), (17, 1), (33, 2), (1_000, 3)] {
            for item_time in [Duration::ZERO, Duration::from_secs(9)] {
                let items: Vec<usize> = (0..count).collect();
                let work = |chunk: &[usize]| {
                    assert!(chunk.len() <= CHUNK_ITEMS_MAX);
                    (chunk.to_vec(), item_time)
                };
                assert_eq!(in_chunks(&items, threads, work), items);
            }
        }
    }

    #[test]
    fn a_sample_has_both_extremes() {
        assert_eq!(spread((0..=100).collect(), 3), [100, 50, 0]);
        assert_eq!(spread(vec![1, 2], 3), [2, 1]);
        assert_eq!(spread(vec![1, 2], 1), [2]);
        assert_eq!(spread(Vec::<u8>::new(), 3), [0; 0]);
    }
}
