#!/usr/bin/env python3
"""Checks that each output format verifies and packs, alone, in pairs and with names, and that changes are refuted.

    tests/conformance/output_formats.py NODE [--verifiers V...] [--match TEXT]

Requirements: Node.js, ffmpeg, and the Python packages of CI.
"""

import argparse
import os
import re
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from itertools import combinations
from pathlib import Path
from zipfile import ZipFile

sys.path += [
    str(Path(__file__).resolve().parents[2] / directory)
    for directory in ["tests/support", "tests/openai", "tests/page", "python", "examples/verifier"]
]
from cases import Case, Flaw
from files import Files, flip, read, write
from forms import Pack
from harness import ROOT, Node, ffmpeg, node_under_test, require, size
from verifiers import Delivery, Verdict, Verifiers

# Names that resemble those that a converter gives by itself.
NAMES = ["soundtrack", "pictures", "16", "film-a", "e\u0301.b", "picture-own", "sound-own"]


@dataclass
class Medium:
    source: str
    generator: str
    table: str
    """The file in `workloads/` with the table `FORMATS`."""

    def formats(self) -> list[str]:
        table = (ROOT / "workloads" / self.table).read_text().split("const FORMATS")[1].split("];")[0]
        return re.findall(r'\("(\w+)", Format::', table)


IMAGE = Medium("data.bmp", "testsrc=size=32x32:rate=1:duration=1", "bin/image/src/request.rs")
AUDIO = Medium("data.aiff", "sine=duration=0.1", "lib/request/src/audio.rs")
VIDEO = Medium("data.mov", "testsrc=size=32x32:rate=5:duration=0.6", "lib/request/src/video.rs")


@dataclass
class Conversion:
    medium: Medium
    targets: list[str]
    is_in_javascript: bool = size(False, True)
    """JavaScript meters a built-in module again for each pack, which takes seconds."""

    def __str__(self) -> str:
        return " --to ".join([self.medium.source, *self.targets])


def conversions(medium: Medium) -> list[Conversion]:
    formats = medium.formats()
    if medium is VIDEO:
        # `convert` has no raw video. A frame needs a time, and an animation a range.
        options = {"png": "png at=0s", "webp": "webp to=0.4s"}
        formats = [options.get(it, it) for it in formats if it != "y4m"]
    assert len(formats) >= 3, f"no formats are found in {medium.table}"
    # Both would have the same name.
    pairs = [list(pair) for pair in combinations(formats, 2) if pair != ("jpg", "jpeg")]
    named = [f"{name}.{formats[index % len(formats)]}" for index, name in enumerate(NAMES)]
    every = [[it] for it in formats + named] + pairs + [[f"{name}.{it}" for name in NAMES] for it in formats]
    # Each output of a video has a proof of its own, so pairs add little.
    some = [named[:1]] if medium is VIDEO else [[formats[-1]], named, [it for it in formats if it != "jpg"]]
    if medium is IMAGE:
        some.append(["JPEG 8", "jpg x9", "png"])
    chosen = [Conversion(medium, targets) for targets in size(some, some + every)]
    if medium is AUDIO:
        chosen.append(Conversion(medium, [named[1], formats[-1]], is_in_javascript=True))
    return chosen


@dataclass
class FormatCheck:
    seller: Node
    verifiers: Verifiers
    names: list[str]

    def run(self, number: int, conversion: Conversion) -> None:
        node, source = self.seller, conversion.medium.source
        out = node.work / str(number) / "result"
        node.output("convert", source, *(f"--to={to}" for to in conversion.targets), "--proof", "--out", out)
        outputs = {name: data for name, data in read(out).items() if not name.endswith(".proof")}
        node.expect(len(outputs) == len(conversion.targets), f"{conversion}: the files are {list(outputs)}")
        unpacked = set(outputs)
        for proof in sorted(out.glob("*.proof")):
            node.output("verify", proof, source)
            pack = out.with_name(f"{proof.name}.zip")
            node.output("proof", "pack", proof, source, "--out", pack)
            with ZipFile(pack) as archive:
                entries = {name: archive.read(name) for name in archive.namelist()}
            self.expect(conversion, out.parent, entries, Verdict.CONFIRMED, "the true pack")
            packed = [name for name in outputs if f"result/{name}" in entries]
            for name in packed:
                unpacked.remove(name)
                write(out, {name: flip(outputs[name])})
                ran = node.run("verify", proof, source)
                node.expect(ran.returncode == 1, f"{conversion}: {name} changed: {ran.stdout}")
                write(out, {name: outputs[name]})
            for name in size(packed[:1], packed):
                forged = entries | {f"result/{name}": flip(outputs[name])}
                self.expect(conversion, out.parent, forged, Verdict.REFUTED, f"{name} changed in the pack")
        node.expect(not unpacked, f"{conversion}: no pack has {unpacked}")

    def expect(self, conversion: Conversion, directory: Path, entries: Files, right: Verdict, what: str) -> None:
        with ZipFile(directory / Pack.FILE, "w") as pack:
            for name, data in entries.items():
                pack.writestr(name, data)
        flaw = Flaw.NONE if right == Verdict.CONFIRMED else Flaw.FALSE_OUTPUT
        delivery = Delivery(Case("conversion", what, flaw, entries), "pack", entries, directory)
        for name in self.names:
            if name == "verify" or conversion.is_in_javascript:
                answer = getattr(self.verifiers, name)(delivery)
                self.seller.expect(answer.verdict == right, f"{name}: {conversion}: {what}: {answer}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("node")
    verifiers = ["verify", "page", "javascript", "chromium"]
    parser.add_argument("--verifiers", nargs="+", choices=verifiers, default=verifiers[:2])
    parser.add_argument("--match", metavar="TEXT", default="", help="run only the conversions with this text")
    options = parser.parse_args()
    require("node", "ffmpeg")
    with node_under_test() as buyer, node_under_test() as seller, Verifiers(buyer) as programs:
        chosen = []
        for medium in IMAGE, AUDIO, VIDEO:
            encoding = ["-pix_fmt", "yuv420p"] if medium is VIDEO else []
            ffmpeg("-f", "lavfi", "-i", medium.generator, *encoding, seller.work / medium.source)
            chosen += [it for it in conversions(medium) if options.match in str(it)]
        seller.expect(chosen, "the options select no conversion")
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            list(pool.map(FormatCheck(seller, programs, options.verifiers).run, range(len(chosen)), chosen))
        print(f"{len(chosen)} conversions")


if __name__ == "__main__":
    main()
