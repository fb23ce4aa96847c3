#!/usr/bin/env python3
"""Prints the licences of the program and of all that is compiled into it. The packages, the image and
the proof pages carry the result, which CI compares:

    packaging/licenses.py > NOTICES

A library that may be used under the Apache License 2.0, the program's own, is named below that. All
others have their texts. The built-in modules are programs too, with libraries of their own.
"""

from __future__ import annotations

import json
import re
import subprocess
import textwrap
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
# The Cargo projects that are compiled in, and their targets.
PROGRAMS = {
    "packaging/compute-node": "x86_64-unknown-linux-gnu",
    "workloads": "wasm32-wasip1",
    "javascript": "wasm32-unknown-unknown",
}
# Licences of the C libraries, which belong to no crate.
C_LIBRARIES = ROOT / "workloads/lib/codecs-sys/licenses"
# Libraries of the web UI, each with a file NAME.LICENSE.
SCRIPTS = ROOT / "host/app/http/page/scripts/vendor"
LICENSE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice|patents", re.IGNORECASE)
# For packages whose authors have left out the text.
MIT = """\
Copyright (c) {authors}

Permission is hereby granted, free of charge, to any person obtaining a copy of this software and
associated documentation files (the "Software"), to deal in the Software without restriction,
including without limitation the rights to use, copy, modify, merge, publish, distribute,
sublicense, and/or sell copies of the Software, and to permit persons to whom the Software is
furnished to do so, subject to the following conditions:

The above copyright notice and this permission notice shall be included in all copies or substantial
portions of the Software.

THE SOFTWARE IS PROVIDED "AS IS", WITHOUT WARRANTY OF ANY KIND, EXPRESS OR IMPLIED, INCLUDING BUT
NOT LIMITED TO THE WARRANTIES OF MERCHANTABILITY, FITNESS FOR A PARTICULAR PURPOSE AND
NONINFRINGEMENT. IN NO EVENT SHALL THE AUTHORS OR COPYRIGHT HOLDERS BE LIABLE FOR ANY CLAIM, DAMAGES
OR OTHER LIABILITY, WHETHER IN AN ACTION OF CONTRACT, TORT OR OTHERWISE, ARISING FROM, OUT OF OR IN
CONNECTION WITH THE SOFTWARE OR THE USE OR OTHER DEALINGS IN THE SOFTWARE."""
TITLE = """\
These notices cover the program compute-node, its built-in workloads, and its proof pages.

The workloads audio, language, mux and video contain libraries of FFmpeg, copyright (c) the FFmpeg
developers, under the GNU Lesser General Public License, version 2.1 or later. Its text is below.
You may modify these workloads, and reverse engineer them to debug your modifications.

Each release publishes compute-node-VERSION-source.tar.xz next to its packages. `compute-node
--version` and the footer of a proof page show the version. That archive has the sources of FFmpeg,
the changes to them, and the sources of the workloads. Its workloads/lib/ffmpeg/README.md tells how
to link another FFmpeg. If you got no archive, ask whoever gave you this copy: the licence obliges
them to provide the sources. FFmpeg's unchanged sources are also here:

    https://ffmpeg.org/releases/ffmpeg-7.1.6.tar.xz
    SHA-256 d1406dea139dba8b99409d78222272fe25fe30cc5dad7e11c70874f45e4ed17f

This software is based in part on the work of the Independent JPEG Group.

The program has the Apache License below. Packages from https://crates.io are compiled into it,
where each has its source; the files Cargo.lock in the archive name their versions. These are used
under the same licence, as is Rust's standard library:

"""


def libraries(program: str, target: str) -> Iterator[dict[str, Any]]:
    """All packages that are compiled into a program, as cargo describes them."""
    manifest = ROOT / program / "Cargo.toml"
    command = ["cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", target]
    printed = subprocess.run([*command, "--manifest-path", manifest], check=True, stdout=subprocess.PIPE)
    metadata = json.loads(printed.stdout)
    packages = {package["id"]: package for package in metadata["packages"]}
    needs = {node["id"]: node["deps"] for node in metadata["resolve"]["nodes"]}
    # A virtual workspace has no root package.
    root = metadata["resolve"]["root"]
    waiting, seen = [root] if root else list(metadata["workspace_members"]), set()
    while waiting:
        package = packages[waiting.pop()]
        is_macro = any("proc-macro" in target["kind"] for target in package["targets"])
        if is_macro or package["id"] in seen:
            continue
        seen.add(package["id"])
        if package["source"]:
            yield package
        for need in needs[package["id"]]:
            # The others are dev-dependencies and build dependencies.
            if any(kind["kind"] is None for kind in need["dep_kinds"]):
                waiting.append(need["pkg"])


def is_apache(package: dict[str, Any]) -> bool:
    """Whether a package may be used under the program's own licence."""
    return "Apache-2.0" in re.split(r" OR | ?/ ?", package["license"])


def texts(package: dict[str, Any]) -> Iterator[str]:
    """The texts in a package that must go with it."""
    folder = Path(package["manifest_path"]).parent
    for file in sorted(folder.rglob("*")):
        place = file.relative_to(folder).parts
        if LICENSE.match(file.name) and file.suffix != ".rs" and "tests" not in place and file.is_file():
            # Vendored code has its own licence.
            if len(place) > 1 or not is_apache(package) or file.name.upper().startswith("NOTICE"):
                # Some files have Windows-1252 quotes.
                yield file.read_text(errors="replace").replace("\ufffd", '"').strip()


def listed(names: list[str]) -> str:
    """Omits the versions, so that most updates of a package change nothing."""
    bare = dict.fromkeys(name.split()[0] for name in names)
    return textwrap.fill(", ".join(bare), 100, break_on_hyphens=False) + "\n"


def licenses() -> str:
    """The licences as one text."""
    found = [package for program in PROGRAMS.items() for package in libraries(*program)]
    packages = {f"{package['name']} {package['version']}": package for package in found}
    own = {name: list(texts(package)) for name, package in sorted(packages.items())}
    apache = [name for name in own if is_apache(packages[name])]
    users = defaultdict(list)
    for name, parts in own.items():
        package = packages[name]
        if not parts and name not in apache:
            of_same = (own[other] for other in own if packages[other]["license"] == package["license"])
            authors = ", ".join(package["authors"]) or f"the authors of {name}"
            parts = [MIT.format(authors=authors)] if package["license"] == "MIT" else next(filter(None, of_same))
        for text in parts:
            users[text].append(name)
    for file in sorted(C_LIBRARIES.iterdir()):
        users[file.read_text().strip("\n")].append(file.name)
    for file in sorted(SCRIPTS.glob("*.LICENSE")):
        users[file.read_text().strip()].append(file.stem)
    sections = [TITLE + listed(apache), (ROOT / "LICENSE").read_text()]
    sections += [f"{listed(names)}\n{text}\n" for text, names in users.items()]
    return f"\n{'-' * 80}\n\n".join(sections)


if __name__ == "__main__":
    print(licenses(), end="")
