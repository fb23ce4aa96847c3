//! `VideoQueue`: videos that the node has accepted from its clients. A conversion that a crash
//! interrupts resumes at the next start, with its finished segments.

pub mod task;
pub mod store;
mod progress;
mod steps;
mod upload;
mod convert;

use std::collections::{HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use serde::Deserialize;
use tokio::task::JoinHandle;

use self::progress::{FrameCounts, VideoProgress};
use self::store::{StoredVideo, VideoStore};
use self::task::{VideoOutcome, VideoTask};
pub use self::upload::{VideoRefused, VideoUpload};
use crate::video::converter::SEGMENTS_AHEAD;
use compute_base::blocking::blocking;
use compute_base::semaphore::FairSemaphore;
use compute_base::shares::{Pool, Share};
use compute_base::storage::{Evicted, Reserve, Retention, StorageError};
use compute_base::tenant::Tenant;
use compute_base::time::Clock;
use compute_slices::defaults::RunDefaults;
use compute_slices::runner::WorkloadRunner;
use compute_slices::tasks::TaskId;

/// Videos that are converted in parallel: while one is concatenated, the segments of the next keep
/// all cores busy.
const VIDEOS_AT_ONCE: usize = 2;

/// Additional conversions, each for a token that has none running.
const VIDEOS_SPARE: usize = 8;

/// Segments that run or wait for each job at once, so that no core waits for the next slice.
const SEGMENTS_FOR_JOB: usize = 2;

/// Videos that wait for their turn. [`Settings::entries_max`] bounds them before, by tenant.
const WAITING_MAX: u64 = 1 << 32;

/// Limits for the videos of clients, set by the node's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// Maximum number of videos that wait or are converted.
    pub entries_max: u64,
    /// Maximum size of these videos, in bytes. While a video is converted, its segments count, too.
    pub bytes_max: u64,
    /// Maximum number of new videos that clients can still fetch. Beyond it, the tenant with the
    /// most such videos loses its oldest one.
    pub finished_max: u64,
    /// Maximum size of new videos, in bytes. Beyond it, the tenant with the most bytes loses its
    /// oldest video.
    pub finished_bytes_max: u64,
}

impl Settings {
    /// Upper bound for both limits on videos. Each uses up to four kibibytes of memory.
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

pub struct VideoQueue {
    store: VideoStore,
    runner: WorkloadRunner,
    defaults: Arc<RunDefaults>,
    /// Segments of one video that run or wait.
    segments_ahead: usize,
    settings: Settings,
    clock: Clock,
    state: Mutex<VideosState>,
    /// Videos that have not ended, and their bytes.
    entries: Pool<Tenant>,
    bytes: Pool<Tenant>,
    /// Permits to convert a video.
    permits: FairSemaphore<Tenant>,
    /// Frames converted since the start.
    frames: AtomicU64,
}

#[derive(Default)]
struct VideosState {
    videos: HashMap<TaskId, Video>,
    ended: Retention<Tenant, TaskId>,
    last_number: u64,
}

struct Video {
    task: Arc<VideoTask>,
    state: VideoState,
}

enum VideoState {
    Live(LiveVideo),
    Ended(VideoOutcome),
}

/// A video that waits or is converted.
struct LiveVideo {
    progress: Arc<VideoProgress>,
    /// `None` until the node serves.
    conversion: Option<JoinHandle<()>>,
    /// Both are released when the video has ended.
    _entry: Share<Tenant>,
    /// Bytes of the video, and of its segments.
    bytes: Share<Tenant>,
}

/// Snapshot of a video.
#[derive(Clone, Debug)]
pub struct VideoStatus {
    pub id: TaskId,
    pub task: Arc<VideoTask>,
    pub phase: VideoPhase,
    /// The reason why the video cannot go on, if it waits for a deposit.
    pub shortfall: Option<String>,
}

#[derive(Clone, Debug)]
pub enum VideoPhase {
    Waiting,
    Running(FrameCounts),
    Ended(VideoOutcome),
}

/// Figures of the queue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct VideoStats {
    pub waiting: u64,
    pub running: u64,
    /// Bytes of these videos, of their segments, and of those that are being sent.
    pub bytes: u64,
    /// Bytes of the new videos that are kept.
    pub finished_bytes: u64,
    /// Frames converted since the start.
    pub frames: u64,
}

impl VideoQueue {
    /// Opens or creates the queue in `directory`. No other process may have it open. New videos
    /// leave `reserve` free on its disk. `jobs` run at once, here or on other machines.
    pub fn open(
        directory: PathBuf,
        reserve: Reserve,
        (runner, defaults): (WorkloadRunner, Arc<RunDefaults>),
        jobs: usize,
        settings: Settings,
        clock: Clock,
    ) -> Result<Arc<Self>, StorageError> {
        let (store, videos) = VideoStore::open(directory, reserve)?;
        let queue = Self {
            store,
            runner,
            defaults,
            segments_ahead: jobs.saturating_mul(SEGMENTS_FOR_JOB).min(SEGMENTS_AHEAD),
            settings,
            clock,
            state: Mutex::default(),
            entries: Pool::new(settings.entries_max),
            bytes: Pool::new(settings.bytes_max),
            permits: FairSemaphore::new(VIDEOS_AT_ONCE, VIDEOS_SPARE, WAITING_MAX),
            frames: AtomicU64::new(0),
        };
        for StoredVideo { id, task, outcome } in videos {
            let tenant = tenant_of(&task);
            let shares =
                [queue.entries.restore(&tenant, 1), queue.bytes.restore(&tenant, task.bytes)];
            queue.state.lock().add(id, task, shares);
            let evicted = outcome.map(|outcome| queue.end(&id, outcome)).unwrap_or_default();
            evicted.iter().try_for_each(|id| queue.store.remove(id))?;
        }
        Ok(Arc::new(queue))
    }

    /// Converts videos until `stop` is ready. Unfinished ones resume at the next start.
    pub async fn work(self: Arc<Self>, stop: impl Future<Output = ()>) {
        let mut waiting = self.state.lock().unstarted();
        waiting.sort_unstable();
        waiting.into_iter().for_each(|(_, id)| self.start(id));
        stop.await;
        let mut state = self.state.lock();
        state.live().filter_map(|live| live.conversion.take()).for_each(|it| it.abort());
    }

    /// Returns a video of `tenant`.
    pub fn status(&self, tenant: &Tenant, id: &TaskId) -> Option<VideoStatus> {
        let state = self.state.lock();
        state
            .videos
            .get(id)
            .filter(|video| video.task.is_of(tenant))
            .map(|video| video.status(*id, &self.runner))
    }

    /// Returns the videos of `tenant`, the newest first.
    pub fn list(&self, tenant: &Tenant) -> Vec<VideoStatus> {
        let state = self.state.lock();
        let own = state.videos.iter().filter(|(_, video)| video.task.is_of(tenant));
        let mut own: Vec<VideoStatus> =
            own.map(|(id, video)| video.status(*id, &self.runner)).collect();
        drop(state);
        own.sort_by_key(|video| std::cmp::Reverse(video.task.number));
        own
    }

    pub const fn store(&self) -> &VideoStore {
        &self.store
    }

    pub fn stats(&self) -> VideoStats {
        let mut state = self.state.lock();
        let finished_bytes = state.ended.all().bytes;
        let (mut waiting, mut running) = (0, 0);
        for live in state.live() {
            *if live.progress.counts().is_some() { &mut running } else { &mut waiting } += 1;
        }
        drop(state);
        let (bytes, frames) = (self.bytes.reserved(), self.frames.load(Ordering::Relaxed));
        VideoStats { waiting, running, bytes, finished_bytes, frames }
    }

    /// Stops the conversion of a video, and deletes all of it. Returns whether `tenant` had it.
    pub async fn remove(
        self: &Arc<Self>,
        tenant: &Tenant,
        id: TaskId,
    ) -> Result<bool, StorageError> {
        let Some(video) = self.state.lock().take(tenant, &id) else { return Ok(false) };
        if let VideoState::Live(LiveVideo { conversion: Some(conversion), .. }) = video.state {
            conversion.abort();
            // The conversion writes nothing more when it has ended.
            let _ = conversion.await;
        }
        self.delete(id).await.map(|()| true)
    }

    /// Removes the unfinished videos of all tenants but `kept`, and returns their number.
    pub async fn cancel_all_but(
        self: &Arc<Self>,
        kept: &HashSet<Tenant>,
    ) -> Result<usize, StorageError> {
        let unfinished = |(id, video): (&TaskId, &Video)| {
            matches!(video.state, VideoState::Live(_)).then(|| (tenant_of(&video.task), *id))
        };
        let mut videos: Vec<_> = self.state.lock().videos.iter().filter_map(unfinished).collect();
        videos.retain(|(tenant, _)| !kept.contains(tenant));
        for (tenant, id) in &videos {
            self.remove(tenant, *id).await?;
        }
        Ok(videos.len())
    }

    /// Deletes the files of a video that is no longer listed.
    async fn delete(self: &Arc<Self>, id: TaskId) -> Result<(), StorageError> {
        let queue = self.clone();
        let deleted = blocking(move || queue.store.remove(&id)).await;
        // If the system is about to end, the next start deletes the rest.
        deleted.unwrap_or(Ok(()))
    }

    /// Publishes the outcome of a video, which is on disk, and returns the videos to evict.
    fn end(&self, id: &TaskId, outcome: VideoOutcome) -> Vec<TaskId> {
        let mut state = self.state.lock();
        state.end(id, outcome);
        let Settings { finished_max, finished_bytes_max, .. } = self.settings;
        let mut evicted = Vec::new();
        while let Some(mut victim) = state.ended.next_victim(finished_max, finished_bytes_max) {
            victim.what = Evicted::Entry;
            state.ended.evict(&victim);
            state.videos.remove(&victim.entry);
            evicted.push(victim.entry);
        }
        evicted
    }
}

impl VideosState {
    /// Returns the number of a new video.
    const fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    fn add(&mut self, id: TaskId, task: VideoTask, shares: [Share<Tenant>; 2]) {
        self.last_number = self.last_number.max(task.number);
        let [_entry, bytes] = shares;
        let live = LiveVideo { progress: Arc::default(), conversion: None, _entry, bytes };
        self.videos.insert(id, Video { task: task.into(), state: VideoState::Live(live) });
    }

    fn live(&mut self) -> impl Iterator<Item = &mut LiveVideo> {
        self.videos.values_mut().filter_map(|video| match &mut video.state {
            VideoState::Live(live) => Some(live),
            VideoState::Ended(_) => None,
        })
    }

    /// Counts the segments of a video for its tenant. They may exceed its share: an accepted video
    /// is converted, and only new ones have to wait.
    fn count_segments(&mut self, id: &TaskId, bytes: u64) {
        if let Some(Video { task, state: VideoState::Live(live) }) = self.videos.get_mut(id) {
            live.bytes.set(task.bytes.saturating_add(bytes));
        }
    }

    /// Returns the numbers and ids of the videos that nothing converts.
    fn unstarted(&self) -> Vec<(u64, TaskId)> {
        let is_unstarted = |video: &Video| {
            matches!(&video.state, VideoState::Live(LiveVideo { conversion: None, .. }))
        };
        let videos = self.videos.iter().filter(|(_, video)| is_unstarted(video));
        videos.map(|(id, video)| (video.task.number, *id)).collect()
    }

    fn end(&mut self, id: &TaskId, outcome: VideoOutcome) {
        let Some(video) = self.videos.get_mut(id) else { return };
        self.ended.add(&tenant_of(&video.task), video.task.number, *id, outcome.bytes());
        video.state = VideoState::Ended(outcome);
    }

    fn take(&mut self, tenant: &Tenant, id: &TaskId) -> Option<Video> {
        self.videos.get(id).filter(|video| video.task.is_of(tenant))?;
        let video = self.videos.remove(id)?;
        self.ended.remove(tenant, video.task.number, Evicted::Entry);
        Some(video)
    }
}

impl Video {
    fn status(&self, id: TaskId, runner: &WorkloadRunner) -> VideoStatus {
        let phase = match &self.state {
            VideoState::Live(live) => {
                live.progress.counts().map_or(VideoPhase::Waiting, VideoPhase::Running)
            }
            VideoState::Ended(outcome) => VideoPhase::Ended(outcome.clone()),
        };
        let market = runner.market().filter(|_| matches!(phase, VideoPhase::Waiting));
        let shortfall = market.and_then(|market| market.shortfall(&id.to_string()));
        VideoStatus { id, task: self.task.clone(), phase, shortfall }
    }
}

/// Returns the tenant of a stored video. Its token had a valid name.
fn tenant_of(task: &VideoTask) -> Tenant {
    task.token.as_deref().and_then(|name| name.parse().ok()).unwrap_or(Tenant::OWNER)
}
