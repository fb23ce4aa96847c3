//! Films as cameras, phones and programs write them: ffmpeg makes them, and reads what was cut and
//! joined. The parts go through unchanged, so each frame must come out as it went in.
//!
//! Without an installed ffmpeg, the tests say so and check nothing.

use film::cut::plan;
use film::part::{PartReader, PartWriter};
use film::recipe::{Piece, Plan, Recipe};
use film::request::{Container, Request};
use film::slice::Slice;
use std::fs::{self, File};
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A picture that differs in each frame, with a tone that begins after 2 seconds.
const PICTURE: &str = "testsrc2=size=128x96:duration=9:rate=";
const TONE: &str = "aevalsrc=if(gte(t\\,2)\\,0.5*sin(2*PI*440*t)\\,0):s=48000:d=9";

const H264: &str = "-c:v libx264 -preset veryfast -g 45 -bf 2 -pix_fmt yuv420p";

/// Steps by which a time may be rounded: WebM has milliseconds.
const TOLERANCE: f64 = 0.0011;

struct Studio(PathBuf);

impl Studio {
    /// Returns `None` without ffmpeg.
    fn new(name: &str) -> Option<Self> {
        if Command::new("ffmpeg").arg("-version").output().is_err() {
            eprintln!("not checked: ffmpeg is not installed");
            return None;
        }
        let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _ = fs::remove_dir_all(&directory);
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

    /// Makes a film of 9 seconds. `options` are those of ffmpeg, with spaces between them.
    fn film(&self, name: &str, rate: &str, options: &str) -> PathBuf {
        let picture = format!("{PICTURE}{rate}");
        let mut arguments = vec!["-v", "error", "-y", "-f", "lavfi", "-i", &picture];
        arguments.extend(["-f", "lavfi", "-i", TONE]);
        arguments.extend(options.split(' '));
        arguments.push(name);
        self.run("ffmpeg", &arguments);
        self.path(name)
    }

    /// Returns time and digest of each frame that ffmpeg shows.
    fn frames(&self, film: &Path) -> Vec<(f64, String)> {
        let film = film.to_str().unwrap();
        let arguments = ["-v", "error", "-copyts", "-noautorotate", "-i", film, "-map", "0:v:0"];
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

    /// Returns the time at which the tone begins.
    fn tone(&self, film: &Path) -> f64 {
        let film = film.to_str().unwrap();
        let filter = "silencedetect=n=0.05:d=0.5";
        let arguments =
            ["-nostats", "-copyts", "-i", film, "-vn", "-af", filter, "-f", "null", "-"];
        let ran = Command::new("ffmpeg").args(arguments).output().unwrap();
        let text = String::from_utf8_lossy(&ran.stderr).into_owned();
        let time = text.split("silence_end: ").nth(1).unwrap_or_else(|| panic!("{text}"));
        time.split_whitespace().next().unwrap().parse().unwrap()
    }

    fn plan(&self, film: &Path, words: &str) -> Plan {
        let mut slice = Slice::new(File::open(film).unwrap()).unwrap();
        plan(film::read(&mut slice).unwrap(), &Request::parse(words).unwrap()).unwrap()
    }

    /// Cuts a film and joins it, without a change of its frames. ffmpeg encodes the sound.
    fn passed_through(&self, film: &Path, words: &str, name: &str) -> PathBuf {
        let (plan, source) = (self.plan(film, words), fs::read(film).unwrap());
        let mut joined = vec![];
        for job in &plan.jobs {
            let slice = made(&job.slice, &source);
            match job.step.workload.as_str() {
                "video" => {
                    assert!(slice.len() as u64 == job.slice.len() && job.frames > 0);
                    joined.extend(shown_alone(&slice));
                }
                _ => {
                    fs::write(self.path("sound"), slice).unwrap();
                    let options = ["-v", "error", "-y", "-i", "sound", "-c:a", "libopus"];
                    self.run("ffmpeg", &[&options[..], &["sound.opus"]].concat());
                    joined.extend(fs::read(self.path("sound.opus")).unwrap());
                }
            }
        }
        let container = Container::named(&plan.last.arguments[1]).unwrap();
        let at = plan
            .last
            .arguments
            .get(2)
            .map_or(0.0, |at| at.strip_prefix("sound-at=").unwrap().parse().unwrap());
        let mut slice = Slice::new(Cursor::new(&joined)).unwrap();
        let recipe = film::join(&mut slice, container, at).unwrap();
        let path = self.path(name);
        fs::write(&path, made(&recipe, &joined)).unwrap();
        path
    }

    /// Asserts that a film comes out as it went in, as both kinds of file.
    fn assert_same(&self, film: &Path, parts: usize) {
        let expected = self.frames(film);
        let found = self.plan(film, "webm").jobs;
        // The sound of all these films begins at 0, and the film begins with what comes first.
        let has_sound = found.iter().any(|job| job.frames == 0);
        let first = if has_sound { 0.0 } else { expected[0].0 };
        let frames: u32 = found.iter().map(|job| job.frames).sum();
        assert_eq!(frames as usize, expected.len(), "{film:?}");
        assert_eq!(found.iter().filter(|job| job.frames > 0).count(), parts, "{film:?}");
        for container in ["webm", "mp4"] {
            let new = self.passed_through(film, container, &format!("new.{container}"));
            let found = self.frames(&new);
            assert_eq!(found.len(), expected.len(), "{new:?} of {film:?}");
            for ((found, digest), (time, same)) in found.iter().zip(&expected) {
                assert_eq!(digest, same, "{new:?} of {film:?} at {time}");
                assert!((found - (time - first)).abs() < TOLERANCE, "{film:?}: {found} not {time}");
            }
        }
    }
}

fn made(recipe: &Recipe, source: &[u8]) -> Vec<u8> {
    let piece = |piece: &Piece| match piece {
        Piece::Literal(bytes) => bytes.clone(),
        Piece::Range { offset, bytes } => {
            source[*offset as usize..(*offset + *bytes) as usize].to_vec()
        }
    };
    recipe.pieces().iter().flat_map(piece).collect()
}

/// Writes a part again without the frames that are not shown, as a converter does.
fn shown_alone(part: &[u8]) -> Vec<u8> {
    let mut reader = PartReader::open(part).unwrap();
    let head = reader.head().clone();
    let mut writer = PartWriter::new(head.coding.clone(), &head);
    while let Some((frame, bytes)) = reader.next_frame().unwrap() {
        if frame.is_shown {
            writer.push(&bytes, frame.time, frame.is_key);
        }
    }
    writer.finish()
}

#[test]
fn films_of_all_containers_come_out_as_they_went_in() {
    let Some(studio) = Studio::new("containers") else { return };
    let sound = "-c:a aac";
    for (name, options) in [
        ("whole.mp4", format!("{H264} {sound}")),
        ("first.mp4", format!("{H264} {sound} -movflags +faststart")),
        (
            "live.mp4",
            format!("{H264} {sound} -movflags frag_keyframe+empty_moov+default_base_moof"),
        ),
        ("camera.mov", format!("{H264} -c:a pcm_s16le")),
        (
            "apple.mov",
            format!(
                "-c:v libx265 -x265-params log-level=none:keyint=45:open-gop=0 -tag:v hvc1 {sound}"
            ),
        ),
        ("film.mkv", format!("{H264} -c:a libvorbis")),
        (
            "web.webm",
            "-c:v libvpx-vp9 -deadline realtime -cpu-used 8 -g 45 -c:a libopus".to_string(),
        ),
        ("old.webm", "-c:v libvpx -deadline realtime -cpu-used 8 -g 45 -c:a libvorbis".to_string()),
    ] {
        let film = studio.film(name, "30", &options);
        if name == "old.webm" {
            // MP4 has no VP8.
            let new = studio.passed_through(&film, "webm", "new.webm");
            assert_eq!(studio.frames(&new).len(), 270);
        } else {
            studio.assert_same(&film, 6);
        }
        for new in ["new.webm", "new.mp4"].map(|name| studio.path(name)) {
            let (found, expected) = (studio.tone(&new), studio.tone(&film));
            assert!((found - expected).abs() < 0.01, "{new:?} of {name}: {found} not {expected}");
        }
    }
}

#[test]
fn each_part_of_an_open_group_is_decoded_alone() {
    let Some(studio) = Studio::new("open") else { return };
    let hevc =
        "-c:v libx265 -x265-params log-level=none:keyint=45:min-keyint=45:scenecut=0:open-gop=1";
    assert_parts_alone(&studio, &format!("{hevc} -tag:v hvc1 -an"));
    // Cameras and broadcasters write H.264 so. Frames between others are references too.
    let h264 = "-c:v libx264 -preset medium -pix_fmt yuv420p";
    let groups = "-x264-params open-gop=1:keyint=45:scenecut=0:bframes=3:b-pyramid=normal:ref=3";
    assert_parts_alone(&studio, &format!("{h264} {groups} -an"));
}

fn assert_parts_alone(studio: &Studio, options: &str) {
    let film = studio.film("open.mp4", "30", options);
    let (expected, source) = (studio.frames(&film), fs::read(&film).unwrap());
    let plan = studio.plan(&film, "webm");
    assert!(plan.jobs.len() > 1, "{options}");
    let (mut shown, mut hidden) = (0, 0);
    for job in &plan.jobs {
        let part = made(&job.slice, &source);
        let head = PartReader::open(&part[..]).unwrap().head().clone();
        let mut slice = Slice::new(Cursor::new(&part)).unwrap();
        let recipe = film::join(&mut slice, Container::Webm, 0.0).unwrap();
        fs::write(studio.path("part.mkv"), made(&recipe, &part)).unwrap();
        let frames = studio.frames(&studio.path("part.mkv"));
        for frame in &head.frames {
            let time = frame.time as f64 / f64::from(head.ticks_per_second);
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
fn phones_have_60_frames_a_second_turned_and_without_sound() {
    let Some(studio) = Studio::new("phones") else { return };
    studio.film("upright.mp4", "60", &format!("{H264} -an"));
    let turn = "-v error -y -i upright.mp4 -c copy -metadata:s:v:0 rotate=90 turned.mp4";
    studio.run("ffmpeg", &turn.split(' ').collect::<Vec<_>>());
    let film = studio.path("turned.mp4");
    studio.assert_same(&film, 6);
    let plan = studio.plan(&film, "webm");
    let part = made(&plan.jobs[0].slice, &fs::read(&film).unwrap());
    let reader = PartReader::open(&part[..]).unwrap();
    let expected = studio.run(
        "ffprobe",
        &"-v error -show_entries stream_side_data=rotation -of csv=p=0 turned.mp4"
            .split(' ')
            .collect::<Vec<_>>(),
    );
    // ffprobe counts counterclockwise.
    let orientation = match expected.trim() {
        "-90" => 6,
        "90" => 8,
        other => panic!("{other}"),
    };
    assert_eq!(reader.head().coding.orientation, orientation);
}

#[test]
fn varying_times_stay() {
    let Some(studio) = Studio::new("varying") else { return };
    let varying = "-vf select=gt(mod(n\\,7)\\,2) -fps_mode vfr";
    for name in ["varying.mp4", "varying.mkv"] {
        let film = studio.film(name, "30", &format!("{varying} {H264} -c:a aac"));
        studio.assert_same(&film, 4);
    }
}

#[test]
fn a_film_that_was_cut_off_ends_with_its_last_whole_frame() {
    let Some(studio) = Studio::new("cut_off") else { return };
    for (name, options) in [
        ("first.mp4", "-movflags +faststart"),
        ("live.mp4", "-movflags frag_keyframe+empty_moov"),
        ("film.mkv", "-map_metadata -1"),
    ] {
        let whole = studio.film(name, "30", &format!("{H264} -c:a aac {options}"));
        let bytes = fs::read(&whole).unwrap();
        fs::write(&whole, &bytes[..bytes.len() * 3 / 5]).unwrap();
        let mut slice = Slice::new(File::open(&whole).unwrap()).unwrap();
        let film = film::read(&mut slice).unwrap();
        let shown = film.picture.runs.iter().flatten().filter(|sample| sample.is_shown).count();
        let expected = studio.frames(&whole).len();
        assert!(expected > 60 && expected.abs_diff(shown) <= 1, "{name}: {shown} not {expected}");
        studio.passed_through(&whole, "mp4", "new.mp4");
    }
    let film = studio.film("last.mp4", "30", &format!("{H264} -c:a aac"));
    let bytes = fs::read(&film).unwrap();
    fs::write(&film, &bytes[..bytes.len() / 2]).unwrap();
    let failure = film::read(&mut Slice::new(File::open(&film).unwrap()).unwrap()).err().unwrap();
    assert!(failure.to_string().contains("ends before its index"), "{failure}");
}

#[test]
fn edits_and_windows_show_the_frames_that_ffmpeg_shows() {
    let Some(studio) = Studio::new("edits") else { return };
    let film = studio.film("whole.mp4", "30", &format!("{H264} -c:a aac"));
    let trim = "-v error -y -ss 2.3 -i whole.mp4 -t 5 -c copy trimmed.mp4";
    studio.run("ffmpeg", &trim.split(' ').collect::<Vec<_>>());
    let shown = |plan: &Plan, film: &Path| -> Vec<f64> {
        let source = fs::read(film).unwrap();
        let mut times = vec![];
        for job in plan.jobs.iter().filter(|job| job.frames > 0) {
            let slice = made(&job.slice, &source);
            let reader = PartReader::open(&slice[..]).unwrap();
            let unit = f64::from(reader.head().ticks_per_second);
            let frames = reader.head().frames.iter().filter(|frame| frame.is_shown);
            times.extend(frames.map(|frame| frame.time as f64 / unit));
        }
        times.sort_by(f64::total_cmp);
        times
    };
    let trimmed = studio.path("trimmed.mp4");
    let found = shown(&studio.plan(&trimmed, "webm"), &trimmed);
    let expected: Vec<f64> = studio.frames(&trimmed).iter().map(|(time, _)| *time).collect();
    assert_eq!(found.len(), expected.len(), "{found:?}\n{expected:?}");
    let found = shown(&studio.plan(&film, "webm from=2.5s to=5.5s"), &film);
    assert_eq!(found.len(), 90);
    assert!(found[0].abs() < TOLERANCE && (found[89] - 89.0 / 30.0).abs() < TOLERANCE);
    let frame = studio.plan(&film, "jpg 64 at=3.01s");
    assert_eq!((frame.jobs.len(), frame.jobs[0].frames), (1, 1));
    assert_eq!(frame.last.workload, "media");
}

#[test]
fn damaged_films_are_refused_or_read_without_a_panic() {
    let Some(studio) = Studio::new("damaged") else { return };
    for name in ["whole.mp4", "live.mp4", "film.mkv"] {
        let live = "-movflags frag_keyframe+empty_moov";
        let options = if name == "live.mp4" { live } else { "-shortest" };
        let film = studio.film(name, "5", &format!("{H264} -c:a aac -b:a 16k {options}"));
        let bytes = fs::read(&film).unwrap();
        let read = |bytes: &[u8]| {
            let mut slice = Slice::new(Cursor::new(bytes)).unwrap();
            let request = Request::parse("webm from=1s").unwrap();
            let _ = film::read(&mut slice).and_then(|film| plan(film, &request));
        };
        // Numbers from a fixed rule, so that a failure comes again.
        let mut state = 1_u64;
        let mut random = |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) as usize % below
        };
        let index = bytes.windows(4).position(|name| name == b"moov").unwrap_or(0);
        for _ in 0..300 {
            let mut damaged = bytes.clone();
            for _ in 0..1 + random(4) {
                let at = (index + random(2_000)).min(bytes.len() - 1);
                damaged[at] = random(256) as u8;
            }
            damaged.truncate(bytes.len() - random(2) * random(bytes.len()));
            read(&damaged);
        }
    }
}
