#!/usr/bin/env python3
"""Transcodes segments by the workload `video`, and compares the frames with those of other programs.

    tests/video/check_codecs.py target/release/node ENCODERS

Needs ffmpeg. ENCODERS has native builds of the workload's versions of libvpx and OpenH264, as `.ci/install` fetches
them.
"""

import ctypes
import hashlib
import struct
import subprocess
import sys
from array import array
from pathlib import Path

import segments

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, ffmpeg, node_under_test, require

# A moving pattern, with fine noise and sharp edges.
SCENE = "testsrc2=size={size}:rate={rate}:duration={seconds},noise=alls=6:allf=t:all_seed=5,format=yuv420p"
H264 = ["-c:v", "libx264", "-threads", "1", "-g", "30"]
H265 = ["-c:v", "libx265", "-x265-params", "log-level=none:pools=none:frame-threads=1", "-tag:v", "hvc1"]
AV1 = ["-c:v", "libaom-av1", "-cpu-used", "8", "-usage", "realtime"]

# Videos, their scenes, and ffmpeg's options for them.
VIDEOS = {
    "high.mp4": ("320x240", 30, [*H264, "-bf", "3", "-refs", "4", "-crf", "24"]),
    "main.mp4": ("352x288", 25, [*H264, "-profile:v", "main", "-bf", "2", "-b-pyramid", "normal", "-crf", "30"]),
    "baseline.mp4": ("322x182", 30, [*H264, "-profile:v", "baseline", "-slices", "3", "-crf", "20"]),
    "fine.mp4": ("320x240", 60, [*H264, "-preset", "slow", "-crf", "8"]),
    "phone.mp4": ("320x240", 30, [*H265, "-bf", "3"]),
    "deep.mp4": ("320x240", 30, [*H265, "-pix_fmt", "yuv420p10le"]),
    "web.mp4": ("320x240", 30, [*AV1, "-crf", "40"]),
    "web10.mp4": ("322x182", 30, [*AV1, "-crf", "30", "-pix_fmt", "yuv420p10le"]),
    "old.webm": ("320x240", 30, ["-c:v", "libvpx", "-b:v", "600k", "-auto-alt-ref", "1", "-lag-in-frames", "16"]),
    "new.webm": ("320x240", 30, ["-c:v", "libvpx-vp9", "-b:v", "600k", "-lag-in-frames", "16"]),
}

# Options of the workload, and the options of `vpxenc` for the same stream.
STREAMS = {
    "webm speed=8": ["--rt", "--lag-in-frames=0", "--cpu-used=8", "--cq-level=32"],
    "webm speed=5 quality=60": ["--rt", "--lag-in-frames=0", "--cpu-used=5", "--cq-level=40"],
    "webm quality=90": ["--good", "--passes=1", "--cpu-used=4", "--cq-level=16", "--lag-in-frames=25"],
}

# Options of the workload, and the quantizer and the complexity of OpenH264 for the same stream.
STREAMS_H264 = {"mp4 speed=8": (26, 0), "mp4 speed=5": (26, 1), "mp4 quality=90": (13, 2)}

# The first frame has a quantizer that is lower by this.
KEYFRAME_OFFSET = 4

# NAL unit types of H.264 that the guest keeps apart from the frames.
PARAMETER_SETS = (7, 8)

# Lowest PSNR of a frame at the default quality, in dB.
PSNR_MIN = 34.0


class VideoNode(Node):
    def expect_equal_frames(self, name: str, own: list, theirs: list, program: str) -> None:
        equal = sum(one == two for one, two in zip(own, theirs, strict=False))
        print(message := f"{name}: {equal} of {len(theirs)} frames are those of {program}", flush=True)
        self.expect(own and own == theirs, message)

    def video(self, name: str, seconds: float = 1) -> Path:
        size, rate, options = VIDEOS[name]
        path = self.work / name
        scene = SCENE.format(size=size, rate=rate, seconds=seconds)
        ffmpeg("-f", "lavfi", "-i", scene, *options, "-bitexact", path)
        return path

    def convert(self, segment: segments.Segment, arguments: str) -> bytes:
        path = self.work / "segment"
        path.write_bytes(segment.to_bytes())
        self.output("compute", "run", "--workload", "video", "--arg", arguments, "--out", "out", path)
        return (self.work / "out/segment.output").read_bytes()


def frames(y4m: bytes) -> list[str]:
    """Returns a digest of each frame."""
    head, _, rest = y4m.partition(b"\n")
    width, height = (int(next(word[1:] for word in head.split() if word[:1] == key)) for key in (b"W", b"H"))
    length = width * height + 2 * ((width + 1) // 2) * ((height + 1) // 2)
    step = length + len(b"FRAME\n")
    return [hashlib.md5(rest[at + step - length : at + step]).hexdigest() for at in range(0, len(rest), step)]


def frames_of_ffmpeg(video: Path, size: tuple[int, int]) -> list[str]:
    """Returns a digest of each frame. Samples of 10 bits are rounded to 8."""
    raw = ffmpeg("-i", video, "-fps_mode", "passthrough", "-f", "rawvideo", "-").stdout
    if video.name in ("deep.mp4", "web10.mp4"):
        raw = bytes(min(sample + 2 >> 2, 255) for sample in array("H", raw))
    length = size[0] * size[1] + 2 * ((size[0] + 1) // 2) * ((size[1] + 1) // 2)
    return [hashlib.md5(raw[at : at + length]).hexdigest() for at in range(0, len(raw), length)]


def check_decoders(node: VideoNode) -> None:
    for name in VIDEOS:
        video = node.video(name)
        segment = segments.of_video(video)
        own, other = frames(node.convert(segment, "y4m")), frames_of_ffmpeg(video, segment.size)
        node.expect_equal_frames(name, own, other, "ffmpeg")


def check_streams(node: VideoNode, vpxenc: Path) -> None:
    video = node.video("high.mp4")
    segment, raw, other = segments.of_video(video), node.work / "raw.y4m", node.work / "other.ivf"
    raw.write_bytes(node.convert(segment, "y4m"))
    for arguments, options in STREAMS.items():
        own = [frame.data for frame in segments.read(node.convert(segment, arguments)).frames]
        common = ["--codec=vp9", "--ivf", "--end-usage=q", "--threads=1", "--color-space=smpte170"]
        common.append(f"--timebase=1/{segment.ticks_per_second}")
        subprocess.run([vpxenc, *common, *options, "--quiet", "-o", other, raw], check=True)
        theirs = segments.frames_of_ivf(other.read_bytes())
        node.expect_equal_frames(arguments, own, theirs, "vpxenc")


class SettingsH264(ctypes.Structure):
    """`h264_settings` in `workloads/lib/codecs-sys/openh264/shim.c`."""

    NAMES = ("width", "height", "keyframes", "complexity", "primaries", "transfer", "matrix", "is_full_range")
    _fields_ = [(name, ctypes.c_uint32) for name in NAMES]


def encode_h264(library: Path, size: tuple[int, int], images: list[bytes], settings: tuple[int, int]) -> list[bytes]:
    """Returns frames of OpenH264 as the guest has them: without parameter sets, and each unit behind its length."""
    codec, encoder, data, is_key = ctypes.CDLL(str(library)), ctypes.c_void_p(), ctypes.c_void_p(), ctypes.c_uint32()
    quantizer, complexity = settings
    if not codec.h264_open(ctypes.byref(SettingsH264(*size, 250, complexity, 2, 2, 2, 0)), ctypes.byref(encoder)):
        raise SystemExit("OpenH264 refuses its settings")
    frames, luma = [], size[0] * size[1]
    for number, image in enumerate(images):
        planes = (ctypes.c_char_p * 3)(image[:luma], image[luma : luma * 5 // 4], image[luma * 5 // 4 :])
        is_key.value = number == 0
        own = quantizer - KEYFRAME_OFFSET * is_key.value
        codec.h264_encode(encoder, planes, ctypes.c_int64(number * 33), own, ctypes.byref(is_key))
        frame, index = b"", 0
        while length := codec.h264_unit(encoder, index, ctypes.byref(data)):
            unit = ctypes.string_at(data, length).removeprefix(segments.START)
            if unit[0] & 31 not in PARAMETER_SETS:
                frame += struct.pack(">I", len(unit)) + unit
            index += 1
        frames.append(frame)
    codec.h264_close(encoder)
    return frames


def check_streams_h264(node: VideoNode, library: Path) -> None:
    segment = segments.of_video(node.video("high.mp4"))
    length = segment.size[0] * segment.size[1] * 3 // 2 + len(b"FRAME\n")
    raw = node.convert(segment, "y4m").partition(b"\n")[2]
    raw_frames = [raw[at : at + length].removeprefix(b"FRAME\n") for at in range(0, len(raw), length)]
    for arguments, settings in STREAMS_H264.items():
        own = [frame.data for frame in segments.read(node.convert(segment, arguments)).frames]
        theirs = encode_h264(library, segment.size, raw_frames, settings)
        node.expect_equal_frames(arguments, own, theirs, "OpenH264")


def check_h264(node: VideoNode) -> None:
    """Lets ffmpeg read the written H.264, and compares each frame with the source."""
    segment, raw, new = segments.of_video(node.video("high.mp4")), node.work / "raw.y4m", node.work / "new.h264"
    raw.write_bytes(node.convert(segment, "y4m"))
    made = segments.read(node.convert(segment, "mp4"))
    new.write_bytes(segments.annex_b(made))
    ran = ffmpeg("-v", "error", "-r", 30, "-i", new, "-i", raw, "-lavfi", "psnr=stats_file=-", "-f", "null", "-")
    found = [float(line.split("psnr_avg:")[1].split()[0]) for line in ran.stdout.decode().splitlines()]
    is_near = not ran.stderr and len(found) == len(segment.frames) == len(made.frames) and min(found) > PSNR_MIN
    size = sum(len(frame.data) for frame in made.frames)
    print(message := f"H.264: {len(found)} frames, {size} bytes, at least {min(found, default=0)} dB")
    node.expect(is_near, f"{message} {ran.stderr.decode()}")


def check_engines(node: VideoNode) -> None:
    video, segment = node.work / "tiny.mp4", node.work / "tiny"
    ffmpeg("-f", "lavfi", "-i", SCENE.format(size="96x64", rate=10, seconds=0.4), *H264, "-bf", "1", video)
    segment.write_bytes(segments.of_video(video).to_bytes())
    verify = ["compute", "verify", "--engines=all", "--runs=1", "--jobs=1", "--module", "video"]
    print("engines:", node.output(*verify, "--arg", "webm 48 speed=8", "--arg", "mp4 48", segment).strip())


if __name__ == "__main__":
    require("ffmpeg", "ffprobe")
    with node_under_test(VideoNode) as node:
        encoders = Path(sys.argv[2]).resolve()
        check_decoders(node)
        check_streams(node, encoders / "vpxenc/vpxenc")
        check_streams_h264(node, encoders / "openh264.so/openh264.so")
        check_h264(node)
        check_engines(node)
