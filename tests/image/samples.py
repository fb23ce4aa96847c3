"""Makes images for the checks: by ImageMagick, and byte by byte where it has no option."""

import struct
import subprocess
from pathlib import Path

# Tone curves of ICC profiles. A single number is a gamma in 256ths, and many are a table.
LINEAR, GAMMA_2_2 = [256], [round(2.2 * 256)]
SRGB = [
    round(65535 * (x / 12.92 if x <= 0.04045 else ((x + 0.055) / 1.055) ** 2.4))
    for x in (i / 1023 for i in range(1024))
]

# Primaries of sRGB as coordinates XYZ under D50, as in the profile of the standard.
RED, GREEN, BLUE = (0.4361, 0.2225, 0.0139), (0.3851, 0.7169, 0.0971), (0.1431, 0.0606, 0.7141)
WHITE = (0.9642, 1.0, 0.8249)


def magick(*arguments: object) -> str:
    """Runs `convert` of ImageMagick, and returns what it prints."""
    ran = subprocess.run(["convert", *map(str, arguments)], stdout=subprocess.PIPE, text=True, check=True)
    return ran.stdout


def photograph(path: Path, size: str) -> Path:
    """Writes soft and sharp parts in many colors, the same in each run."""
    shapes = "circle 90,90 90,150 rectangle 200,40 330,130 line 10,280 380,190"
    magick("-seed", 5, "-size", "400x300", "plasma:tomato-steelblue", "-blur", "0x1", "-fill", "gold", "-draw",
           shapes, "-resize", f"{size}!", "-alpha", "off", "-depth", 8, path)  # fmt: skip
    return path


def oriented(jpeg: Path, orientation: int) -> None:
    """Inserts EXIF data with an orientation after the first marker of a JPEG."""
    entry = struct.pack("<HHIHH", 0x0112, 3, 1, orientation, 0)
    exif = b"Exif\0\0" + b"II*\0" + struct.pack("<IH", 8, 1) + entry + bytes(4)
    old = jpeg.read_bytes()
    jpeg.write_bytes(old[:2] + b"\xff\xe1" + struct.pack(">H", len(exif) + 2) + exif + old[2:])


def profile(curve: list[int], *primaries: tuple[float, float, float]) -> bytes:
    """Returns an ICC profile (version 2) for RGB, or without primaries for grayscale."""

    def coordinates(xyz: tuple[float, float, float]) -> bytes:
        return b"XYZ \0\0\0\0" + struct.pack(">3i", *(round(value * 65536) for value in xyz))

    curves = b"curv\0\0\0\0" + struct.pack(f">I{len(curve)}H", len(curve), *curve)
    name = b"a test\0"
    description = b"desc\0\0\0\0" + struct.pack(">I", len(name)) + name + bytes(78)
    tags = {b"desc": description, b"cprt": b"text\0\0\0\0none\0", b"wtpt": coordinates(WHITE)}
    for color, xyz in zip([b"r", b"g", b"b"], primaries, strict=False):
        tags |= {color + b"XYZ": coordinates(xyz), color + b"TRC": curves}
    if not primaries:
        tags[b"kTRC"] = curves
    table, body = struct.pack(">I", len(tags)), b""
    begin = 128 + 4 + 12 * len(tags)
    for tag, data in tags.items():
        table += tag + struct.pack(">II", begin + len(body), len(data))
        body += data + bytes(-len(data) % 4)
    space = b"RGB " if primaries else b"GRAY"
    head = struct.pack(">I4sI4s4s4s", begin + len(body), bytes(4), 0x02100000, b"mntr", space, b"XYZ ")
    head += struct.pack(">6H4s", 2026, 1, 1, 0, 0, 0, b"acsp") + bytes(28)
    head += struct.pack(">3i", *(round(value * 65536) for value in WHITE))
    return head + bytes(128 - len(head)) + table + body
