#!/usr/bin/env python3
"""Checks that unzip, bsdtar and Python extract the confirmed files from each pack that agrees.

Requirements: Node.js, zip, unzip, bsdtar, and the Python packages of CI.
"""

import argparse
import os
import subprocess
import sys
import tempfile
import unicodedata
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from itertools import combinations
from pathlib import Path
from random import Random
from zipfile import ZipFile

sys.path += [
    str(Path(__file__).resolve().parents[2] / directory)
    for directory in ["tests/support", "tests/openai", "tests/page", "python", "examples/verifier"]
]
import zip_writer
from cases import Case, Flaw
from files import Files, read, write
from harness import Node, node_under_test, require, size
from kinds import guest
from verifiers import Delivery, Verdict, Verifiers
from zip_writer import DEFLATED, HAS_DESCRIPTOR, IS_UTF8, STYLES, Archive, Entry, deflate, extra_field, unicode_path

OUTPUT = "result/é.output"
# A verifier skips this file of macOS.
SKIPPED = "result/._é.output"
FALSE = b"a false output"

ARCHIVERS = [
    "zip -qr ../saved.zip .",
    "zip -qr -fz ../saved.zip .",
    "zip -qr - . | cat >../saved.zip",
    "bsdtar -caf ../saved.zip .",
    "bsdtar -cf - --format zip --options zip64 * | cat >../saved.zip",
    "python3 -m zipfile -c ../saved.zip ../top",
]
# In a pipe, bsdtar reads only the local headers.
EXTRACTORS = ["unzip -qo ../*.zip", "bsdtar -xf ../*.zip", "cat ../*.zip | bsdtar -xf -"]

Packs = Iterator[tuple[str, Archive | bytes]]


def shell(command: str, directory: Path) -> None:
    """Ignores the exit code: `unzip` warns of backslashes, and only the files count."""
    environment = os.environ | {"LC_ALL": "C.UTF-8"}
    subprocess.run(["sh", "-c", command], cwd=directory, env=environment, input=b"", capture_output=True)


def true_files(seller: Node) -> Files:
    write(seller.work, {"é": b"an input", "echo.wasm": guest("echo", "true "), "a": b"rates", "b": b"draft"})
    job = ["é", "--module=echo.wasm", "--asset=rates=a", "--asset=draft=b", "--arg=x"]
    seller.output("run", *job, "--out=result")
    seller.output("proof", "pack", "result/é.proof", *job, "--out=true.zip")
    with ZipFile(seller.work / "true.zip") as pack:
        return {name: pack.read(name) for name in pack.namelist()}


def saved_again(files: Files, work: Path) -> Packs:
    yield "original", (work / "true.zip").read_bytes()
    for name, style in STYLES.items():
        yield name, style(Archive.of(files))
    write(work / "top", files)
    for command in ARCHIVERS:
        shell(f"rm -f ../saved.zip; {command}", work / "top")
        yield command, (work / "saved.zip").read_bytes()


def forged(files: Files) -> Packs:
    true, false = Archive.of(files), Archive.of(files | {OUTPUT: FALSE})
    for one, other in combinations(files, 2):
        yield f"{one} exchanged with {other}", Archive.of(files | {one: files[other], other: files[one]})
    for header in "local", "central":
        for version in 1, 2:
            second = {"extra": unicode_path(SKIPPED, OUTPUT, version)}
            yield f"{header} Unicode path {version}", true.plus(Entry(SKIPPED, FALSE, **{header: second}))
        link = {"extra": extra_field(0x6C78, b"\5\x14\3\0\0\xff\xa1")}
        yield f"{header} attributes of libarchive", true.changed(OUTPUT, **{header: link})
    yield "local name", true.plus(Entry(SKIPPED, FALSE, local={"name": OUTPUT.encode()}))
    yield "local length", true.changed(OUTPUT, local={"stored": 3, "size": 3})
    yield "local method", true.changed(OUTPUT, local={"method": DEFLATED})
    for attributes in {"mode": 0o120777}, {"mode": 0o40755}, {"system": 0, "dos": 0x10}, {"system": 0, "dos": 0x08}:
        yield f"attributes {attributes}", true.changed(OUTPUT, central=attributes)
    yield "two encodings", true.changed(OUTPUT, flags=0)
    yield "code page", true.changed(flags=0, central={"system": 0})

    hidden = Entry(OUTPUT, FALSE).records()[0]
    yield "prefix", replace(true, prefix=hidden)
    yield "gap", true.changed(OUTPUT, behind=hidden)
    yield "last gap", true.plus(Entry(SKIPPED, behind=hidden))
    yield "two archives", bytes(false) + bytes(true)
    yield "archive in a comment", replace(true, comment=bytes(false))
    yield "suffix", bytes(true) + hidden
    count = {"entries": len(files), "entries_here": len(files)}
    yield "uncounted entry", replace(true.plus(Entry(OUTPUT, FALSE)), end=count)
    yield "two end records", replace(STYLES["zip64"](true), end={"entries": 1, "entries_here": 1})
    streamed = IS_UTF8 | HAS_DESCRIPTOR
    early = deflate(b"") + zip_writer.descriptor(b"", deflate(b"")) + hidden
    for name in SKIPPED, "job/":
        yield f"entry behind the deflate data of {name}", true.plus(Entry(name, b"", DEFLATED, streamed, stored=early))
    yield "entry in stored data", true.plus(Entry(SKIPPED, zip_writer.descriptor(b"", b"") + hidden, flags=streamed))
    yield "reference before the start", true.plus(Entry(SKIPPED, bytes(3), DEFLATED, stored=b"\3\2\0"))

    aliases = [OUTPUT, OUTPUT.replace("/", "\\"), unicodedata.normalize("NFD", OUTPUT), f"._\\..\\{OUTPUT}"]
    for name in *aliases, f"{OUTPUT}/._a", f"{OUTPUT.upper()}/._a", f"{OUTPUT}\0/._a":
        yield f"first entry {name!a}", Archive([Entry(name, FALSE), *true.entries])
    yield "directory of a file's name", true.plus(Entry(f"{OUTPUT}/"))
    moved = true.changed("job/rates", name="job/other")
    for name in "job/RATES", "job/rates.", "job/rates;1", "job/ra\1tes":
        yield f"draft as {name!a}", true.changed("job/draft", name=name)
        yield f"draft as {name!a}, and rates moved", moved.changed("job/draft", name=name)


def with_changed_fields(files: Files, random: Random, count: int) -> Packs:
    for _ in range(count):
        style = random.choice(list(STYLES))
        pack = STYLES[style](Archive.of(files))
        headers = random.choice([["local"], ["central"], ["central"], ["local", "central"], ["end"]])
        widths = {"local": zip_writer.LOCAL, "central": zip_writer.CENTRAL, "end": zip_writer.END}[headers[0]]
        field = random.choice(list(widths))
        bit = 1 << random.randrange(8 * widths[field])
        change, entry = {field: bit.__xor__}, random.choice(pack.entries)
        if headers == ["end"]:
            pack = replace(pack, end=change)
        else:
            pack = pack.changed(entry.name, **{header: getattr(entry, header) | change for header in headers})
        yield f"{style}: {headers} {field} of {entry.name} ^ {bit:#x}", pack


def extracted(directory: Path) -> Files:
    """Returns the files under their normalised names, without the manifest and those of systems."""
    shell("chmod -R u+rwX .", directory)
    files = {}
    for spelling, data in read(directory).items():
        name = unicodedata.normalize("NFC", spelling.replace("\\", "/")).removeprefix("top/")
        if name != "pack.json" and not Path(name).name.startswith(("._", ".DS_Store")):
            assert name not in files, f"two files have the name {name}"
            files[name] = data
    return files


def agrees(pack: bytes, files: Files, verifiers: Verifiers, others: list[str]) -> bool:
    """Returns whether the pack agrees. Fails if the verifiers or the extractors differ."""
    with tempfile.TemporaryDirectory() as temporary:
        directory = Path(temporary)
        delivery = Delivery(Case("bytes", "extraction", Flaw.NONE, files), "pack", files, directory)
        delivery.proof.write_bytes(pack)
        answer = verifiers.verify(delivery, "--extract=confirmed")
        assert answer.verdict != Verdict.CRASHED, answer
        is_confirmed = answer.verdict in Verdict.CONFIRMED | Verdict.PARTLY
        for name in others:
            other = getattr(verifiers, name)(delivery)
            assert (other.verdict == Verdict.CONFIRMED) == is_confirmed, f"{name}: {other}; the command: {answer}"
        confirmed = read(directory / "confirmed")
        expected = {name: data for name, data in files.items() if is_confirmed and name != "pack.json"}
        assert confirmed == expected, f"--extract writes other files: {list(confirmed)}"
        if not is_confirmed:
            return False
        for command in EXTRACTORS:
            place = Path(tempfile.mkdtemp(dir=directory))
            shell(command, place)
            assert extracted(place) == confirmed, f"`{command}` writes other files: {list(read(place))}"
        # macOS and Info-ZIP write UTF-8 without declaring it.
        with ZipFile(delivery.proof, metadata_encoding="utf-8") as archive:
            archive.extractall(directory / "python")
        assert extracted(directory / "python") == confirmed, "Python writes other files"
        return True


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("node")
    usual = size(["page"], ["page", "javascript"])
    parser.add_argument("--verifiers", nargs="*", choices=["page", "javascript", "chromium"], default=usual)
    parser.add_argument("--changes", type=int, default=size(60, 600), help="number of packs with a changed field")
    parser.add_argument("--seed", type=int, default=1)
    options = parser.parse_args()
    require("node", "zip", "unzip", "bsdtar")
    with node_under_test() as buyer, node_under_test() as seller, Verifiers(buyer) as verifiers:
        files = true_files(seller)
        changed = with_changed_fields(files, Random(options.seed), options.changes)
        groups = [(saved_again(files, seller.work), [True]), (forged(files), [False]), (changed, [True, False])]
        with ThreadPoolExecutor(os.cpu_count()) as pool:
            trials = [
                (name, allowed, pool.submit(agrees, bytes(pack), files, verifiers, options.verifiers))
                for packs, allowed in groups
                for name, pack in packs
            ]
        results = [trial.exception() or trial.result() for _, _, trial in trials]
        for (name, allowed, _), result in zip(trials, results, strict=True):
            buyer.expect(result in allowed, f"{name}: `agrees` gives {result!r}")
        print(f"{len(results)} packs, of which {results.count(True)} agree")


if __name__ == "__main__":
    main()
