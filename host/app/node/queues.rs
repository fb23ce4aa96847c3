//! `Queues`: the queues of all kinds of tasks.

use std::sync::Arc;

use compute_base::storage::Reserve;
use compute_base::time::system_clock;
use compute_media::{VideoQueue, VideoWork};
use compute_runner::Capacity;
use compute_split::tasks::PartsKind;
use compute_split::{SplitQueue, SplitWork};
use compute_tasks::runs::NodeRuns;
use compute_tasks::slice_tasks::{Settings, SliceQueue};

use super::{DataDir, Node, NodeError};

pub struct Queues {
    pub slices: Arc<SliceQueue>,
    pub videos: Arc<VideoQueue>,
    pub splits: Arc<SplitQueue>,
}

const SLICE_TASKS: &str = "accepted";

impl DataDir {
    /// Returns false only if no token can have stored anything.
    pub(crate) fn has_served(&self) -> bool {
        self.state().join(SLICE_TASKS).exists()
    }
}

impl Queues {
    pub(super) fn open(
        directory: &DataDir,
        node: &Node,
        capacity: Capacity,
        cluster_jobs: usize,
    ) -> Result<Self, NodeError> {
        let Node { config, runner, .. } = node;
        let jobs = capacity.jobs.max(cluster_jobs);
        let settings = Settings {
            quota: config.queue,
            slice_bytes_max: config.serve.slice_bytes_max,
            jobs,
            runs_max: capacity.runs_max(),
            clock: system_clock,
        };
        let path = |name| directory.state().join(name);
        let slices = SliceQueue::open(&path(SLICE_TASKS), runner.clone(), settings)?;
        let work = VideoWork::new(node.batch_runner());
        let videos =
            PartsKind::open_queue(work, path("film-tasks"), runner.clone(), jobs, config.videos)?;
        let work =
            SplitWork { runner: runner.clone(), content_bytes_max: settings.slice_bytes_max };
        let splits =
            PartsKind::open_queue(work, path("split-tasks"), runner.clone(), jobs, config.splits)?;
        Ok(Self { slices, videos, splits })
    }

    pub(super) fn set_reserve(&self, reserve: &Reserve) {
        self.slices.set_reserve(reserve.clone());
        self.videos.set_reserve(reserve.clone());
        self.splits.set_reserve(reserve.clone());
    }

    pub(super) fn runs(&self) -> NodeRuns {
        NodeRuns::new(self.slices.clone(), [self.videos.clone() as _, self.splits.clone() as _])
    }
}
