#!/usr/bin/env python3
"""Converts videos in many containers and codecs, with gaps, damage and metadata, and checks the results with ffmpeg.

    tests/video/check_inputs.py target/release/node

Needs ffmpeg.
"""

import json
import struct
import subprocess
import sys
from array import array
from collections.abc import Callable
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Node, ffmpeg, require, run_checks

# Two seconds in which each frame is brighter than the one before, and a beep at 1.4 seconds.
RAMP = "color=s=64x48:r=25:d=2,format=yuv420p,geq=lum=20+4*N+mod(X\\,2):cb=128:cr=128"
BEEP = "aevalsrc=0.5*sin(2*PI*880*t)*between(t\\,1.4\\,1.6):s=48000:d=2"
FRAMES, BEEP_FRAME = 50, 35
COLOR = "color=0xc03020:s=64x48:r=10:d=0.2,format=rgb24"
H264 = "-c:v libx264 -preset veryfast -g 15 -bf 2 -x264-params b-adapt=0:scenecut=0"
VP9 = "-c:v libvpx-vp9 -deadline realtime -cpu-used 8"

# The largest offset between audio and video, in seconds.
OFFSET_S_MAX = 0.045

FORMATS = {
    "broadcast.ts": f"{H264} -flags +ildct+ilme -c:a aac",
    "disc.mpg": "-c:v mpeg2video -q:v 2 -bf 2 -g 12 -c:a ac3 -f vob",
    "xvid.avi": "-c:v mpeg4 -q:v 2 -bf 2 -c:a pcm_alaw -ar 8000",
    "h264.avi": f"{H264} -c:a pcm_s16le",
    "flash.flv": "-c:v flv -q:v 2 -c:a libmp3lame -ar 44100",
    "windows.wmv": "-c:v wmv2 -q:v 2 -c:a wmav2",
    "editor.mov": "-c:v prores_ks -c:a pcm_s24le",
    "screen.mkv": f"{H264} -pix_fmt yuv444p10le -c:a eac3",
    "gap.webm": f"{VP9} -pix_fmt yuv420p10le -af aselect=not(between(t\\,0.5\\,1)) -c:a libopus",
}

# Videos of one color, which only the bitstream describes.
COLORS = {
    "full.mp4": f"{H264} -pix_fmt yuvj420p",
    "709.ts": f"{H264} -vf scale=out_color_matrix=bt709 -pix_fmt yuv420p -colorspace bt709",
    "rgb.webm": f"{VP9} -pix_fmt gbrp",
    "camera.avi": "-c:v mjpeg -pix_fmt yuvj422p",
    "loop.gif": "-vf split[a][b];[a]palettegen[p];[b][p]paletteuse",
}


class InputNode(Node):
    def clip(self, name: str, options: str, sources: tuple[str, ...] = (RAMP, BEEP)) -> Path:
        inputs = [word for source in sources for word in ("-f", "lavfi", "-i", source)]
        ffmpeg(*inputs, *options.split(), self.work / name)
        return self.work / name

    def joined(self, name: str, *parts: Path) -> Path:
        (self.work / "list").write_text("".join(f"file {part.name}\n" for part in parts))
        ffmpeg("-f", "concat", "-i", self.work / "list", "-c", "copy", self.work / name)
        return self.work / name

    def convert(self, video: Path, options: str = "", note: str = "") -> Path:
        """Converts to MP4, and expects this note, or else none."""
        out = self.work / f"{video.name} {options}"
        ran = self.run("compute", "convert", video, "--to", f"mp4 speed=8 {options}", "--out", out)
        if ran.returncode != 0:
            sys.exit(f"{video.name}: {ran.stderr}")
        notes = [line for line in (ran.stdout + ran.stderr).splitlines() if line and " -> " not in line]
        self.expect(note in "".join(notes) if note else not notes, f"{video.name} has the notes {notes}")
        return out / video.with_suffix(".mp4").name

    def expect_sync(self, video: Path, beeps: int = 1) -> list[int]:
        """Expects each beep with its frame. Returns the number of each frame in the ramp."""
        times = [float(frame["pts_time"]) for frame in probe(video, "frame=pts_time")["frames"]]
        raw = ffmpeg("-i", video, "-vf", "scale=2:2:flags=area", "-vsync", "0", "-f", "rawvideo", "-").stdout
        numbers = [round((luma - 20.5) / 4) for luma in raw[::6]]
        expected = [time for time, number in zip(times, numbers, strict=True) if number == BEEP_FRAME]
        resample = "aresample=8000:async=1:min_hard_comp=0.001:first_pts=0"
        samples = array("h", ffmpeg("-copyts", "-i", video, "-af", resample, "-ac", 1, "-f", "s16le", "-").stdout)
        loud = [at / 8000 for at, sample in enumerate(samples) if abs(sample) > 4000]
        found = [time for time, before in zip(loud, [-1.0, *loud], strict=False) if time - before > 0.1]
        offsets = [abs(one - other) for one, other in zip(found, expected, strict=False)]
        is_right = len(found) == len(expected) == beeps and max(offsets) < OFFSET_S_MAX
        self.expect(is_right, f"{video.name} has beeps at {found}, and not at {expected}")
        return numbers


def probe(video: Path, entries: str, streams: str = "v") -> dict:
    command = ["ffprobe", "-v", "error", "-select_streams", streams, "-show_entries", entries, "-of", "json", video]
    return json.loads(subprocess.run(command, capture_output=True, check=True).stdout)


def size(video: Path) -> tuple[int, int]:
    (stream,) = probe(video, "stream=width,height")["streams"]
    return stream["width"], stream["height"]


def check_formats(node: InputNode) -> None:
    for name, options in FORMATS.items():
        numbers = node.expect_sync(node.convert(node.clip(name, options)))
        node.expect(numbers == list(range(FRAMES)), f"{name} has the frames {numbers}")


def check_colors(node: InputNode) -> None:
    for name, options in COLORS.items():
        new = node.convert(node.clip(name, options, (COLOR,)))
        found = ffmpeg("-i", new, "-frames:v", 1, "-pix_fmt", "rgb24", "-f", "rawvideo", "-").stdout[:3]
        is_near = all(abs(one - other) <= 6 for one, other in zip(found, b"\xc0\x30\x20", strict=True))
        node.expect(is_near, f"{name} has the color {found.hex()}")


def check_joints(node: InputNode) -> None:
    """Joins clips with their encoder delays, and transport streams whose timestamps restart."""
    clip = node.clip("clip.mp4", f"{H264} -c:a aac")
    node.expect_sync(node.convert(node.joined("joined.mp4", *[clip] * 4)), beeps=4)
    twice = node.work / "twice.ts"
    twice.write_bytes(node.clip("once.ts", f"{H264} -c:a aac").read_bytes() * 2)
    node.expect_sync(node.convert(twice, note="damaged"), beeps=2)
    larger = node.clip("larger.mp4", f"{H264} -s 128x96 -pix_fmt yuvj420p -c:a aac")
    new = node.convert(node.joined("grows.mp4", clip, larger))
    node.expect(size(new) == (128, 96), f"a video that grows has {size(new)} pixels")
    node.expect(len(probe(new, "frame=pts_time")["frames"]) == 2 * FRAMES, "a video that grows loses frames")


def check_damage(node: InputNode) -> None:
    """Zeroes the bytes from 0.65 to 0.9 seconds. The next keyframe is at 1.2."""
    for name, options in {"hole.mkv": "-cluster_time_limit 200", "hole.mp4": ""}.items():
        video = node.clip(name, f"{H264} -c:a aac {options}")
        packets = probe(video, "packet=pts_time,pos", "a")["packets"]
        start, end = (next(int(it["pos"]) for it in packets if float(it["pts_time"]) > time) for time in (0.65, 0.9))
        data = video.read_bytes()
        video.write_bytes(data[:start] + bytes(end - start) + data[end:])
        numbers = node.expect_sync(node.convert(video, note="damaged" if name == "hole.mkv" else "corrupt"))
        node.expect(numbers[-20:] == list(range(30, FRAMES)), f"{name} has the frames {numbers}")


def with_box(video: Path, parent: bytes, change: Callable[[bytes], bytes]) -> None:
    """Changes the payload of each box of a type in an MP4 file whose index is at its end."""

    def walk(data: bytes) -> bytes:
        if not data:
            return b""
        length, kind = struct.unpack_from(">I4s", data)
        body = data[8:length]
        if kind in (b"moov", b"trak", b"edts", b"mdia", b"minf", b"stbl"):
            body = walk(body)
        elif kind == b"stsd":
            body = body[:8] + walk(body[8:])
        elif kind == parent:
            body = change(body)
        return struct.pack(">I4s", len(body) + 8, kind) + body + walk(data[length:])

    video.write_bytes(walk(video.read_bytes()))


def check_edits(node: InputNode) -> None:
    """Removes 0.4 to 1 seconds from both tracks, whose timescale is 48000."""

    def two_edits(body: bytes) -> bytes:
        (first,) = struct.unpack_from(">i", body, 12)
        return struct.pack(">II" + "IiI" * 2, 0, 2, 400, first, 1 << 16, 1000, first + 48000, 1 << 16)

    with_box(video := node.clip("edited.mp4", f"{H264} -c:a aac -video_track_timescale 48000"), b"elst", two_edits)
    numbers = node.expect_sync(node.convert(video))
    node.expect(numbers == [*range(10), *range(25, FRAMES)], f"edited.mp4 has the frames {numbers}")


def check_metadata(node: InputNode) -> None:
    clap = struct.pack(">I4s8I", 40, b"clap", 48, 1, 32, 1, 0, 1, 0, 1)
    with_box(video := node.clip("cropped.mp4", H264, (COLOR,)), b"avc1", lambda body: body + clap)
    new = node.convert(video)
    node.expect(size(new) == (48, 32), f"cropped.mp4 has {size(new)} pixels")
    node.expect("creation_time" not in str(probe(new, "format_tags:stream_tags")), "the MP4 has a false date")
    new = node.convert(node.clip("wide.ts", f"{H264} -vf setsar=2", (COLOR,)))
    node.expect(size(new) == (128, 48), f"wide.ts has {size(new)} pixels")
    node.convert(node.clip("sticker.webm", f"{VP9} -pix_fmt yuva420p", (COLOR,)), note="transparency is dropped")


def check_tracks(node: InputNode) -> None:
    """The first audio track is silent and short, and the third has no decoder."""
    (subtitles := node.work / "words.srt").write_text("1\n00:00:00,000 --> 00:00:01,000\nHello\n")
    maps = f"-i {subtitles} -map 0 -map 2 -map 1 -map 1 -map 3 -metadata:s:a:1 language=deu"
    video = node.clip("tracks.mkv", f"{maps} {H264} -c:a aac -c:a:2 tta -ac:a:2 6", (RAMP, BEEP, "anullsrc=d=0.5"))
    new = node.convert(video, "from=1s", note="audio tracks are left out: 2 (aac, deu), 3 (tta)")
    node.expect(not probe(new, "stream=index", "a")["streams"], "a range after the audio has audio")
    node.expect_sync(node.convert(video, "track=deu", note="subtitle tracks are left out: 1 (ass)"))
    new = node.convert(node.clip("still.mkv", f"{H264} -vf trim=end=0.5 -c:a aac"), "from=1s")
    (stream,) = probe(new, "stream=duration")["streams"]
    node.expect(abs(float(stream["duration"]) - 1) < 0.1, f"the last frame is held for {stream} seconds")
    for track, message in {3: "ffmpeg -i INPUT -c:v copy -c:a flac", 4: "no audio track `4`"}.items():
        ran = node.run("compute", "convert", video, "--to", f"mp4 track={track}", "--out", "refused")
        node.expect(ran.returncode != 0 and message in ran.stderr, f"track {track}: {ran.stderr}")


def check_damaged_tracks(node: InputNode) -> None:
    """The preferred audio track has only corrupt packets, or none, and the other has the beep."""
    for name, options in {
        "channels.mkv": "-c:a aac -c:a:0 eac3 -ac:a:0 6 -disposition:a default -bsf:a:0 noise=amount=1",
        "default.mp4": "-c:a aac -disposition:a:0 default -disposition:a:1 0 -bsf:a:0 noise=amount=1",
        "empty.mkv": "-c:a aac -bsf:a:0 noise=drop=1",
    }.items():
        video = node.clip(name, f"-map 0 -map 1 -map 1 {H264} {options}")
        node.expect_sync(node.convert(video, note="so track 2 is used"))
        ran = node.run("compute", "convert", video, "--to", "wav", "--out", "audio")
        node.expect(ran.returncode == 0 and "so track 2 is used" in ran.stdout + ran.stderr, f"{name}: {ran.stderr}")
    ran = node.run("compute", "convert", node.work / "channels.mkv", "--to", "mp4 track=1", "--out", "refused")
    node.expect(ran.returncode != 0, "a damaged track that is named gives way to another")


def check_programs(node: InputNode) -> None:
    """The first program has the larger picture and the beep, and the second silence in six channels."""
    sources = (RAMP, BEEP, "color=s=32x24:r=25:d=2", "anullsrc=cl=5.1:d=2")
    options = f"-map 0 -map 1 -map 2 -map 3 {H264} -c:a ac3"
    video = node.clip("two.ts", f"{options} -program st=0:st=1 -program st=2:st=3", sources)
    node.expect_sync(node.convert(video, note="audio tracks are left out: 2 (ac3)"))
    new = node.convert(video, "track=2", note="video tracks are left out: 1 (h264)")
    node.expect(size(new) == (32, 24), f"the second program has {size(new)} pixels")
    video = node.clip("mute.ts", f"{options} -program st=0 -program st=1:st=2:st=3", sources)
    new = node.convert(video, note="audio tracks are left out: 1 (ac3), 2 (ac3)")
    node.expect(not probe(new, "stream=index", "a")["streams"], "a program has the audio of another")


def check_interlaced(node: InputNode) -> None:
    """A white bar moves between the fields of uncompressed video, which leaves combs at its edges."""
    bar = "color=s=64x48:r=50:d=0.4,format=yuv420p,geq=lum=16+219*between(X-2*N\\,4\\,20):cb=128:cr=128"
    for name, (first, options) in {
        "planar.mkv": ("top", "-c:v rawvideo -field_order tt"),
        "bottom.y4m": ("bottom", "-field_order bb"),
        "packed.mov": ("top", "-c:v rawvideo -pix_fmt uyvy422 -field_order tb"),
        "rgb.mov": ("bottom", "-c:v rawvideo -pix_fmt rgb24 -field_order bb"),
    }.items():
        source = f"{bar},tinterlace=interleave_{first},setfield={first[0]}ff"
        new = node.convert(node.clip(name, options, (source,)))
        luma = ffmpeg("-i", new, "-pix_fmt", "gray", "-f", "rawvideo", "-").stdout
        node.expect(len(luma) == 10 * 64 * 48, f"{name} has {len(luma)} pixels")
        # The fifth frame shows its first field, number 8, in both rows.
        rows = [luma[(4 * 48 + row) * 64 :][:64] for row in (20, 21)]
        bars = [[x for x, value in enumerate(row) if value > 128] for row in rows]
        node.expect(bars == [list(range(20, 37))] * 2, f"{name} has the bar at {bars}")


if __name__ == "__main__":
    require("ffmpeg", "ffprobe")
    checks = [check_formats, check_colors, check_joints, check_damage, check_edits, check_metadata, check_tracks]
    checks += [check_damaged_tracks, check_programs, check_interlaced]
    run_checks(InputNode, checks)
    print("each input has its frames, its colors, and its audio in sync")
