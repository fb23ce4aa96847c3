#!/usr/bin/env python3
"""Compares real WASI programs in the node with the same programs in the command line of wasmtime.

    tests/programs/run.sh target/release/node target/programs

The script runs each command of examples/programs/README.md as written. For each `compute run`, it
runs the same program in wasmtime, with the same files, arguments, environment and standard input.
The outputs must be equal, bit for bit. Then `compute verify` runs the same job on all engines.

CPython takes a minute or more to compile on all engines, so only --full verifies its jobs. With
--full, the jobs of CPython 3.12 also run in CPython 3.11.
"""

import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from gallery import ROOT, Job, Places, commands
from options import parser as options_of

# A larger module takes more than ten seconds to compile on all engines.
QUICK_MODULE_BYTES = 8 << 20

# The lines of system.py that must differ, each with its reason.
DIFFERENCES = {
    "top directory": "the world has `/dev`",
    "slice opened to write": "the slice cannot be changed",
    "standard input can seek": "the slice is a file",
    "standard output can seek": "the output is a file",
    "date": "the clock begins at the time that the job names",
    "random bytes": "they depend on the job",
    "hash of a text": "CPython seeds its hashes with random bytes",
    "bits of a NaN": "each NaN is canonical, and not that of the processor",
}


class Difference(Exception):
    """A result that is not the expected one."""


def check_run(command, shown, places, wasmtime):
    """Runs one `compute run` in both, and compares status and output."""
    job = Job(command)
    ran = places.run(command)
    if ran.returncode != 0:
        raise Difference(f"the node ended with {ran.returncode}: {ran.stderr}")
    output = job.result.read_bytes()
    if shown and output.decode() != shown:
        raise Difference(f"README shows another output than this one:\n{output.decode()}")
    with tempfile.TemporaryDirectory(prefix="programs-") as root:
        status, expected = job.in_wasmtime(wasmtime, job.module, Path(root))
    if status != 0 or output != expected:
        raise Difference(f"wasmtime ended with {status}, and {len(expected)} bytes of output; "
                         f"the node's output has {len(output)}")
    return f"{len(output)} bytes of output are equal"


def check_command(command, places):
    """Runs another command of the gallery, which must succeed."""
    ran = places.run(command)
    if ran.returncode != 0:
        raise Difference(f"the command ended with {ran.returncode}: {ran.stdout}{ran.stderr}")
    return ran.stdout.strip()


def check_engines(command, places):
    """Runs the job of one `compute run` on all engines."""
    job = Job(command)
    ran = places.run([places.node, "compute", "verify", "--engines=all", "--runs=1", "--jobs=1",
                      *job.options, job.slice])
    if ran.returncode != 0:
        raise Difference(f"the engines disagree: {ran.stdout}{ran.stderr}")
    return "equal on all engines"


def check_system(places, wasmtime, python):
    """Compares each line of system.py. Lines in DIFFERENCES must differ, and others must not."""
    program, script = places.programs / f"{python}.wasm", ROOT / "tests/programs/system.py"
    command = [str(places.node), "run", "--module", str(program), "--arg=/in/slice",
               "--out", str(places.out), str(script)]
    job, ran = Job(command), places.run(command)
    if "the guest failed with code 3" not in ran.stderr:
        raise Difference(f"the program did not end with 3: {ran.stderr}")
    with tempfile.TemporaryDirectory(prefix="programs-") as root:
        status, expected = job.in_wasmtime(wasmtime, job.module, Path(root))
    ours, theirs = job.result.read_text().splitlines(), expected.decode().splitlines()
    if status != 3 or len(ours) != len(theirs):
        raise Difference(f"wasmtime ended with {status}, after {len(theirs)} lines; "
                         f"the node printed {len(ours)}")
    different = {line.split(":")[0]: (line, other)
                 for line, other in zip(ours, theirs) if line != other}
    unexpected = different.keys() ^ DIFFERENCES.keys()
    wrong = [f"{name}: {different.get(name, 'equal')}" for name in unexpected]
    if wrong:
        raise Difference("these lines are not as expected:\n" + "\n".join(wrong))
    return f"{len(ours) - len(different)} lines are equal, {len(different)} differ on purpose"


def main():
    parser = options_of("Compare programs in the node and in wasmtime.")
    parser.add_argument("--full", action="store_true",
                        help="also verify CPython on all engines, and try another version")
    options = parser.parse_args()
    failed = []

    def attempt(name, check, *args):
        start = time.monotonic()
        try:
            result = check(*args)
        except (Difference, OSError, subprocess.TimeoutExpired) as error:
            failed.append(name)
            result = f"FAILED: {error}"
        print(f"{name}: {result} ({time.monotonic() - start:.1f} s)", flush=True)

    with tempfile.TemporaryDirectory(prefix="programs-") as work:
        places = Places(options.node, options.programs, Path(work))
        for command, shown in commands(places):
            if command[1] != "run":
                words = command[1:2] if command[0] == str(places.node) else command[:1]
                attempt(shlex.join(words), check_command, command, places)
                continue
            job = Job(command)
            name = f"{job.module.stem}, {job.slice.name}"
            attempt(name, check_run, command, shown, places, options.wasmtime)
            if options.full or job.module.stat().st_size <= QUICK_MODULE_BYTES:
                attempt(name, check_engines, command, places)
            if options.full and job.module.stem == "cpython-3.12":
                other = [word.replace("cpython-3.12", "cpython-3.11") for word in command]
                name = f"cpython-3.11, {job.slice.name}"
                attempt(name, check_run, other, shown, places, options.wasmtime)
        for python in ["cpython-3.12", "cpython-3.11"][:1 + options.full]:
            name = f"{python}, calls of the system"
            attempt(name, check_system, places, options.wasmtime, python)
    if failed:
        sys.exit(f"{len(failed)} checks failed: {'; '.join(failed)}")


if __name__ == "__main__":
    main()
