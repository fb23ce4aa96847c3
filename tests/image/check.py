#!/usr/bin/env python3
"""Converts pictures by the guest `media` in a node, and compares them with those of other programs.

    tests/image/check.py target/release/node

Debian has the programs in its packages imagemagick, webp and libavif-bin. Without one of them, the
script says what it does not check. It takes a minute at most, if nothing else runs.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from pictures import BLUE, GREEN, LINEAR, RED, SRGB, USUAL, magick, oriented, photograph, profile

# What ImageMagick does to an upright picture, so that an EXIF orientation turns it back.
STORED = {
    1: [],
    2: ["-flop"],
    3: ["-rotate", "180"],
    4: ["-flip"],
    5: ["-transpose"],
    6: ["-rotate", "270"],
    7: ["-transverse"],
    8: ["-rotate", "90"],
}

# Pictures that must keep each pixel, and ImageMagick's options for them.
EXACT = {
    "colour.png": [],
    "interlaced.png": ["-interlace", "PNG"],
    "grey-alpha.png": ["-colorspace", "Gray", "-alpha", "set", "-channel", "A", "-evaluate", "set", "60%"],
    "palette.png": ["-colors", "50", "-define", "png:format=png8"],
    "plain.bmp": [],
    "small.tiff": ["-compress", "LZW"],
    "still.gif": ["-colors", "50"],
    "lossless.webp": ["-define", "webp:lossless=true"],
}

# Forms of a TIFF that lose little, and ImageMagick's options for them.
SCANS = {
    "jpeg.tiff": ["-compress", "JPEG", "-quality", "95"],
    "palette.tiff": ["-type", "Palette", "-colors", "100"],
    "fax.tiff": ["-monochrome", "-compress", "Fax"],
    "group-4.tiff": ["-monochrome", "-compress", "Group4", "-define", "tiff:fill-order=lsb"],
    "planes.tiff": ["-interlace", "Plane", "-compress", "Zip"],
    "tiles.tiff": ["-define", "tiff:tile-geometry=64x64", "-compress", "LZW"],
    "floats.tiff": ["-define", "quantum:format=floating-point", "-depth", "32"],
    "glass.tiff": ["-alpha", "set", "-channel", "A", "-evaluate", "set", "60%", "-define", "tiff:alpha=associated"],
    "grey-glass.tiff": ["-colorspace", "Gray", "-alpha", "set", "-channel", "A", "-evaluate", "set", "60%"],
}

# Files that are no whole picture, and a part of the guest's message.
BROKEN = {
    "empty": (b"", "the slice is empty"),
    "text.png": (b"%PDF-1.7", "this is a PDF, not a picture"),
    "cut.jpg": (None, "ends too early"),
}


class Studio:
    """A node, and a directory with pictures and their conversions."""

    def __init__(self, node: Path, work: Path) -> None:
        self.node, self.work, self.faults = node, work, 0
        self.settings = dict(os.environ, NODE_DATA_DIR=str(work / "data"))
        self.photo = photograph(work / "photo.png", "1200x800")

    def run(self, arguments: list[str], pictures: Iterable[Path]) -> "subprocess.CompletedProcess[str]":
        """Converts each picture, to `PICTURE.output` in the directory `out`."""
        words = [f"--arg={argument}" for argument in arguments]
        tree = ["--output", "tree"] if len(arguments) > 1 else []
        command = [self.node, "compute", "run", "--workload", "media", *words, *tree, "--out", self.work / "out"]
        return subprocess.run(
            [*map(str, command), *map(str, pictures)], capture_output=True, text=True, env=self.settings
        )

    def converted(self, argument: str, *pictures: Path) -> list[Path]:
        """Converts pictures, and returns copies of the outputs that later runs leave alone."""
        ran = self.run([argument], pictures)
        if ran.returncode != 0:
            sys.exit(f"the node cannot run `{argument}`:\n{ran.stderr}")
        copies = []
        for picture in pictures:
            copy = self.work / f"{picture.name}.{re.sub('[^a-z0-9]+', '-', argument)}"
            shutil.move(self.work / "out" / f"{picture.name}.output", copy)
            copies.append(copy)
        return copies

    def expect(self, well: bool, fault: str) -> None:
        if not well:
            self.faults += 1
            print(f"WRONG: {fault}", flush=True)

    def same(self, one: Path, other: Path, name: str) -> None:
        """Expects two pictures with the same pixels."""
        different = compared("AE", one, other)
        self.expect(different == 0, f"{name}: {different:.0f} pixels differ")

    def near(self, one: Path, other: Path, decibels: float, name: str) -> None:
        """Expects pictures whose PSNR is at least `decibels`."""
        found = compared("PSNR", one, other)
        self.expect(found >= decibels, f"{name}: {found:.1f} dB, and not {decibels}")


def compared(metric: str, one: Path, other: Path) -> float:
    """Returns a metric of ImageMagick. `compare` ends with 1 if the pictures differ."""
    ran = subprocess.run(["compare", "-metric", metric, one, other, "null:"], stderr=subprocess.PIPE, text=True)
    number = re.match(r"[\d.e+]+|inf", ran.stderr)
    if ran.returncode > 1 or not number:
        sys.exit(f"`compare {one} {other}` failed: {ran.stderr}")
    return float(number[0])


def check_exact(studio: Studio) -> None:
    sources = [studio.work / name for name in EXACT]
    for source in sources:
        magick(studio.photo, "-resize", "25%", *EXACT[source.name], source)
    for source, output in zip(sources, studio.converted("png", *sources), strict=True):
        expected = studio.work / "expected.png"
        magick(source, "-depth", "8", "-define", "png:bit-depth=8", expected)
        studio.same(output, expected, source.name)
    frames = studio.work / "moving.gif"
    magick("-size", "50x40", "xc:red", "xc:blue", frames)
    magick(f"{frames}[0]", first := studio.work / "first.png")
    studio.same(studio.converted("png", frames)[0], first, "the first frame of a GIF")
    magick(studio.photo, "-resize", "25%", "-define", "png:bit-depth=16", wide := studio.work / "wide.png")
    # ImageMagick rounds differently to 8 bits.
    studio.near(studio.converted("png", wide)[0], wide, 50, "16 bits a channel")
    print(f"{len(EXACT) + 2} forms keep each pixel")


def check_scans(studio: Studio) -> None:
    sources = [studio.work / name for name in SCANS]
    for source in sources:
        magick(studio.photo, "-resize", "25%", *SCANS[source.name], source)
    for source, output in zip(sources, studio.converted("png depth=8", *sources), strict=True):
        magick(source, "-depth", "8", expected := studio.work / "expected.png")
        studio.near(output, expected, 40, source.name)
    print(f"{len(SCANS)} forms of a TIFF are near those of ImageMagick")


def check_webp(studio: Studio) -> None:
    glass = studio.work / "glass.png"
    magick(studio.photo, "-resize", "50%", "-alpha", "set", "-channel", "A", "-fx", "i/w", "-depth", 8, glass)
    expected = studio.work / "expected.webp"
    sources = [studio.photo, glass]
    for quality in [10, 80, 95]:
        for source, output in zip(sources, studio.converted(f"webp quality={quality}", *sources), strict=True):
            subprocess.run(["cwebp", "-quiet", "-q", str(quality), source, "-o", expected], check=True)
            # Versions of libwebp compress alpha differently, in a chunk before that of the colours.
            ours, theirs = (file.read_bytes().partition(b"VP8 ") for file in [output, expected])
            same = ours[2:] == theirs[2:] and (source == glass or ours == theirs)
            studio.expect(same, f"{source.name} at {quality} has other bytes than that of cwebp")
    print("6 files of WebP have the bytes of cwebp")


def check_lossy(studio: Studio) -> None:
    """The floors are some 2 dB below what the guest reached when they were written."""
    jpeg = studio.work / "photo.jpg"
    magick(studio.photo, "-quality", "95", jpeg)
    [output] = studio.converted("jpg", studio.photo)
    studio.near(output, studio.photo, 36, "JPEG")
    for size in [100, 300, 700]:
        magick(studio.photo, "-filter", "Lanczos", "-resize", size, expected := studio.work / "resized.png")
        [output] = studio.converted(f"png {size}", jpeg)
        studio.near(output, expected, 36, f"JPEG to {size} pixels")
    print("JPEG and 3 sizes are near those of ImageMagick")


def check_avif(studio: Studio) -> None:
    """The floors are some 2 dB below what the guest reached when they were written."""
    small, clear, grey = (studio.work / name for name in ["small.png", "clear.png", "grey.png"])
    magick(studio.photo, "-filter", "Lanczos", "-resize", "401", small)
    magick("-size", "401x267", "radial-gradient:white-black", "-blur", "0x3", mask := studio.work / "mask.png")
    magick(small, mask, "-alpha", "off", "-compose", "copy-opacity", "-composite", clear)
    magick(small, "-colorspace", "Gray", grey)
    cases = [
        ("avif", small, 34),
        ("avif speed=10", small, 34),
        ("avif speed=6", small, 34),
        ("avif quality=100", small, 45),
        ("avif", clear, 34),
        ("avif", grey, 34),
    ]
    for argument, original, decibels in cases:
        [output] = studio.converted(argument, original)
        avif, png = studio.work / "out.avif", studio.work / "avif.png"
        shutil.copyfile(output, avif)
        subprocess.run(["avifdec", avif, png], check=True, stdout=subprocess.DEVNULL)
        name = f"`{argument}` of {original.name}"
        studio.near(png, original, decibels, f"{name}, read by avifdec")
        # ImageMagick reads AVIF by libheif. It loses some dB, and the colours behind transparency.
        if original != clear:
            magick(avif, png)
            studio.near(png, original, 33, f"{name}, read by ImageMagick")
    print(f"avifdec and libheif read {len(cases)} AVIFs")


def check_orientations(studio: Studio) -> None:
    small = studio.work / "upright.png"
    magick(studio.photo, "-resize", "300", small)
    turned = []
    for orientation, options in STORED.items():
        turned.append(studio.work / f"turned-{orientation}.jpg")
        magick(small, *options, "-quality", "95", turned[-1])
        oriented(turned[-1], orientation)
    for output in studio.converted("png", *turned):
        studio.near(output, small, 33, output.name)
    print(f"{len(STORED)} orientations are turned upright")


def check_colours(studio: Studio) -> None:
    swaps, srgb, greys = (studio.work / name for name in ["swaps.icc", "srgb.icc", "greys.icc"])
    swapped, expected, grey, linear, inks, misnamed = (
        studio.work / name for name in ["swapped.tiff", "blue.png", "grey.tiff", "linear.png", "inks.jpg", "png.jpg"]
    )
    swaps.write_bytes(profile(USUAL, BLUE, GREEN, RED))
    magick(studio.photo, "-strip", "-profile", swaps, swapped)
    magick(studio.photo, "-color-matrix", "0 0 1 0 1 0 1 0 0", expected)
    studio.near(studio.converted("png", swapped)[0], expected, 34, "a profile that swaps red and blue")
    # The pixels of greys stay, and only their meaning changes.
    greys.write_bytes(profile(LINEAR))
    srgb.write_bytes(profile(SRGB, RED, GREEN, BLUE))
    magick(studio.photo, "-colorspace", "Gray", "-strip", "-profile", greys, grey)
    magick(grey, "-profile", srgb, expected)
    studio.near(studio.converted("png", grey)[0], expected, 45, "a grey profile")
    magick(studio.photo, "-colorspace", "RGB", "-define", "png:include-chunk=gAMA", linear)
    studio.near(studio.converted("png", linear)[0], studio.photo, 45, "a PNG with gAMA")
    magick(studio.photo, "-colorspace", "CMYK", "-quality", "95", inks)
    studio.near(studio.converted("png", inks)[0], studio.photo, 33, "a JPEG of four inks")
    shutil.copyfile(studio.photo, misnamed)
    studio.same(studio.converted("png", misnamed)[0], studio.photo, "a PNG that is called .jpg")
    print("profiles, gamma and inks become sRGB")


def check_sizes(studio: Studio) -> None:
    wide = photograph(studio.work / "wide.jpg", "12000x1500")
    [output] = studio.converted("jpg 1200", wide)
    size = magick(output, "-format", "%wx%h", "info:")
    studio.expect(size == "1200x150", f"a panorama has {size} pixels, and not 1200x150")
    shutil.copyfile(studio.photo, twice := studio.work / "twice.png")
    ran = studio.run(["small.webp 90", "large.jpg 600x600 fit=cover"], [twice])
    tree = studio.work / "out" / f"{twice.name}.output"
    sizes = {path.name: magick(path, "-format", "%wx%h", "info:") for path in tree.glob("*")}
    expected = {"small.webp": "90x60", "large.jpg": "600x600"}
    studio.expect(sizes == expected, f"two outputs have {sizes}, and not {expected}\n{ran.stderr}")
    print("a panorama and two outputs have their sizes")


def check_broken(studio: Studio) -> None:
    for name, (content, part) in BROKEN.items():
        if content is None:
            magick(studio.photo, "-quality", "95", whole := studio.work / "whole.jpg")
            content = whole.read_bytes()[:20_000]
        (studio.work / name).write_bytes(content)
        ran = studio.run(["webp"], [studio.work / name])
        studio.expect(ran.returncode != 0 and part in ran.stderr, f"{name}: not `{part}`:\n{ran.stderr}")
    ran = studio.run(["webpp"], [studio.photo])
    studio.expect("`webpp` is no format" in ran.stderr, f"a wrong format is not named:\n{ran.stderr}")
    print(f"{len(BROKEN)} broken files and a wrong format are explained")


def main(node: Path) -> int:
    checks = [
        (
            "convert",
            [check_exact, check_scans, check_lossy, check_orientations, check_colours, check_sizes, check_broken],
        ),
        ("cwebp", [check_webp]),
        ("avifdec", [check_avif]),
    ]
    if not shutil.which("convert"):
        print("not checked: pictures, because ImageMagick is not installed here")
        return 0
    with tempfile.TemporaryDirectory() as work:
        studio = Studio(node, Path(work))
        for program, parts in checks:
            if not shutil.which(program):
                print(f"not checked: what needs `{program}`, which is not installed here")
                continue
            for part in parts:
                part(studio)
    return 1 if studio.faults else 0


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    sys.exit(main(Path(sys.argv[1]).resolve()))
