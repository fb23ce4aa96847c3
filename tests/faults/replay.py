#!/usr/bin/env python3
"""Plants faults, one patch at a time, and checks that tests fail.

    tests/faults/replay.py [NAME...]

The first line of each patch names the tests that must fail: those of the patched package if `OPTIONS` has it, and
else crash tests. A first word such as `it:` names another key of `OPTIONS`. For a patch of a verifier, the line has
options of the conformance suite. A patch is in the working tree while its tests build or run; `.ci/run faults` works
on a copy. Each NAME is a part of a patch's name and selects it; without a NAME, all patches are tried. A Rust test that
hangs counts as failed, because some of these faults let a guest run for ever.
"""

import json
import os
import pathlib
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[1]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()

# Cargo's options for each test program. An unoptimized build of the meter takes seconds for each fault.
OPTIONS = {
    "meter": ["--package", "compute-meter", "--test", "meter", "--config", "profile.dev.package.compute-meter.opt-level=0"],
    "crash": ["--test", "crash"],
    "base": ["--package", "compute-base", "--lib"],
    "write_back": ["--package", "compute-write-back", "--lib"],
    "split": ["--package", "compute-split", "--lib"],
    "sandbox": ["--package", "compute-sandbox", "--lib"],
    "layout": ["--package", "compute-layout", "--lib"],
    "view": ["--package", "compute-view", "--test", "files"],
    "agents": ["--package", "compute-agents", "--lib"],
    "cluster": ["--test", "cluster"],
    "it": ["--test", "it"],
}

# Characters of a test's message that are shown.
MESSAGE_CHARS_MAX = 160

# All of these tests together take less time without a fault.
SECONDS_MAX = 300


def tests_that_catch(patch: pathlib.Path) -> list[str]:
    return patch.read_text().splitlines()[0].rpartition(": ")[2].split()


def suite_of(patch: pathlib.Path) -> str:
    if named := re.match(r"Caught by: (\w+): ", patch.read_text()):
        return named[1]
    if tests_that_catch(patch)[0].startswith("--"):
        return "conformance"
    return next((suite for suite in OPTIONS if f"+++ b/host/{suite}/" in patch.read_text()), "crash")


def build(suite: str) -> str:
    """Returns the path of a test program."""
    command = ["cargo", "test", *OPTIONS[suite], "--no-run", "--message-format=json-render-diagnostics"]
    built = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    if built.returncode != 0:
        sys.exit(f"the tests do not compile:\n{built.stderr}")
    messages = map(json.loads, built.stdout.splitlines())
    return next(it["executable"] for it in messages if it.get("executable") and it["profile"]["test"])


@contextmanager
def applied(patch: pathlib.Path) -> Iterator[None]:
    subprocess.run(["git", "apply", patch], cwd=ROOT, check=True)
    try:
        yield
    finally:
        subprocess.run(["git", "apply", "--reverse", patch], cwd=ROOT, check=True)


def run(program, filters):
    """Returns the first test that fails, if any, and its message. Kills the other tests, and tests that hang."""
    process = subprocess.Popen(
        [program, "--nocapture", *filters], cwd=ROOT, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        env={**os.environ, "RUST_BACKTRACE": "0", "RUST_TEST_THREADS": "4", "CARGO_BIN_EXE_node": str(TARGET / "debug/node")},
    )
    timer = threading.Timer(SECONDS_MAX, process.kill)
    timer.start()
    output, failed = "", None
    with process:
        for line in process.stdout:
            output += line
            if failed := re.search(r"^test (\S+) \.\.\. FAILED$", line):
                process.kill()
                break
    timer.cancel()
    message = re.search(r"^thread .* panicked at .*\n(.*)", output, re.MULTILINE)
    if process.returncode == 0:
        return [] if re.search(r"^running [1-9]", output, re.MULTILINE) else ["(no such test)"], ""
    died = "(hangs)" if process.returncode == -signal.SIGKILL else "(the test program died)"
    return [failed[1] if failed else died], message[1] if message else ""


def build_node() -> None:
    subprocess.run(["cargo", "build", "--quiet"], cwd=ROOT, check=True)


def run_conformance(patch: pathlib.Path) -> tuple[list[str], str]:
    """Returns the number of failed cases as a text, if there are any, and the first of them."""
    command = [ROOT / "tests/conformance/check.py", TARGET / "debug/node", *tests_that_catch(patch)]
    ran = subprocess.run(command, capture_output=True, text=True)
    failed = re.findall(r"^FAILED: (.*)", ran.stdout, re.MULTILINE)
    if ran.returncode != 0 and not failed:
        sys.exit(f"the conformance suite does not run:\n{ran.stderr}")
    return ([f"failed cases: {len(failed)}"], failed[0]) if failed else ([], "")


def run_without_faults(suite: str, patches: list[pathlib.Path]) -> list[tuple[list[str], str]]:
    if suite == "conformance":
        build_node()
        return [run_conformance(patch) for patch in patches]
    return [run(build(suite), sorted({name for patch in patches for name in tests_that_catch(patch)}))]


def run_with(patch: pathlib.Path) -> tuple[list[str], str]:
    with applied(patch):
        if suite_of(patch) == "conformance":
            build_node()
            return run_conformance(patch)
        program = build(suite_of(patch))
    return run(program, tests_that_catch(patch))


def main():
    began = time.monotonic()
    chosen = sys.argv[1:]
    patches = sorted(HERE.glob("*.patch"))
    if chosen:
        patches = [patch for patch in patches if any(part in patch.name for part in chosen)]
    if not patches:
        sys.exit("no patch has such a name")
    for suite in sorted(set(map(suite_of, patches))):
        for failed, message in run_without_faults(suite, [patch for patch in patches if suite_of(patch) == suite]):
            if failed:
                sys.exit(f"the tests fail without a fault: {', '.join(failed)}: {message}")

    missed = 0
    for patch in patches:
        failed, message = run_with(patch)
        verdict = "".join(failed) or "MISSED"
        is_caught = failed and failed != ["(no such test)"]
        missed += not is_caught
        print(f"{'ok    ' if is_caught else 'FAILED'}  {patch.stem:60}  {verdict}", flush=True)
        if is_caught and message:
            # A reader must decide whether the test failed for the right reason.
            print(f"        {message[:MESSAGE_CHARS_MAX]}", flush=True)
    print(f"{len(patches) - missed} of {len(patches)} faults are caught, in {time.monotonic() - began:.0f} s")
    sys.exit(missed > 0)


if __name__ == "__main__":
    main()
