//! Selects the frames of a video that an output shows. A frame stays on screen until the next one.

use container::movie::{TimeRange, VideoTrack};
use request::video::Format;
use runtime::Failure;

/// Maximum duration of an animated WebP. It compresses poorly, so a longer one loads slowly.
const WEBP_SECONDS_MAX: f64 = 15.0;

/// Keeps the frame that is on screen at a time, or the last frame of a shorter video.
pub fn select_frame(video: &mut VideoTrack, at: f64) {
    let (time, end) = (ticks(video, at), video.end());
    if time >= end {
        let seconds = seconds(video, end);
        eprintln!("the video lasts only {seconds:.1} seconds, so the image shows its last frame");
    }
    let times = || video.shown().map(|sample| sample.time);
    let time = times().filter(|shown| *shown <= time).max().or(times().min()).unwrap_or(0);
    video.trim(&TimeRange { from: time, to: Some(time + 1) });
}

/// Keeps the frames of a range, and returns its duration in seconds.
pub fn select_range(
    video: &mut VideoTrack,
    format: Format,
    (from, to): (f64, Option<f64>),
) -> Result<f64, Failure> {
    hold_frames(video);
    let end = video.end();
    let range = TimeRange { from: ticks(video, from), to: to.map(|to| ticks(video, to)) };
    if range.from >= end {
        return Err(Failure::Usage(format!(
            "the video lasts {:.1} seconds; write a smaller `from`",
            seconds(video, end)
        )));
    }
    let length = seconds(video, range.to.map_or(end, |to| to.min(end)) - range.from);
    if format == Format::Webp && length > WEBP_SECONDS_MAX {
        return Err(Failure::Usage(format!(
            "an animated webp is limited to {WEBP_SECONDS_MAX} seconds, but this one would last \
             {length:.1}; write an earlier `to`, or use webm, which is far smaller"
        )));
    }
    video.trim(&range);
    if video.shown().next().is_none() {
        return Err(Failure::usage("no frame starts within the range; write a longer one"));
    }
    Ok(length)
}

/// Lets each frame last until the next one is shown. The durations in an MP4 follow the decode
/// order, so with B-frames a pause belongs to another frame.
fn hold_frames(video: &mut VideoTrack) {
    let mut shown: Vec<_> = video.runs.iter_mut().flatten().filter(|it| it.is_shown).collect();
    shown.sort_by_key(|sample| sample.time);
    for next in 1..shown.len() {
        let ticks = shown[next].time.saturating_sub(shown[next - 1].time);
        shown[next - 1].duration = u32::try_from(ticks).unwrap_or(u32::MAX);
    }
}

pub fn ticks(video: &VideoTrack, seconds: f64) -> i64 {
    (seconds * f64::from(video.timescale)).round() as i64
}

fn seconds(video: &VideoTrack, ticks: i64) -> f64 {
    ticks as f64 / f64::from(video.timescale)
}
