#!/usr/bin/env python3
"""Generate clients from the OpenAPI description, and run a slice and a task with each.

Users generate theirs in the same way: openapi-python-client for Python, and openapi-typescript with openapi-fetch for
TypeScript. Usage: clients.py NODE FOLDER, where FOLDER has a `node_modules` with the packages for TypeScript.
"""

import importlib
import shutil
import subprocess
import sys
import time
import urllib.request
from io import BytesIO
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from harness import TIMEOUT_S, node_under_test, require

HERE = Path(__file__).resolve().parent


def generate_for_python(description: Path, folder: Path) -> None:
    generator = Path(sys.executable).with_name("openapi-python-client")
    command = [generator, "generate", "--path", description, "--output-path", folder, "--meta", "none"]
    # It warns of the courier's media types, for which nobody needs a generated client.
    made = subprocess.run(command, capture_output=True, text=True)
    assert made.returncode == 0, made.stderr + made.stdout


def use_from_python(url: str, folder: Path) -> None:
    sys.path.insert(0, str(folder.parent))

    def module(name: str):  # noqa: ANN202 (generated modules have no type before they exist)
        return importlib.import_module(f"{folder.name}.{name}")

    client = module("client").Client(base_url=url)
    types, workload = module("types"), module("models").ReferenceWorkload.TRANSCODE

    def slice_of(text: bytes):  # noqa: ANN202
        return types.File(payload=BytesIO(text), mime_type="application/octet-stream")

    run, show = module("api.slices.run_slice"), module("api.tasks.show_task")
    proof = run.sync(client=client, body=slice_of(b"a slice"), workload=workload, id="from-python")
    assert (proof.slice_id, proof.outcome.code, proof.job.input_.bytes_) == ("from-python", "done", 7), proof
    task = run.sync(client=client, body=slice_of(b"a task"), workload=workload, prefer="respond-async")
    began = time.monotonic()
    while task.state not in ("done", "failed"):
        assert time.monotonic() < began + TIMEOUT_S, task
        time.sleep(0.05)
        task = show.sync(task.task, client=client)
    assert (task.outcome, task.output_bytes) == ("done", 0), task
    listed = module("api.slices.list_all_runs").sync(client=client)
    assert [listed_run.task or None for listed_run in listed.runs] == [task.task, None], listed


def use_from_typescript(url: str, description: Path, packages: Path, folder: Path) -> None:
    shutil.copy(HERE / "client.ts", folder)
    (folder / "package.json").write_text('{"type": "module"}')
    (folder / "node_modules").symlink_to(packages)
    tools = packages / ".bin"
    generate = [tools / "openapi-typescript", description, "-o", "api.d.ts"]
    subprocess.run(generate, cwd=folder, check=True, capture_output=True)
    options = ["--strict", "--target", "es2022", "--module", "nodenext", "--types", "node", "--skipLibCheck"]
    subprocess.run([packages / "typescript-7/bin/tsc", *options, "client.ts"], cwd=folder, check=True)
    subprocess.run(["node", "client.js", url], cwd=folder, check=True)


if __name__ == "__main__":
    require("nodejs")
    with node_under_test() as node, node.serving() as url:
        description, python, typescript = (node.work / name for name in ["openapi.json", "generated", "typescript"])
        urllib.request.urlretrieve(url + "/v1/openapi.json", description)
        generate_for_python(description, python)
        use_from_python(url, python)
        print("a generated client for Python runs a slice and a task")
        typescript.mkdir()
        use_from_typescript(url, description, Path(sys.argv[2]).resolve() / "node_modules", typescript)
        print("generated types for TypeScript run a slice and a task")
