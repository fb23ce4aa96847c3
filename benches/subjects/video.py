"""Default conversions of three clips of 3 s at 640x360, beside ffmpeg's defaults on one thread:
libvpx, or x264's preset medium. CPU time includes the start. The size is that at ffmpeg's PSNR,
interpolated between two qualities. The last row converts 16 s of 720p with `speed=8`.
"""

import math
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Node, ffmpeg
from measuring import Bench, Row, Timed, compute, timed

SCENE = "testsrc2=size={}:rate=30,noise=alls=6:allf=t:all_seed=5,gblur=sigma=0.6"
SOURCE = ["-c:v", "libx264", "-preset", "medium", "-bf", "2", "-g", "60", "-pix_fmt", "yuv420p", "-crf", "21"]
PEERS = {"webm": "ffmpeg with libvpx", "mp4": "ffmpeg with x264"}
CLIPS = {
    "noise": ["-f", "lavfi", "-i", SCENE.format("640x360")],
    "photo": ["-i", str(ROOT / "examples/images/lake.jpg"), "-vf", "zoompan=z=1+on/300:d=90:s=640x360:fps=30"],
    "fractal": ["-f", "lavfi", "-i", "mandelbrot=size=640x360:rate=30:maxiter=200"],
}


def convert(node: Node, video: Path, to: str, *options: object) -> Timed:
    return compute(node, "convert", "--no-cache", video, "--to", to, "--out", node.work / "out", *options)


def kilobytes_and_psnr(new: Path, old: Path) -> tuple[float, float]:
    # Frames are paired by their numbers: rounded times would pair a frame with the next one.
    number = "settb=1/30,setpts=N"
    ran = ffmpeg("-i", new, "-i", old, "-lavfi", f"[0:v]{number}[a];[1:v]{number}[b];[a][b]psnr", "-f", "null", "-")
    return new.stat().st_size / 1e3, float(ran.stderr.split(b"average:")[1].split()[0])


def defaults(bench: Bench, node: Node, clip: Path, to: str) -> Iterator[Row]:
    ours, theirs = node.work / "out" / f"{clip.stem}.{to}", node.work / f"theirs.{to}"
    peer = ["ffmpeg", "-nostdin", "-y", "-threads", "1", "-i", clip, "-threads", "1", theirs]
    times = bench.medians(3, lambda: convert(node, clip, to).cpu_ms / 1000, lambda: timed(*peer).cpu_ms / 1000)
    yield Row(f"{clip.stem} to {to}, CPU time", "s", times[0], times[1], PEERS[to])

    their_size, their_psnr = kilobytes_and_psnr(theirs, clip)
    size, psnr = kilobytes_and_psnr(ours, clip)
    convert(node, clip, f"{to} quality={84 if psnr < their_psnr else 68}")
    other_size, other_psnr = kilobytes_and_psnr(ours, clip)
    size *= math.pow(other_size / size, (their_psnr - psnr) / (other_psnr - psnr))
    yield Row(f"{clip.stem} to {to}, size at {their_psnr:.1f} dB", "KB", size, their_size, PEERS[to])


def rows(bench: Bench) -> Iterator[Row]:
    version = timed("ffmpeg", "-version").stdout.decode().split()[2]
    bench.peer_builds.add(f"ffmpeg {version}, with SIMD detection")
    work = bench.directory()
    long = work / "long.mp4"
    ffmpeg("-f", "lavfi", "-i", SCENE.format("1280x720"), "-frames:v", bench.count(480, quick=5), *SOURCE, long)
    node = bench.optimised_node("convert", long, "--to", "webm 144 to=0.1s", "--out", work)
    for name, source in list(CLIPS.items())[: bench.count(len(CLIPS))]:
        ffmpeg(*source, "-frames:v", bench.count(90, quick=5), *SOURCE, clip := work / f"{name}.mkv")
        for to in PEERS:
            yield from defaults(bench, node, clip, to)

    def seconds(jobs: int) -> float:
        return convert(node, long, "webm 720 speed=8", "--jobs", jobs).wall_ms / 1000

    two, one = bench.medians(3, lambda: seconds(2), lambda: seconds(1))
    yield Row("two jobs", "s", two, one, "one job")
