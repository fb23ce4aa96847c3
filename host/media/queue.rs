//! `FilmQueue`: films that the node has accepted from its clients. Each is converted to an end: one
//! that had not ended when the process died goes on at the next start, with the parts that are
//! there.

mod upload;
mod convert;

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::Deserialize;
use tokio::task::JoinHandle;

pub use self::upload::{FilmRefused, FilmUpload};
use super::progress::{FilmProgress, FrameCounts};
use super::store::{FilmStore, StoredFilm};
use super::task::{FilmEnding, FilmTask};
use super::workshop::PARTS_AHEAD;
use compute_base::blocking::blocking;
use compute_base::semaphore::FairSemaphore;
use compute_base::shares::{Pool, Share};
use compute_base::storage::{Evicted, Reserve, Retention, StorageError};
use compute_base::tenant::Tenant;
use compute_base::time::Clock;
use compute_slices::defaults::RunDefaults;
use compute_slices::runner::WorkloadRunner;
use compute_slices::tasks::TaskId;

/// Films that are converted at once: while one is joined, the parts of the next keep all cores
/// busy.
const FILMS_AT_ONCE: usize = 2;

/// Additional films, each of a token of which none is converted.
const FILMS_SPARE: usize = 8;

/// Parts that run or wait for each job at once, so that no core waits for the next slice.
const PARTS_FOR_JOB: usize = 2;

/// Films that wait for their turn. [`Settings::entries_max`] bounds them before, by tenant.
const WAITING_MAX: u64 = 1 << 32;

/// Limits for the films of clients, set by the node's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Maximum number of films that wait or are converted.
    pub entries_max: u64,
    /// Maximum size of these films, in bytes. While a film is converted, its parts count, too.
    pub bytes_max: u64,
    /// Maximum number of new films that clients can still fetch. Beyond it, the tenant with the
    /// most such films loses its oldest one.
    pub finished_max: u64,
    /// Maximum size of new films, in bytes. Beyond it, the tenant with the most bytes loses its
    /// oldest film.
    pub finished_bytes_max: u64,
}

impl Settings {
    /// Upper bound for both limits on films. Each uses up to four kibibytes of memory.
    pub const ENTRIES_MAX: u64 = 100_000;
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            entries_max: 1_000,
            bytes_max: 64 << 30,
            finished_max: 1_000,
            finished_bytes_max: 64 << 30,
        }
    }
}

pub struct FilmQueue {
    store: FilmStore,
    runner: WorkloadRunner,
    defaults: Arc<RunDefaults>,
    /// Parts of one film that run or wait.
    parts_ahead: usize,
    settings: Settings,
    clock: Clock,
    state: Mutex<FilmsState>,
    /// Films that have not ended, and their bytes.
    entries: Pool<Tenant>,
    bytes: Pool<Tenant>,
    /// Permits to convert a film.
    permits: FairSemaphore<Tenant>,
    /// Frames converted since the start.
    frames: AtomicU64,
}

#[derive(Default)]
struct FilmsState {
    films: HashMap<TaskId, Film>,
    ended: Retention<Tenant, TaskId>,
    last_number: u64,
}

struct Film {
    task: Arc<FilmTask>,
    state: FilmState,
}

enum FilmState {
    Live(LiveFilm),
    Ended(FilmEnding),
}

/// A film that waits or is converted.
struct LiveFilm {
    progress: Arc<FilmProgress>,
    /// `None` until the node serves.
    conversion: Option<JoinHandle<()>>,
    /// Both are released when the film has ended.
    _entry: Share<Tenant>,
    /// Bytes of the film, and of its parts.
    bytes: Share<Tenant>,
}

/// Snapshot of a film.
#[derive(Clone, Debug)]
pub struct FilmStatus {
    pub id: TaskId,
    pub task: Arc<FilmTask>,
    pub phase: FilmPhase,
}

#[derive(Clone, Debug)]
pub enum FilmPhase {
    Waiting,
    Running(FrameCounts),
    Ended(FilmEnding),
}

/// Figures of the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FilmStats {
    pub waiting: u64,
    pub running: u64,
    /// Bytes of these films, of their parts, and of those that are being sent.
    pub bytes: u64,
    /// Bytes of the new films that are kept.
    pub finished_bytes: u64,
    /// Frames converted since the start.
    pub frames: u64,
}

impl FilmQueue {
    /// Opens or creates the queue in `directory`. No other process may have it open. New films
    /// leave `reserve` free on its disk. `jobs` run at once, here or on other machines.
    pub fn open(
        directory: PathBuf,
        reserve: Reserve,
        (runner, defaults): (WorkloadRunner, Arc<RunDefaults>),
        jobs: usize,
        settings: Settings,
        clock: Clock,
    ) -> Result<Arc<Self>, StorageError> {
        let (store, films) = FilmStore::open(directory, reserve)?;
        let queue = Self {
            store,
            runner,
            defaults,
            parts_ahead: jobs.saturating_mul(PARTS_FOR_JOB).min(PARTS_AHEAD),
            settings,
            clock,
            state: Mutex::default(),
            entries: Pool::new(settings.entries_max),
            bytes: Pool::new(settings.bytes_max),
            permits: FairSemaphore::new(FILMS_AT_ONCE, FILMS_SPARE, WAITING_MAX),
            frames: AtomicU64::new(0),
        };
        for StoredFilm { id, task, ending } in films {
            let tenant = tenant_of(&task);
            let shares =
                [queue.entries.restore(&tenant, 1), queue.bytes.restore(&tenant, task.bytes)];
            queue.state.lock().add(id, task, shares);
            let evicted = ending.map(|ending| queue.end(&id, ending)).unwrap_or_default();
            evicted.iter().try_for_each(|id| queue.store.remove(id))?;
        }
        Ok(Arc::new(queue))
    }

    /// Converts films until `stop` is ready. Those that have not ended then go on at the next
    /// start.
    pub async fn work(self: Arc<Self>, stop: impl Future<Output = ()>) {
        let mut waiting = self.state.lock().unstarted();
        waiting.sort_unstable();
        waiting.into_iter().for_each(|(_, id)| self.start(id));
        stop.await;
        let mut state = self.state.lock();
        state.live().filter_map(|live| live.conversion.take()).for_each(|it| it.abort());
    }

    /// Returns a film of `tenant`.
    pub fn status(&self, tenant: &Tenant, id: &TaskId) -> Option<FilmStatus> {
        let state = self.state.lock();
        state.films.get(id).filter(|film| film.task.is_of(tenant)).map(|film| film.status(*id))
    }

    /// Returns the films of `tenant`, the newest first.
    pub fn list(&self, tenant: &Tenant) -> Vec<FilmStatus> {
        let state = self.state.lock();
        let own = state.films.iter().filter(|(_, film)| film.task.is_of(tenant));
        let mut own: Vec<FilmStatus> = own.map(|(id, film)| film.status(*id)).collect();
        drop(state);
        own.sort_by_key(|film| std::cmp::Reverse(film.task.number));
        own
    }

    pub const fn store(&self) -> &FilmStore {
        &self.store
    }

    pub fn stats(&self) -> FilmStats {
        let mut state = self.state.lock();
        let finished_bytes = state.ended.all().bytes;
        let (mut waiting, mut running) = (0, 0);
        for live in state.live() {
            *if live.progress.counts().is_some() { &mut running } else { &mut waiting } += 1;
        }
        drop(state);
        let (bytes, frames) = (self.bytes.reserved(), self.frames.load(Ordering::Relaxed));
        FilmStats { waiting, running, bytes, finished_bytes, frames }
    }

    /// Stops the conversion of a film, and deletes all of it. Returns whether `tenant` had it.
    pub async fn remove(
        self: &Arc<Self>,
        tenant: &Tenant,
        id: TaskId,
    ) -> Result<bool, StorageError> {
        let Some(film) = self.state.lock().take(tenant, &id) else { return Ok(false) };
        if let FilmState::Live(LiveFilm { conversion: Some(conversion), .. }) = film.state {
            conversion.abort();
            // The conversion writes nothing more when it has ended.
            let _ = conversion.await;
        }
        self.delete(id).await.map(|()| true)
    }

    /// Deletes the files of a film that is no longer listed.
    async fn delete(self: &Arc<Self>, id: TaskId) -> Result<(), StorageError> {
        let queue = self.clone();
        let deleted = blocking(move || queue.store.remove(&id)).await;
        // If the system is about to end, the next start deletes the rest.
        deleted.unwrap_or(Ok(()))
    }

    /// Reports the end of a film, which is on disk, and returns the films that have to make room.
    fn end(&self, id: &TaskId, ending: FilmEnding) -> Vec<TaskId> {
        let mut state = self.state.lock();
        state.end(id, ending);
        let Settings { finished_max, finished_bytes_max, .. } = self.settings;
        let mut evicted = Vec::new();
        while let Some(mut victim) = state.ended.next_victim(finished_max, finished_bytes_max) {
            victim.what = Evicted::Entry;
            state.ended.evict(&victim);
            state.films.remove(&victim.entry);
            evicted.push(victim.entry);
        }
        evicted
    }
}

impl FilmsState {
    /// Returns the number of a new film.
    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn add(&mut self, id: TaskId, task: FilmTask, shares: [Share<Tenant>; 2]) {
        self.last_number = self.last_number.max(task.number);
        let [_entry, bytes] = shares;
        let live = LiveFilm { progress: Arc::default(), conversion: None, _entry, bytes };
        self.films.insert(id, Film { task: task.into(), state: FilmState::Live(live) });
    }

    fn live(&mut self) -> impl Iterator<Item = &mut LiveFilm> {
        self.films.values_mut().filter_map(|film| match &mut film.state {
            FilmState::Live(live) => Some(live),
            FilmState::Ended(_) => None,
        })
    }

    /// Counts the parts of a film for its tenant. They may exceed its share: an accepted film is
    /// converted, and only new ones have to wait.
    fn count_parts(&mut self, id: &TaskId, bytes: u64) {
        if let Some(Film { task, state: FilmState::Live(live) }) = self.films.get_mut(id) {
            live.bytes.set(task.bytes.saturating_add(bytes));
        }
    }

    /// Returns the numbers and ids of the films that nothing converts.
    fn unstarted(&self) -> Vec<(u64, TaskId)> {
        let is_unstarted =
            |film: &Film| matches!(&film.state, FilmState::Live(LiveFilm { conversion: None, .. }));
        let films = self.films.iter().filter(|(_, film)| is_unstarted(film));
        films.map(|(id, film)| (film.task.number, *id)).collect()
    }

    fn end(&mut self, id: &TaskId, ending: FilmEnding) {
        let Some(film) = self.films.get_mut(id) else { return };
        self.ended.add(&tenant_of(&film.task), film.task.number, *id, ending.bytes());
        film.state = FilmState::Ended(ending);
    }

    fn take(&mut self, tenant: &Tenant, id: &TaskId) -> Option<Film> {
        self.films.get(id).filter(|film| film.task.is_of(tenant))?;
        let film = self.films.remove(id)?;
        self.ended.remove(tenant, film.task.number, Evicted::Entry);
        Some(film)
    }
}

impl Film {
    fn status(&self, id: TaskId) -> FilmStatus {
        let phase = match &self.state {
            FilmState::Live(live) => {
                live.progress.counts().map_or(FilmPhase::Waiting, FilmPhase::Running)
            }
            FilmState::Ended(ending) => FilmPhase::Ended(ending.clone()),
        };
        FilmStatus { id, task: self.task.clone(), phase }
    }
}

/// Returns the tenant of a stored film. Its token had a valid name.
fn tenant_of(task: &FilmTask) -> Tenant {
    task.token.as_deref().and_then(|name| name.parse().ok()).unwrap_or(Tenant::OWNER)
}
