"""Support for the scripts that check a node: prerequisites, commands, a server, and failures."""

import os
import re
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import TypeVar

ROOT = Path(__file__).resolve().parents[2]
# Longest wait for any one event.
TIMEOUT_S = 120

T = TypeVar("T")


def size(small: T, full: T) -> T:
    """Returns `full` if the variable `FULL_TESTS` is 1, as in `.ci/run full`, and otherwise `small`."""
    return full if os.environ.get("FULL_TESTS") == "1" else small


def require(*names: str) -> None:
    """Skips the script unless the machine has these programs, or prerequisites of `probes.txt`.

    Under `.ci/run` the script fails instead, unless the name is in the list `CI_MAY_LACK`.
    """
    lines = Path(__file__).with_name("probes.txt").read_text().splitlines()
    probes = dict(line.split(": ", 1) for line in lines if not line.startswith("#"))
    for name in names:
        if subprocess.run(["sh", "-c", probes.get(name, "command -v $0"), name], capture_output=True).returncode == 0:
            continue
        if (allowed := os.environ.get("CI_MAY_LACK")) is not None:
            if name not in allowed.split():
                sys.exit(f"CI needs `{name}`")
            with open(os.environ["CI_LACKS_FILE"], "a") as file:
                print(name, file=file)
        print(f"SKIPPED: {sys.argv[0]} needs `{name}`", file=sys.stderr)
        sys.exit(0)


def wait_until(event: str, is_true: Callable[[], object]) -> None:
    deadline = time.monotonic() + TIMEOUT_S
    while not is_true():
        if time.monotonic() > deadline:
            sys.exit(f"timeout while waiting for {event}")
        time.sleep(0.05)


def reserve_port() -> int:
    """Returns a loopback port for a server with `SO_REUSEADDR`. The kernel assigns it to no other socket."""
    holder = socket.socket()
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind(("127.0.0.1", 0))
    port: int = holder.getsockname()[1]
    holder.detach()
    return port


def ffmpeg(*arguments: object) -> "subprocess.CompletedProcess[bytes]":
    command = ["ffmpeg", "-nostdin", "-hide_banner", "-y", *map(str, arguments)]
    ran = subprocess.run(command, capture_output=True)
    if ran.returncode != 0:
        sys.exit(f"{' '.join(command)}\n{ran.stderr.decode(errors='replace')}")
    return ran


class Node:
    """The program under test, with a working directory that also holds its data."""

    def __init__(self, program: Path, work: Path) -> None:
        self.program, self.work, self.data, self.failures = program, work, work / "data", 0
        self.env = dict(os.environ, NODE_DATA_DIR=str(self.data))

    def run(self, *arguments: object) -> "subprocess.CompletedProcess[str]":
        command = [str(self.program), *map(str, arguments)]
        return subprocess.run(command, env=self.env, cwd=self.work, capture_output=True, text=True)

    def output(self, *arguments: object) -> str:
        """Runs a command that must succeed, and returns its standard output."""
        ran = self.run(*arguments)
        if ran.returncode != 0:
            sys.exit(f"`{' '.join(ran.args)}` ended with {ran.returncode}:\n{ran.stdout}{ran.stderr}")
        return ran.stdout

    def expect(self, condition: object, message: str) -> None:
        """Records a failure unless the condition holds. The script continues, and fails at its end."""
        if not condition:
            self.failures += 1
            print(f"FAILED: {message}", flush=True)

    def add_token(self, name: str, *permissions: str) -> str:
        """Adds a token to the config, and returns its secret."""
        options = [f"--permission={permission}" for permission in permissions]
        secret, _, config = self.output("token", "new", name, *options).partition("\n")
        self.configure(config[config.index("[tokens") :])
        return secret

    def configure(self, text: str) -> None:
        """Appends to the config."""
        self.data.mkdir(exist_ok=True)
        with (self.data / "config.toml").open("a") as config:
            print(text, file=config)

    @contextmanager
    def serving(self, *options: str) -> Iterator[str]:
        """Serves on a free port until the end of the block. Yields the URL when the node is ready."""
        log = self.work / "serve.log"
        command = [str(self.program), "serve", "--listen", "127.0.0.1:0", *options]

        def ready_url() -> str:
            if process.poll() is not None:
                sys.exit(f"the node ended with {process.returncode}:\n{log.read_text()}")
            if found := re.search(r"listening on (http://[0-9.:]+)", log.read_text()):
                try:
                    urllib.request.urlopen(f"{found[1]}/readyz").close()
                except OSError:
                    return ""
                return found[1]
            return ""

        with log.open("w") as file, subprocess.Popen(command, env=self.env, stderr=file) as process:
            try:
                wait_until("the node to be ready", ready_url)
                yield ready_url()
            finally:
                process.terminate()


class Converter(Node):
    """A node that converts files by one workload, to `FILE.output` in the directory `out`."""

    workload: str

    def try_convert(self, arguments: list[str], *files: Path) -> "subprocess.CompletedProcess[str]":
        options = [f"--arg={argument}" for argument in arguments]
        if len(arguments) > 1:
            options.append("--output-from=tree")
        return self.run("compute", "run", "--workload", self.workload, *options, "--out", "out", *files)

    def convert(self, argument: str, *files: Path) -> list[Path]:
        """Converts files, and moves each output to a name with the extension of its format."""
        self.output("compute", "run", "--workload", self.workload, f"--arg={argument}", "--out", "out", *files)
        suffix = f"{re.sub('[^a-z0-9]+', '-', argument)}.{argument.split()[0]}"
        return [(self.work / f"out/{file.name}.output").replace(self.work / f"{file.name}-{suffix}") for file in files]


@contextmanager
def node_under_test(kind: type[Node] = Node) -> Iterator[Node]:
    """Yields the node that the first argument names, in a temporary directory. Exits with 1 after a failure."""
    if len(sys.argv) < 2 or sys.argv[1].startswith("-"):
        sys.exit(sys.modules["__main__"].__doc__)
    with tempfile.TemporaryDirectory() as work:
        node = kind(Path(sys.argv[1]).resolve(), Path(work))
        subprocess.run([ROOT / "tests/support/share_code.sh", node.program, node.data], check=True)
        yield node
    if node.failures:
        sys.exit(f"{node.failures} checks failed")


def run_checks(kind: type[Node], checks: Iterable[Callable[..., None]]) -> None:
    with node_under_test(kind) as node:
        for check in checks:
            check(node)
