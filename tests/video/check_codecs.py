#!/usr/bin/env python3
"""Converts parts of films by the guest `video` in a node, and compares them with other programs.

    tests/video/check.py target/release/node

Debian has ffmpeg in a package of this name. The encoders of VP9 and H.264 must have the versions of the guest's, so the
script downloads them, too. It takes a minute at most, if nothing else runs.
"""

import ctypes
import gzip
import hashlib
import os
import struct
import subprocess
import sys
import tempfile
from array import array
from pathlib import Path

import parts

GUESTS = Path(__file__).resolve().parents[2] / "guest-workloads"

# A picture that moves, with fine noise and sharp edges.
SCENE = "testsrc2=size={size}:rate={rate}:duration={seconds},noise=alls=6:allf=t:all_seed=5,format=yuv420p"
H264 = ["-c:v", "libx264", "-threads", "1", "-g", "30"]
H265 = ["-c:v", "libx265", "-x265-params", "log-level=none:pools=none:frame-threads=1", "-tag:v", "hvc1"]
AV1 = ["-c:v", "libaom-av1", "-cpu-used", "8", "-usage", "realtime"]

# Films, their scenes, and ffmpeg's options for them.
FILMS = {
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

# Words of the guest, and the options of `vpxenc` for the same stream.
STREAMS = {
    "webm": ["--rt", "--lag-in-frames=0", "--cpu-used=8", "--cq-level=32"],
    "webm speed=5 quality=60": ["--rt", "--lag-in-frames=0", "--cpu-used=5", "--cq-level=40"],
    "webm speed=3 quality=90": ["--good", "--passes=1", "--cpu-used=3", "--cq-level=16", "--lag-in-frames=25"],
}

# Words of the guest, and the quantizer and the complexity of OpenH264 for the same stream.
STREAMS_H264 = {"mp4": (26, 0), "mp4 speed=5": (26, 1), "mp4 speed=2 quality=90": (13, 2)}

# Types of units of H.264 that the guest keeps apart from the frames.
PARAMETER_SETS = (7, 8)

# Difference of each frame from the old one with the usual quality, in dB.
PSNR_MIN = 34.0


class Workshop:
    """A node, and a directory with films and their conversions."""

    def __init__(self, node: Path, work: Path, module: list[str]) -> None:
        self.node, self.work, self.module, self.faults = node, work, module, 0
        self.settings = dict(os.environ, NODE_DATA_DIR=str(work / "data"))

    def check(self, name: str, is_right: bool, found: object = "") -> None:
        self.faults += not is_right
        print(f"{'well' if is_right else 'WRONG'}: {name} {found}", flush=True)

    def film(self, name: str, seconds: float = 1) -> Path:
        size, rate, options = FILMS[name]
        path = self.work / name
        scene = SCENE.format(size=size, rate=rate, seconds=seconds)
        ffmpeg("-f", "lavfi", "-i", scene, *options, "-bitexact", path)
        return path

    def convert(self, part: parts.Part, words: str) -> bytes:
        path = self.work / "part"
        path.write_bytes(part.to_bytes())
        command: list[str | Path] = [self.node, "compute", "run", *self.module, "--arg", words]
        command += ["--out", self.work / "out", path]
        ran = subprocess.run(command, env=self.settings, capture_output=True, text=True)
        if ran.returncode:
            raise SystemExit(f"the node ended with {ran.returncode}: {ran.stdout}{ran.stderr}")
        return (self.work / "out/part.output").read_bytes()


def ffmpeg(*arguments: object) -> None:
    subprocess.run(["ffmpeg", "-v", "error", "-y", *map(str, arguments)], check=True)


def frames(y4m: bytes) -> list[str]:
    """Returns a digest of each frame."""
    head, _, rest = y4m.partition(b"\n")
    width, height = (int(next(word[1:] for word in head.split() if word[:1] == key)) for key in (b"W", b"H"))
    length = width * height + 2 * ((width + 1) // 2) * ((height + 1) // 2)
    step = length + len(b"FRAME\n")
    return [hashlib.md5(rest[at + step - length : at + step]).hexdigest() for at in range(0, len(rest), step)]


def frames_of_ffmpeg(film: Path, size: tuple[int, int]) -> list[str]:
    """Returns a digest of each frame. Samples of 10 bits are rounded to 8."""
    command: list[str | Path] = ["ffmpeg", "-v", "error", "-i", film, "-fps_mode", "passthrough", "-f", "rawvideo", "-"]
    raw = subprocess.run(command, check=True, capture_output=True).stdout
    if film.name in ("deep.mp4", "web10.mp4"):
        raw = bytes(min(sample + 2 >> 2, 255) for sample in array("H", raw))
    length = size[0] * size[1] + 2 * ((size[0] + 1) // 2) * ((size[1] + 1) // 2)
    return [hashlib.md5(raw[at : at + length]).hexdigest() for at in range(0, len(raw), length)]


def check_decoders(shop: Workshop) -> None:
    for name in FILMS:
        film = shop.film(name)
        part = parts.of_film(film)
        own, other = frames(shop.convert(part, "y4m")), frames_of_ffmpeg(film, part.size)
        equal = sum(one == two for one, two in zip(own, other, strict=False))
        shop.check(f"frames of {name}", own == other, f"{equal} of {len(other)} are those of ffmpeg")


def fetch_encoder(folder: Path, script: str, name: str) -> Path | None:
    """Downloads Debian's own encoder by the script that builds the guest's."""
    folder.mkdir()
    ran = subprocess.run([GUESTS / "rust/video" / script, name], cwd=folder, capture_output=True, text=True)
    if ran.returncode == 0:
        return folder / name
    print(f"streams are not checked: {name} cannot be had here: {ran.stderr.strip()[:200]}")
    return None


def check_streams(shop: Workshop) -> None:
    vpxenc = fetch_encoder(shop.work / "vpxenc", "libvpx.sh", "vpxenc")
    if vpxenc is None:
        return
    film = shop.film("high.mp4")
    part, raw, other = parts.of_film(film), shop.work / "raw.y4m", shop.work / "other.ivf"
    raw.write_bytes(shop.convert(part, "y4m"))
    for words, options in STREAMS.items():
        own = [frame.data for frame in parts.read(shop.convert(part, words)).frames]
        common = ["--codec=vp9", "--ivf", "--end-usage=q", "--threads=1", "--color-space=smpte170"]
        common.append(f"--timebase=1/{part.ticks_per_second}")
        subprocess.run([vpxenc, *common, *options, "--quiet", "-o", other, raw], check=True)
        theirs = parts.frames_of_ivf(other.read_bytes())
        equal = sum(one == two for one, two in zip(own, theirs, strict=False))
        shop.check(f"stream of `{words}`", own == theirs, f"{equal} of {len(theirs)} frames are those of vpxenc")


class SettingsH264(ctypes.Structure):
    """`h264_settings` in `c/openh264.c`."""

    NAMES = ("width", "height", "quantizer", "complexity", "primaries", "transfer", "matrix", "is_full_range")
    _fields_ = [(name, ctypes.c_uint32) for name in NAMES]


def encode_h264(library: Path, size: tuple[int, int], pictures: list[bytes], settings: tuple[int, int]) -> list[bytes]:
    """Returns frames of OpenH264 as the guest has them: without parameter sets, and each unit behind its length."""
    codec, encoder, data, is_key = ctypes.CDLL(str(library)), ctypes.c_void_p(), ctypes.c_void_p(), ctypes.c_uint32()
    if not codec.h264_open(ctypes.byref(SettingsH264(*size, *settings, 2, 2, 2, 0)), ctypes.byref(encoder)):
        raise SystemExit("OpenH264 refuses its settings")
    frames, luma = [], size[0] * size[1]
    for number, picture in enumerate(pictures):
        planes = (ctypes.c_char_p * 3)(picture[:luma], picture[luma : luma * 5 // 4], picture[luma * 5 // 4 :])
        codec.h264_encode(encoder, planes, ctypes.c_int64(number * 33), ctypes.byref(is_key))
        frame, index = b"", 0
        while length := codec.h264_unit(encoder, index, ctypes.byref(data)):
            unit = ctypes.string_at(data, length).removeprefix(parts.START)
            if unit[0] & 31 not in PARAMETER_SETS:
                frame += struct.pack(">I", len(unit)) + unit
            index += 1
        frames.append(frame)
    codec.h264_close(encoder)
    return frames


def check_streams_h264(shop: Workshop) -> None:
    library = fetch_encoder(shop.work / "openh264", "openh264.sh", "openh264.so")
    if library is None:
        return
    part = parts.of_film(shop.film("high.mp4"))
    length = part.size[0] * part.size[1] * 3 // 2 + len(b"FRAME\n")
    raw = shop.convert(part, "y4m").partition(b"\n")[2]
    pictures = [raw[at : at + length].removeprefix(b"FRAME\n") for at in range(0, len(raw), length)]
    for words, settings in STREAMS_H264.items():
        own = [frame.data for frame in parts.read(shop.convert(part, words)).frames]
        theirs = encode_h264(library, part.size, pictures, settings)
        equal = sum(one == two for one, two in zip(own, theirs, strict=False))
        shop.check(f"stream of `{words}`", own == theirs, f"{equal} of {len(theirs)} frames are those of OpenH264")


def check_h264(shop: Workshop) -> None:
    """Lets ffmpeg read the written H.264, and compares each frame with the old one."""
    part, raw, new = parts.of_film(shop.film("high.mp4")), shop.work / "raw.y4m", shop.work / "new.h264"
    raw.write_bytes(shop.convert(part, "y4m"))
    made = parts.read(shop.convert(part, "mp4"))
    new.write_bytes(parts.annex_b(made))
    command: list[str | Path] = [
        "ffmpeg",
        "-v",
        "error",
        "-r",
        "30",
        "-i",
        new,
        "-i",
        raw,
        "-lavfi",
        "psnr=stats_file=-",
    ]
    ran = subprocess.run([*command, "-f", "null", "-"], capture_output=True, text=True)
    found = [float(line.split("psnr_avg:")[1].split()[0]) for line in ran.stdout.splitlines()]
    well = not ran.stderr and len(found) == len(part.frames) == len(made.frames) and min(found) > PSNR_MIN
    size = sum(len(frame.data) for frame in made.frames)
    shop.check("H.264", well, f"{len(found)} frames, {size} bytes, {min(found, default=0)} dB at least {ran.stderr}")


def check_engines(shop: Workshop) -> None:
    film, part = shop.work / "tiny.mp4", shop.work / "tiny"
    ffmpeg("-f", "lavfi", "-i", SCENE.format(size="96x64", rate=10, seconds=0.4), *H264, "-bf", "1", film)
    part.write_bytes(parts.of_film(film).to_bytes())
    command: list[str | Path] = [shop.node, "compute", "verify", "--engines=all", "--runs=1", "--jobs=1"]
    command += [*shop.module, "--arg", "webm 48", "--arg", "mp4 48", part]
    ran = subprocess.run(command, env=shop.settings, capture_output=True, text=True)
    shop.check("engines", ran.returncode == 0, (ran.stdout + ran.stderr).strip().splitlines()[-1])


def main() -> int:
    node = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as work:
        module = Path(work) / "video.wasm"
        module.write_bytes(gzip.decompress((GUESTS / "dist/video.wasm.gz").read_bytes()))
        shop = Workshop(node, Path(work), ["--module", str(module)])
        check_decoders(shop)
        check_streams(shop)
        check_streams_h264(shop)
        check_h264(shop)
        check_engines(shop)
        return shop.faults > 0


if __name__ == "__main__":
    sys.exit(main())
