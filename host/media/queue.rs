//! Videos as a kind of task. A conversion that a crash interrupts resumes at the next start, with
//! its finished segments.

pub mod task;
mod settings;
mod store;
mod progress;
mod kind;

use std::path::PathBuf;
use std::sync::Arc;

pub use self::kind::VideoKind;
pub use self::settings::Settings;
use self::store::VideoStore;
use crate::video::converter::VIDEOS_AT_ONCE;
use compute_base::storage::StorageError;
use compute_base::time::system_clock;
use compute_slices::batch::BatchRunner;
use compute_slices::queue::{Queue, QueueCapacity, TaskStatus};

/// Additional conversions, each for a token that has none running.
const VIDEOS_SPARE: usize = 8;

pub type VideoQueue = Queue<VideoKind>;
pub type VideoStatus = TaskStatus<VideoKind>;

/// Opens or creates the queue in `directory`. No other process may have it open. `jobs` run at
/// once, here or on other machines.
pub fn open_queue(
    directory: PathBuf,
    node: BatchRunner,
    jobs: usize,
    settings: Settings,
) -> Result<Arc<VideoQueue>, StorageError> {
    let (store, waiting) = VideoStore::open(directory, settings)?;
    let capacity = QueueCapacity {
        entries_max: settings.entries_max,
        bytes_max: settings.bytes_max,
        active_max: VIDEOS_AT_ONCE,
        spare: VIDEOS_SPARE,
    };
    let runner = node.runner.clone();
    Ok(Queue::new(VideoKind::new(store, node, jobs), waiting, capacity, runner, system_clock))
}
