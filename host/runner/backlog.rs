//! `JobBacklog`: the jobs that a batch, a queue or a job of many parts has not started yet. The
//! node counts them as waiting, and tells their source how many jobs its cluster can take.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use axum::http::Method;
use compute_base::process::files_max;
use compute_base::random::random_below;
use compute_interface::client::NodeClient;
use compute_interface::operation::Operation;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::WorkloadRunner;

/// Jobs in flight for each core of a cluster: one runs, and the next is ready.
const JOBS_PER_CORE: usize = 2;
/// Most such jobs of one source, whatever the members claim. Each holds an open slice.
const JOBS_MAX: usize = 2_048;
/// Each of them needs this much of the limit on open files, which several sources share.
const FILES_PER_JOB: u64 = 16;

/// Interval at which a command reports its backlog, and the time for which a report counts.
const REPORT_EVERY: Duration = Duration::from_millis(100);
const REPORT_COUNTS_FOR: Duration = Duration::from_secs(2);

/// All backlogs of a node.
#[derive(Default)]
pub struct Backlogs {
    in_process: Arc<AtomicU64>,
    /// The last report of each command, with its time. Only the node's owner can send one.
    reported: Mutex<HashMap<u64, (u32, Instant)>>,
}

/// The backlog of one source. It counts until it is dropped.
#[derive(Default)]
pub struct JobBacklog {
    jobs: u64,
    total: Arc<AtomicU64>,
    cores: Option<watch::Receiver<usize>>,
}

/// The backlog of a command, for the running node.
#[derive(Serialize, Deserialize)]
pub struct ReportBacklog {
    source: u64,
    jobs: u32,
}

impl Operation for ReportBacklog {
    /// The cores of the cluster.
    type Answer = usize;
    const METHOD: Method = Method::POST;
    const PATH: &str = "/v1/local/backlog";
}

impl JobBacklog {
    /// Returns an empty backlog at the node of `client`. A remote learns nothing of it.
    pub fn at<R>(client: &NodeClient<impl AsRef<WorkloadRunner>, R>) -> Self {
        match client {
            NodeClient::InProcess(node) => node.as_ref().backlog(),
            NodeClient::Socket(state) => {
                let (sender, cores) = watch::channel(0);
                let total = Arc::<AtomicU64>::default();
                tokio::spawn(report(state.clone(), total.clone(), sender));
                Self { jobs: 0, total, cores: Some(cores) }
            }
            NodeClient::Remote(_) => Self::default(),
        }
    }

    pub fn set(&mut self, jobs: usize) {
        let former = std::mem::replace(&mut self.jobs, jobs as u64);
        self.total.fetch_add(self.jobs.wrapping_sub(former), Ordering::Relaxed);
    }

    /// Returns how many jobs should be in flight for the cluster, besides those for the node.
    pub fn cluster_jobs(&self) -> usize {
        let cores = self.cores.as_ref().map_or(0, |cores| *cores.borrow());
        match cores.saturating_mul(JOBS_PER_CORE).min(JOBS_MAX) {
            0 => 0,
            jobs => jobs.min((files_max() / FILES_PER_JOB) as usize),
        }
    }

    /// Waits until the size of the cluster may have changed.
    pub async fn resized(&mut self) {
        if let Some(cores) = &mut self.cores
            && cores.changed().await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }
}

impl Drop for JobBacklog {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Reports a backlog to the running node, until it is dropped.
async fn report(state: PathBuf, total: Arc<AtomicU64>, cores: watch::Sender<usize>) {
    let client: NodeClient = NodeClient::Socket(state);
    let source = random_below(usize::MAX) as u64;
    let mut former = 0;
    while !cores.is_closed() || former > 0 {
        tokio::time::sleep(REPORT_EVERY).await;
        let jobs = u32::try_from(total.load(Ordering::Relaxed)).unwrap_or(u32::MAX);
        if std::mem::replace(&mut former, jobs) == 0 && jobs == 0 {
            continue;
        }
        // The jobs themselves report a failure.
        let Ok(count) = client.call(&ReportBacklog { source, jobs }).await else { return };
        cores.send_replace(count);
    }
}

impl WorkloadRunner {
    /// Returns an empty backlog.
    pub fn backlog(&self) -> JobBacklog {
        let cores = self.0.cluster.get().map(|cluster| cluster.cores());
        JobBacklog { jobs: 0, total: self.0.backlogs.in_process.clone(), cores }
    }

    /// Notes the backlog of a command, and returns the cores of the cluster.
    pub fn note_backlog(&self, report: &ReportBacklog) -> usize {
        let mut reported = self.0.backlogs.reported.lock();
        reported.retain(|_, (_, time)| time.elapsed() < REPORT_COUNTS_FOR);
        reported.insert(report.source, (report.jobs, Instant::now()));
        drop(reported);
        self.0.cluster.get().map_or(0, |cluster| *cluster.cores().borrow())
    }

    /// Returns the jobs that are in a backlog, or wait for a thread or a member.
    pub fn waiting_jobs(&self) -> u64 {
        let for_members = self.0.cluster.get().map_or(0, |cluster| cluster.waiting());
        let in_process = self.0.backlogs.in_process.load(Ordering::Relaxed);
        let reported = self.0.backlogs.reported.lock();
        let recent = reported.values().filter(|(_, time)| time.elapsed() < REPORT_COUNTS_FOR);
        let of_commands: u64 = recent.map(|(jobs, _)| u64::from(*jobs)).sum();
        drop(reported);
        self.waiting() + for_members + in_process + of_commands
    }
}
