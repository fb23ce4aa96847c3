//! Group commit: concurrent callers share one flush. A caller that arrives during a flush waits for
//! the next one.

use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;
use tokio::sync::OnceCell;

pub struct GroupCommit<T> {
    /// The group that callers join now. Its first caller computes the value for the whole group.
    next: Mutex<Arc<OnceLock<T>>>,
    /// Locked during a commit, so that one group commits at a time.
    committing: Mutex<()>,
}

impl<T> Default for GroupCommit<T> {
    fn default() -> Self {
        Self { next: Mutex::default(), committing: Mutex::default() }
    }
}

impl<T: Clone> GroupCommit<T> {
    /// Returns the result of a `commit` that began after this call: the caller's own commit, or
    /// that of an earlier caller of the same group.
    pub fn join(&self, commit: impl FnOnce() -> T) -> T {
        let group = self.next.lock().clone();
        // All callers of a group wait for its one value. With a plain mutex, callers whose commit
        // is done would queue behind callers of the next group.
        let result = group.get_or_init(|| {
            let _committing = self.committing.lock();
            // Later callers join a new group, because this commit may not include their changes.
            *self.next.lock() = Arc::default();
            commit()
        });
        result.clone()
    }
}

/// A [`GroupCommit`] whose callers wait without a thread.
#[derive(Default)]
pub struct AsyncGroupCommit {
    next: Mutex<Arc<OnceCell<()>>>,
    committing: tokio::sync::Mutex<()>,
}

impl AsyncGroupCommit {
    /// Waits for a `commit` that began after this call. If the caller that commits is cancelled,
    /// another one of its group commits again.
    pub async fn join(&self, commit: impl Future<Output = ()>) {
        let group = self.next.lock().clone();
        let lead = || async {
            let _committing = self.committing.lock().await;
            *self.next.lock() = Arc::default();
            commit.await;
        };
        group.get_or_init(lead).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};
    use std::sync::mpsc;

    use tokio::sync::Semaphore;

    use super::*;

    /// Each caller increments the counter before it joins, so the value it gets includes its own
    /// increment.
    #[test]
    fn each_caller_gets_a_commit_that_began_after_its_call() {
        let (group, written) = (GroupCommit::<u64>::default(), AtomicU64::new(0));
        std::thread::scope(|scope| {
            for _ in 0..8 {
                scope.spawn(|| {
                    for _ in 0..2_000 {
                        let mine = 1 + written.fetch_add(1, Ordering::SeqCst);
                        let committed = group.join(|| written.load(Ordering::SeqCst));
                        assert!(committed >= mine, "committed {committed}, written {mine}");
                    }
                });
            }
        });
    }

    #[tokio::test]
    async fn tasks_share_a_commit_that_outlives_its_leader() {
        let group = Arc::new(AsyncGroupCommit::default());
        let (disk, commits) = (Arc::new(Semaphore::new(0)), Arc::new(AtomicU64::new(0)));
        let mut callers = Vec::new();
        for _ in 0..10 {
            let (group, disk, commits) = (group.clone(), disk.clone(), commits.clone());
            let commit = async move {
                disk.acquire().await.unwrap().forget();
                commits.fetch_add(1, Ordering::SeqCst);
            };
            callers.push(tokio::spawn(async move { group.join(commit).await }));
            tokio::task::yield_now().await;
        }
        // The first caller commits alone. The second leads all others, and is cancelled.
        callers.remove(1).abort();
        disk.add_permits(10);
        for caller in callers {
            caller.await.unwrap();
        }
        assert_eq!(commits.load(Ordering::SeqCst), 2);
    }

    #[test]
    fn callers_during_a_commit_share_the_next_one() {
        let (group, commits) = (GroupCommit::<u64>::default(), AtomicU64::new(0));
        let (began, first_began) = mpsc::channel();
        let (finish, may_finish) = mpsc::channel::<()>();
        std::thread::scope(|scope| {
            let first = scope.spawn(|| {
                group.join(move || {
                    began.send(()).unwrap();
                    may_finish.recv().unwrap();
                    0
                })
            });
            first_began.recv().unwrap();
            let commit = || group.join(|| 1 + commits.fetch_add(1, Ordering::SeqCst));
            let others: Vec<_> = (0..10).map(|_| scope.spawn(commit)).collect();
            // Ten threads and the lock hold a reference to the next group.
            while Arc::strong_count(&group.next.lock()) < 11 {
                std::thread::yield_now();
            }
            finish.send(()).unwrap();
            assert_eq!(first.join().unwrap(), 0);
            assert!(others.into_iter().all(|other| other.join().unwrap() == 1));
        });
        assert_eq!(commits.into_inner(), 1, "ten callers share one commit");
    }
}
