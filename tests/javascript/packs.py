"""Checks of packs by the JavaScript package: hostile ZIP files, omitted parts, cuts, and the packs of the web UI.

`tests/conformance` has the false results of each kind.
"""

import gzip
import io
import json
import random
import struct
import subprocess
import unicodedata
import warnings
import zipfile
from pathlib import Path
from unittest import mock

import wasmtime
from harness import ROOT, Node

Entries = dict[str | zipfile.ZipInfo, bytes]
TREE = "result/text.output"
# Offsets in an entry's header in the central directory.
STORED_SIZE, SIZE, NAME = 20, 24, 46
# A local header lacks 14 of the bytes between the sizes and the name.
LOCAL_NAME = NAME - 14


def zipped(entries: Entries) -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w", zipfile.ZIP_DEFLATED) as pack, warnings.catch_warnings(action="ignore"):
        for name, data in entries.items():
            pack.writestr(name, data)
    return file.getvalue()


def unzipped(file: Path) -> Entries:
    with zipfile.ZipFile(file) as pack:
        return {name: pack.read(name) for name in pack.namelist()}


def declaring(entries: Entries, field: int, value: int, headers: int = 2) -> bytes:
    """Returns a pack with a false number in the headers of its module, or only in the central one."""
    pack, name = bytearray(zipped(entries)), b"job/program.wasm"
    for start in [pack.rindex(name) - NAME, pack.index(name) - LOCAL_NAME][:headers]:
        struct.pack_into("<I", pack, start + field, value)
    return bytes(pack)


def write_guests(node: Node) -> None:
    for name in ("tree", "echo"):
        text = (ROOT / f"tests/conformance/{name}.wat").read_text().replace("{text}", "made").replace("{length}", "4")
        (node.work / f"{name}.wasm").write_bytes(wasmtime.wat2wasm(text))
    (node.work / "text").write_text("one\ntwo\nthree\n")


def run_and_pack(node: Node, source: str, module: str, *options: str) -> Entries:
    pack = node.work / f"{source}.proof.zip"
    pack.unlink(missing_ok=True)
    node.output("run", "--module", module, "--out", f"out-{module}", *options, source)
    assets = [option for option in options if option.startswith("--asset=")]
    node.output("proof", "pack", f"out-{module}/{source}.proof", source, "--module", module, "--without-env", *assets)
    return unzipped(pack)


class PackChecks:
    def __init__(self, node: Node, cli: Path) -> None:
        self.node = node
        self.cli = cli
        write_guests(node)

    def all(self) -> None:
        self.hostile_archives()
        self.names_and_claims()
        self.omitted_environment()
        self.cuts()
        self.web_ui()

    def expect(self, pack: Entries | bytes, verdict: str, text: str = "", *options: str) -> None:
        file = self.node.work / "checked.zip"
        file.write_bytes(pack if isinstance(pack, bytes) else zipped(pack))
        said = subprocess.run(["node", self.cli, file, *options], capture_output=True, text=True).stdout
        assert said.startswith(f"{verdict}: ") and text in said, f"{verdict} with {text!r} is expected: {said}"

    def hostile_archives(self) -> None:
        true = run_and_pack(self.node, "text", "tree.wasm", "--output-from=tree")
        with mock.patch("zipfile.ZIP64_LIMIT", 2):
            self.expect(true, "agree", f"confirmed: {TREE}/files/digest")
        folder = {f"top/{name}": data for name, data in true.items()}
        self.expect(folder | {f"top/{TREE}/.DS_Store": b"x", "__MACOSX/._top": b"x"}, "agree", "not checked: __MACOSX")
        self.expect(true | {"result/a\nagree": b"x"}, "not comparable", "not checked: result/a\\u{a}agree")
        self.expect(true | {f"{TREE}/stdout": true[f"{TREE}/result.json"]}, "disagree", f"refuted: {TREE}/stdout")
        self.expect(declaring(true, SIZE, 2 << 30), "unverifiable", "too large")
        manifest = json.loads(true["pack.json"])
        directory = true | {"pack.json": json.dumps(manifest | {"proof": "result"}).encode()}
        self.expect(directory, "unverifiable", "node verify")
        link = zipfile.ZipInfo("job/link")
        link.external_attr = 0o120777 << 16
        for pack, reason in [
            (true | {"pack.json": json.dumps(manifest | {"version": 2}).encode()}, "unknown version"),
            (true | {zipfile.ZipInfo(f"{TREE}/stdout"): b"x"}, "two entries"),
            (true | {link: b"text"}, "is a link"),
            *((true | {name: b""}, "component") for name in ("/a", "a//b", "./a", "a/../b", "..\\a")),
            (true | {f"{TREE}/stdout": bytes(2 << 20)}, "are allowed"),
            (declaring(true, STORED_SIZE, 300), "differently"),
            (declaring(true, SIZE, 9), "more than 9 bytes"),
            (declaring(true, SIZE, 9, headers=1), "the two headers"),
            (zipped(true).replace(b"/stdout", b"/stderr", 1), "differently"),
            (zipped(true)[:-30], "cut off"),
        ]:
            self.expect(pack, "invalid", reason)

    def names_and_claims(self) -> None:
        (self.node.work / "café").write_text("input")
        true = run_and_pack(self.node, "café", "echo.wasm", "--asset=rates=text", "--asset=draft=tree.wasm", "--arg=x")
        self.expect(true | {"job/rates": true["job/draft"], "job/draft": true["job/rates"]}, "not comparable", "holds")
        saved_again = {unicodedata.normalize("NFD", name).replace("/", "\\"): data for name, data in true.items()}
        self.expect(saved_again | {"result/._a": b"x"}, "agree", "not checked: program: it came with the proof")
        report = self.node.run("verify", "checked.zip").stderr
        self.expect(true, "agree", report[report.index("claim: ") :].splitlines()[0])

        command = ["node", self.cli, self.node.work / "checked.zip"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as unread:
            unread.stdout.close()
            assert (unread.stderr.read(), unread.wait()) == (b"", 0)

    def omitted_environment(self) -> None:
        pack = run_and_pack(self.node, "text", "echo.wasm", "--env=KEY=secret")
        self.expect(pack, "unverifiable", "omits the environment")
        self.expect(pack, "not comparable", "another environment", "--env=KEY=guess")
        self.expect(pack, "agree", "the input of this proof", "--env=KEY=secret", str(self.node.work / "text"))

    def cuts(self) -> None:
        """JavaScript cuts random tables where the node does, and confirms no cut inside a record."""
        choose = random.Random(1).choice
        tables = self.node.work / "tables"
        tables.mkdir()
        for number in range(30):
            delimiter, end = choose(",;|"), choose(["\n", "\r\n", "\r"])
            fields = ["plain", 'in"side', f'"two{end}lines"', f'"a""{end}""{delimiter}"', "\u0a0a\u2222"]
            fields += ["back\\", '"two\\\\"']
            rows = [delimiter.join([choose(fields), choose(fields)]) for _ in range(6)]
            text = choose(["", end, f"sep={delimiter}{end}"]) + end.join(rows) + choose(["", end])
            mark, encoding = choose([("", "utf-8"), *(("\ufeff", it) for it in ("utf-8", "utf-16-le", "utf-16-be"))])
            (tables / f"{number}.{choose(['csv', 'csv', 'tsv', 'txt'])}").write_bytes((mark + text).encode(encoding))
        stated = [["--header-lines=1", rule] for rule in ("--records=escaped", "--record-lines=3")]
        for header in ["--records=csv"], ["--header-lines=0"], ["--header-lines=2"], *stated:
            pack = run_and_pack(self.node, "tables", "echo.wasm", "--split=70", "--reduce=echo.wasm", *header)
            self.expect(pack, "agree")

        (self.node.work / "members.gz").write_bytes(gzip.compress(b"a\nb\n") + gzip.compress(b"c\n"))
        pack = run_and_pack(self.node, "members.gz", "echo.wasm", "--split=4")
        self.expect(pack, "unverifiable", "node verify")
        self.expect(pack | {"input/members.gz": gzip.compress(b"a\n" * 9)}, "not comparable", "longer")

        (self.node.work / "quoted").write_text('a,"b\nc"\n')
        pack = run_and_pack(self.node, "quoted", "echo.wasm", "--split=5", "--records=lines", "--header-lines=0")
        self.expect(pack, "agree")
        proof = pack["result/quoted.proof"]
        # The size of a part, the number of files, "has a rule", and the format: from `lines` to `csv`.
        as_table = bytes([5, 1, 1, 1]) + gzip.decompress(proof[8:]).removeprefix(bytes([5, 1, 1, 0]))
        self.expect(pack | {"result/quoted.proof": proof[:8] + gzip.compress(as_table)}, "not comparable", "part 1")

    def web_ui(self) -> None:
        def post(url: str, *options: str) -> bytes:
            return subprocess.check_output(["curl", "-fsS", *options, url], cwd=self.node.work)

        self.node.output("module", "add", "tree.wasm", "--name=tree")
        with self.node.serving() as url:
            for name, query in {"tree": "output=tree", "failed": "gas=100", "empty": "arg=a&arg=b"}.items():
                files = ("-Fasset=@echo.wasm", "-Fslice=@text")
                post(f"{url}/v1/slices?module=tree&env=KEY=secret&id={name}&{query}", *files)
                self.expect(post(f"{url}/runs/{name}/pack", *files), "unverifiable", "omits the environment")
                self.expect(post(f"{url}/runs/{name}/pack?with_env=true", *files), "agree", "confirmed: input/text")
                self.node.output("verify", "checked.zip")
