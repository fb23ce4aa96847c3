//! Upload of a task: first the bytes of the input as they arrive, then the job. The task's id is
//! returned when all of it is on disk.

use std::sync::Arc;

use compute_base::digest::Hasher;
use compute_base::random::random_bytes;
use compute_jobs::job::Tenant;
use compute_market::Order;

use super::Queue;
use super::error::{QueueError, TaskStoreError};
use super::id::TaskId;
use super::kind::{NewTask, TaskKind, WaitingTask};
use super::state::TaskReservation;

/// An upload in progress. If it is dropped, nothing of it is stored.
pub struct TaskUpload<K: TaskKind> {
    queue: Arc<Queue<K>>,
    tenant: Tenant,
    reservation: TaskReservation,
    staged: K::Staged,
    written: u64,
    order: Option<Arc<Order>>,
    /// For a request with a key, the hash of its identity and its input, which gives the id.
    identity: Option<Hasher>,
}

impl<K: TaskKind> Queue<K> {
    /// Starts the upload of an input from `tenant`.
    pub fn begin(self: &Arc<Self>, tenant: &Tenant) -> Result<TaskUpload<K>, QueueError> {
        self.check_disk(0)?;
        let reservation = TaskReservation {
            _entry: self.entries.reserve(tenant, 1).map_err(|_| self.full())?,
            bytes: self.bytes.restore(tenant, 0),
        };
        let order = self.runner.market().and_then(|market| market.order_of(tenant));
        let identity = order.as_ref().and_then(|order| order.identity()).map(|identity| {
            let mut hasher = Hasher::default();
            hasher.update(identity.as_bytes());
            hasher
        });
        Ok(TaskUpload {
            queue: self.clone(),
            tenant: tenant.clone(),
            reservation,
            staged: self.kind.stage()?,
            written: 0,
            order,
            identity,
        })
    }

    fn check_disk(&self, bytes: u64) -> Result<(), TaskStoreError> {
        Ok(self.reserve.get().map_or(Ok(()), |reserve| reserve.check(bytes))?)
    }

    fn full(&self) -> QueueError {
        let entries = self.entries.reserved();
        QueueError::Full { table: K::TABLE, entries, bytes: self.bytes.reserved() }
    }
}

impl<K: TaskKind> TaskUpload<K> {
    /// Checks that there is space for an input of `bytes`, before any byte of it is received.
    pub fn check_space(&self, bytes: u64) -> Result<(), QueueError> {
        self.check_length(bytes)?;
        self.queue.check_disk(bytes)?;
        self.queue.bytes.reserve(&self.tenant, bytes).map(drop).map_err(|_| self.queue.full())
    }

    /// Reserves space for an input of `bytes`, so that its upload cannot fail for the quota.
    pub fn reserve(&mut self, bytes: u64) -> Result<(), QueueError> {
        self.check_length(bytes)?;
        self.hold(bytes)
    }

    /// Appends bytes to the input. Writes to disk.
    pub fn write(&mut self, bytes: &[u8]) -> Result<(), QueueError> {
        let written = self.written.saturating_add(bytes.len() as u64);
        self.reserve(written)?;
        self.queue.check_disk(bytes.len() as u64)?;
        self.queue.kind.write(&mut self.staged, bytes)?;
        self.identity.iter_mut().for_each(|identity| identity.update(bytes));
        self.written = written;
        Ok(())
    }

    pub const fn is_empty(&self) -> bool {
        self.written == 0
    }

    /// Makes the whole task durable and returns its id. From then on the task will have an outcome,
    /// whatever happens to the process. A repeated request gets the task of the first.
    pub fn finish(mut self, job: K::Job) -> Result<TaskId, QueueError> {
        let job_bytes = K::admit(&job)?;
        let bytes = self.written.saturating_add(job_bytes);
        self.queue.check_disk(job_bytes)?;
        self.hold(bytes)?;
        let Self { queue, tenant, mut reservation, staged, order, identity, .. } = self;
        reservation.bytes.shrink_to(bytes);
        let derived = identity.and_then(|mut identity| {
            identity.update(&job_bytes.to_le_bytes());
            identity.finish().as_bytes().first_chunk().copied()
        });
        let id =
            TaskId::from_bytes(derived.map_or_else(random_bytes, Ok).map_err(QueueError::Random)?);
        let lock_of = |id: [u8; 16]| &queue.accepting[usize::from(id[0]) % queue.accepting.len()];
        let _accepting = derived.map(|id| lock_of(id).lock());
        if derived.is_some() && queue.kind.read(&tenant, &id)?.is_some() {
            return Ok(id);
        }
        order.map_or(Ok(()), |order| order.accept(id.to_string()))?;
        let new = NewTask { id, tenant, accepted_ms: (queue.clock)() };
        let number = queue.kind.accept(&new, job, staged)?;
        queue.state.lock().add(WaitingTask { number, tenant: new.tenant, id, bytes }, reservation);
        queue.new_work.notify_one();
        Ok(id)
    }

    fn check_length(&self, bytes: u64) -> Result<(), QueueError> {
        let limit = self.queue.kind.input_limit(self.queue.bytes.max_of(&self.tenant));
        if bytes > limit.bytes {
            return Err(QueueError::TooLarge { kind: K::NAME, limit });
        }
        Ok(())
    }

    /// Grows the reservation to `bytes`.
    fn hold(&mut self, bytes: u64) -> Result<(), QueueError> {
        let share = &mut self.reservation.bytes;
        share.grow(bytes.saturating_sub(share.amount())).map_err(|_| self.queue.full())
    }
}
