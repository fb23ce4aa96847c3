//! Selects the frames of a video that an output shows. A frame stays on screen until the next one.

use container::movie::{TimeRange, VideoTrack};
use request::video::Format;
use runtime::Failure;

/// Maximum duration of an animated WebP. It compresses poorly, so a longer one loads slowly.
const WEBP_SECONDS_MAX: f64 = 15.0;

/// Audio that outlasts the video by less is only the padding of its encoder.
const HELD_SECONDS_MIN: f64 = 0.1;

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

/// Lets each frame last until the next one is shown, and the last one until the audio ends. The
/// durations in an MP4 follow the decode order, so with B-frames a pause belongs to another frame.
pub fn hold_frames(video: &mut VideoTrack, audio_end: Option<f64>) {
    let is_later = |end: &f64| *end >= seconds(video, video.end()) + HELD_SECONDS_MIN;
    let end = audio_end.filter(is_later).map(|end| ticks(video, end));
    let mut shown: Vec<_> = video.runs.iter_mut().flatten().filter(|it| it.is_shown).collect();
    shown.sort_by_key(|sample| sample.time);
    let ends: Vec<i64> = shown.iter().skip(1).map(|sample| sample.time).chain(end).collect();
    for (sample, end) in shown.into_iter().zip(ends) {
        sample.duration = u32::try_from(end.saturating_sub(sample.time)).unwrap_or(u32::MAX);
    }
}

pub fn ticks(video: &VideoTrack, seconds: f64) -> i64 {
    (seconds * f64::from(video.timescale)).round() as i64
}

fn seconds(video: &VideoTrack, ticks: i64) -> f64 {
    ticks as f64 / f64::from(video.timescale)
}
