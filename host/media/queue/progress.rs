//! Progress of a video, for those who wait for it.

use std::time::Instant;

use parking_lot::Mutex;

use crate::video::converter::VideoEvent;

/// Frames of a video, as its conversion reports them.
#[derive(Debug, Default)]
pub struct VideoProgress(Mutex<Conversion>);

#[derive(Debug, Default)]
struct Conversion {
    /// `None` until the video is split.
    since: Option<Instant>,
    frames: u64,
    finished: u64,
    /// Finished frames that were not there before.
    converted: u64,
}

/// Progress at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct FrameCounts {
    /// 0 until the video is split.
    pub frames: u64,
    pub finished: u64,
    /// `None` until a segment is converted.
    pub per_second: Option<f64>,
}

impl VideoProgress {
    pub fn report(&self, event: VideoEvent) {
        let mut conversion = self.0.lock();
        match event {
            VideoEvent::Planned { frames } => {
                conversion.frames = frames;
                conversion.since = Some(Instant::now());
            }
            VideoEvent::Finished { frames, was_there } => {
                conversion.finished += frames;
                conversion.converted += if was_there { 0 } else { frames };
            }
            VideoEvent::Stored { .. } => {}
        }
    }

    pub fn counts(&self) -> FrameCounts {
        let Conversion { since, frames, finished, converted } = *self.0.lock();
        let rate =
            |since: Instant| converted as f64 / since.elapsed().as_secs_f64().max(f64::EPSILON);
        FrameCounts { frames, finished, per_second: since.filter(|_| converted > 0).map(rate) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_that_were_there_do_not_count_as_speed() {
        let progress = VideoProgress::default();
        assert_eq!(progress.counts(), FrameCounts::default());
        progress.report(VideoEvent::Planned { frames: 100 });
        progress.report(VideoEvent::Finished { frames: 40, was_there: true });
        let counts = progress.counts();
        assert_eq!(counts, FrameCounts { frames: 100, finished: 40, per_second: None });
        progress.report(VideoEvent::Finished { frames: 10, was_there: false });
        let counts = progress.counts();
        assert_eq!(counts.finished, 50);
        assert!(counts.per_second.is_some_and(|rate| rate > 0.0));
    }
}
