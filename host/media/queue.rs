//! Videos as a kind of task.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::video::converter::{VideoConverter, VideoOrder};
use crate::video::proof::VideoProof;
use compute_base::digest::Digest;
use compute_base::private_file;
use compute_base::storage::{StorageError, if_exists};
use compute_interface::client::NodeClient;
use compute_jobs::job::{LimitsChoice, PolicyChoice, VIDEO, Workload};
use compute_proof::SliceProof;
use compute_runner::WorkloadRunner;
use compute_runner::batch::BatchRunner;
use compute_runner::defaults::RunDefaults;
use compute_sandbox::Priority;
use compute_split::driver::PartEvent;
use compute_split::tasks::{
    PartsAttempt, PartsKind, PartsOutcome, PartsResult, PartsWork, TaskDirectory, bounded_notes,
    write_durably,
};
use compute_tasks::queue::{Queue, QueueError, RetryError, TaskId, TaskStatus, TaskStoreError};
use compute_tasks::routes::slices::media::media_type;

/// Maximum length of the output options.
pub const OPTIONS_BYTES_MAX: usize = 500;

pub type VideoKind = PartsKind<VideoWork>;
pub type VideoQueue = Queue<VideoKind>;
pub type VideoStatus = TaskStatus<VideoKind>;

/// File with the policy of a task as JSON, unless that is empty.
const POLICY_FILE: &str = "policy";

/// Longest such file: far more than the names of all owners of a policy.
const POLICY_BYTES_MAX: u64 = 64 << 10;

pub struct VideoTaskJob {
    /// Output format and options.
    pub to: String,
    pub policy: PolicyChoice,
}

impl VideoTaskJob {
    fn policy_json(&self) -> Option<String> {
        (self.policy != PolicyChoice::default()).then(|| serde_json::json!(self.policy).to_string())
    }
}

fn read_policy(files: &TaskDirectory) -> io::Result<PolicyChoice> {
    match if_exists(private_file::read(&files.job().join(POLICY_FILE), POLICY_BYTES_MAX))? {
        Some(json) => Ok(serde_json::from_slice(&json)?),
        None => Ok(PolicyChoice::default()),
    }
}

pub struct VideoWork {
    pub(crate) node: BatchRunner,
    /// Frames converted since the start.
    pub(crate) frames: AtomicU64,
}

impl VideoWork {
    pub fn new(node: BatchRunner) -> Self {
        // The quota has limited the length of a video.
        let defaults = RunDefaults { slice_bytes_max: u64::MAX, ..(*node.defaults).clone() };
        Self {
            node: BatchRunner { defaults: defaults.into(), priority: Priority::Background, ..node },
            frames: AtomicU64::new(0),
        }
    }
}

impl PartsWork for VideoWork {
    const NAME: &str = "video";
    const TABLE: &str = "videos";
    const BYTES_KEY: &str = "videos.bytes_max";
    const TOO_LARGE: &str = "film_too_large";
    const OUTPUT_NAME: &str = "film";

    type Job = VideoTaskJob;
    type Request = String;

    fn admit(job: &VideoTaskJob) -> Result<u64, QueueError> {
        Ok(job.policy_json().map_or(0, |json| json.len() as u64))
    }

    fn save(job: VideoTaskJob, _: Digest, files: &TaskDirectory) -> io::Result<String> {
        if let Some(json) = job.policy_json() {
            private_file::make_directory(&files.job())?;
            private_file::replace(&files.job().join(POLICY_FILE), json.as_bytes())?;
        }
        Ok(job.to)
    }

    fn restore(
        _: &TaskId,
        to: String,
        files: &TaskDirectory,
        limits: LimitsChoice,
    ) -> Result<VideoTaskJob, RetryError> {
        if limits != LimitsChoice::default() {
            return Err(RetryError::FixedLimits(Self::NAME));
        }
        let policy = read_policy(files).map_err(StorageError::at(&files.job()));
        Ok(VideoTaskJob { to, policy: policy.map_err(TaskStoreError::from)? })
    }

    fn signed_for_members(path: &Path, runner: &WorkloadRunner) -> Option<Vec<u8>> {
        let mut proof = VideoProof::read(path).ok()?;
        let jobs = proof.jobs.iter_mut().chain([&mut proof.split, &mut proof.last]);
        runner.sign_for_members(jobs).then(|| proof.to_bytes().ok())?
    }

    fn job_proofs(path: &Path) -> anyhow::Result<Vec<SliceProof>> {
        Ok(VideoProof::read(path)?.proofs().cloned().collect())
    }

    fn workload(_: &String) -> Workload {
        Workload::Stored(VIDEO.digest())
    }

    fn media_type(head: &[u8]) -> Option<&'static str> {
        media_type(head)
    }

    async fn run(&self, to: String, attempt: &PartsAttempt<'_>) -> anyhow::Result<PartsOutcome> {
        let node = BatchRunner { tenant: attempt.tenant().clone(), ..self.node.clone() };
        let client = NodeClient::InProcess(node);
        let converter =
            VideoConverter::new(client, LimitsChoice::default(), false, attempt.parts_ahead);
        let files = &attempt.files;
        let converter = converter.with_policy(tokio::task::block_in_place(|| read_policy(files))?);
        let order = VideoOrder {
            source: &files.source(),
            is_upload: true,
            to: &to,
            directory: &files.scratch(),
            name: OsStr::new(""),
            bytes_max: attempt.bytes_max,
        };
        let report = |event| {
            attempt.report(event);
            if let PartEvent::Finished { units, was_there: false } = event {
                self.frames.fetch_add(units, Ordering::Relaxed);
            }
        };
        let video = converter.convert(order, &report).await?;
        tokio::task::block_in_place(|| {
            Ok(PartsOutcome::Done(PartsResult {
                units: video.frames,
                output: write_durably(&files.output(), |to| video.write(to))?,
                proof: files.write_proof(&video.proof()?.to_bytes()?)?,
                notes: bounded_notes(video.notes),
                part_outputs: None,
            }))
        })
    }
}
