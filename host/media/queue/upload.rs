//! Upload of a video. Its id is returned when all of its bytes are on disk.

use std::io;
use std::sync::Arc;

use super::task::VideoTask;
use super::{VideoQueue, tenant_of};
use compute_base::random::random_bytes;
use compute_base::shares::Share;
use compute_base::storage::{StagedFile, StorageError};
use compute_base::tenant::Tenant;
use compute_market::{Order, PaymentError};
use compute_slices::tasks::TaskId;

/// The reason why a video is not accepted. Nothing of it is stored then.
#[derive(Debug, thiserror::Error)]
pub enum VideoRefused {
    #[error(
        "your videos that wait or are converted have filled your share of this node; try again when \
        one has ended, or ask this node's owner to raise `videos.entries_max` or `videos.bytes_max` \
        in config.toml"
    )]
    Full,
    #[error(
        "the video has more than the {max} bytes that `videos.bytes_max` in config.toml allows you"
    )]
    TooLarge { max: u64 },
    #[error(transparent)]
    Store(#[from] StorageError),
    #[error(transparent)]
    Payment(#[from] PaymentError),
    #[error("cannot create an id: the system returned no random bytes: {0}")]
    Random(io::Error),
}

/// An upload in progress. If it is dropped, nothing of it is stored.
pub struct VideoUpload {
    queue: Arc<VideoQueue>,
    tenant: Tenant,
    entry: Share<Tenant>,
    bytes: Share<Tenant>,
    staged: StagedFile,
    order: Option<Arc<Order>>,
}

impl VideoQueue {
    /// Starts the upload of a video from `tenant`.
    pub fn begin(self: &Arc<Self>, tenant: &Tenant) -> Result<VideoUpload, VideoRefused> {
        let entry = self.entries.reserve(tenant, 1).map_err(|_| VideoRefused::Full)?;
        let bytes = self.bytes.reserve(tenant, 0).map_err(|_| VideoRefused::Full)?;
        let order = self.runner.market().and_then(|market| market.order_of(tenant));
        let (queue, tenant) = (self.clone(), tenant.clone());
        Ok(VideoUpload { queue, tenant, entry, bytes, staged: self.store.stage()?, order })
    }
}

impl VideoUpload {
    /// Reserves space for the whole video, before any byte of it is received.
    pub fn reserve(&mut self, bytes: u64) -> Result<(), VideoRefused> {
        let max = self.queue.bytes.max_of(&self.tenant);
        if bytes > max {
            return Err(VideoRefused::TooLarge { max });
        }
        let more = bytes.saturating_sub(self.bytes.amount());
        self.bytes.grow(more).map_err(|_| VideoRefused::Full)
    }

    /// Appends bytes to the video. Writes to disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), VideoRefused> {
        self.reserve(self.staged.bytes().saturating_add(bytes.len() as u64))?;
        Ok(self.staged.write(bytes)?)
    }

    /// Returns the number of bytes written so far.
    pub const fn bytes(&self) -> u64 {
        self.staged.bytes()
    }

    /// Makes the video durable and returns its id. From then on it will be converted, whatever
    /// happens to the process.
    pub fn finish(self, to: String) -> Result<TaskId, VideoRefused> {
        let Self { queue, tenant, entry, mut bytes, staged, order } = self;
        let id = TaskId::from_bytes(random_bytes().map_err(VideoRefused::Random)?);
        order.map_or(Ok(()), |order| order.accept(id.to_string()))?;
        let source = staged.finish()?;
        bytes.shrink_to(source.bytes());
        let task = VideoTask {
            number: queue.state.lock().next_number(),
            token: tenant.token().map(str::to_owned),
            to,
            bytes: source.bytes(),
            accepted_ms: (queue.clock)(),
        };
        debug_assert_eq!(tenant_of(&task), tenant);
        queue.store.accept(&id, source, &task)?;
        queue.state.lock().add(id, task, [entry, bytes]);
        queue.start(id);
        Ok(id)
    }
}
