//! Plan of a conversion: the parts of the picture, the sound, and how to join them.

use crate::failure::Failure;
use crate::film::{
    Access, Film, NS_PER_SECOND, Picture, Sample, Sound, converted, leading, trimmed,
};
use crate::part::{Codec, Frame, Head};
use crate::recipe::{Plan, PlannedJob, Recipe, Step};
use crate::request::{Container, Request, SoundRequest, Target};

/// Shortest part of a long film, and of a short one. Each begins with a key frame, which takes some
/// room, and a job costs some milliseconds.
const PART_SECONDS: i64 = 4;
const PART_SECONDS_MIN: i64 = 1;

/// Parts that a film should have. With few of them, cores have no work while the last ones run.
const PARTS: i64 = 16;

/// A picture that is on the screen at the beginning of a window, and for at least this part of a
/// second more, belongs to it. Films with fewer frames a second than this are mostly recordings of
/// screens, where nothing moves for a while.
const KEPT_PART: i64 = 20;

/// Longest WebP. Each of its frames is nearly a picture of its own, so a longer one loads slowly.
const LOOP_SECONDS_MAX: i64 = 15;

/// Names of the workloads.
const VIDEO: &str = "video";
const SOUND: &str = "sound";
const MEDIA: &str = "media";
const FILM: &str = "film";

/// The part of a film that is converted, in units of the picture.
struct Window {
    from: i64,
    to: Option<i64>,
}

pub fn plan(mut film: Film, request: &Request) -> Result<Plan, Failure> {
    let per_second = i64::from(film.picture.ticks_per_second);
    let times = film.picture.shown().map(|sample| sample.time);
    let Some(first) = times.min() else {
        return Err(Failure::film("the film has no frames that can be shown"));
    };
    // The film begins with what comes first, its picture or its sound.
    let first_ns = converted(first, per_second, NS_PER_SECOND);
    let start_ns = film.sound.as_ref().map_or(first_ns, |sound| sound.start_ns.min(first_ns));
    film.picture.move_by(-converted(start_ns, NS_PER_SECOND, per_second));
    let ticks = |seconds: f64| (seconds * per_second as f64).round() as i64;
    match &request.target {
        Target::Picture { name, at } => {
            let at = film.picture.frame_at(ticks(*at))?;
            film.picture.keep(&Window { from: at, to: Some(at + 1) });
            let words = std::iter::once(name.clone()).chain(request.words.iter().cloned());
            let mut jobs = jobs(&film.picture, &Step::new(VIDEO, ["png".to_string()]));
            jobs.truncate(1);
            let words = words.collect::<Vec<_>>().join(" ");
            Ok(Plan { jobs, last: Step::new(MEDIA, [words]) })
        }
        Target::Film { container, codec, from, to, sound } => {
            let end = film.picture.end();
            let window = Window { from: ticks(*from), to: to.map(ticks) };
            if window.from >= end {
                let seconds = end as f64 / per_second as f64;
                return Err(Failure::Request(format!(
                    "the film has {seconds:.1} seconds, and begins no later; write a smaller `from`"
                )));
            }
            let length = window.to.map_or(end, |to| to.min(end)) - window.from;
            if *container == Container::Webp && length > LOOP_SECONDS_MAX * per_second {
                return Err(Failure::Request(format!(
                    "a moving webp has at most {LOOP_SECONDS_MAX} seconds, and this one would have \
                    {:.1}; write a nearer `to`, or webm, which is far smaller",
                    length as f64 / per_second as f64
                )));
            }
            film.picture.keep(&window);
            let words = std::iter::once(container.name().to_string());
            let words = words.chain(request.words.iter().cloned()).collect::<Vec<_>>().join(" ");
            let mut jobs = jobs(&film.picture, &Step::new(VIDEO, [words]));
            let mut last = vec!["join".to_string(), container.name().to_string()];
            if let Some(found) = film.sound.filter(|_| *sound != SoundRequest::None) {
                let start = (found.heard_ns - start_ns) as f64 / NS_PER_SECOND as f64;
                let format = if *codec == Codec::H264 { "aac" } else { "opus" };
                jobs.push(sound_job(found, format, sound, start, (*from, *to)));
                last.push(format!("sound-at={:.6}", (start - from).max(0.0)));
            }
            Ok(Plan { jobs, last: Step::new(FILM, last) })
        }
    }
}

/// Returns the job of the sound, which begins at the second `start` of the film.
fn sound_job(
    sound: Sound,
    format: &str,
    request: &SoundRequest,
    start: f64,
    (from, to): (f64, Option<f64>),
) -> PlannedJob {
    let mut words = vec![format.to_string(), "keep=none".to_string()];
    if let SoundRequest::Bitrate(bitrate) = request {
        words.push(bitrate.clone());
    }
    let skipped = (from - start).max(0.0);
    if skipped > 0.0 {
        words.push(format!("start={skipped:.6}"));
    }
    if let Some(to) = to {
        words.push(format!("length={:.6}", (to - start.max(from)).max(0.001)));
    }
    PlannedJob { step: Step::new(SOUND, [words.join(" ")]), frames: 0, slice: sound.file }
}

impl Picture {
    fn shown(&self) -> impl Iterator<Item = &Sample> {
        self.runs.iter().flatten().filter(|sample| sample.is_shown)
    }

    /// Returns the time at which the last frame ends.
    fn end(&self) -> i64 {
        let end = |sample: &Sample| sample.time.saturating_add(sample.duration.into());
        self.shown().map(end).max().unwrap_or(0)
    }

    /// Returns the time of the frame that is shown at a time.
    fn frame_at(&self, time: i64) -> Result<i64, Failure> {
        let (end, per_second) = (self.end(), f64::from(self.ticks_per_second));
        if time >= end {
            return Err(Failure::Request(format!(
                "the film has {:.1} seconds; write a smaller `at`",
                end as f64 / per_second
            )));
        }
        let times = || self.shown().map(|sample| sample.time);
        let before = times().filter(|shown| *shown <= time).max();
        Ok(before.or(times().min()).unwrap_or(0))
    }

    fn move_by(&mut self, ticks: i64) {
        for sample in self.runs.iter_mut().flatten() {
            sample.time = sample.time.saturating_add(ticks);
        }
    }

    /// Keeps the frames of a window, whose start becomes the time 0.
    fn keep(&mut self, window: &Window) {
        let per_second = i64::from(self.ticks_per_second);
        let samples = self.runs.iter_mut().flatten().filter(|sample| sample.is_shown);
        let first = samples.filter(|sample| sample.time < window.from).max_by_key(|it| it.time);
        if let Some(first) = first {
            let left = first.time.saturating_add(first.duration.into()) - window.from;
            if left >= per_second / KEPT_PART {
                first.time = window.from;
                first.duration = u32::try_from(left).unwrap_or(u32::MAX);
            }
        }
        let is_inside = |time| time >= window.from && window.to.is_none_or(|to| time < to);
        for sample in self.runs.iter_mut().flatten() {
            sample.is_shown &= is_inside(sample.time);
            if let Some(to) = window.to {
                let left = u32::try_from(to.saturating_sub(sample.time)).unwrap_or(u32::MAX);
                sample.duration = sample.duration.min(left);
            }
        }
        self.move_by(window.from.saturating_neg());
        self.runs = self.runs.iter().map(|run| trimmed(run)).collect();
    }
}

/// Returns a job for each part of the picture.
fn jobs(picture: &Picture, step: &Step) -> Vec<PlannedJob> {
    let per_second = i64::from(picture.ticks_per_second);
    let start = picture.shown().map(|sample| sample.time).min().unwrap_or(0);
    let shortest = shortest_part(picture.end() - start, per_second);
    let parts: Vec<Vec<Sample>> =
        picture.runs.iter().flat_map(|run| parts(run, shortest)).collect();
    let first = |part: &Vec<Sample>| {
        part.iter().filter(|sample| sample.is_shown).map(|sample| sample.time).min()
    };
    let ends = parts.iter().skip(1).map(|part| first(part).unwrap_or(0)).chain([picture.end()]);
    let job = |(part, end): (&Vec<Sample>, i64)| PlannedJob {
        step: step.clone(),
        frames: part.iter().filter(|sample| sample.is_shown).count() as u32,
        slice: slice(picture, part, end),
    };
    parts.iter().zip(ends).map(job).collect()
}

/// Returns the shortest time of a part in a film of this length.
fn shortest_part(length: i64, per_second: i64) -> i64 {
    (length / PARTS).clamp(PART_SECONDS_MIN * per_second, PART_SECONDS * per_second)
}

/// Cuts a run of frames at key frames. Only its last part can be shorter than `shortest`, and then
/// has at least half of that.
fn parts(run: &[Sample], shortest: i64) -> Vec<Vec<Sample>> {
    let Some(last) = run.last() else { return vec![] };
    let mut starts = vec![0];
    for (index, sample) in run.iter().enumerate().skip(1) {
        let start = run[starts[starts.len() - 1]].time;
        if sample.access != Access::None && sample.time - start >= shortest {
            starts.push(index);
        }
    }
    let rest = last.time - run[starts[starts.len() - 1]].time;
    if starts.len() > 1 && rest < shortest / 2 {
        starts.pop();
    }
    // Of an open group, the first frames need the part before it, so they belong to that part,
    // which decodes the key frame too, but does not show it.
    let open = |index: usize| match run[index].access {
        Access::Open | Access::OpenCounted => leading(run, index),
        Access::None | Access::Closed => index + 1..index + 1,
    };
    let part = |(number, start): (usize, &usize)| {
        let next = starts.get(number + 1).copied();
        let mut part = vec![run[*start]];
        if run[*start].access == Access::OpenCounted {
            let hidden = run[open(*start)].iter();
            part.extend(hidden.map(|sample| Sample { is_shown: false, ..*sample }));
        }
        part.extend(&run[open(*start).end..next.unwrap_or(run.len())]);
        if let Some(next) = next.filter(|next| !open(*next).is_empty()) {
            part.push(Sample { is_shown: false, ..run[next] });
            part.extend(&run[open(next)]);
        }
        trimmed(&part)
    };
    starts.iter().enumerate().map(part).filter(|part| !part.is_empty()).collect()
}

/// Returns the recipe of a part.
fn slice(picture: &Picture, part: &[Sample], end: i64) -> Recipe {
    let prefix = picture.prefix.len() as u32;
    let frame = |sample: &Sample| Frame {
        bytes: sample.bytes.saturating_add(prefix),
        time: sample.time,
        is_key: sample.access != Access::None,
        is_shown: sample.is_shown,
    };
    let head = Head {
        coding: picture.coding.clone(),
        ticks_per_second: picture.ticks_per_second,
        end,
        frames: part.iter().map(frame).collect(),
    };
    let mut slice = Recipe::default();
    slice.add_literal(&head.to_bytes());
    for sample in part {
        slice.add_literal(&picture.prefix);
        slice.add_range(sample.offset..sample.offset + u64::from(sample.bytes));
    }
    slice
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::part::{Coding, Colours};

    /// Makes frames with these times, one each second. `K` is a key frame, and `O` one of an open
    /// group.
    fn run(frames: &[(char, i64)]) -> Vec<Sample> {
        let sample = |(kind, time): &(char, i64)| Sample {
            offset: 0,
            bytes: 1,
            time: *time,
            duration: 1,
            access: match kind {
                'K' => Access::Closed,
                'O' => Access::Open,
                'C' => Access::OpenCounted,
                _ => Access::None,
            },
            is_shown: true,
        };
        frames.iter().map(sample).collect()
    }

    /// Makes a picture of one run.
    fn picture(run: Vec<Sample>, ticks_per_second: u32) -> Picture {
        let coding = Coding {
            codec: Codec::Vp9,
            parameters: vec![],
            width: 16,
            height: 16,
            pixel_aspect: [1, 1],
            orientation: 1,
            colours: Colours::UNSPECIFIED,
        };
        Picture { coding, ticks_per_second, prefix: vec![], runs: vec![run] }
    }

    fn times(part: &[Sample]) -> (Vec<i64>, Vec<i64>) {
        let (shown, hidden): (Vec<_>, Vec<_>) = part.iter().partition(|sample| sample.is_shown);
        let times = |samples: Vec<&Sample>| samples.iter().map(|sample| sample.time).collect();
        (times(shown), times(hidden))
    }

    #[test]
    fn parts_begin_with_key_frames_some_seconds_apart() {
        let frames: Vec<(char, i64)> =
            (0..14).map(|time| (if time % 3 == 0 { 'K' } else { 'P' }, time)).collect();
        let found: Vec<usize> = parts(&run(&frames), 4).iter().map(Vec::len).collect();
        assert_eq!(found, [6, 8]);
    }

    #[test]
    fn a_short_film_has_shorter_parts() {
        let shortest = [5, 32, 3_600].map(|seconds| shortest_part(seconds * 1_000, 1_000));
        assert_eq!(shortest, [1_000, 2_000, 4_000]);
    }

    #[test]
    fn the_first_frames_of_an_open_group_stay_with_the_part_before() {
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
        let found = parts(&run(&frames), 4);
        let found: Vec<_> = found.iter().map(|part| times(part)).collect();
        let first = (vec![0, 2, 1, 3, 4, 5], vec![6]);
        assert_eq!(found, [first.clone(), (vec![6, 8, 7, 9], vec![])]);
        let counted = frames.map(|(kind, time)| (if kind == 'O' { 'C' } else { kind }, time));
        let found = parts(&run(&counted), 4);
        let found: Vec<_> = found.iter().map(|part| times(part)).collect();
        assert_eq!(found, [first, (vec![6, 8, 7, 9], vec![4, 5])]);
    }

    #[test]
    fn a_window_begins_with_the_picture_on_the_screen() {
        let mut picture = picture(run(&[('K', 0), ('P', 30), ('P', 100)]), 100);
        picture.runs[0][1].duration = 70;
        picture.keep(&Window { from: 50, to: Some(110) });
        let shown: Vec<_> = picture.shown().map(|it| (it.time, it.duration)).collect();
        assert_eq!(shown, [(0, 50), (50, 1)]);
    }

    #[test]
    fn a_window_begins_with_the_key_frame_before_it() {
        let frames =
            [('K', 0), ('P', 1), ('K', 2), ('P', 3), ('P', 4), ('P', 5), ('K', 6), ('P', 7)];
        let mut runs = run(&frames);
        runs.iter_mut().for_each(|sample| sample.is_shown = (4..6).contains(&sample.time));
        assert_eq!(times(&trimmed(&runs)), (vec![4, 5], vec![2, 3]));
    }
}
