#!/usr/bin/env python3
"""Times the conversion of videos in a node, beside that of ffmpeg.

    python3 benches/video.py target/release/node [ROW...]

- webm, mp4: size and CPU time of our default, over those of ffmpeg's default (libvpx, or x264's preset medium) on one
  thread, for three clips. The size is that at ffmpeg's PSNR, interpolated between two qualities. Start-up counts too.
- vp9, h264: frames of 720p for each second of CPU time with `speed=8`, over ffmpeg on one thread. Both read H.264, and
  write VP9 by libvpx with the same settings, or H.264 by OpenH264 and by x264's preset veryfast.
- cores: speed of a conversion with two jobs, over one job. Means something only while nothing else runs.
- members: speed with two members of a cluster, over one. Each has one core to itself. Needs nats-server.
- long: memory and disk for ten minutes of 1080p, with ten frames a second to save time. The new video has 144 lines.
  Memory is that of all the node's processes, where shared pages count once. Disk is what the conversion adds, without
  the new video.

Ratios are medians of interleaved rounds. Needs ffmpeg with libvpx and libx264.
"""

import contextlib
import ctypes
import json
import math
import os
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.insert(0, str(ROOT / "tests/video"))
import segments  # type: ignore[import-not-found]  # noqa: E402

ROUNDS = 5
SCENE = "testsrc2=size={size}:rate={rate}:duration={seconds},noise=alls=6:allf=t:all_seed=5,gblur=sigma=0.6"
SOURCE = ["-c:v", "libx264", "-preset", "medium", "-bf", "2", "-g", "60", "-pix_fmt", "yuv420p", "-crf", "21"]
# Synthetic motion with noise, a zoom into a photograph, and a fractal with ever finer detail.
CLIPS = {
    "noise": ["-f", "lavfi", "-i", SCENE.format(size="640x360", rate=30, seconds=3)],
    "photo": ["-i", str(ROOT / "examples/images/lake.jpg"), "-vf", "zoompan=z=1+on/300:d=90:s=640x360:fps=30"],
    "fractal": ["-f", "lavfi", "-i", "mandelbrot=size=640x360:rate=30:maxiter=200", "-t", "3"],
}
# With these settings, ffmpeg writes files of the size of the node's with `speed=8`.
VP9 = ["-threads", "1", "-c:v", "libvpx-vp9", "-deadline", "realtime", "-cpu-used", "8", "-crf", "32", "-b:v", "0"]
H264 = ["-threads", "1", "-c:v", "libx264", "-preset", "veryfast", "-crf", "21.2"]
# Optimized code from the first run on.
CONFIG = "[modules]\ntiering = false\n"

LONG_SECONDS = 600
SAMPLE_SECONDS = 0.2
PR_SET_CHILD_SUBREAPER = 36

Seconds = Callable[[], float]


class Node:
    """A node, and a directory for videos."""

    def __init__(self, program: Path, work: Path) -> None:
        self.program, self.work, self.data = program, work, data_directory(work / "data")
        self.settings = dict(os.environ, NODE_DATA_DIR=str(self.data))

    def begin(self, *arguments: str | Path) -> "subprocess.Popen[bytes]":
        command = [self.program, "compute", *arguments, "--no-cache"]
        return subprocess.Popen(command, env=self.settings, stdout=subprocess.DEVNULL)

    def run(self, *arguments: str | Path) -> None:
        if self.begin(*arguments).wait() != 0:
            sys.exit(f"the node failed: {arguments}")

    def convert(self, video: Path, to: str, *options: str) -> Path:
        """Returns the new video."""
        out = self.work / "out"
        self.run("convert", video, "--to", to, "--out", out, *options)
        return out / video.with_suffix(f".{to.split()[0]}").name

    def video(self, name: str, size: str, seconds: int, rate: int = 30) -> Path:
        path = self.work / name
        ffmpeg("-f", "lavfi", "-i", SCENE.format(size=size, rate=rate, seconds=seconds), *SOURCE, path)
        return path


def data_directory(path: Path) -> Path:
    path.mkdir()
    (path / "config.toml").write_text(CONFIG)
    return path


def ffmpeg(*arguments: str | Path) -> str:
    """Runs ffmpeg on one thread, and returns what it reports."""
    command = ["ffmpeg", "-nostdin", "-hide_banner", "-y", "-threads", "1", *arguments]
    return subprocess.run(command, check=True, capture_output=True, text=True).stderr


def seconds_of_children() -> float:
    """Returns the CPU time of all processes that this one has started, when they have ended."""
    with contextlib.suppress(ChildProcessError):
        while True:
            os.wait()
    times = os.times()
    return times.children_user + times.children_system


def cpu_time(work: Callable[[], object]) -> float:
    before = seconds_of_children()
    work()
    return seconds_of_children() - before


def wall_time(work: Callable[[], object]) -> float:
    before = time.monotonic()
    work()
    return time.monotonic() - before


def interleaved(ours: Seconds, theirs: Seconds, rounds: int = ROUNDS) -> tuple[float, float]:
    """Returns the medians of both."""
    pairs = [(ours(), theirs()) for _ in range(rounds)]
    return statistics.median(one for one, _ in pairs), statistics.median(other for _, other in pairs)


def compare(node: Node, to: str, name: str, options: list[str]) -> None:
    """Compares the speed of one segment of a video."""
    video, segment, new = node.video("short.mp4", "1280x720", 2), node.work / "segment", node.work / f"new.{to}"
    made = segments.of_video(video)
    segment.write_bytes(made.to_bytes())

    def ours() -> float:
        run = ["run", "--workload", "video", "--arg", f"{to} speed=8"]
        return cpu_time(lambda: node.run(*run, "--out", node.work / "out", segment))

    ours()  # compiles the guest
    our, their = interleaved(ours, lambda: cpu_time(lambda: ffmpeg("-i", video, *options, new)))
    frames = len(made.frames)
    print(f"{name}: {frames / our:.0f} frames a second, {their / our:.2f} of ffmpeg", flush=True)


def vp9(node: Node) -> None:
    compare(node, "webm", "vp9", VP9)


def h264(node: Node) -> None:
    compare(node, "mp4", "h264", H264)


def size_and_psnr(new: Path, old: Path) -> tuple[int, float]:
    # By their numbers: rounded times would pair a frame with the next one.
    number = "settb=1/30,setpts=N"
    report = ffmpeg("-i", new, "-i", old, "-lavfi", f"[0:v]{number}[a];[1:v]{number}[b];[a][b]psnr", "-f", "null", "-")
    return new.stat().st_size, float(report.split("average:")[1].split()[0])


def compare_defaults(node: Node, to: str, name: str) -> None:
    video, theirs = node.work / f"{name}.mkv", node.work / f"theirs.{to}"
    ffmpeg(*CLIPS[name], *SOURCE, video)
    node.convert(video, f"{to} to=0.1s")  # compiles the guests
    their_seconds = cpu_time(lambda: ffmpeg("-i", video, "-threads", "1", theirs))
    our_seconds = cpu_time(lambda: node.convert(video, to))
    their_size, their_psnr = size_and_psnr(theirs, video)
    size, psnr = size_and_psnr(node.work / "out" / f"{name}.{to}", video)
    other = node.convert(video, f"{to} quality={84 if psnr < their_psnr else 68}")
    other_size, other_psnr = size_and_psnr(other, video)
    equal = size * math.pow(other_size / size, (their_psnr - psnr) / (other_psnr - psnr))
    print(
        f"{to}, {name}: {equal / their_size:.2f} of ffmpeg's size at {their_psnr:.1f} dB; by default "
        f"{size / their_size:.2f} at {psnr:.1f} dB, in {our_seconds / their_seconds:.2f} of its CPU time",
        flush=True,
    )


def webm(node: Node) -> None:
    for name in CLIPS:
        compare_defaults(node, "webm", name)


def mp4(node: Node) -> None:
    for name in CLIPS:
        compare_defaults(node, "mp4", name)


def cores(node: Node) -> None:
    video = node.video("video.mp4", "1280x720", 16)
    node.convert(video, "webm 720 speed=8")  # compiles the guests

    def convert(jobs: int) -> Seconds:
        return lambda: wall_time(lambda: node.convert(video, "webm 720 speed=8", "--jobs", str(jobs)))

    two, one = interleaved(convert(2), convert(1), rounds=3)
    print(f"cores: {one:.1f} s with one job, {two:.1f} s with two: {one / two:.2f} times as fast", flush=True)


def members(node: Node) -> None:
    video = node.video("video.mp4", "1280x720", 32)
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        port = str(probe.getsockname()[1])
    address = f"nats://127.0.0.1:{port}"
    with contextlib.ExitStack() as running:
        running.enter_context(background(["nats-server", "-a", "127.0.0.1", "-p", port]))
        serve: list[str | Path] = [node.program, "serve", "--listen", "127.0.0.1:0", "--cluster", address]
        running.enter_context(background(serve, node.settings))
        seconds: list[float] = []
        for core in sorted(os.sched_getaffinity(0))[:2]:
            member: list[str | Path] = ["taskset", "-c", str(core), node.program, "work", "--join", address]
            data = data_directory(node.work / f"member-{core}")
            running.enter_context(background(member, dict(os.environ, NODE_DATA_DIR=str(data))))
            wait_for_members(node, len(seconds) + 1)
            node.convert(video, "webm 720 speed=8")  # compiles the guests
            rounds = [wall_time(lambda: node.convert(video, "webm 720 speed=8")) for _ in range(3)]
            seconds.append(statistics.median(rounds))
    one, two = seconds
    print(f"members: {one:.1f} s with one, {two:.1f} s with two: {one / two:.2f} times as fast", flush=True)


@contextlib.contextmanager
def background(command: list[str | Path], settings: dict[str, str] | None = None) -> Iterator[None]:
    """Runs a program until the end of the block."""
    with subprocess.Popen(command, env=settings, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as child:
        try:
            yield
        finally:
            child.terminate()


def wait_for_members(node: Node, count: int) -> None:
    status: list[str | Path] = [node.program, "cluster", "status", "--json"]
    for _ in range(300):
        answer = subprocess.run(status, env=node.settings, capture_output=True)
        if answer.returncode == 0 and len(json.loads(answer.stdout)["members"]) == count:
            return
        time.sleep(0.1)
    sys.exit(f"the node has no {count} members")


def descendants(process: int) -> Iterator[int]:
    """Returns all processes below one."""
    for children in Path(f"/proc/{process}/task").glob("*/children"):
        with contextlib.suppress(OSError):
            for child in map(int, children.read_text().split()):
                yield child
                yield from descendants(child)


def memory_of_children() -> int:
    """Returns the resident bytes of all processes below this one."""
    total = 0
    for process in descendants(os.getpid()):
        with contextlib.suppress(OSError):  # it has ended
            lines = Path(f"/proc/{process}/smaps_rollup").read_text().splitlines()
            total += sum(int(line.split()[1]) * 1024 for line in lines if line.startswith("Pss:"))
    return total


def disk_of(*directories: Path) -> int:
    """Returns the bytes on disk of all files below some directories."""
    total = 0
    for path in (path for directory in directories for path in directory.rglob("*")):
        with contextlib.suppress(OSError):  # it was deleted
            total += path.lstat().st_blocks * 512
    return total


def long(node: Node) -> None:
    clip, video = node.video("clip.mp4", "1920x1080", 10, rate=10), node.work / "long.mp4"
    node.convert(clip, "webm 144 speed=8")  # compiles the guests
    ffmpeg("-stream_loop", str(LONG_SECONDS // 10 - 1), "-i", clip, "-c", "copy", video)
    out = node.work / "long"
    out.mkdir()
    before, memory, disk = disk_of(node.data), 0, 0
    converting = node.begin("convert", video, "--to", "webm 144 speed=8", "--out", out)
    while converting.poll() is None:
        memory = max(memory, memory_of_children())
        # The segments are in a directory, and the new video is not.
        disk = max(disk, disk_of(node.data, *out.glob("*/")) - before)
        time.sleep(SAMPLE_SECONDS)
    if converting.returncode != 0:
        sys.exit("the long video was not converted")
    source = video.stat().st_size
    print(f"long: {memory / 1e6:.0f} MB of memory; {disk / 1e6:.1f} MB on disk, {disk / source:.3f} of the source")


ROWS = {row.__name__: row for row in (webm, mp4, vp9, h264, cores, members, long)}


def main(program: Path, rows: list[str]) -> None:
    # Lets this process wait for the node's workers, which can end after the node.
    ctypes.CDLL(None).prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    for row in rows or ROWS:
        with tempfile.TemporaryDirectory() as folder:
            ROWS[row](Node(program, Path(folder)))


if __name__ == "__main__":
    if len(sys.argv) < 2 or any(row not in ROWS for row in sys.argv[2:]):
        sys.exit(__doc__)
    main(Path(sys.argv[1]).resolve(), sys.argv[2:])
