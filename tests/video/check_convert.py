#!/usr/bin/env python3
"""Converts videos in segments by `node compute convert`, and reads the results with ffmpeg.

    tests/video/check_convert.py target/release/node

ffmpeg writes the sources as phones, cameras and programs do. Each output must have all frames of its
source at their timestamps, and its audio in sync. Needs the Debian packages ffmpeg and webp.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, ffmpeg, node_under_test, require

# A pattern that differs in each frame, and a tone that begins after two seconds.
PATTERN = "testsrc2=size={size}:duration=9:rate={rate}"
TONE = "aevalsrc=if(gte(t\\,2)\\,0.5*sin(2*PI*440*t)\\,0):s=48000:d=9"
H264 = "-c:v libx264 -preset veryfast -g 45 -bf 2 -pix_fmt yuv420p"

# A quick conversion, with segments of a second or two.
FAST = "webm 96 speed=8"

# Largest difference of a timestamp: half a unit of WebM, and the rounding of the other side.
TOLERANCE_S = 0.0011

# Lowest PSNR of a frame, in dB. A frame that was decoded without its reference has less.
PSNR_MIN = 30.0

# Videos, with their frame rates and ffmpeg's options.
VIDEOS = {
    # Open GOPs, as cameras and broadcasters write them.
    "camera.mp4": (30, f"{H264} -bf 3 -x264-params open-gop=1:scenecut=0:b-adapt=0:b-pyramid=normal:ref=3 -c:a aac"),
    "phone.mp4": (60, f"{H264} -c:a aac"),
    "silent.mov": (30, f"{H264} -an"),
    "varying.mp4": (30, f"-vf select=gt(mod(n\\,7)\\,2) -fps_mode vfr {H264} -c:a aac"),
    "screen.mkv": (25, f"{H264} -c:a libopus"),
}


class VideoNode(Node):
    def compute(self, *arguments: object) -> "subprocess.CompletedProcess[str]":
        return self.run("compute", *arguments)

    def video(self, name: str, rate: int, options: str, size: str = "160x120") -> Path:
        pattern = PATTERN.format(rate=rate, size=size)
        inputs = ["-f", "lavfi", "-i", pattern, "-f", "lavfi", "-i", TONE]
        ffmpeg(*inputs, *options.split(" "), str(self.work / name))
        return self.work / name

    def compare(self, old: Path, new: Path) -> None:
        """Compares the times of all frames, and those at which the tone begins."""
        expected, found = times(old), times(new)
        self.expect(len(found) == len(expected), f"{new.name}: {len(found)} frames, not {len(expected)}")
        # A video without audio begins with its first frame.
        first = 0.0 if tone(old) is not None else expected[0]
        late = [(a, b) for a, b in zip(found, expected, strict=False) if abs(a - (b - first)) > TOLERANCE_S]
        self.expect(not late, f"{new.name}: frames at other times: {late[:3]}")
        tones = (tone(old), tone(new))
        in_time = tones == (None, None) or None not in tones and abs(tones[0] - tones[1]) < 0.01
        self.expect(in_time, f"{new.name}: the tone begins at {tones[1]}, not at {tones[0]}")

    def compare_frames(self, old: Path, new: Path) -> None:
        """Compares each frame with the old one. ffmpeg must read the new video without a complaint."""
        # By their numbers: rounded times would pair a frame with the next one.
        number = "settb=1/30,setpts=N"
        pairs = f"[0:v]{number}[new];[1:v]{number}[old];[new][old]psnr=stats_file=-"
        command = ["ffmpeg", "-v", "error", "-i", new, "-i", old, "-lavfi", pairs, "-f", "null", "-"]
        ran = subprocess.run(command, capture_output=True, text=True)
        self.expect(ran.returncode == 0 and not ran.stderr, f"{new.name}: ffmpeg says {ran.stderr[:300]}")
        found = [float(line.split("psnr_avg:")[1].split()[0]) for line in ran.stdout.splitlines()]
        bad = [(number, ratio) for number, ratio in enumerate(found) if ratio < PSNR_MIN]
        self.expect(len(found) > 0 and not bad, f"{new.name}: of {len(found)} frames, these are others: {bad[:3]}")


def times(video: Path) -> list[float]:
    """Returns the times of all frames that are shown."""
    entries = ["-select_streams", "v:0", "-show_entries", "frame=best_effort_timestamp_time"]
    command = ["ffprobe", "-v", "error", *entries, "-of", "json", str(video)]
    frames = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)["frames"]
    return sorted(float(frame["best_effort_timestamp_time"]) for frame in frames)


def tone(video: Path) -> float | None:
    """Returns the time at which the tone begins; `None` without audio."""
    command = ["ffprobe", "-v", "error", "-select_streams", "a", "-show_entries", "stream=index", "-of", "csv=p=0"]
    if not subprocess.run([*command, str(video)], capture_output=True, check=True).stdout.strip():
        return None
    log = ffmpeg("-copyts", "-i", str(video), "-vn", "-af", "silencedetect=n=0.05:d=0.5", "-f", "null", "-")
    return float(log.stderr.decode().split("silence_end: ")[1].split()[0])


def codecs(video: Path) -> list[str]:
    command = ["ffprobe", "-v", "error", "-show_entries", "stream=codec_name", "-of", "csv=p=0", video]
    return subprocess.run(command, capture_output=True, check=True, text=True).stdout.split()


def check_mp4(node: VideoNode, video: Path) -> None:
    """Writes the codecs that most players know, and others on request."""
    for options, expected in [("mp4 speed=8", ["h264", "aac"]), ("mp4 96 codec=vp9 to=1s", ["vp9", "opus"])]:
        ran = node.compute("convert", video.name, "--to", options, "--out", expected[0])
        node.expect(ran.returncode == 0, f"{options}: {ran.stderr}")
        if ran.returncode == 0:
            new = node.work / expected[0] / video.name
            node.expect(codecs(new) == expected, f"{options}: {codecs(new)}")
    new = node.work / "h264" / video.name
    node.compare(video, new)
    node.compare_frames(video, new)


def check_loop(node: VideoNode, video: Path) -> None:
    """Makes an animated WebP of several segments, and reads the time and the size of each frame."""
    ran = node.compute("convert", video.name, "--to", "webp 96 from=1.5s to=8.5s", "--out", "loop")
    node.expect(ran.returncode == 0, f"webp: {ran.stderr}")
    command = ["webpmux", "-info", node.work / "loop" / video.with_suffix(".webp").name]
    lines = subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
    frames = [line.split() for line in lines if line.strip()[:1].isdigit()]
    durations_ms = [int(frame[6]) for frame in frames]
    is_right = (len(frames), sum(durations_ms), set(durations_ms)) == (420, 7000, {16, 17})
    found = f"{len(frames)} frames in {sum(durations_ms)} ms; {lines[:6]}"
    node.expect(is_right and "Canvas size: 128 x 96" in lines, f"webp: {found}")
    long = video.with_name("long.mp4")
    ffmpeg("-stream_loop", "1", "-i", str(video), "-c", "copy", str(long))
    refused = node.compute("convert", long.name, "--to", "webp from=1s", "--out", "loop")
    node.expect(refused.returncode == 1 and "or use webm" in refused.stderr, f"long: {refused.stderr}")


def probe(video: Path, entries: str) -> list[str]:
    command = ["ffprobe", "-v", "error", "-select_streams", "v:0", "-show_entries", entries, "-of", "csv=p=0", video]
    return subprocess.run(command, capture_output=True, check=True, text=True).stdout.split()


def check_options(node: VideoNode, video: Path) -> None:
    """Makes several outputs of a video of nine seconds with one command."""
    outputs = [
        "mp4 96 fps=12.5 keyframes=2s",
        "mp4 32 crop=40,0,120x60 fps=0.25 speed=8",
        "rate.webm bitrate=60k audio=no speed=8",
        "rate.mp4 bitrate=200k audio=no",
        "small.webm 48 fps=15 filesize=80kB",
        "small.mp4 filesize=200kB speed=8",
        "wav mono from=1.5s length=2s",
        "jpg 80 at=1m",
    ]
    os.utime(video, (1e9, 1e9))
    options = [*(f"--to={to}" for to in outputs), "--out=options", "--proof"]
    ran = node.compute("convert", video.name, *options)
    node.expect(ran.returncode == 0 and "shows its last frame" in ran.stderr, f"options: {ran.stderr}")
    new = {path.name.removeprefix(video.stem): path for path in (node.work / "options").iterdir()}
    packets = probe(new["-96.mp4"], "packet=pts_time,flags")
    found = {
        "frames": times(new["-96.mp4"]),
        "keyframes": [float(packet.partition(",")[0]) for packet in packets if "K" in packet],
        "few frames": times(new["-32.mp4"]),
        "sizes": [probe(new[name], "stream=width,height") for name in ("-96.mp4", "-32.mp4", ".jpg")],
        "tone": round(tone(new[".wav"]), 1),
        "time": new["-96.mp4"].stat().st_mtime,
        "audio proof": node.output("compute", "verify", f"{new['.wav']}.proof", video.name).strip(),
    }
    expected = {
        "frames": [round(number * 0.08, 2) for number in range(113)],
        # Besides the intervals, the second segment begins with one.
        "keyframes": [0, 2, 4, 4.56, 6, 8],
        "few frames": [0, 4, 8],
        "sizes": [["128,96"], ["64,32"], ["80,60"]],
        "tone": 0.5,
        "time": 1e9,
        "audio proof": "agree: ran split, audio and concatenation again",
    }
    for name, value in expected.items():
        node.expect(found[name] == value, f"options, {name}: {found[name]}")
    for name, wanted, least, most in [
        ("-rate.webm", 9 * 60_000 / 8, 0.85, 1.1),
        ("-rate.mp4", 9 * 200_000 / 8, 0.85, 1.1),
        ("-small.webm", 80_000, 0.6, 1),
        ("-small.mp4", 200_000, 0.6, 1),
    ]:
        share = new[name].stat().st_size / wanted
        node.expect(least <= share <= most, f"{name} has {share:.2f} of its size")
    for to, message in [
        ("mp4 filesize=20kB", "are too few"),
        ("mp4 to=1s audio=no keyframes=0.01s filesize=3.5kB", "allows 3500"),
    ]:
        refused = node.compute("convert", video.name, "--to", to, "--out", "refused")
        node.expect(refused.returncode == 1 and message in refused.stderr, f"{to}: {refused.stderr}")


def check_held_frames(node: VideoNode) -> None:
    """Trims a screen recording, which has frames only where a slide appears: red at 0 s, and blue at 2 s."""
    slides = "color=red:s=64x48:r=25:d=2.2,drawbox=c=blue:t=fill:enable=gte(t\\,1.99)"
    slides += ",select=lt(t\\,0.2)+gte(t\\,1.99)"
    for name in ("slides.mp4", "slides.mkv"):
        inputs = ["-f", "lavfi", "-i", slides, "-f", "lavfi", "-i", "sine=d=4"]
        ffmpeg(*inputs, "-fps_mode", "vfr", *H264.split(), "-c:a", "aac", node.work / name)
        for option, is_red, seconds in [("from=1s to=1.5s", True, 0.5), ("from=3s", False, 1)]:
            node.output("compute", "convert", name, "--to", f"mp4 {option}", "--out", f"held-{name}")
            new = node.work / f"held-{name}/slides.mp4"
            red, _, blue = ffmpeg("-i", new, "-frames:v", 1, "-f", "rawvideo", "-pix_fmt", "rgb24", "-").stdout[:3]
            length = float(probe(new, "stream=duration")[0])
            is_right = (red > blue) == is_red and abs(length - seconds) < 0.06
            node.expect(is_right, f"{name} {option}: red {red}, blue {blue}, {length} seconds")


def check_hdr(node: VideoNode) -> None:
    """Converts HLG with 10 bits, as phones write it. White paper stays white, and black stays black."""
    halves = "format=yuv420p10le,geq=lum=if(lt(X\\,80)\\,721\\,64):cb=512:cr=512"
    colors = "colorprim=bt2020:transfer=arib-std-b67:colormatrix=bt2020nc"
    hevc = ["-c:v", "libx265", "-x265-params", f"log-level=none:{colors}", "-tag:v", "hvc1"]
    pattern = f"color=size=160x120:rate=10:duration=0.5,{halves}"
    ffmpeg("-f", "lavfi", "-i", pattern, *hevc, str(node.work / "hdr.mov"))
    ran = node.compute("convert", "hdr.mov", "--to", "webm", "--out", "new")
    node.expect(ran.returncode == 0, f"hdr.mov: {ran.stderr}")
    new = node.work / "new/hdr.webm"
    command = ["ffmpeg", "-v", "error", "-i", new, "-frames:v", "1", "-f", "rawvideo", "-pix_fmt", "yuv420p", "-"]
    line = subprocess.run(command, capture_output=True).stdout[:160]
    is_right = len(line) == 160 and 200 < line[40] < 230 and line[120] < 20
    node.expect(is_right, f"hdr.webm: white is {line[40:41]!r}, and black {line[120:121]!r}")


def check_colors(node: VideoNode) -> None:
    """Converts HEVC that names no colors. The new video must name those that players assume, and no others."""
    video = node.video("plain.mp4", 30, "-c:v libx265 -x265-params log-level=none -tag:v hvc1 -an")
    ran = node.compute("convert", video.name, "--to", "mp4", "--out", "new")
    node.expect(ran.returncode == 0, f"plain.mp4: {ran.stderr}")
    probe = ["ffprobe", "-v", "error", "-show_entries", "stream=color_space", "-of", "csv=p=0"]
    found = subprocess.run([*probe, node.work / "new/plain.mp4"], capture_output=True, text=True).stdout.strip()
    node.expect(found == "smpte170m", f"plain.mp4: its colors are {found}")


def check_copies(node: VideoNode, video: Path) -> None:
    """Converts two copies of a video at once, and one video to two names."""
    copies = node.work / "copies"
    copies.mkdir()
    for name in ("one.mp4", "two.mp4"):
        shutil.copy(video, copies / name)
    (copies / "notes.odt").write_text("notes")
    ran = node.compute("convert", "copies", "--to", FAST, "--to", f"again.{FAST}", "--out", "copied")
    found = [file.read_bytes() for file in (node.work / "copied").rglob("*.webm")]
    node.expect(ran.returncode == 0 and len(found) == 4, f"copies: {len(found)} videos; {ran.stderr}")
    node.expect("skipped" in ran.stderr and "odt" in ran.stderr, f"other files are not counted: {ran.stderr}")
    node.expect(len(set(found)) == 1, "copies of a video become different videos")


def check_truncated(node: VideoNode) -> None:
    """Converts a video that is truncated. All whole frames must be there, and the audio with them."""
    whole = node.video("broken.mp4", 30, f"{H264} -c:a aac -movflags +faststart")
    whole.write_bytes(whole.read_bytes()[: whole.stat().st_size * 6 // 10])
    ran = node.compute("convert", whole.name, "--to", FAST, "--out", "new")
    node.expect(ran.returncode == 0 and "is truncated" in ran.stderr, f"{whole.name}: {ran.stderr}")
    if ran.returncode == 0:
        node.compare(whole, node.work / "new/broken.webm")


def check_interruption(node: VideoNode, video: Path) -> None:
    """Stops a conversion after its first segment. The same command must resume, and end as any other."""
    # The segments of an earlier check would come from the cache, too fast for an interrupt.
    target = "webm 112 speed=8"
    arguments = ["convert", video.name, "--to", target, "--out", "stopped", "--jobs", "1"]
    running = subprocess.Popen([node.program, "compute", *arguments], env=node.env, cwd=node.work)
    while running.poll() is None and not list((node.work / "stopped").glob(".node-parts-*/*.done")):
        time.sleep(0.05)
    running.send_signal(signal.SIGINT)
    node.expect(running.wait() == 130, "an interrupted conversion does not end with 130")
    kept = [path.stat().st_mtime_ns for path in (node.work / "stopped").glob(".node-parts-*/*.done")]
    node.expect(len(kept) > 0, "an interrupted conversion keeps no segment")
    ended = node.compute(*arguments)
    node.expect(ended.returncode == 0, f"the conversion does not resume: {ended.stderr}")
    whole = node.compute("convert", video.name, "--to", target, "--out", "whole", "--no-cache")
    node.expect(whole.returncode == 0, whole.stderr)
    name = video.with_suffix(".webm").name
    same = (node.work / "stopped" / name).read_bytes() == (node.work / "whole" / name).read_bytes()
    node.expect(same, "an interrupted video has other bytes than one in a single piece")
    left = list((node.work / "stopped").glob(".node*"))
    node.expect(not left, f"files are left: {left}")


def check_proof(node: VideoNode, video: Path) -> None:
    """Checks a valid proof, and then videos that differ from it."""
    made = node.compute("convert", video.name, "--to", FAST, "--out", "proved", "--proof")
    node.expect(made.returncode == 0, made.stderr)
    new = node.work / "proved" / video.with_suffix(".webm").name
    verify = ["verify", f"proved/{new.name}.proof", video.name]
    for options, expected in [
        ([], "agree: ran split, audio, concatenation and all 6 segments"),
        (["--segments", "1"], "agree: ran split, audio and concatenation again"),
    ]:
        checked = node.compute(*verify, *options)
        node.expect(checked.stdout.startswith(expected), f"{options}: {checked.stdout}{checked.stderr}")
    true = new.read_bytes()
    for name, at in (("a frame", len(true) // 2), ("the header", 60)):
        new.write_bytes(true[:at] + bytes([true[at] ^ 1]) + true[at + 1 :])
        checked = node.compute(*verify, "--segments", "1")
        node.expect(checked.returncode == 1, f"another {name} is not noticed: {checked.stdout}{checked.stderr}")
    new.write_bytes(true)
    for name, options in (("other.mp4", "-metadata title=other"), ("shorter.mp4", "-t 2")):
        other = node.video(name, 30, f"{H264} -c:a aac {options}")
        checked = node.compute(*verify[:2], other.name)
        is_right = checked.returncode == 2 and "the proof is of" in checked.stdout + checked.stderr
        node.expect(is_right, f"{name} is not noticed: {checked.stdout}{checked.stderr}")


def check_sources(node: VideoNode) -> None:
    for name, (rate, options) in VIDEOS.items():
        old = node.video(name, rate, options)
        is_compared = name == "camera.mp4"
        node.output("compute", "convert", name, "--to", "webm speed=8" if is_compared else FAST, "--out", "new")
        new = node.work / "new" / old.with_suffix(".webm").name
        node.compare(old, new)
        if is_compared:
            node.compare_frames(old, new)
    again = node.compute("convert", "phone.mp4", "--to", FAST, "--out", "new")
    node.expect("there already" in again.stdout, f"a video is converted twice: {again.stdout}")
    (node.work / "page.mp4").write_text("<!doctype html>")
    refused = node.compute("convert", "page.mp4", "--to", "webm")
    node.expect(refused.returncode == 1 and "unknown video format" in refused.stderr, f"a web page: {refused.stderr}")


if __name__ == "__main__":
    require("ffmpeg", "ffprobe", "webpmux")
    with node_under_test(VideoNode) as node:
        check_sources(node)
        for check in [check_mp4, check_options, check_loop, check_interruption, check_proof]:
            check(node, node.work / "phone.mp4")
        check_copies(node, node.work / "camera.mp4")
        check_held_frames(node)
        check_hdr(node)
        check_truncated(node)
        check_colors(node)
    print("each video has all its frames, and its audio in sync")
