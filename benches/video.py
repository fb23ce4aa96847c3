#!/usr/bin/env python3
"""Times the conversion of videos in a node, beside that of ffmpeg.

    python3 benches/video.py target/release/node [ROW...]

- vp9, h264: frames of 720p for each second of CPU time, over ffmpeg on one thread. Both read H.264, and write
  VP9 by libvpx with the same settings, or H.264 by the default of `mp4` and by x264's preset veryfast. Their start
  counts too.
- quality: PSNR and SSIM of both new videos to the old one, at the same size of the files.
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
# With these settings, ffmpeg writes files of the size of the node's.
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
        run = ["run", "--workload", "video", "--arg", to]
        return cpu_time(lambda: node.run(*run, "--out", node.work / "out", segment))

    ours()  # compiles the guest
    our, their = interleaved(ours, lambda: cpu_time(lambda: ffmpeg("-i", video, *options, new)))
    frames = len(made.frames)
    print(f"{name}: {frames / our:.0f} frames a second, {their / our:.2f} of ffmpeg", flush=True)


def vp9(node: Node) -> None:
    compare(node, "webm", "vp9", VP9)


def h264(node: Node) -> None:
    compare(node, "mp4", "h264", H264)


def similarity(new: Path, old: Path) -> str:
    """Returns the size of a video, and its PSNR and SSIM."""
    # By their numbers: rounded times would pair a frame with the next one.
    number = "settb=1/30,setpts=N,split"
    both = f"[0:v]{number}[a][b];[1:v]{number}[c][d];[a][c]psnr;[b][d]ssim"
    report = ffmpeg("-i", new, "-i", old, "-lavfi", both, "-f", "null", "-")
    psnr, ssim = (report.split(f"{start}:")[1].split()[0] for start in ("average", "All"))
    return f"{new.stat().st_size / 1000:,.0f} KB, PSNR {float(psnr):.2f} dB, SSIM {float(ssim):.4f}"


def quality(node: Node) -> None:
    video = node.video("video.mp4", "1280x720", 10)
    for to, options in (("webm", VP9), ("mp4", H264)):
        theirs = node.work / f"theirs.{to}"
        ffmpeg("-i", video, *options, theirs)
        print(f"quality, {to}: {similarity(node.convert(video, to), video)}", flush=True)
        print(f"  by ffmpeg: {similarity(theirs, video)}", flush=True)


def cores(node: Node) -> None:
    video = node.video("video.mp4", "1280x720", 16)
    node.convert(video, "webm 720")  # compiles the guests

    def convert(jobs: int) -> Seconds:
        return lambda: wall_time(lambda: node.convert(video, "webm 720", "--jobs", str(jobs)))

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
            node.convert(video, "webm 720")  # compiles the guests
            rounds = [wall_time(lambda: node.convert(video, "webm 720")) for _ in range(3)]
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
    node.convert(clip, "webm 144")  # compiles the guests
    ffmpeg("-stream_loop", str(LONG_SECONDS // 10 - 1), "-i", clip, "-c", "copy", video)
    out = node.work / "long"
    out.mkdir()
    before, memory, disk = disk_of(node.data), 0, 0
    converting = node.begin("convert", video, "--to", "webm 144", "--out", out)
    while converting.poll() is None:
        memory = max(memory, memory_of_children())
        # The segments are in a directory, and the new video is not.
        disk = max(disk, disk_of(node.data, *out.glob("*/")) - before)
        time.sleep(SAMPLE_SECONDS)
    if converting.returncode != 0:
        sys.exit("the long video was not converted")
    source = video.stat().st_size
    print(f"long: {memory / 1e6:.0f} MB of memory; {disk / 1e6:.1f} MB on disk, {disk / source:.3f} of the source")


ROWS = {row.__name__: row for row in (vp9, h264, quality, cores, members, long)}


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
