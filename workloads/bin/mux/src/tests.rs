//! End-to-end tests on files that ffmpeg writes and reads back. The segments are not transcoded, so
//! every frame must come out bit-identical.

use crate::CONTAINERS;
use crate::split::{plan, selection};
use container::recipe::{Piece, Plan, Recipe};
use container::segment::{Frame, SegmentReader, SegmentWriter};
use container::slice::Slice;
use container::{Container, Selection, demux, mux};
use request::conversion::Request;
use std::fs::{self, File};
use std::io::{Cursor, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A test pattern that differs in each frame, and a tone that starts after 2 seconds.
const TEST_PATTERN: &str = "testsrc2=size=128x96:duration=9:rate=";
const TONE: &str = "aevalsrc=if(gte(t\\,2)\\,0.5*sin(2*PI*440*t)\\,0):s=48000:d=9";

const H264: &str = "-c:v libx264 -preset veryfast -g 45 -bf 2 -pix_fmt yuv420p";

/// Rounding error of a timestamp, in seconds: WebM has milliseconds.
const TOLERANCE: f64 = 0.0011;

/// Runs ffmpeg in a temporary directory.
struct Ffmpeg(PathBuf);

impl Drop for Ffmpeg {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl Ffmpeg {
    /// Without ffmpeg, fails under `.ci/run`, and otherwise reports a skip and returns `None`.
    fn new(name: &str) -> Option<Self> {
        if Command::new("ffmpeg").arg("-version").output().is_err() {
            assert!(std::env::var_os("CI_MAY_LACK").is_none(), "CI needs `ffmpeg`");
            // Unlike `eprintln!`, this bypasses the test harness's capture.
            writeln!(std::io::stderr(), "SKIPPED: {name} needs `ffmpeg`").unwrap();
            return None;
        }
        let directory = std::env::temp_dir().join(format!("mux-{name}-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        Some(Self(directory))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.join(name)
    }

    fn run(&self, program: &str, arguments: &[&str]) -> String {
        let mut command = Command::new(program);
        let ran = command.args(arguments).current_dir(&self.0).output().unwrap();
        assert!(ran.status.success(), "{command:?}: {}", String::from_utf8_lossy(&ran.stderr));
        String::from_utf8(ran.stdout).unwrap()
    }

    /// Generates a video of 9 seconds. `options` are ffmpeg's, separated by spaces.
    fn video(&self, name: &str, rate: &str, options: &str) -> PathBuf {
        let pattern = format!("{TEST_PATTERN}{rate}");
        let mut arguments = vec!["-v", "error", "-y", "-f", "lavfi", "-i", &pattern];
        arguments.extend(["-f", "lavfi", "-i", TONE]);
        arguments.extend(options.split(' '));
        arguments.push(name);
        self.run("ffmpeg", &arguments);
        self.path(name)
    }

    /// Returns the timestamp and MD5 of each frame that ffmpeg decodes.
    fn frames(&self, video: &Path) -> Vec<(f64, String)> {
        let video = video.to_str().unwrap();
        let arguments = ["-v", "error", "-copyts", "-noautorotate", "-i", video, "-map", "0:v:0"];
        let end = ["-fps_mode", "passthrough", "-enc_time_base", "1:90000", "-f", "framemd5", "-"];
        let text = self.run("ffmpeg", &[&arguments[..], &end].concat());
        let base = text.lines().find_map(|line| line.strip_prefix("#tb 0: ")).unwrap();
        let (one, all) = base.split_once('/').unwrap();
        let unit = one.parse::<f64>().unwrap() / all.parse::<f64>().unwrap();
        let frame = |line: &str| {
            let fields: Vec<&str> = line.split(',').map(str::trim).collect();
            (fields[2].parse::<f64>().unwrap() * unit, fields[5].to_string())
        };
        text.lines().filter(|line| !line.starts_with('#')).map(frame).collect()
    }

    /// Returns the time at which the tone starts.
    fn tone(&self, video: &Path) -> f64 {
        let video = video.to_str().unwrap();
        let filter = "silencedetect=n=0.05:d=0.5";
        let arguments =
            ["-nostats", "-copyts", "-i", video, "-vn", "-af", filter, "-f", "null", "-"];
        let ran = Command::new("ffmpeg").args(arguments).output().unwrap();
        let text = String::from_utf8_lossy(&ran.stderr).into_owned();
        let time = text.split("silence_end: ").nth(1).unwrap_or_else(|| panic!("{text}"));
        time.split_whitespace().next().unwrap().parse().unwrap()
    }

    fn plan(&self, video: &Path, options: &str) -> Plan {
        let mut slice = Slice::new(File::open(video).unwrap()).unwrap();
        let request = Request::parse(options).unwrap();
        plan(demux(&mut slice, selection(&request)).unwrap(), &request).unwrap()
    }

    /// Splits and concatenates a video without transcoding its frames. ffmpeg encodes the audio.
    fn remux(&self, video: &Path, options: &str, name: &str) -> PathBuf {
        let (plan, source) = (self.plan(video, options), fs::read(video).unwrap());
        let mut outputs = vec![];
        for job in &plan.jobs {
            let slice = assemble(&job.slice, &source);
            match job.step.workload.as_str() {
                "video" => {
                    assert!(slice.len() as u64 == job.slice.len() && job.frames > 0);
                    outputs.extend(copied(&slice, |frame| frame.is_shown));
                }
                workload => {
                    assert_eq!(workload, "audio");
                    fs::write(self.path("audio"), decoded(slice)).unwrap();
                    let options = "-v error -y -f f32le -ar 48000 -i audio -c:a libopus audio.opus";
                    self.run("ffmpeg", &options.split(' ').collect::<Vec<_>>());
                    outputs.extend(fs::read(self.path("audio.opus")).unwrap());
                }
            }
        }
        assert_eq!(plan.last.workload, "mux");
        let container = runtime::value::choice(&plan.last.arguments[1], &CONTAINERS).unwrap();
        let at = plan
            .last
            .arguments
            .get(2)
            .map_or(0.0, |at| at.strip_prefix("sound-at=").unwrap().parse().unwrap());
        let mut slice = Slice::new(Cursor::new(&outputs)).unwrap();
        let recipe = mux(&mut slice, container, at).unwrap();
        let path = self.path(name);
        fs::write(&path, assemble(&recipe, &outputs)).unwrap();
        path
    }

    /// Asserts that remuxing to WebM and to MP4 preserves all frames and timestamps.
    fn assert_same(&self, video: &Path, segments: usize) {
        let expected = self.frames(video);
        let found = self.plan(video, "webm speed=8").jobs;
        // The audio of these videos starts at 0, and the output starts with the earlier track.
        let has_audio = found.iter().any(|job| job.frames == 0);
        let first = if has_audio { 0.0 } else { expected[0].0 };
        let frames: u32 = found.iter().map(|job| job.frames).sum();
        assert_eq!(frames as usize, expected.len(), "{video:?}");
        assert_eq!(found.iter().filter(|job| job.frames > 0).count(), segments, "{video:?}");
        for container in ["webm", "mp4"] {
            let new = self.remux(video, container, &format!("new.{container}"));
            let found = self.frames(&new);
            assert_eq!(found.len(), expected.len(), "{new:?} of {video:?}");
            for ((found, digest), (time, same)) in found.iter().zip(&expected) {
                assert_eq!(digest, same, "{new:?} of {video:?} at {time}");
                assert!(
                    (found - (time - first)).abs() < TOLERANCE,
                    "{video:?}: {found} not {time}"
                );
            }
        }
    }
}

/// Decodes a track file to raw mono samples.
fn decoded(track: Vec<u8>) -> Vec<u8> {
    let (samples, _) = audio_decode::decode_mono(track, 48_000).unwrap();
    samples.into_iter().flat_map(f32::to_le_bytes).collect()
}

fn assemble(recipe: &Recipe, source: &[u8]) -> Vec<u8> {
    let piece = |piece: &Piece| match piece {
        Piece::Literal(bytes) => bytes.clone(),
        Piece::Range { offset, bytes } => {
            source[*offset as usize..(*offset + *bytes) as usize].to_vec()
        }
    };
    recipe.pieces().iter().flat_map(piece).collect()
}

/// Copies some frames of a segment to one without a preamble, as transcoding does.
fn copied(segment: &[u8], is_kept: impl Fn(&Frame) -> bool) -> Vec<u8> {
    let mut reader = SegmentReader::open(segment).unwrap();
    let header = reader.header().clone();
    let mut writer = SegmentWriter::new(header.params.clone(), &header);
    while let Some((frame, bytes)) = reader.next_frame().unwrap() {
        if is_kept(&frame) {
            writer.push(&bytes, frame.time, frame.is_keyframe);
        }
    }
    writer.finish()
}

#[test]
fn remuxing_preserves_the_frames_of_all_containers() {
    let Some(ffmpeg) = Ffmpeg::new("containers") else { return };
    let audio = "-c:a aac";
    for (name, options) in [
        ("whole.mp4", format!("{H264} {audio}")),
        ("first.mp4", format!("{H264} {audio} -movflags +faststart")),
        (
            "live.mp4",
            format!("{H264} {audio} -movflags frag_keyframe+empty_moov+default_base_moof"),
        ),
        ("camera.mov", format!("{H264} -c:a pcm_s16le")),
        (
            "apple.mov",
            format!(
                "-c:v libx265 -x265-params log-level=none:keyint=45:open-gop=0 -tag:v hvc1 {audio}"
            ),
        ),
        ("video.mkv", format!("{H264} -c:a libvorbis")),
        (
            "web.webm",
            "-c:v libvpx-vp9 -deadline realtime -cpu-used 8 -g 45 -c:a libopus".to_string(),
        ),
        ("old.webm", "-c:v libvpx -deadline realtime -cpu-used 8 -g 45 -c:a libvorbis".to_string()),
    ] {
        let video = ffmpeg.video(name, "30", &options);
        if name == "old.webm" {
            // MP4 does not support VP8.
            let new = ffmpeg.remux(&video, "webm", "new.webm");
            assert_eq!(ffmpeg.frames(&new).len(), 270);
        } else {
            ffmpeg.assert_same(&video, 6);
        }
        for new in ["new.webm", "new.mp4"].map(|name| ffmpeg.path(name)) {
            let (found, expected) = (ffmpeg.tone(&new), ffmpeg.tone(&video));
            assert!((found - expected).abs() < 0.01, "{new:?} of {name}: {found} not {expected}");
        }
    }
}

#[test]
fn each_segment_of_an_open_gop_video_decodes_alone() {
    let Some(ffmpeg) = Ffmpeg::new("open") else { return };
    let hevc =
        "-c:v libx265 -x265-params log-level=none:keyint=45:min-keyint=45:scenecut=0:open-gop=1";
    assert_segments_decode_alone(&ffmpeg, &format!("{hevc} -tag:v hvc1 -an"));
    // Cameras and broadcasters write H.264 like this, with B-frames as references.
    let h264 = "-c:v libx264 -preset medium -pix_fmt yuv420p";
    let groups = "-x264-params open-gop=1:keyint=45:scenecut=0:bframes=3:b-pyramid=normal:ref=3";
    assert_segments_decode_alone(&ffmpeg, &format!("{h264} {groups} -an"));
}

fn assert_segments_decode_alone(ffmpeg: &Ffmpeg, options: &str) {
    let video = ffmpeg.video("open.mp4", "30", options);
    let (expected, source) = (ffmpeg.frames(&video), fs::read(&video).unwrap());
    let plan = ffmpeg.plan(&video, "webm speed=8");
    assert!(plan.jobs.len() > 1, "{options}");
    let (mut shown, mut hidden) = (0, 0);
    for job in &plan.jobs {
        let segment = assemble(&job.slice, &source);
        let header = SegmentReader::open(&segment[..]).unwrap().header().clone();
        let segment = copied(&segment, |_| true);
        let mut slice = Slice::new(Cursor::new(&segment)).unwrap();
        let recipe = mux(&mut slice, Container::Webm, 0.0).unwrap();
        fs::write(ffmpeg.path("segment.mkv"), assemble(&recipe, &segment)).unwrap();
        let frames = ffmpeg.frames(&ffmpeg.path("segment.mkv"));
        for frame in &header.frames {
            let time = frame.time as f64 / f64::from(header.timescale);
            let at = |frames: &[(f64, String)]| {
                let found = frames.iter().find(|(found, _)| (found - time).abs() < TOLERANCE);
                found.unwrap_or_else(|| panic!("no frame at {time}")).1.clone()
            };
            hidden += usize::from(!frame.is_shown);
            if frame.is_shown {
                assert_eq!(at(&frames), at(&expected), "at {time}");
                shown += 1;
            }
        }
    }
    assert!(shown == expected.len() && hidden > 0, "{shown} shown, {hidden} hidden");
}

#[test]
fn a_rotated_60_fps_video_without_audio_is_preserved() {
    let Some(ffmpeg) = Ffmpeg::new("phones") else { return };
    ffmpeg.video("plain.mp4", "60", &format!("{H264} -an"));
    let rotate = "-v error -y -i plain.mp4 -c copy -metadata:s:v:0 rotate=90 rotated.mp4";
    ffmpeg.run("ffmpeg", &rotate.split(' ').collect::<Vec<_>>());
    let video = ffmpeg.path("rotated.mp4");
    ffmpeg.assert_same(&video, 6);
    let plan = ffmpeg.plan(&video, "webm");
    let segment = assemble(&plan.jobs[0].slice, &fs::read(&video).unwrap());
    let reader = SegmentReader::open(&segment[..]).unwrap();
    let expected = ffmpeg.run(
        "ffprobe",
        &"-v error -show_entries stream_side_data=rotation -of csv=p=0 rotated.mp4"
            .split(' ')
            .collect::<Vec<_>>(),
    );
    // ffprobe counts counterclockwise.
    let orientation = match expected.trim() {
        "-90" => 6,
        "90" => 8,
        other => panic!("{other}"),
    };
    assert_eq!(reader.header().params.orientation, orientation);
}

#[test]
fn a_variable_frame_rate_is_preserved() {
    let Some(ffmpeg) = Ffmpeg::new("varying") else { return };
    let varying = "-vf select=gt(mod(n\\,7)\\,2) -fps_mode vfr";
    for name in ["varying.mp4", "varying.mkv"] {
        let video = ffmpeg.video(name, "30", &format!("{varying} {H264} -c:a aac"));
        ffmpeg.assert_same(&video, 4);
    }
}

#[test]
fn a_truncated_video_ends_with_its_last_complete_frame() {
    let Some(ffmpeg) = Ffmpeg::new("truncated") else { return };
    for (name, options) in [
        ("first.mp4", "-movflags +faststart"),
        ("live.mp4", "-movflags frag_keyframe+empty_moov"),
        ("video.mkv", "-map_metadata -1"),
    ] {
        let whole = ffmpeg.video(name, "30", &format!("{H264} -c:a aac {options}"));
        let bytes = fs::read(&whole).unwrap();
        fs::write(&whole, &bytes[..bytes.len() * 3 / 5]).unwrap();
        let mut slice = Slice::new(File::open(&whole).unwrap()).unwrap();
        let movie = demux(&mut slice, Selection::default()).unwrap();
        let shown = movie.video.shown().count();
        let expected = ffmpeg.frames(&whole).len();
        assert!(expected > 60 && expected.abs_diff(shown) <= 1, "{name}: {shown} not {expected}");
        ffmpeg.remux(&whole, "mp4", "new.mp4");
    }
    let video = ffmpeg.video("last.mp4", "30", &format!("{H264} -c:a aac"));
    let bytes = fs::read(&video).unwrap();
    fs::write(&video, &bytes[..bytes.len() / 2]).unwrap();
    let failure =
        demux(&mut Slice::new(File::open(&video).unwrap()).unwrap(), Selection::default())
            .err()
            .unwrap();
    assert!(failure.to_string().contains("truncated before its index"), "{failure}");
}

#[test]
fn edit_lists_and_trims_show_the_frames_that_ffmpeg_shows() {
    let Some(ffmpeg) = Ffmpeg::new("edits") else { return };
    let video = ffmpeg.video("whole.mp4", "30", &format!("{H264} -c:a aac"));
    let trim = "-v error -y -ss 2.3 -i whole.mp4 -t 5 -c copy trimmed.mp4";
    ffmpeg.run("ffmpeg", &trim.split(' ').collect::<Vec<_>>());
    let shown = |plan: &Plan, video: &Path| -> Vec<f64> {
        let source = fs::read(video).unwrap();
        let mut times = vec![];
        for job in plan.jobs.iter().filter(|job| job.frames > 0) {
            let slice = assemble(&job.slice, &source);
            let reader = SegmentReader::open(&slice[..]).unwrap();
            let unit = f64::from(reader.header().timescale);
            let frames = reader.header().frames.iter().filter(|frame| frame.is_shown);
            times.extend(frames.map(|frame| frame.time as f64 / unit));
        }
        times.sort_by(f64::total_cmp);
        times
    };
    let trimmed = ffmpeg.path("trimmed.mp4");
    let found = shown(&ffmpeg.plan(&trimmed, "webm"), &trimmed);
    let expected: Vec<f64> = ffmpeg.frames(&trimmed).iter().map(|(time, _)| *time).collect();
    assert_eq!(found.len(), expected.len(), "{found:?}\n{expected:?}");
    let found = shown(&ffmpeg.plan(&video, "webm from=2.5s to=5.5s"), &video);
    assert_eq!(found.len(), 90);
    assert!(found[0].abs() < TOLERANCE && (found[89] - 89.0 / 30.0).abs() < TOLERANCE);
    let frame = ffmpeg.plan(&video, "jpg 64 at=3.01s");
    assert_eq!((frame.jobs.len(), frame.jobs[0].frames), (1, 1));
    assert_eq!(frame.last.workload, "image");
}

#[test]
fn corrupt_videos_are_rejected_or_read_without_a_panic() {
    let Some(ffmpeg) = Ffmpeg::new("corrupt") else { return };
    for name in ["whole.mp4", "live.mp4", "video.mkv"] {
        let live = "-movflags frag_keyframe+empty_moov";
        let options = if name == "live.mp4" { live } else { "-shortest" };
        let video = ffmpeg.video(name, "5", &format!("{H264} -c:a aac -b:a 16k {options}"));
        let bytes = fs::read(&video).unwrap();
        let read = |bytes: &[u8]| {
            let mut slice = Slice::new(Cursor::new(bytes)).unwrap();
            let request = Request::parse("webm from=1s").unwrap();
            let _ = demux(&mut slice, Selection::default()).and_then(|movie| plan(movie, &request));
        };
        // A fixed-seed generator, so that a failure is reproducible.
        let mut state = 1_u64;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % below
        };
        let index = bytes.windows(4).position(|name| name == b"moov").unwrap_or(0);
        for _ in 0..300 {
            let mut corrupt = bytes.clone();
            for _ in 0..1 + random(4) {
                let at = (index + random(2_000)).min(bytes.len() - 1);
                corrupt[at] = random(256) as u8;
            }
            corrupt.truncate(bytes.len() - random(2) * random(bytes.len()));
            read(&corrupt);
        }
    }
}
