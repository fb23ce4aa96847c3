//! Videos as a kind of task.

use std::ffi::OsStr;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::video::converter::{VideoConverter, VideoOrder};
use compute_base::digest::Digest;
use compute_interface::client::NodeClient;
use compute_sandbox::Priority;
use compute_slices::batch::BatchRunner;
use compute_slices::defaults::RunDefaults;
use compute_slices::job::{LimitsChoice, VIDEO, Workload};
use compute_slices::queue::{Queue, RetryError, TaskId, TaskStatus};
use compute_slices::routes::slices::media::media_type;
use compute_split::driver::PartEvent;
use compute_split::tasks::{
    PartsAttempt, PartsKind, PartsOutcome, PartsResult, PartsWork, TaskDirectory, bounded_notes,
    write_durably,
};

/// Maximum length of the output options.
pub const OPTIONS_BYTES_MAX: usize = 500;

pub type VideoKind = PartsKind<VideoWork>;
pub type VideoQueue = Queue<VideoKind>;
pub type VideoStatus = TaskStatus<VideoKind>;

pub struct VideoWork {
    node: BatchRunner,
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

    /// Output format and options.
    type Job = String;
    type Request = String;

    fn save(to: String, _: Digest, _: &TaskDirectory) -> io::Result<String> {
        Ok(to)
    }

    fn restore(
        _: &TaskId,
        to: String,
        _: &TaskDirectory,
        limits: LimitsChoice,
    ) -> Result<String, RetryError> {
        (limits == LimitsChoice::default()).then_some(to).ok_or(RetryError::FixedLimits(Self::NAME))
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
