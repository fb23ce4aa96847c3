#!/usr/bin/env python3
"""Converts images by the workload `image`, and compares the results with those of other programs.

    tests/image/check.py target/release/node

Needs the Debian packages imagemagick, webp and libavif-bin.
"""

import re
import shutil
import subprocess
import sys
from functools import cached_property
from pathlib import Path

from samples import BLUE, GAMMA_2_2, GREEN, LINEAR, RED, SRGB, magick, oriented, photograph, profile

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import Converter, require, run_checks

# ImageMagick's options for the transformation that each EXIF orientation undoes.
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

# Images that must keep each pixel, and ImageMagick's options for them.
EXACT = {
    "color.png": [],
    "interlaced.png": ["-interlace", "PNG"],
    "gray-alpha.png": ["-colorspace", "Gray", "-alpha", "set", "-channel", "A", "-evaluate", "set", "60%"],
    "palette.png": ["-colors", "50", "-define", "png:format=png8"],
    "plain.bmp": [],
    "small.tiff": ["-compress", "LZW"],
    "still.gif": ["-colors", "50"],
    "lossless.webp": ["-define", "webp:lossless=true"],
}

# TIFF variants with little loss, and ImageMagick's options for them.
SCANS = {
    "jpeg.tiff": ["-compress", "JPEG", "-quality", "95"],
    "palette.tiff": ["-type", "Palette", "-colors", "100"],
    "fax.tiff": ["-monochrome", "-compress", "Fax"],
    "group-4.tiff": ["-monochrome", "-compress", "Group4", "-define", "tiff:fill-order=lsb"],
    "planes.tiff": ["-interlace", "Plane", "-compress", "Zip"],
    "tiles.tiff": ["-define", "tiff:tile-geometry=64x64", "-compress", "LZW"],
    "floats.tiff": ["-define", "quantum:format=floating-point", "-depth", "32"],
    "alpha.tiff": ["-alpha", "set", "-channel", "A", "-evaluate", "set", "60%", "-define", "tiff:alpha=associated"],
    "gray-alpha.tiff": ["-colorspace", "Gray", "-alpha", "set", "-channel", "A", "-evaluate", "set", "60%"],
}

# Invalid files, and a part of the guest's message.
BROKEN = {
    "empty": (b"", "the slice is empty"),
    "text.png": (b"%PDF-1.7", "this is a PDF, not a supported image"),
    "truncated.jpg": (None, "is truncated"),
}


class ImageNode(Converter):
    workload = "image"

    @cached_property
    def photo(self) -> Path:
        return photograph(self.work / "photo.png", "1200x800")

    def same(self, one: Path, other: Path, name: str) -> None:
        """Expects two images with the same pixels."""
        different = compared("AE", one, other)
        self.expect(different == 0, f"{name}: {different:.0f} pixels differ")

    def near(self, one: Path, other: Path, decibels: float, name: str) -> None:
        """Expects images whose PSNR is at least `decibels`."""
        found = compared("PSNR", one, other)
        self.expect(found >= decibels, f"{name}: {found:.1f} dB, and not {decibels}")


def compared(metric: str, one: Path, other: Path) -> float:
    """Returns a metric of ImageMagick. `compare` ends with 1 if the images differ."""
    ran = subprocess.run(["compare", "-metric", metric, one, other, "null:"], stderr=subprocess.PIPE, text=True)
    number = re.match(r"[\d.e+]+|inf", ran.stderr)
    if ran.returncode > 1 or not number:
        sys.exit(f"`compare {one} {other}` failed: {ran.stderr}")
    return float(number[0])


def check_exact(node: ImageNode) -> None:
    sources = [node.work / name for name in EXACT]
    for source in sources:
        magick(node.photo, "-resize", "25%", *EXACT[source.name], source)
    for source, output in zip(sources, node.convert("png", *sources), strict=True):
        expected = node.work / "expected.png"
        magick(source, "-depth", "8", "-define", "png:bit-depth=8", expected)
        node.same(output, expected, source.name)
    frames = node.work / "animated.gif"
    magick("-size", "50x40", "xc:red", "xc:blue", frames)
    magick(f"{frames}[0]", first := node.work / "first.png")
    node.same(node.convert("png", frames)[0], first, "the first frame of a GIF")
    magick(node.photo, "-resize", "25%", "-define", "png:bit-depth=16", wide := node.work / "wide.png")
    # ImageMagick rounds differently to 8 bits.
    node.near(node.convert("png", wide)[0], wide, 50, "16 bits a channel")
    print(f"{len(EXACT) + 2} formats keep each pixel")


def check_scans(node: ImageNode) -> None:
    sources = [node.work / name for name in SCANS]
    for source in sources:
        magick(node.photo, "-resize", "25%", *SCANS[source.name], source)
    for source, output in zip(sources, node.convert("png depth=8", *sources), strict=True):
        magick(source, "-depth", "8", expected := node.work / "expected.png")
        node.near(output, expected, 40, source.name)
    print(f"{len(SCANS)} TIFF variants are near those of ImageMagick")


def check_webp(node: ImageNode) -> None:
    alpha = node.work / "alpha.png"
    magick(node.photo, "-resize", "50%", "-alpha", "set", "-channel", "A", "-fx", "i/w", "-depth", 8, alpha)
    expected = node.work / "expected.webp"
    sources = [node.photo, alpha]
    for quality in [10, 80, 95]:
        for source, output in zip(sources, node.convert(f"webp quality={quality}", *sources), strict=True):
            subprocess.run(["cwebp", "-quiet", "-q", str(quality), source, "-o", expected], check=True)
            # Versions of libwebp compress alpha differently, in a chunk before that of the colors.
            ours, theirs = (file.read_bytes().partition(b"VP8 ") for file in [output, expected])
            same = ours[2:] == theirs[2:] and (source == alpha or ours == theirs)
            node.expect(same, f"{source.name} at {quality} has other bytes than that of cwebp")
    print("6 files of WebP have the bytes of cwebp")


def check_lossy(node: ImageNode) -> None:
    """The thresholds are some 2 dB below the measured values."""
    jpeg = node.work / "photo.jpg"
    magick(node.photo, "-quality", "95", jpeg)
    [output] = node.convert("jpg", node.photo)
    node.near(output, node.photo, 36, "JPEG")
    for size in [100, 300, 700]:
        magick(node.photo, "-filter", "Lanczos", "-resize", size, expected := node.work / "resized.png")
        [output] = node.convert(f"png {size}", jpeg)
        node.near(output, expected, 36, f"JPEG to {size} pixels")
    print("JPEG and 3 sizes are near those of ImageMagick")


def check_avif(node: ImageNode) -> None:
    """The thresholds are some 2 dB below the measured values."""
    small, clear, gray = (node.work / name for name in ["small.png", "clear.png", "gray.png"])
    magick(node.photo, "-filter", "Lanczos", "-resize", "401", small)
    magick("-size", "401x267", "radial-gradient:white-black", "-blur", "0x3", mask := node.work / "mask.png")
    magick(small, mask, "-alpha", "off", "-compose", "copy-opacity", "-composite", clear)
    magick(small, "-colorspace", "Gray", gray)
    cases = [
        ("avif", small, 34),
        ("avif speed=10", small, 34),
        ("avif speed=6", small, 34),
        ("avif quality=100", small, 45),
        ("avif", clear, 34),
        ("avif", gray, 34),
    ]
    for argument, original, decibels in cases:
        [avif] = node.convert(argument, original)
        png = node.work / "avif.png"
        subprocess.run(["avifdec", avif, png], check=True, stdout=subprocess.DEVNULL)
        name = f"`{argument}` of {original.name}"
        node.near(png, original, decibels, f"{name}, read by avifdec")
        # ImageMagick reads AVIF by libheif. It loses some dB, and the colors behind transparency.
        if original != clear:
            magick(avif, png)
            node.near(png, original, 33, f"{name}, read by ImageMagick")
    print(f"avifdec and libheif read {len(cases)} AVIFs")


def check_orientations(node: ImageNode) -> None:
    small = node.work / "oriented.png"
    magick(node.photo, "-resize", "300", small)
    rotated = []
    for orientation, options in STORED.items():
        rotated.append(node.work / f"rotated-{orientation}.jpg")
        magick(small, *options, "-quality", "95", rotated[-1])
        oriented(rotated[-1], orientation)
    for output in node.convert("png", *rotated):
        node.near(output, small, 33, output.name)
    print(f"{len(STORED)} orientations are auto-oriented")


def check_colors(node: ImageNode) -> None:
    swaps, srgb, grays = (node.work / name for name in ["swaps.icc", "srgb.icc", "grays.icc"])
    swapped, expected, gray, linear, cmyk, misnamed = (
        node.work / name for name in ["swapped.tiff", "blue.png", "gray.tiff", "linear.png", "cmyk.jpg", "png.jpg"]
    )
    swaps.write_bytes(profile(GAMMA_2_2, BLUE, GREEN, RED))
    magick(node.photo, "-strip", "-profile", swaps, swapped)
    magick(node.photo, "-color-matrix", "0 0 1 0 1 0 1 0 0", expected)
    node.near(node.convert("png", swapped)[0], expected, 34, "a profile that swaps red and blue")
    # The pixels of grays stay, and only their meaning changes.
    grays.write_bytes(profile(LINEAR))
    srgb.write_bytes(profile(SRGB, RED, GREEN, BLUE))
    magick(node.photo, "-colorspace", "Gray", "-strip", "-profile", grays, gray)
    magick(gray, "-profile", srgb, expected)
    node.near(node.convert("png", gray)[0], expected, 45, "a gray profile")
    magick(node.photo, "-colorspace", "RGB", "-define", "png:include-chunk=gAMA", linear)
    node.near(node.convert("png", linear)[0], node.photo, 45, "a PNG with gAMA")
    magick(node.photo, "-colorspace", "CMYK", "-quality", "95", cmyk)
    node.near(node.convert("png", cmyk)[0], node.photo, 33, "a JPEG in CMYK")
    shutil.copyfile(node.photo, misnamed)
    node.same(node.convert("png", misnamed)[0], node.photo, "a PNG that is called .jpg")
    print("profiles, gamma and CMYK become sRGB")


def check_sizes(node: ImageNode) -> None:
    wide = photograph(node.work / "wide.jpg", "12000x1500")
    [output] = node.convert("jpg 1200", wide)
    size = magick(output, "-format", "%wx%h", "info:")
    node.expect(size == "1200x150", f"a panorama has {size} pixels, and not 1200x150")
    shutil.copyfile(node.photo, twice := node.work / "twice.png")
    ran = node.try_convert(["small.webp 90", "large.jpg 600x600 fit=cover"], twice)
    tree = node.work / "out" / f"{twice.name}.output"
    sizes = {path.name: magick(path, "-format", "%wx%h", "info:") for path in tree.glob("*")}
    expected = {"small.webp": "90x60", "large.jpg": "600x600"}
    node.expect(sizes == expected, f"two outputs have {sizes}, and not {expected}\n{ran.stderr}")
    print("a panorama and two outputs have their sizes")


def check_broken(node: ImageNode) -> None:
    for name, (content, part) in BROKEN.items():
        if content is None:
            magick(node.photo, "-quality", "95", whole := node.work / "whole.jpg")
            content = whole.read_bytes()[:20_000]
        (node.work / name).write_bytes(content)
        ran = node.try_convert(["webp"], node.work / name)
        node.expect(ran.returncode != 0 and part in ran.stderr, f"{name}: not `{part}`:\n{ran.stderr}")
    ran = node.try_convert(["webpp"], node.photo)
    node.expect("unknown format `webpp`" in ran.stderr, f"a wrong format is not named:\n{ran.stderr}")
    print(f"{len(BROKEN)} broken files and a wrong format are explained")


if __name__ == "__main__":
    require("convert", "cwebp", "avifdec")
    checks = [check_exact, check_scans, check_lossy, check_orientations, check_colors, check_sizes, check_broken]
    run_checks(ImageNode, [*checks, check_webp, check_avif])
