"""Gives a case to each verifier as its manual says, and translates the answer."""

import io
import json
import shutil
import subprocess
import threading
from argparse import Namespace
from base64 import b64encode
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, redirect_stdout
from dataclasses import dataclass
from enum import Flag, auto
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import compute_node
import verify as example
from cases import Case, outputs
from click_through import Browser
from files import ARGUMENTS, ASSET, ENVIRONMENT, MODULE, Files, below, job_options, texts
from forgery import OUTPUT
from forms import FORMS
from harness import ROOT, TIMEOUT_S, Node
from kinds import KINDS
from replay_server import replaying


class Verdict(Flag):
    CONFIRMED = auto()
    PARTLY = auto()
    """Confirmed, but a file is listed as not checked, or as changed after a session."""
    REFUTED = auto()
    UNDECIDED = auto()
    CRASHED = auto()


class Answer(NamedTuple):
    verdict: Verdict
    text: str


BY_EXIT_CODE = {0: Verdict.CONFIRMED, 1: Verdict.REFUTED, 2: Verdict.UNDECIDED}


@dataclass
class Delivery:
    """A case in one form, on disk."""

    case: Case
    form: str
    entries: Files
    directory: Path

    @property
    def proof(self) -> Path:
        return self.directory / (KINDS[self.case.kind].proof if self.form == "loose" else FORMS[self.form].FILE)

    @property
    def inputs(self) -> list[Path]:
        name = KINDS[self.case.kind].input
        return [self.directory / name] if name and (self.directory / name).exists() else []

    @property
    def outputs(self) -> list[Path]:
        """The files, or the directory of a tree."""
        return [self.directory / name for name in ([OUTPUT] if below(self.entries, OUTPUT) else outputs(self.entries))]

    @property
    def environment(self) -> dict[str, str]:
        return dict(text.partition("=")[::2] for text in texts(self.entries, ENVIRONMENT))

    def key_option(self, option: str) -> list[str]:
        return [option, self.case.key] if self.case.key else []


class Verifiers(ExitStack):
    """The programs of a buyer, whose node has run none of the jobs. Each public method is one verifier."""

    def __init__(self, buyer: Node) -> None:
        super().__init__()
        self._buyer = buyer
        self._locks = {name: threading.Lock() for name in ["node.js", "example", "chromium"]}
        self._page = buyer.work / "verify.html"
        buyer.output("proof", "page", self._page)

    def _command(self, delivery: Delivery, *arguments: object) -> Answer:
        command = [self._buyer.program, *arguments]
        options = {"capture_output": True, "text": True, "timeout": TIMEOUT_S}
        ran = subprocess.run(command, cwd=delivery.directory, env=self._buyer.env, **options)
        # A wrong option has the exit code of `unverifiable`.
        is_misused = "try '--help'" in ran.stderr
        verdict = Verdict.CRASHED if is_misused else BY_EXIT_CODE.get(ran.returncode, Verdict.CRASHED)
        return Answer(verdict, ran.stdout or ran.stderr)

    def verify(self, delivery: Delivery, *options: object) -> Answer:
        job = [*delivery.inputs, *job_options(delivery.entries)] if delivery.form == "loose" else []
        key = delivery.key_option("--key")
        answer = self._command(delivery, "verify", "--json", delivery.proof, *job, *key, *options)
        if answer.verdict == Verdict.CONFIRMED and any(map(has_reservation, answer.text.splitlines())):
            return Answer(Verdict.PARTLY, answer.text)
        return answer

    def answer(self, delivery: Delivery) -> Answer:
        return self.verify(delivery, "--answer", delivery.proof.with_suffix(""))

    def check(self, delivery: Delivery) -> Answer:
        files = [f"--input={path}" for path in delivery.inputs] + [f"--output={path}" for path in delivery.outputs]
        return self._command(delivery, "proof", "check", delivery.proof, *files)

    def validate(self, delivery: Delivery) -> Answer:
        return self._command(delivery, "proof", "validate", delivery.proof, *delivery.key_option("--signer"))

    def python(self, delivery: Delivery) -> Answer:
        given: dict[str, Any] = {"input": delivery.inputs[0], "output": next(iter(delivery.outputs), None)}
        if delivery.case.kind == "conversion":
            given["output"] = {f"picture{path.suffix}": path for path in delivery.outputs}
        if delivery.case.kind.startswith("reduced"):
            given["part_outputs"] = delivery.proof.with_suffix(".parts")
        try:
            checked = compute_node.check(delivery.proof, signer=delivery.case.key, **given)
        except (compute_node.InvalidProof, FileNotFoundError) as error:
            return Answer(Verdict.UNDECIDED, str(error))
        return Answer(Verdict.CONFIRMED if checked else Verdict.REFUTED, repr(checked))

    def client(self, delivery: Delivery) -> Answer:
        """Orders the job with `Node.run`, from a server that answers with the case."""
        files = delivery.entries
        module = compute_node.proof.digest(files[MODULE]).hex()
        job = {"args": texts(files, ARGUMENTS), "env": delivery.environment, "assets": {"table": files[ASSET]}}
        with replaying(files) as url, compute_node.Node(url, key=delivery.case.key, patience=0) as node:
            try:
                return Answer(Verdict.CONFIRMED, repr(node.run(module, delivery.inputs[0], **job)))
            except compute_node.NodeError as error:
                is_false = isinstance(error, compute_node.InvalidProof)
                return Answer(Verdict.REFUTED if is_false else Verdict.UNDECIDED, str(error))

    def example(self, delivery: Delivery) -> Answer:
        """Calls `main` in this process, because the imports take longer than the check."""
        directory, files = delivery.directory, delivery.entries
        job = [option.replace("job/", f"{directory}/job/") for option in job_options({MODULE: b"", **files})]
        metered = self._buyer.work / f"{delivery.case.kind}.metered"
        arguments = [delivery.proof, directory / "input/data", *job, f"--metered={metered}"]
        with self._locks["example"], command_line(*arguments, *delivery.key_option("--key")) as printed:
            verdict = BY_EXIT_CODE[example.main()]
        is_partly = verdict == Verdict.CONFIRMED and "not checked" in printed.getvalue()
        return Answer(Verdict.PARTLY if is_partly else verdict, printed.getvalue())

    @cached_property
    def _node_js(self) -> "subprocess.Popen[str]":
        package = self._buyer.work / "javascript"
        shutil.copytree(ROOT / "javascript", package, ignore=shutil.ignore_patterns("target"))
        shutil.copy(package / "dist/verify.wasm", package)
        command = ["node", Path(__file__).with_name("verify.mjs"), package, self._page]
        return self.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def javascript(self, delivery: Delivery, verifier: str = "package") -> Answer:
        request = {"proof": delivery.proof.read_bytes()} if delivery.form == "pack" else separate_files(delivery)
        line = json.dumps({"verifier": verifier, **request}, default=lambda data: b64encode(data).decode())
        with self._locks["node.js"]:
            print(line, file=self._node_js.stdin, flush=True)
            text = self._node_js.stdout.readline()
        verdicts = {"agree": Verdict.CONFIRMED, "disagree": Verdict.REFUTED}
        return Answer(verdicts.get(json.loads(text)["verdict"], Verdict.UNDECIDED), text)

    def page(self, delivery: Delivery) -> Answer:
        return self.javascript(delivery, "page")

    @cached_property
    def _browser(self) -> Browser:
        options = {"chromium": shutil.which("chromium"), "chromedriver": shutil.which("chromedriver"), "axe": None}
        browser = Browser(Namespace(screenshots=self._buyer.work, **options))
        self.callback(browser.driver.quit)
        return browser

    def chromium(self, delivery: Delivery) -> Answer:
        """Drops the file on a page that the buyer trusts, and reads the headings."""
        script = "return running.hidden && [...verdict.querySelectorAll('h2, h3')].map((it) => it.textContent)"
        with self._locks["chromium"]:
            self._browser.open(self._page.as_uri())
            self._browser.find("#files").send_keys(str(delivery.proof))
            headings = self._browser.until("a verdict", lambda: self._browser.js(script))
            text = self._browser.text("#verdict")
        verdicts = {"Agrees": Verdict.CONFIRMED, "Disagrees": Verdict.REFUTED}
        return Answer(verdicts.get(headings[-1], Verdict.UNDECIDED), text)


def has_reservation(line: str) -> bool:
    """Returns whether a line of `verify --json` excepts a file from its verdict."""
    report = json.loads(line)
    unchecked = [part["part"] for part in report.get("checks", []) if part["status"] == "not checked"]
    is_edited = any(change["step"] is None for change in report.get("from_outside", []))
    return is_edited or "output" in unchecked


def separate_files(delivery: Delivery) -> dict[str, object]:
    """Returns the argument of JavaScript's `verify` for loose files, or for those of a page."""
    files = {name: data for name, data in delivery.entries.items() if name not in (ARGUMENTS, ENVIRONMENT)}
    files = {name.removeprefix("result/"): data for name, data in files.items()}
    proof = Path(KINDS[delivery.case.kind].proof).name
    return {
        "proof": files.pop(proof, b""),
        "files": list(files.values()),
        "names": {"proof": proof, "files": list(files), "is_whole_tree": True},
        "args": texts(delivery.entries, ARGUMENTS),
        "env": delivery.environment,
    }


@contextmanager
def command_line(*arguments: object) -> Iterator[io.StringIO]:
    with patch("sys.argv", ["verify.py", *map(str, arguments)]), redirect_stdout(io.StringIO()) as printed:
        yield printed
