#!/usr/bin/env python3
"""Plants faults in the meter, one patch at a time, and checks that its tests fail.

    tests/meter/faults/replay.py [NAME...]

The first line of each patch names the tests that must fail. The sources are copied below the target directory and
patched there; the working tree does not change. Each NAME is a part of a patch's name and selects it; without a NAME,
all patches are tried. A test that hangs counts as failed, because some of these faults let a guest run for ever.
"""

import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import sys
import threading
import time

HERE = pathlib.Path(__file__).resolve().parent
ROOT = HERE.parents[2]
TARGET = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", ROOT / "target")).resolve()
SCRATCH = TARGET / "faults"
PATCHED = pathlib.Path("host/meter")

# Characters of a test's message that are shown.
MESSAGE_CHARS_MAX = 160

# All of these tests together take less time without a fault.
SECONDS_MAX = 300


def tests_that_catch(patch: pathlib.Path) -> list[str]:
    return patch.read_text().splitlines()[0].removeprefix("Caught by: ").split()


def copy_sources():
    shutil.rmtree(SCRATCH, ignore_errors=True)

    def unwanted(directory, names):
        return [name for name in names if name in (".git", "target") or pathlib.Path(directory, name) == TARGET]

    # The copies get new modification times. Cargo would not rebuild sources that are older than the last build, which
    # had a fault.
    shutil.copytree(ROOT, SCRATCH, ignore=unwanted, copy_function=shutil.copy)
    # Cargo identifies packages by name and version, not by directory. Another version separates the artifacts of the
    # copy from those of the working tree. Both share their dependencies.
    manifest = SCRATCH / PATCHED / "Cargo.toml"
    text = re.sub(r'^version = "(.*)"$', r'version = "\1-faults"', manifest.read_text(), count=1, flags=re.MULTILINE)
    manifest.write_text(text)


def restore_meter():
    for source in (ROOT / PATCHED).rglob("*.rs"):
        copy = SCRATCH / source.relative_to(ROOT)
        # Only changed files are written, so that cargo compiles no more than necessary.
        if copy.read_bytes() != source.read_bytes():
            copy.write_bytes(source.read_bytes())


def build():
    """Returns the test program and an empty message, or None and the compiler's message."""
    command = ["cargo", "test", "--offline", "--test", "meter", "--no-run", "--message-format=json-render-diagnostics"]
    # An incremental, unoptimized build of the meter and its tests takes seconds for each fault.
    command += ["--config", "profile.dev.package.compute-meter.opt-level=0"]
    environment = {**os.environ, "CARGO_TARGET_DIR": str(TARGET), "CARGO_INCREMENTAL": "1"}
    built = subprocess.run(command, cwd=SCRATCH, env=environment, capture_output=True, text=True)
    programs = [
        message["executable"]
        for message in map(json.loads, built.stdout.splitlines())
        if message.get("executable") and message["target"]["name"] == "meter"
    ]
    return (programs[0], "") if built.returncode == 0 and programs else (None, built.stderr)


def run(program, filters):
    """Returns the first test that fails, if any, and its message. Kills the other tests, and tests that hang."""
    process = subprocess.Popen(
        [program, "--nocapture", *filters], cwd=SCRATCH, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
        env={**os.environ, "RUST_BACKTRACE": "0", "RUST_TEST_THREADS": "4"},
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


def main():
    began = time.monotonic()
    chosen = sys.argv[1:]
    patches = sorted(HERE.glob("*.patch"))
    if chosen:
        patches = [patch for patch in patches if any(part in patch.name for part in chosen)]
    if not patches:
        sys.exit("no patch has such a name")
    copy_sources()
    program, error = build()
    if program is None:
        sys.exit(f"the meter's tests do not compile:\n{error}")
    filters = {patch: tests_that_catch(patch) for patch in patches}
    failed, message = run(program, sorted({name for names in filters.values() for name in names}))
    if failed:
        sys.exit(f"the tests fail without a fault: {', '.join(failed)}: {message}")

    missed = 0
    for patch in patches:
        restore_meter()
        applied = subprocess.run(
            ["git", "apply", "--recount", "--unsafe-paths", f"--directory={SCRATCH}", str(patch)],
            cwd="/", capture_output=True, text=True,
        )
        if applied.returncode != 0:
            verdict = f"does not apply: {applied.stderr.strip()}"
        else:
            program, error = build()
            failed, message = run(program, filters[patch]) if program else ([], "")
            verdict = "".join(failed)
            verdict = verdict or ("MISSED" if program else f"does not compile: {error[-400:]}")
        is_caught = applied.returncode == 0 and program is not None and failed and failed != ["(no such test)"]
        missed += not is_caught
        print(f"{'ok    ' if is_caught else 'FAILED'}  {patch.stem:60}  {verdict}", flush=True)
        if is_caught and message:
            # A reader must decide whether the test failed for the right reason.
            print(f"        {message[:MESSAGE_CHARS_MAX]}", flush=True)
    print(f"{len(patches) - missed} of {len(patches)} faults are caught, in {time.monotonic() - began:.0f} s")
    sys.exit(missed > 0)


if __name__ == "__main__":
    main()
