"""The forms in which a recipient gets a case: loose files, a pack, or an HTML page.

The seller's node writes the pack and the page of the true result. A case then replaces their entries.
"""

import gzip
import html
import json
import re
from base64 import b64decode, b64encode
from os.path import commonprefix
from pathlib import Path
from zipfile import ZipFile

from files import ARGUMENTS, ASSET, ENVIRONMENT, MODEL, MODULE, Files, job_options, texts, write
from harness import Node
from kinds import Kind


class Loose:
    def __init__(self, seller: Node, kind: Kind, true: Files) -> None:
        pass

    def entries(self, files: Files) -> Files:
        return files

    def write(self, directory: Path, entries: Files) -> None:
        write(directory, entries)


class OneFile:
    original: Files
    true: Files

    def place_of_added(self, name: str) -> str:
        return name

    def entries(self, files: Files) -> Files:
        """Returns the original entries, with the changes that lead from the true files to `files`."""
        entries = {self.place_of_added(name): data for name, data in files.items() if name not in self.true}
        for entry, data in self.original.items():
            equal = [name for name in self.true if self.true[name] == data]
            name = max(equal, key=lambda name: len(commonprefix([name[::-1], entry[::-1]])), default=None)
            if name is None or name in files:
                entries[entry] = files.get(name, data)
        return entries


class Pack(OneFile):
    FILE = "data.proof.zip"

    def __init__(self, seller: Node, kind: Kind, true: Files) -> None:
        paths = filter(None, [kind.proof, kind.input])
        seller.output("proof", "pack", *paths, *job_options(true), "--with-env", "--out", self.FILE)
        self.true = true
        with ZipFile(seller.work / self.FILE) as pack:
            self.original = {name: pack.read(name) for name in pack.namelist()}

    def write(self, directory: Path, entries: Files) -> None:
        with ZipFile(directory / self.FILE, "w") as pack:
            for name, data in entries.items():
                pack.writestr(name, data)


class Page(OneFile):
    FILE = "data.html"
    JOB = re.compile(r'<script id="job"[^>]* data-args="([^"]*)" data-env="([^"]*)"></script>')
    EMBEDDED = re.compile(r'<script type="text/plain" data-name="([^"]*)"( data-gzip)?>([^<]*)</script>')

    def __init__(self, seller: Node, kind: Kind, true: Files) -> None:
        options = {MODULE: "--module", ASSET: "--asset", MODEL: "--asset", kind.input: "--input"}
        named = [f"{option}={name}" for name, option in options.items() if name in true]
        seller.output("proof", "page", kind.proof, self.FILE, *named, "--with-env")
        page = (seller.work / self.FILE).read_text()
        self.true = true
        self.before, arguments, environment, self.after = self.JOB.split(self.EMBEDDED.sub("", page))
        job = {ARGUMENTS: json.loads(html.unescape(arguments)), ENVIRONMENT: html.unescape(environment).splitlines()}
        self.original = {name: "\0".join(values).encode() for name, values in job.items() if values}
        for name, is_gzip, text in self.EMBEDDED.findall(page):
            self.original[name] = gzip.decompress(b64decode(text)) if is_gzip else b64decode(text)

    def place_of_added(self, name: str) -> str:
        return name.removeprefix("result/")

    def write(self, directory: Path, entries: Files) -> None:
        arguments = html.escape(json.dumps(texts(entries, ARGUMENTS)))
        environment = html.escape("\n".join(texts(entries, ENVIRONMENT)))
        elements = [f'<script id="job" type="text/plain" data-args="{arguments}" data-env="{environment}"></script>']
        for name, data in entries.items():
            if name not in (ARGUMENTS, ENVIRONMENT):
                elements.append(f'<script type="text/plain" data-name="{name}">{b64encode(data).decode()}</script>')
        (directory / self.FILE).write_text("".join([self.before, *elements, self.after]))


FORMS = {"loose": Loose, "pack": Pack, "page": Page}
