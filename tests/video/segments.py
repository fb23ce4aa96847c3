"""Segments of videos, in the format that the workload `video` reads and writes (`workloads/lib/container`)."""

import json
import struct
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

MAGIC = b"filmpar1"
CODECS = ["h264", "hevc", "vp8", "vp9", "av1"]
# Beginning of a NAL unit in a stream.
START = b"\0\0\0\1"
# Boxes with the parameter sets of a codec.
BOXES = {"h264": b"avcC", "hevc": b"hvcC", "av1": b"av1C"}


@dataclass
class Frame:
    data: bytes
    time: int
    is_key: bool
    is_shown: bool = True


@dataclass
class Segment:
    codec: str
    parameters: bytes
    size: tuple[int, int]
    ticks_per_second: int
    end: int
    frames: list[Frame] = field(default_factory=list)
    pixel_aspect: tuple[int, int] = (1, 1)
    orientation: int = 1
    # Primaries, transfer and matrix by ITU-T H.273, and whether the range is full.
    colors: tuple[int, int, int] = (2, 2, 2)
    is_full_range: bool | None = None

    def to_bytes(self) -> bytes:
        header = varint(CODECS.index(self.codec)) + varint(len(self.parameters)) + self.parameters
        header += b"".join(map(varint, [*self.size, *self.pixel_aspect])) + bytes([self.orientation, *self.colors])
        header += b"\0" if self.is_full_range is None else bytes([1, self.is_full_range])
        header += varint(self.ticks_per_second) + signed(self.end) + varint(len(self.frames))
        for frame in self.frames:
            header += varint(len(frame.data)) + signed(frame.time) + bytes([frame.is_key, frame.is_shown])
        return MAGIC + struct.pack("<I", len(header)) + header + b"".join(frame.data for frame in self.frames)


class Reader:
    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, length: int) -> bytes:
        self.at += length
        return self.data[self.at - length : self.at]

    def varint(self) -> int:
        number = shift = 0
        while True:
            (byte,) = self.take(1)
            number |= (byte & 127) << shift
            shift += 7
            if byte < 128:
                return number

    def signed(self) -> int:
        number = self.varint()
        return number >> 1 ^ -(number & 1)


def varint(number: int) -> bytes:
    encoded = b""
    while number > 127:
        encoded += bytes([number & 127 | 128])
        number >>= 7
    return encoded + bytes([number])


def signed(number: int) -> bytes:
    return varint(number << 1 if number >= 0 else ~number << 1 | 1)


def read(data: bytes) -> Segment:
    """Reads a whole segment."""
    if data[:8] != MAGIC:
        raise ValueError("this is not a video segment")
    (length,) = struct.unpack_from("<I", data, 8)
    header, frames = Reader(data[12 : 12 + length]), Reader(data[12 + length :])
    codec = CODECS[header.varint()]
    parameters = header.take(header.varint())
    size, aspect = (header.varint(), header.varint()), (header.varint(), header.varint())
    orientation, *colors = header.take(4)
    is_full_range = bool(header.take(1)[0]) if header.take(1)[0] else None
    segment = Segment(codec, parameters, size, header.varint(), header.signed(), [], aspect, orientation)
    segment.colors, segment.is_full_range = (colors[0], colors[1], colors[2]), is_full_range
    for _ in range(header.varint()):
        length, time = header.varint(), header.signed()
        is_key, is_shown = header.take(2)
        segment.frames.append(Frame(frames.take(length), time, bool(is_key), bool(is_shown)))
    return segment


def of_video(path: Path) -> Segment:
    """Makes one segment of the whole video track of a file, which ffmpeg has written."""
    shown = ["-show_packets", "-show_streams", "-select_streams", "v:0", "-of", "json"]
    ran = subprocess.run(["ffprobe", "-v", "error", *shown, path], check=True, capture_output=True)
    probed = json.loads(ran.stdout)
    data, (stream,) = path.read_bytes(), probed["streams"]
    parameters = b""
    if box := BOXES.get(stream["codec_name"]):
        start = data.index(box)
        (length,) = struct.unpack_from(">I", data, start - 4)
        parameters = data[start + 4 : start - 4 + length]
    ticks, per = map(int, stream["time_base"].split("/"))
    assert ticks == 1
    segment = Segment(stream["codec_name"], parameters, (stream["width"], stream["height"]), per, 0)
    for packet in probed["packets"]:
        start, time = int(packet["pos"]), packet["pts"]
        if path.suffix in (".webm", ".mkv"):  # ffprobe tells the position of the block, whose header is short
            start += data[start : start + 16].index(b"\x81") + 4
        segment.frames.append(Frame(data[start : start + int(packet["size"])], time, "K" in packet["flags"]))
        segment.end = max(segment.end, time + packet.get("duration", 1))
    return segment


def annex_b(segment: Segment) -> bytes:
    """Returns H.264 as a stream that programs read without a container."""
    stream, at = b"", 5
    for _ in range(2):  # the SPS and the PPS
        (length,) = struct.unpack_from(">H", segment.parameters, at + 1)
        stream += START + segment.parameters[at + 3 : at + 3 + length]
        at += 3 + length
    for frame in segment.frames:
        at = 0
        while at < len(frame.data):
            (length,) = struct.unpack_from(">I", frame.data, at)
            stream += START + frame.data[at + 4 : at + 4 + length]
            at += 4 + length
    return stream


def frames_of_ivf(file: bytes) -> list[bytes]:
    """Returns the frames of a file that `vpxenc` has written."""
    frames, at = [], 32
    while at < len(file):
        (length,) = struct.unpack_from("<I", file, at)
        frames.append(file[at + 12 : at + 12 + length])
        at += 12 + length
    return frames
