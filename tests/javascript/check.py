#!/usr/bin/env python3
"""Check proofs of a node in Node.js, Chromium and Firefox: those of the Python verifier's test, and false ones.

    tests/javascript/check.py NODE [--browsers]

The package in `javascript/` is packed and installed in an empty project first. Selenium drives Chromium. Without
`--browsers`, only Node.js checks the proofs.
"""

import argparse
import functools
import gzip
import http.server
import json
import os
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any, Protocol
from unittest import mock

ROOT = Path(__file__).resolve().parents[2]
sys.path[:0] = [str(ROOT / "examples/verifier"), str(ROOT / "tests/page"), str(ROOT / "tests/support")]

import check as verifier  # noqa: E402
from check_proofs import LARGE  # noqa: E402
from firefox import Firefox  # noqa: E402
from harness import Node, require  # noqa: E402
from packs import PackChecks  # noqa: E402

EXIT_CODES = {"disagree": 1}
TIMEOUT_S = 60

# Fails if it does not get 4 GiB.
CAREFUL = """(module (memory (export "memory") 1)
    (func (export "run") (result i32) (i32.eq (memory.grow (i32.const 65535)) (i32.const -1))))"""


class Engine(Protocol):
    """A program that runs JavaScript."""

    name: str

    def verify(self, case: dict[str, Any]) -> dict[str, Any]:
        """The verdict on a case, whose files are paths below the working directory."""


class NodeJs:
    name = "Node.js"

    def __init__(self, project: Path) -> None:
        script = """
            import { verify } from 'compute-verify';
            import { readFileSync } from 'node:fs';
            import { createInterface } from 'node:readline';
            const read = (path) => readFileSync(path);
            for await (const line of createInterface({ input: process.stdin })) {
              const { args, env, ...files } = JSON.parse(line);
              const { output, ...verdict } = await verify({
                args, env, proof: read(files.proof), slice: read(files.slice), module: read(files.module),
                assets: files.assets.map(read),
              });
              console.log(JSON.stringify(verdict));
            }"""
        (project / "answer.mjs").write_text(script)
        self.process = subprocess.Popen(
            ["node", project / "answer.mjs"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def verify(self, case: dict[str, Any]) -> dict[str, Any]:
        assert self.process.stdin and self.process.stdout
        print(json.dumps(case), file=self.process.stdin, flush=True)
        answer: dict[str, Any] = json.loads(self.process.stdout.readline())
        return answer


class Page:
    """A page in a browser, which gets the files from this machine."""

    def __init__(self, name: str, js: Callable[..., Any], work: Path) -> None:
        self.name = name
        self.js = js
        self.work = work

    def verify(self, case: dict[str, Any]) -> dict[str, Any]:
        answer: dict[str, Any] = self.js(
            """
            const [job, files, assets] = arguments;
            const read = async (path) => new Uint8Array(await (await fetch(path, { cache: 'no-store' })).arrayBuffer());
            return (async () => {
              const { verify } = await import('./index.js');
              const { output, ...verdict } = await verify({
                ...job, proof: await read(files.proof), slice: await read(files.slice),
                module: await read(files.module), assets: await Promise.all(assets.map(read)),
              });
              return verdict;
            })();""",
            {name: case[name] for name in ("args", "env")},
            {name: self.address(case[name]) for name in ("proof", "slice", "module")},
            [self.address(asset) for asset in case["assets"]],
        )
        return answer

    def address(self, path: str) -> str:
        return "/" + os.path.relpath(path, self.work)


def chromium(program: str, driver: str, address: str, work: Path) -> Page:
    from selenium import webdriver

    options = webdriver.ChromeOptions()
    options.binary_location = program
    for argument in ["--headless=new", "--no-sandbox", "--disable-dev-shm-usage", "--disable-background-networking",
                     "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]:
        options.add_argument(argument)
    browser = webdriver.Chrome(options, webdriver.ChromeService(driver))
    browser.set_script_timeout(TIMEOUT_S)
    browser.get(address)
    return Page("Chromium", browser.execute_script, work)


class JavaScriptCheck(verifier.Check):
    """Lets JavaScript engines do what the Python verifier does."""

    def __init__(self, node: Path, work: Path, engines: list[Engine]) -> None:
        super().__init__(node, sys.executable, work, 1)
        self.engines = engines

    def verify(self, *arguments: str | Path) -> tuple[int, str]:
        parser = argparse.ArgumentParser()
        parser.add_argument("proof")
        parser.add_argument("slice")
        for option in ("--module", "--metered"):
            parser.add_argument(option)
        for option in ("--arg", "--asset", "--env"):
            parser.add_argument(option, action="append", default=[])
        job = parser.parse_args([str(argument) for argument in arguments])
        module = self.work / "module.wasm"
        shutil.copyfile(job.module, module)
        # The package takes the arguments as the job has them. Those of `exec` begin with the program.
        program = [Path(job.module).name] if job.proof.endswith(".wasm.proof") else []
        case = {
            "proof": job.proof,
            "slice": job.slice,
            "module": str(module),
            "args": program + job.arg,
            "assets": [asset.partition("=")[2] for asset in job.asset],
            "env": dict(variable.split("=", 1) for variable in job.env),
        }
        answers = [self.answer(engine.verify(case)) for engine in self.engines]
        for engine, answer in zip(self.engines, answers, strict=True):
            if answer != answers[0]:
                sys.exit(f"{engine.name} has another verdict than {self.engines[0].name}: {answer}, {answers[0]}")
        return answers[0]

    def answer(self, verdict: dict[str, Any]) -> tuple[int, str]:
        """The exit code and the text that the Python verifier would have."""
        why = verdict.get("why") or ""
        # An engine can have one message for two traps, and a small stack. All else must be decided.
        is_undecidable = "cannot tell the outcome" in why or "need a larger stack" in why
        if verdict["verdict"] == "agree" or is_undecidable:
            return 0, f"agree: claim {verdict['proof']['claim']},"
        return EXIT_CODES.get(verdict["verdict"], 2), f"{verdict['verdict']}: {why}"

    def battery(self) -> None:
        """Runs the modules with which `node doctor` compares engines, and one that multiplies doubles."""
        binaries = []
        for module in [*(ROOT / "host/compare/battery").glob("*.wat"), ROOT / "examples/verifier/doubles.wat"]:
            binaries.append(self.work / f"{module.stem}.wasm")
            self.run_node("module", "add", module, "--name", module.stem)
            self.run_node("module", "export", module.stem, binaries[-1])
        self.any_outcome(binaries)

    def script(self) -> None:
        """An argument that is the path of an asset, as that of a Python script is, need not be given."""
        data, module = self.work / "small", ROOT / "guest-workloads/dist/word-count-rust.wasm"
        asset = f"script.py={data}"
        self.run_node("run", "--module", module, "--out", self.work, "--asset", asset, "--arg=/assets/script.py", data)
        code, text = self.verify(self.work / "small.proof", data, "--module", module, "--asset", asset)
        if code != 0:
            sys.exit(f"the argument is not found: {text}")

    def cpython(self) -> None:
        """CPython, with a script that prints the sum of many numbers."""
        data, script, module = self.work / "small", self.work / "sum.py", self.work / "python.wasm"
        self.run_node("module", "get", "python")
        script.write_text("print(sum(range(10**5)))")
        self.run_node("module", "export", "python", module)
        self.run_node("run", "--python", script, "--out", self.work, data)
        assert (self.work / "small.output").read_text() == "4999950000\n"
        code, text = self.verify(self.work / "small.proof", data, "--module", module, "--asset", f"sum.py={script}")
        assert code == 0, text
        print("CPython agrees")

    def little_memory(self, project: Path) -> None:
        """An engine that refuses memory cannot decide. A guest can take another way then, which refutes no claim."""
        data, file = self.work / "small", self.work / "small.proof"
        for name, text in {"large": LARGE, "careful": CAREFUL}.items():
            source, module = self.work / f"{name}.wat", self.work / f"{name}.wasm"
            source.write_text(text)
            self.run_node("module", "add", source, "--name", name)
            self.run_node("module", "export", name, module)
            self.run_node("run", "--module", module, "--memory", "4GiB", "--out", self.work, data)
            check = [project / "node_modules/compute-verify/cli.js", file, data, module]
            for options, expected in {(): "agree", ("--wasm-max-mem-pages=1000",): "unverifiable"}.items():
                said = subprocess.run(["node", *options, *check], capture_output=True, text=True).stdout
                assert said.startswith(f"{expected}: "), f"{name} with {options}: {said}"
            # With so little address space, Node.js can fail anywhere.
            for gibibytes in (1, 4, 12, 16):
                space = ["prlimit", f"--as={gibibytes << 30}", "node"]
                said = subprocess.run([*space, *check], capture_output=True, text=True).stdout
                assert not said.startswith("disagree"), f"{name} in {gibibytes} GiB: {said}"

    def old_nodejs(self, project: Path) -> None:
        """An older Node.js gives no verdict. Uses the files of `little_memory`."""
        files = [self.work / name for name in ("small.proof", "small", "careful.wasm")]
        older = self.work / "older.cjs"
        older.write_text("Object.defineProperty(process.versions, 'node', { value: '20.20.2' });")
        command = ["node", "--require", older, project / "node_modules/compute-verify/cli.js", *files]
        ran = subprocess.run(command, capture_output=True, text=True)
        assert (ran.returncode, ran.stdout) == (2, "") and "needs Node.js 26" in ran.stderr, ran

    def any_outcome(self, modules: list[Path]) -> None:
        """Runs modules, and checks the proofs of whatever they do. Modules that the node refuses are left out."""
        data, agreed = self.work / "small", 0
        file = self.work / f"{data.name}.proof"
        for module in modules:
            file.unlink(missing_ok=True)
            command = [self.node, "--data-dir", self.work / "data", "compute", "run", "--gas", "10000000"]
            subprocess.run([*command, "--module", module, "--out", self.work, data], capture_output=True, check=False)
            if not file.exists():
                continue
            code, text = self.verify(file, data, "--module", module)
            if code != 0:
                sys.exit(f"{module}: {text}")
            agreed += 1
        assert agreed > len(modules) / 2, f"the node ran only {agreed} of {len(modules)} modules"
        print(f"{agreed} of {len(modules)} modules agree")

    def reports(self, answer: tuple[int, str], expected: int, field: str) -> bool:
        """Some false claims contradict themselves. The node's own code finds that before a run."""
        return answer[0] == expected or answer[1].startswith("invalid: ")


@contextmanager
def served(folder: Path) -> Iterator[str]:
    """The address of a server of the files in a folder."""

    class Quiet(http.server.SimpleHTTPRequestHandler):
        def log_message(self, format: str, *args: object) -> None:
            pass

    handler = functools.partial(Quiet, directory=str(folder))
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def install(work: Path) -> Path:
    """Packs the package, and installs it in an empty project. Returns its folder there."""
    sources = shutil.copytree(ROOT / "javascript", work / "sources", ignore=shutil.ignore_patterns("target"))
    subprocess.run([sources / "pack.sh", work], check=True, stdout=subprocess.DEVNULL)
    (archive,) = work.glob("compute-verify-*.tgz")
    project = work / "project"
    project.mkdir()
    (project / "package.json").write_text('{"private": true}')
    subprocess.run(["npm", "install", "--offline", "--no-audit", "--no-fund", archive], cwd=project, check=True,
                   stdout=subprocess.DEVNULL)
    return project


def check_stops(project: Path) -> None:
    """Stops checks at each moment of their start. A worker that went on would keep the program from its end."""
    script = """
        import { verify } from 'compute-verify';
        import { readFileSync } from 'node:fs';
        const proof = readFileSync(process.argv[2]);
        await verify({ proof });
        for (let turns = 0; turns < 12; turns++) {
          const stop = new AbortController();
          const verdict = verify({ proof }, { signal: stop.signal });
          for (let turn = 0; turn < turns; turn++) await null;
          stop.abort();
          await verdict.then(() => process.exit(1), () => {});
        }"""
    (project / "stop.mjs").write_text(script)
    proof = ROOT / "tests/vectors/proof-v2-done.proof"
    subprocess.run(["node", project / "stop.mjs", proof], check=True, timeout=TIMEOUT_S)


def check_video(project: Path) -> None:
    """Checks the proof of a released video, with its own files and with others."""
    released = ROOT / "tests/releases/37d1d10b"
    proof, source, video = (released / name for name in ("clip.webm.proof", "clip.mp4", "clip.webm"))
    modules = [project / f"{name}.wasm" for name in ("film", "video", "sound")]
    for module in modules:
        module.write_bytes(gzip.decompress((released / f"{module.name}.gz").read_bytes()))
    forged, cut, claimed = (project / name for name in ("forged.webm", "cut.proof", "claimed.proof"))
    forged.write_bytes(video.read_bytes().replace(b"webm", b"WEBM", 1))
    cut.write_bytes(proof.read_bytes()[:-9])
    contents = gzip.decompress(proof.read_bytes()[8:])
    claimed.write_bytes(proof.read_bytes()[:8] + gzip.compress(contents.replace(b"webm", b"mp4 ", 1)))
    for arguments, expected in [
        ([proof, video, source, *modules], "agree: "),
        ([proof, video], "unverifiable: a file is missing: the source video"),
        ([proof, video, source, modules[0]], "unverifiable: a file is missing: the module"),
        ([proof, forged], "not comparable: files[0]"),
        ([proof, video, "--arg", "mp4 1080"], "not comparable: the proof is of another conversion"),
        ([claimed, video, source, *modules], "disagree: job 1 of"),
        ([cut], "invalid: "),
    ]:
        command = ["node", project / "node_modules/compute-verify/cli.js", *arguments]
        said = subprocess.run(command, capture_output=True, text=True).stdout
        assert said.startswith(expected), f"{arguments}: {said}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("node", type=Path)
    parser.add_argument("--browsers", action="store_true", help="also check in Chromium and Firefox")
    parser.add_argument("--chromium", default=shutil.which("chromium"))
    parser.add_argument("--chromedriver", default=shutil.which("chromedriver"))
    parser.add_argument("--firefox", default="firefox-esr")
    parser.add_argument("--modules", type=Path, help="a folder of modules, each of which also runs")
    parser.add_argument("--most", type=int, help="run only so many of them")
    arguments = parser.parse_args()
    require("nodejs", "npm")
    if arguments.browsers:
        require(arguments.chromium or "chromium", arguments.chromedriver or "chromedriver", arguments.firefox)
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        work = Path(directory)
        project = install(work)
        engines: list[Engine] = [NodeJs(project)]
        check = JavaScriptCheck(arguments.node.resolve(), work, engines)
        assert check.run_node("--help"), "the node does not run"
        check_stops(project)
        check_video(project)
        (work / "packs").mkdir()
        PackChecks(Node(arguments.node.resolve(), work / "packs"), project / "node_modules/compute-verify/cli.js").all()
        (work / "package").symlink_to(project / "node_modules/compute-verify")
        (work / "package/index.html").write_text("<!DOCTYPE html><title>Test</title>")
        address = f"{stack.enter_context(served(work))}/package/index.html"
        if arguments.browsers:
            engines.append(chromium(arguments.chromium, arguments.chromedriver, address, work))
            firefox = Firefox(arguments.firefox, work)
            stack.callback(firefox.quit)
            firefox.open(address)
            engines.append(Page("Firefox", firefox.js, work))
        # The package has neither `--key` nor `--output`; `tests/conformance` gives it false outputs.
        with mock.patch.multiple(verifier, check_output_and_key=mock.DEFAULT, check_invented_stream=mock.DEFAULT):
            verifier.run(check)
        check.battery()
        check.script()
        check.cpython()
        check.little_memory(project)
        check.old_nodejs(project)
        if arguments.modules:
            check.any_outcome(sorted(arguments.modules.glob("*.wasm"))[: arguments.most])
        print(f"checked in {' and '.join(engine.name for engine in engines)}")


if __name__ == "__main__":
    main()
