//! Metrics of the videos of clients.

use std::sync::atomic::Ordering;

use compute_interface::metrics::{register_counter, register_gauge};
use compute_tasks::queue::QueueStats;
use prometheus::Registry;

use super::queue::VideoQueue;

compute_interface::metrics! {
    VIDEOS: Gauge "node_videos" ["state"],
        "videos of clients by state: `waiting`, or `running` while they are converted";
    VIDEO_BYTES: Gauge "node_videos_bytes" [],
        "bytes of these videos, of their segments, and of those being sent";
    FINISHED_BYTES: Gauge "node_videos_finished_bytes" [],
        "bytes kept for clients: converted videos, their proofs, and the sources of failed ones";
    FRAMES: Counter "node_video_frames_total" [],
        "frames that were converted for clients";
}

/// Registers the present figures.
pub fn read_metrics(queue: &VideoQueue, registry: &Registry) {
    let QueueStats { waiting, running, bytes, output_bytes } = queue.depth();
    let frames = queue.kind().work.frames.load(Ordering::Relaxed);
    let videos = [(&["waiting"][..], waiting as f64), (&["running"], running as f64)];
    register_gauge(registry, &VIDEOS, videos);
    register_gauge(registry, &VIDEO_BYTES, [(&[], bytes as f64)]);
    register_gauge(registry, &FINISHED_BYTES, [(&[], output_bytes as f64)]);
    register_counter(registry, &FRAMES, [(&[], frames)]);
}
