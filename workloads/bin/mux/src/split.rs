//! Plans a conversion: one job per video segment, one for the audio, and the concatenation.

use crate::file_size;
use crate::select::{hold_frames, select_frame, select_range, ticks};
use container::Selection;
use container::movie::{
    AudioTrack, Movie, NS_PER_SECOND, RandomAccess, Sample, VideoTrack, decodable, leading_frames,
    rescale,
};
use container::recipe::{Plan, PlannedJob, Recipe, Step};
use container::segment::{Frame, SegmentHeader};
use request::conversion::{AudioRequest, Request, Target};
use request::video::{Codec, FAST_SPEED, Output};
use runtime::Failure;

/// Minimum duration of a segment in a long video, and in a short one at a fast speed. Each segment
/// costs a keyframe in the output, and a few milliseconds to start its job.
const SEGMENT_SECONDS: f64 = 4.0;
const SEGMENT_SECONDS_MIN: f64 = 1.0;

/// Segments to aim for. With fewer, cores sit idle while the last jobs finish.
const SEGMENTS_WANTED: f64 = 16.0;

/// A range with less audio than this gets none. The end of a track is known only roughly.
const AUDIO_SECONDS_MIN: f64 = 0.05;

/// Names of the workloads.
const VIDEO: &str = "video";
const AUDIO: &str = "audio";
const IMAGE: &str = "image";
const MUX: &str = "mux";

/// Returns the tracks that a request needs.
pub fn selection(request: &Request) -> Selection<'_> {
    let omits_audio = match request.target {
        Target::Video { audio, .. } => audio == AudioRequest::None,
        Target::Audio { .. } => false,
        Target::Image { .. } => true,
    };
    Selection {
        video: request.video_track.as_deref(),
        audio: request.track.as_deref(),
        omits_audio,
    }
}

pub fn plan(mut movie: Movie, request: &Request) -> Result<Plan, Failure> {
    let timescale = i64::from(movie.video.timescale);
    let times = movie.video.shown().map(|sample| sample.time);
    let Some(first) = times.min() else {
        return Err(Failure::input("the video has no frames to show"));
    };
    // The output starts with the earlier of the two tracks.
    let first_ns = rescale(first, timescale, NS_PER_SECOND);
    let start_ns = movie.audio.as_ref().map_or(first_ns, |audio| audio.start_ns.min(first_ns));
    movie.video.shift(-rescale(start_ns, NS_PER_SECOND, timescale));
    let seconds_of = |ns: i64| ns.saturating_sub(start_ns) as f64 / NS_PER_SECOND as f64;
    hold_frames(&mut movie.video, movie.audio.as_ref().map(|audio| seconds_of(audio.end_ns)));
    let with_options = |first: &str| [&[first.to_string()], &request.options[..]].concat();
    match request.target {
        Target::Image { ref name, at } => {
            select_frame(&mut movie.video, at);
            let mut jobs = jobs(&movie.video, &Step::new(VIDEO, ["png".to_string()]), i64::MAX);
            jobs.truncate(1);
            Ok(Plan { jobs, last: Step::new(IMAGE, [with_options(name).join(" ")]) })
        }
        Target::Audio { ref format, from, to } => {
            let audio =
                movie.audio.ok_or_else(|| Failure::input("the video has no audio track"))?;
            let start = seconds_of(audio.start_ns);
            let job = audio_job(audio, with_options(format), start, (from, to));
            Ok(Plan { jobs: vec![job], last: Step::new(MUX, ["join", AUDIO].map(String::from)) })
        }
        Target::Video { ref output, from, to, audio, file_bytes } => {
            let seconds = select_range(&mut movie.video, output.format, (from, to))?;
            movie.audio.take_if(|audio| {
                let starts_too_late = to.is_some_and(|to| to <= seconds_of(audio.start_ns));
                starts_too_late || from > 0.0 && from + AUDIO_SECONDS_MIN > seconds_of(audio.end_ns)
            });
            let mut audio = if movie.audio.is_some() { audio } else { AudioRequest::None };
            let name = output.format.extension();
            let (mut options, mut last) = (with_options(name), vec!["join".into(), name.into()]);
            if let Some(bytes) = file_bytes {
                let frames = output.frame_rate.map(|rate| rate.per_second() * seconds);
                let frames = frames.unwrap_or(movie.video.shown().count() as f64);
                let bitrate;
                (bitrate, audio) = file_size::bitrates(bytes, seconds, frames, audio)?;
                options.push(format!("bitrate={bitrate}"));
                last.push(format!("filesize={bytes}"));
            }
            let shortest = ticks(&movie.video, shortest_segment(seconds, output));
            let mut jobs = jobs(&movie.video, &Step::new(VIDEO, [options.join(" ")]), shortest);
            if let Some(found) = movie.audio.filter(|_| audio != AudioRequest::None) {
                let start = seconds_of(found.start_ns);
                jobs.push(audio_job(found, audio_options(output.codec, audio), start, (from, to)));
                last.push(format!("sound-at={:.6}", (start - from).max(0.0)));
            }
            Ok(Plan { jobs, last: Step::new(MUX, last) })
        }
    }
}

/// Returns the argument of the workload `audio` for the audio track beside a video codec.
fn audio_options(codec: Codec, request: AudioRequest) -> Vec<String> {
    let format = if codec == Codec::H264 { "aac" } else { "opus" };
    let mut options = vec![format.to_string(), "keep=none".to_string()];
    if let AudioRequest::Bitrate(bitrate) = request {
        options.push(format!("{}k", f64::from(bitrate) / 1000.0));
    }
    options
}

/// Returns the job for an audio track that starts `start` seconds into the video.
fn audio_job(
    audio: AudioTrack,
    mut options: Vec<String>,
    start: f64,
    (from, to): (f64, Option<f64>),
) -> PlannedJob {
    let skipped = (from - start).max(0.0);
    if skipped > 0.0 {
        options.push(format!("start={skipped:.6}"));
    }
    if let Some(to) = to {
        options.push(format!("length={:.6}", (to - start.max(from)).max(0.001)));
    }
    PlannedJob { step: Step::new(AUDIO, [options.join(" ")]), frames: 0, slice: audio.file }
}

/// Returns a job for each segment of the video track.
fn jobs(video: &VideoTrack, step: &Step, shortest: i64) -> Vec<PlannedJob> {
    let all: Vec<Vec<Sample>> = video.runs.iter().flat_map(|run| split(run, shortest)).collect();
    let first = |segment: &Vec<Sample>| {
        segment.iter().filter(|sample| sample.is_shown).map(|sample| sample.time).min()
    };
    let ends = all.iter().skip(1).map(|segment| first(segment).unwrap_or(0)).chain([video.end()]);
    let job = |(segment, end): (&Vec<Sample>, i64)| PlannedJob {
        step: step.clone(),
        frames: segment.iter().filter(|sample| sample.is_shown).count() as u32,
        slice: slice(video, segment, end),
    };
    all.iter().zip(ends).map(job).collect()
}

/// Returns the minimum duration of a segment in an output that lasts `seconds`.
fn shortest_segment(seconds: f64, output: &Output) -> f64 {
    let least = if output.speed < FAST_SPEED { SEGMENT_SECONDS } else { SEGMENT_SECONDS_MIN };
    let shortest = (seconds / SEGMENTS_WANTED).clamp(least, SEGMENT_SECONDS);
    shortest.max(output.keyframe_seconds.unwrap_or(0.0))
}

/// Splits a run at keyframes. Only the last segment can be shorter than `shortest`, by at most
/// half.
fn split(run: &[Sample], shortest: i64) -> Vec<Vec<Sample>> {
    let Some(last) = run.last() else { return vec![] };
    let mut starts = vec![0];
    for (index, sample) in run.iter().enumerate().skip(1) {
        let start = run[starts[starts.len() - 1]].time;
        if sample.access != RandomAccess::None && sample.time - start >= shortest {
            starts.push(index);
        }
    }
    let rest = last.time - run[starts[starts.len() - 1]].time;
    if starts.len() > 1 && rest < shortest / 2 {
        starts.pop();
    }
    // The leading frames of an open GOP reference the previous segment, so they belong to it. That
    // segment also decodes the keyframe, but does not show it.
    let open = |index: usize| match run[index].access {
        RandomAccess::OpenGop | RandomAccess::RecoveryPoint => leading_frames(run, index),
        RandomAccess::None | RandomAccess::ClosedGop => index + 1..index + 1,
    };
    let segment = |(number, start): (usize, &usize)| {
        let next = starts.get(number + 1).copied();
        let mut segment = vec![run[*start]];
        if run[*start].access == RandomAccess::RecoveryPoint {
            let hidden = run[open(*start)].iter();
            segment.extend(hidden.map(|sample| Sample { is_shown: false, ..*sample }));
        }
        segment.extend(&run[open(*start).end..next.unwrap_or(run.len())]);
        if let Some(next) = next.filter(|next| !open(*next).is_empty()) {
            segment.push(Sample { is_shown: false, ..run[next] });
            segment.extend(&run[open(next)]);
        }
        decodable(&segment)
    };
    starts.iter().enumerate().map(segment).filter(|segment| !segment.is_empty()).collect()
}

/// Returns the recipe of a segment.
fn slice(video: &VideoTrack, segment: &[Sample], end: i64) -> Recipe {
    let frame = |sample: &Sample| Frame {
        bytes: sample.bytes,
        time: sample.time,
        is_keyframe: sample.access != RandomAccess::None,
        is_shown: sample.is_shown,
    };
    let header = SegmentHeader {
        params: video.params.clone(),
        timescale: video.timescale,
        end,
        frames: segment.iter().map(frame).collect(),
    };
    video.store.segment(header, &segment.iter().map(|sample| sample.frame).collect::<Vec<_>>())
}

#[cfg(test)]
mod tests {
    use super::*;
    use container::movie::TimeRange;
    use container::segment::{Codec, CodecParams};
    use request::video::Format;

    /// Builds frames from kinds and times. `K` starts a closed GOP, `O` an open one, and `C` is a
    /// recovery point.
    fn run(frames: &[(char, i64)]) -> Vec<Sample> {
        let sample = |(kind, time): &(char, i64)| Sample {
            frame: Default::default(),
            bytes: 1,
            time: *time,
            duration: 1,
            access: match kind {
                'K' => RandomAccess::ClosedGop,
                'O' => RandomAccess::OpenGop,
                'C' => RandomAccess::RecoveryPoint,
                _ => RandomAccess::None,
            },
            is_shown: true,
        };
        frames.iter().map(sample).collect()
    }

    fn times(segment: &[Sample]) -> (Vec<i64>, Vec<i64>) {
        let (shown, hidden): (Vec<_>, Vec<_>) = segment.iter().partition(|sample| sample.is_shown);
        let times = |samples: Vec<&Sample>| samples.iter().map(|sample| sample.time).collect();
        (times(shown), times(hidden))
    }

    #[test]
    fn segments_start_at_keyframes_some_seconds_apart() {
        let frames: Vec<(char, i64)> =
            (0..14).map(|time| (if time % 3 == 0 { 'K' } else { 'P' }, time)).collect();
        let found: Vec<usize> = split(&run(&frames), 4).iter().map(Vec::len).collect();
        assert_eq!(found, [6, 8]);
    }

    #[test]
    fn a_short_video_has_shorter_segments_at_a_fast_speed() {
        let shortest = |option| {
            let output = Output::parse(Format::Webm, [option].into_iter()).unwrap();
            [5.0, 32.0, 3_600.0].map(|seconds| shortest_segment(seconds, &output))
        };
        assert_eq!(shortest("speed=8"), [1.0, 2.0, 4.0]);
        assert_eq!(shortest("speed=4"), [4.0; 3]);
        assert_eq!(shortest("keyframes=10s"), [10.0; 3]);
    }

    #[test]
    fn leading_frames_stay_with_the_previous_segment() {
        let frames = [
            ('K', 0),
            ('P', 2),
            ('B', 1),
            ('P', 3),
            ('O', 6),
            ('B', 4),
            ('B', 5),
            ('P', 8),
            ('B', 7),
            ('P', 9),
        ];
        let found = split(&run(&frames), 4);
        let found: Vec<_> = found.iter().map(|segment| times(segment)).collect();
        let first = (vec![0, 2, 1, 3, 4, 5], vec![6]);
        assert_eq!(found, [first.clone(), (vec![6, 8, 7, 9], vec![])]);
        let counted = frames.map(|(kind, time)| (if kind == 'O' { 'C' } else { kind }, time));
        let found = split(&run(&counted), 4);
        let found: Vec<_> = found.iter().map(|segment| times(segment)).collect();
        assert_eq!(found, [first, (vec![6, 8, 7, 9], vec![4, 5])]);
    }

    #[test]
    fn a_trim_starts_with_the_frame_that_is_on_screen() {
        let params = CodecParams::new(Codec::Vp9, (16, 16));
        let runs = vec![run(&[('K', 0), ('P', 30), ('P', 100)])];
        let mut video = VideoTrack { params, timescale: 100, store: Default::default(), runs };
        video.runs[0][1].duration = 70;
        video.trim(&TimeRange { from: 50, to: Some(110) });
        let shown: Vec<_> = video.shown().map(|it| (it.time, it.duration)).collect();
        assert_eq!(shown, [(0, 50), (50, 1)]);
    }

    #[test]
    fn the_last_frame_stays_until_the_audio_ends() {
        let params = CodecParams::new(Codec::Vp9, (16, 16));
        let runs = vec![run(&[('K', 0), ('P', 130), ('B', 10)])];
        let mut video = VideoTrack { params, timescale: 100, store: Default::default(), runs };
        hold_frames(&mut video, Some(1.35));
        assert_eq!(video.shown().map(|it| it.duration).collect::<Vec<_>>(), [10, 1, 120]);
        hold_frames(&mut video, Some(3.0));
        assert_eq!(select_range(&mut video, Format::Mp4, (2.0, None)), Ok(1.0));
        let shown: Vec<_> = video.shown().map(|it| (it.time, it.duration)).collect();
        assert_eq!(shown, [(0, 100)]);
    }

    #[test]
    fn a_trim_is_decoded_from_the_previous_keyframe() {
        let frames =
            [('K', 0), ('P', 1), ('K', 2), ('P', 3), ('P', 4), ('P', 5), ('K', 6), ('P', 7)];
        let mut runs = run(&frames);
        runs.iter_mut().for_each(|sample| sample.is_shown = (4..6).contains(&sample.time));
        assert_eq!(times(&decodable(&runs)), (vec![4, 5], vec![2, 3]));
    }
}
