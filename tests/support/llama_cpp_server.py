"""Runs llama.cpp's server, as a reference."""

import json
import re
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from harness import wait_until

Post = Callable[[str, dict[str, Any]], Any]


@contextmanager
def llama_server(programs: Path, file: Path, context: int, *more: str) -> Iterator[Post]:
    log = file.with_suffix(".log")
    options = "--host 127.0.0.1 --port 0 --parallel 1 --threads 1 --flash-attn off --no-warmup --fit off"

    def ready_url() -> str:
        if process.poll() is not None:
            sys.exit(f"llama-server ended with {process.returncode}:\n{log.read_text(errors='replace')}")
        found = re.search(r"listening on (http://[0-9.:]+)", log.read_text(errors="replace"))
        return found[1] if found else ""

    def post(path: str, body: dict[str, Any]) -> Any:  # noqa: ANN401
        with urllib.request.urlopen(ready_url() + path, json.dumps(body).encode()) as response:
            return json.load(response)

    command = [programs / "llama-server", "--model", file, "--ctx-size", str(context), *options.split(), *more]
    with log.open("w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            wait_until("llama-server to be ready", ready_url)
            yield post
        finally:
            process.kill()
