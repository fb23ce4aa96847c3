#!/usr/bin/env python3
"""Converts films by many jobs in a node, and reads the results with ffmpeg.

    tests/film/check.py target/release/node

ffmpeg makes the films as phones, cameras and programs write them. Each new film must have all frames
of the old one, at their times, and its sound in time. Without ffmpeg, the script checks nothing.
"""

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

# A picture that differs in each frame, and a tone that begins after two seconds.
PICTURE = "testsrc2=size={size}:duration=9:rate={rate}"
TONE = "aevalsrc=if(gte(t\\,2)\\,0.5*sin(2*PI*440*t)\\,0):s=48000:d=9"
H264 = "-c:v libx264 -preset veryfast -g 45 -bf 2 -pix_fmt yuv420p"

# Largest difference of a time: half a unit of WebM, and the rounding of the other side.
TOLERANCE_S = 0.0011

# Difference of a frame from the old one, in dB. A frame that was decoded without another has less.
PSNR_MIN = 30.0

# Films, with frames a second and ffmpeg's options.
FILMS = {
    # Frames of a group that need the one before it, as cameras and broadcasters write them.
    "camera.mp4": (30, f"{H264} -bf 3 -x264-params open-gop=1:scenecut=0:b-adapt=0:b-pyramid=normal:ref=3 -c:a aac"),
    "phone.mp4": (60, f"{H264} -c:a aac"),
    "silent.mov": (30, f"{H264} -an"),
    "varying.mp4": (30, f"-vf select=gt(mod(n\\,7)\\,2) -fps_mode vfr {H264} -c:a aac"),
    "screen.mkv": (25, f"{H264} -c:a libopus"),
}


class Studio:
    """A node, and a directory with films and their conversions."""

    def __init__(self, node: Path, work: Path) -> None:
        self.node, self.work, self.faults = node, work, 0
        self.settings = dict(os.environ, NODE_DATA_DIR=str(work / "data"))

    def run(self, *arguments: str | Path) -> "subprocess.CompletedProcess[str]":
        command = [self.node, "compute", *arguments]
        return subprocess.run(command, env=self.settings, cwd=self.work, capture_output=True, text=True)

    def expect(self, is_well: bool, message: str) -> None:
        if not is_well:
            self.faults += 1
            print(f"WRONG: {message}", flush=True)

    def film(self, name: str, rate: int, options: str, size: str = "160x120") -> Path:
        picture = PICTURE.format(rate=rate, size=size)
        inputs = ["-f", "lavfi", "-i", picture, "-f", "lavfi", "-i", TONE]
        ffmpeg("-y", *inputs, *options.split(" "), str(self.work / name))
        return self.work / name

    def compare(self, old: Path, new: Path) -> None:
        """Compares the times of all frames, and those at which the tone begins."""
        expected, found = times(old), times(new)
        self.expect(len(found) == len(expected), f"{new.name}: {len(found)} frames, not {len(expected)}")
        # A film without sound begins with its picture.
        first = 0.0 if tone(old) is not None else expected[0]
        late = [(a, b) for a, b in zip(found, expected, strict=False) if abs(a - (b - first)) > TOLERANCE_S]
        self.expect(not late, f"{new.name}: frames at other times: {late[:3]}")
        tones = (tone(old), tone(new))
        in_time = tones == (None, None) or None not in tones and abs(tones[0] - tones[1]) < 0.01
        self.expect(in_time, f"{new.name}: the tone begins at {tones[1]}, not at {tones[0]}")

    def compare_pictures(self, old: Path, new: Path) -> None:
        """Compares each frame with the old one. ffmpeg must read the new film without a complaint."""
        # By their numbers: rounded times would pair a frame with the next one.
        number = "settb=1/30,setpts=N"
        pairs = f"[0:v]{number}[new];[1:v]{number}[old];[new][old]psnr=stats_file=-"
        command = ["ffmpeg", "-v", "error", "-i", new, "-i", old, "-lavfi", pairs, "-f", "null", "-"]
        ran = subprocess.run(command, capture_output=True, text=True)
        self.expect(ran.returncode == 0 and not ran.stderr, f"{new.name}: ffmpeg says {ran.stderr[:300]}")
        found = [float(line.split("psnr_avg:")[1].split()[0]) for line in ran.stdout.splitlines()]
        bad = [(number, ratio) for number, ratio in enumerate(found) if ratio < PSNR_MIN]
        self.expect(len(found) > 0 and not bad, f"{new.name}: of {len(found)} frames, these are others: {bad[:3]}")


def ffmpeg(*arguments: str) -> str:
    ran = subprocess.run(["ffmpeg", "-nostdin", "-hide_banner", *arguments], capture_output=True, text=True)
    if ran.returncode != 0:
        sys.exit(f"ffmpeg {' '.join(arguments)}\n{ran.stderr}")
    return ran.stderr


def times(film: Path) -> list[float]:
    """Returns the times of all frames that are shown."""
    entries = ["-select_streams", "v:0", "-show_entries", "frame=best_effort_timestamp_time"]
    command = ["ffprobe", "-v", "error", *entries, "-of", "json", str(film)]
    frames = json.loads(subprocess.run(command, capture_output=True, check=True).stdout)["frames"]
    return sorted(float(frame["best_effort_timestamp_time"]) for frame in frames)


def tone(film: Path) -> float | None:
    """Returns the time at which the tone begins; `None` without sound."""
    command = ["ffprobe", "-v", "error", "-select_streams", "a", "-show_entries", "stream=index", "-of", "csv=p=0"]
    if not subprocess.run([*command, str(film)], capture_output=True, check=True).stdout.strip():
        return None
    log = ffmpeg("-copyts", "-i", str(film), "-vn", "-af", "silencedetect=n=0.05:d=0.5", "-f", "null", "-")
    return float(log.split("silence_end: ")[1].split()[0])


def codecs(film: Path) -> list[str]:
    command = ["ffprobe", "-v", "error", "-show_entries", "stream=codec_name", "-of", "csv=p=0", film]
    return subprocess.run(command, capture_output=True, check=True, text=True).stdout.split()


def check_mp4(studio: Studio, film: Path) -> None:
    """Writes the codecs that most players know, and others on request."""
    for words, expected in [("mp4", ["h264", "aac"]), ("mp4 96 codec=vp9 to=1s", ["vp9", "opus"])]:
        ran = studio.run("convert", film.name, "--to", words, "--out", expected[0])
        studio.expect(ran.returncode == 0, f"{words}: {ran.stderr}")
        if ran.returncode == 0:
            new = studio.work / expected[0] / film.name
            studio.expect(codecs(new) == expected, f"{words}: {codecs(new)}")
    new = studio.work / "h264" / film.name
    studio.compare(film, new)
    studio.compare_pictures(film, new)


def check_loop(studio: Studio, film: Path) -> None:
    """Makes an animated WebP of several parts, and reads the time and the size of each frame."""
    ran = studio.run("convert", film.name, "--to", "webp 96 from=1.5s to=8.5s", "--out", "loop")
    studio.expect(ran.returncode == 0, f"webp: {ran.stderr}")
    command = ["webpmux", "-info", studio.work / "loop" / film.with_suffix(".webp").name]
    lines = subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
    frames = [line.split() for line in lines if line.strip()[:1].isdigit()]
    durations_ms = [int(frame[6]) for frame in frames]
    well = (len(frames), sum(durations_ms), set(durations_ms)) == (420, 7000, {16, 17})
    found = f"{len(frames)} frames in {sum(durations_ms)} ms; {lines[:6]}"
    studio.expect(well and "Canvas size: 128 x 96" in lines, f"webp: {found}")
    long = film.with_name("long.mp4")
    ffmpeg("-y", "-stream_loop", "1", "-i", str(film), "-c", "copy", str(long))
    refused = studio.run("convert", long.name, "--to", "webp from=1s", "--out", "loop")
    studio.expect(refused.returncode == 1 and "or webm" in refused.stderr, f"long: {refused.stderr}")


def check_hdr(studio: Studio) -> None:
    """Converts HLG with 10 bits, as phones write it. White paper stays white, and black stays black."""
    halves = "format=yuv420p10le,geq=lum=if(lt(X\\,80)\\,721\\,64):cb=512:cr=512"
    colours = "colorprim=bt2020:transfer=arib-std-b67:colormatrix=bt2020nc"
    hevc = ["-c:v", "libx265", "-x265-params", f"log-level=none:{colours}", "-tag:v", "hvc1"]
    picture = f"color=size=160x120:rate=10:duration=0.5,{halves}"
    ffmpeg("-y", "-f", "lavfi", "-i", picture, *hevc, str(studio.work / "hdr.mov"))
    ran = studio.run("convert", "hdr.mov", "--to", "webm", "--out", "new")
    studio.expect(ran.returncode == 0, f"hdr.mov: {ran.stderr}")
    new = studio.work / "new/hdr.webm"
    command = ["ffmpeg", "-v", "error", "-i", new, "-frames:v", "1", "-f", "rawvideo", "-pix_fmt", "yuv420p", "-"]
    line = subprocess.run(command, capture_output=True).stdout[:160]
    well = len(line) == 160 and 200 < line[40] < 230 and line[120] < 20
    studio.expect(well, f"hdr.webm: white is {line[40:41]!r}, and black {line[120:121]!r}")


def check_colours(studio: Studio) -> None:
    """Converts HEVC that names no colours. The new film must name those that players assume, and no others."""
    film = studio.film("plain.mp4", 30, "-c:v libx265 -x265-params log-level=none -tag:v hvc1 -an")
    ran = studio.run("convert", film.name, "--to", "mp4", "--out", "new")
    studio.expect(ran.returncode == 0, f"plain.mp4: {ran.stderr}")
    probe = ["ffprobe", "-v", "error", "-show_entries", "stream=color_space", "-of", "csv=p=0"]
    found = subprocess.run([*probe, studio.work / "new/plain.mp4"], capture_output=True, text=True).stdout.strip()
    studio.expect(found == "smpte170m", f"plain.mp4: its colours are {found}")


def check_copies(studio: Studio, film: Path) -> None:
    """Converts two copies of a film at once, and one film to two names."""
    copies = studio.work / "copies"
    copies.mkdir()
    for name in ("one.mp4", "two.mp4"):
        shutil.copy(film, copies / name)
    (copies / "notes.odt").write_text("notes")
    ran = studio.run("convert", "copies", "--to", "webm 96", "--to", "again.webm 96", "--out", "copied")
    found = [file.read_bytes() for file in (studio.work / "copied").rglob("*.webm")]
    studio.expect(ran.returncode == 0 and len(found) == 4, f"copies: {len(found)} films; {ran.stderr}")
    studio.expect("left out" in ran.stderr and "odt" in ran.stderr, f"other files are not counted: {ran.stderr}")
    studio.expect(len(set(found)) == 1, "copies of a film become different films")


def check_cut_film(studio: Studio) -> None:
    """Converts a film whose copying was broken off. All whole frames must be there, and the sound with them."""
    whole = studio.film("broken.mp4", 30, f"{H264} -c:a aac -movflags +faststart")
    whole.write_bytes(whole.read_bytes()[: whole.stat().st_size * 6 // 10])
    ran = studio.run("convert", whole.name, "--to", "webm 96", "--out", "new")
    studio.expect(ran.returncode == 0 and "cut off" in ran.stderr, f"{whole.name}: {ran.stderr}")
    if ran.returncode == 0:
        studio.compare(whole, studio.work / "new/broken.webm")


def check_interruption(studio: Studio, film: Path) -> None:
    """Stops a conversion after its first part. The same command must go on, and end as any other."""
    arguments = ["convert", film.name, "--to", "webm 96", "--out", "stopped", "--jobs", "1"]
    running = subprocess.Popen([studio.node, "compute", *arguments], env=studio.settings, cwd=studio.work)
    while running.poll() is None and not list((studio.work / "stopped").glob(".node-parts-*/*.done")):
        time.sleep(0.05)
    running.send_signal(signal.SIGINT)
    studio.expect(running.wait() == 130, "an interrupted conversion does not end with 130")
    kept = [path.stat().st_mtime_ns for path in (studio.work / "stopped").glob(".node-parts-*/*.done")]
    studio.expect(len(kept) > 0, "an interrupted conversion keeps no part")
    ended = studio.run(*arguments)
    studio.expect(ended.returncode == 0, f"the conversion does not go on: {ended.stderr}")
    whole = studio.run("convert", film.name, "--to", "webm 96", "--out", "whole", "--no-cache")
    studio.expect(whole.returncode == 0, whole.stderr)
    name = film.with_suffix(".webm").name
    same = (studio.work / "stopped" / name).read_bytes() == (studio.work / "whole" / name).read_bytes()
    studio.expect(same, "an interrupted film has other bytes than one in a single piece")
    left = list((studio.work / "stopped").glob(".node*"))
    studio.expect(not left, f"files are left: {left}")


def check_service(studio: Studio, film: Path) -> None:
    """Sends a film to a node that serves. The new one must have all frames, and a true proof."""
    serving = [studio.node, "serve", "--listen", "127.0.0.1:0"]
    node = subprocess.Popen(serving, env=studio.settings, stderr=subprocess.PIPE, text=True)
    try:
        lines = iter(node.stderr.readline, "") if node.stderr else iter([])
        address = next(found[1] for line in lines if (found := re.search(r"listening on (http://[0-9.:]+)", line)))
        headers = {"Content-Type": "application/octet-stream"}
        request = urllib.request.Request(f"{address}/v1/films?to=webm+96", film.read_bytes(), headers)
        status = json.load(urllib.request.urlopen(request))
        while status["state"] in ("waiting", "running"):
            time.sleep(0.1)
            status = json.load(urllib.request.urlopen(address + status["status"]))
        studio.expect(status["state"] == "done", f"over HTTP: {status}")
        if status["state"] == "done":
            new = studio.work / "sent.webm"
            for path, file in [(status["output"], new), (status["proof"], studio.work / "sent.webm.proof")]:
                file.write_bytes(urllib.request.urlopen(address + path).read())
            studio.compare(film, new)
            checked = studio.run("verify", "sent.webm.proof", film.name, "--parts", "1")
            studio.expect(checked.stdout.startswith("agree"), f"over HTTP: {checked.stdout}{checked.stderr}")
    finally:
        node.terminate()
        node.communicate()


def check_proof(studio: Studio, film: Path) -> None:
    """Checks a true proof, and then films that differ from it."""
    made = studio.run("convert", film.name, "--to", "webm 96", "--out", "proved", "--proof")
    studio.expect(made.returncode == 0, made.stderr)
    new = studio.work / "proved" / film.with_suffix(".webm").name
    verify = ["verify", f"proved/{new.name}.proof", film.name]
    for options, expected in [([], "agree: all 6 parts"), (["--parts", "1"], "agree: cut, sound and joining")]:
        checked = studio.run(*verify, *options)
        studio.expect(checked.stdout.startswith(expected), f"{options}: {checked.stdout}{checked.stderr}")
    true = new.read_bytes()
    for name, at in (("a frame", len(true) // 2), ("the head", 60)):
        new.write_bytes(true[:at] + bytes([true[at] ^ 1]) + true[at + 1 :])
        checked = studio.run(*verify, "--parts", "1")
        studio.expect(checked.returncode == 1, f"another {name} is not noticed: {checked.stdout}{checked.stderr}")
    new.write_bytes(true)
    for name, options in (("other.mp4", "-metadata title=other"), ("shorter.mp4", "-t 2")):
        other = studio.film(name, 30, f"{H264} -c:a aac {options}")
        checked = studio.run(*verify[:2], other.name)
        well = checked.returncode == 2 and "the proof is of" in checked.stdout + checked.stderr
        studio.expect(well, f"{name} is not noticed: {checked.stdout}{checked.stderr}")


def main() -> int:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    if not shutil.which("ffmpeg"):
        print("not checked: ffmpeg is not installed")
        return 0
    with tempfile.TemporaryDirectory() as work:
        studio = Studio(Path(sys.argv[1]).resolve(), Path(work))
        for name, (rate, options) in FILMS.items():
            old = studio.film(name, rate, options)
            is_compared = name == "camera.mp4"
            ran = studio.run("convert", name, "--to", "webm" if is_compared else "webm 96", "--out", "new")
            studio.expect(ran.returncode == 0, f"{name}: {ran.stderr}")
            if ran.returncode == 0:
                new = studio.work / "new" / old.with_suffix(".webm").name
                studio.compare(old, new)
                if is_compared:
                    studio.compare_pictures(old, new)
        again = studio.run("convert", "phone.mp4", "--to", "webm 96", "--out", "new")
        studio.expect("there already" in again.stdout, f"a film is converted twice: {again.stdout}")
        check_mp4(studio, studio.work / "phone.mp4")
        check_loop(studio, studio.work / "phone.mp4")
        check_hdr(studio)
        check_cut_film(studio)
        check_colours(studio)
        check_copies(studio, studio.work / "camera.mp4")
        check_interruption(studio, studio.work / "phone.mp4")
        check_proof(studio, studio.work / "phone.mp4")
        check_service(studio, studio.work / "phone.mp4")
        (studio.work / "page.mp4").write_text("<!doctype html>")
        refused = studio.run("convert", "page.mp4", "--to", "webm")
        studio.expect(refused.returncode == 1 and "no film" in refused.stderr, f"a page: {refused.stderr}")
        if not studio.faults:
            print(f"{len(FILMS) + 11} films have all frames and their sound in time")
        return 1 if studio.faults else 0


if __name__ == "__main__":
    sys.exit(main())
