"""Time of a whole command that resizes JPEG photos of 11 megapixels to 800 pixels. The remote is a
node on the same cores.
"""

import shutil
from collections.abc import Iterator
from pathlib import Path

from harness import ROOT, Node
from measuring import Bench, Row, compute, timed
from PIL import Image

PHOTOS = 200
SIZE = (4064, 2709)


def photos(directory: Path, count: int) -> list[Path]:
    """Writes files that differ in their last bytes, so that each is a job of its own."""
    files = [directory / f"{number}.jpg" for number in range(count)]
    with Image.open(ROOT / "examples/images/lake.jpg") as lake:
        lake.resize(SIZE).save(files[0], quality=90)
    photo = files[0].read_bytes()
    for file in files:
        file.write_bytes(photo + file.name.encode())
    return files


def convert_ms(node: Node, *arguments: object) -> float:
    # An output that exists would not be sent again.
    shutil.rmtree(out := node.work / "out", ignore_errors=True)
    return compute(node, "convert", "--no-cache", "--to", "jpg 800", "--out", out, *arguments).wall_ms


def rows(bench: Bench) -> Iterator[Row]:
    files, out = photos(bench.directory(), bench.count(PHOTOS, quick=3)), bench.directory()
    vips = ["vipsthumbnail", "--size", "800x", "-o", out / "%s.jpg[Q=80]"]
    node = bench.optimised_node("convert", files[0], "--to", "jpg 8", "--out", out)
    ours, theirs = bench.medians(15, lambda: convert_ms(node, files[0]), lambda: timed(*vips, files[0]).wall_ms)
    yield Row("one photo", "ms", ours, theirs, "`vipsthumbnail`", ratio_max=1)

    seller = bench.node(like=node)
    with seller.serving() as url:
        node.output("remote", "add", "seller", url, "--key", seller.output("key", "show").split()[1])
        convert_ms(node, files[0], "--on", "seller")
        local, remote = bench.medians(
            3,
            lambda: convert_ms(node, *files) / 1000,
            lambda: convert_ms(node, *files, "--on", "seller") / 1000,
        )
    yield Row(f"{len(files)} photos with `--on`, over loopback", "s", remote, local, "without `--on`", ratio_max=1.15)
