#!/usr/bin/env python3
"""Measures real WASI programs in the node and in the command line of wasmtime.

    tests/programs/run.sh target/release/node target/programs measure

The output is a table of milliseconds. Both start from native code that was compiled before. The
first columns are medians of the time that passes; the runs of a job alternate between them:

- wasmtime: a whole process, with a module from `wasmtime compile`
- process: a whole process of `node compute run --no-cache`
- served: a request to `node serve`, until the signed proof is there

The next columns are the processor time of a whole process of wasmtime, and that of a request to
`node serve`. Other work on the machine changes them little. The last column is their ratio.
"""

import http.client
import json
import os
import re
import resource
import statistics
import subprocess
import tempfile
import time
import urllib.parse
from pathlib import Path

from gallery import PATIENCE_S, ROOT, Job, Places, commands
from options import parser as options_of

# Further jobs: a name, a program and its arguments.
MORE = [
    ("start of CPython", "cpython-3.12", "-c", "pass"),
    ("a loop in CPython", "cpython-3.12", "-c", "print(sum(i * i % 7 for i in range(1_000_000)))"),
    ("a loop in QuickJS", "quickjs-wasi", "-e",
     "let s = 0; for (let i = 0; i < 5e6; i++) s += i % 7; print(s)"),
]

# Shortest processor time of all runs together that the kernel's clock of 10 ms can measure.
CPU_MS_MIN = 100


class Served:
    """A node that serves on a free port, with one connection to it."""

    def __init__(self, places):
        self.log = tempfile.TemporaryFile("w+")
        command = [places.node, "serve", "--listen", "127.0.0.1:0"]
        self.process = subprocess.Popen(command, stderr=self.log, env=places.environment())
        deadline = time.monotonic() + PATIENCE_S
        while True:
            self.log.seek(0)
            if found := re.search(r"http://(127\.0\.0\.1:\d+)", self.log.read()):
                break
            if self.process.poll() is not None or time.monotonic() > deadline:
                self.log.seek(0)
                raise RuntimeError(f"the node does not serve: {self.log.read()}")
            time.sleep(0.05)
        self.connection = http.client.HTTPConnection(found[1], timeout=PATIENCE_S)

    def run(self, job):
        """Runs a job, and returns its proof."""
        query = [("module", job.module.stem), ("no_cache", "true"), ("output", job.output)]
        query += [("arg", arg) for arg in job.args] + [("env", variable) for variable in job.env]
        target = f"/v1/slices?{urllib.parse.urlencode(query)}"
        self.connection.request("POST", target, job.slice.read_bytes())
        response = self.connection.getresponse()
        answer = json.loads(response.read())
        if response.status != 200 or answer["outcome"]["code"] != "done":
            raise RuntimeError(f"the node answered with {response.status}: {answer}")
        return answer

    def cpu_ms(self):
        """Returns the processor time of the node and its workers, whether or not they still run."""
        ticks = 0
        for path in Path("/proc").glob("[0-9]*/stat"):
            try:
                # The second field, a name in parentheses, may contain spaces.
                number, fields = path.parent.name, path.read_text().rsplit(")", 1)[1].split()
            except OSError:
                continue  # The process has ended.
            if str(self.process.pid) in (number, fields[1]):
                ticks += sum(map(int, fields[11:15]))
        return ticks * 1000 / os.sysconf("SC_CLK_TCK")

    def stop(self):
        self.process.terminate()
        self.process.wait(PATIENCE_S)


def timed_ms(action):
    start = time.perf_counter()
    action()
    return (time.perf_counter() - start) * 1000


def children_cpu_ms():
    """Returns the processor time of all processes that this one has waited for."""
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return (usage.ru_utime + usage.ru_stime) * 1000


def jobs(places):
    """Returns the jobs to measure: those of MORE, and those of the gallery that HTTP can carry.

    Over HTTP an asset has a number instead of its name. The slice and the root may not come from
    another command.
    """
    found = []
    for name, program, *args in MORE:
        words = [f"--arg={arg}" for arg in args]
        module = str(places.programs / f"{program}.wasm")
        command = [str(places.node), "run", "--module", module, *words,
                   "--out", str(places.out), "LICENSE"]
        found.append((name, command))
    for command, _ in commands(places):
        if command[1] != "run":
            continue
        job = Job(command)
        if not (job.assets or job.root) and job.slice.is_file():
            found.append((f"{job.module.stem}, `{job.slice.name}`", command))
    return found


def main():
    parser = options_of("Measure programs in the node and in wasmtime.")
    parser.add_argument("--runs", type=int, default=15,
                        help="runs of each job in each way (default: 15)")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="programs-") as work:
        work = Path(work)
        # `compute run` passes its slice to a node that serves the same directory.
        places = Places(options.node, options.programs, work / "own")
        serving = Places(options.node, options.programs, work / "serving")
        measured = jobs(places)
        compiled = {}
        for module in {Job(command).module for _, command in measured}:
            compiled[module] = work / f"{module.stem}.cwasm"
            compile = [options.wasmtime, "compile", "-o", compiled[module], module]
            subprocess.run(compile, check=True)
            add = [serving.node, "compute", "module", "add", module, "--name", module.stem]
            serving.run(add).check_returncode()
        node = Served(serving)
        try:
            print("| | wasmtime | process | served | wasmtime, CPU | served, CPU | ratio |")
            print("|---|---|---|---|---|---|---|")
            for name, command in measured:
                measure(name, command, compiled, options, places, node)
        finally:
            node.stop()


def measure(name, command, compiled, options, places, node):
    """Prints the row of one job."""
    job = Job(command)
    module = compiled[job.module]

    def run_wasmtime():
        with tempfile.TemporaryDirectory(prefix="programs-") as root:
            status, _ = job.in_wasmtime(options.wasmtime, module, Path(root))
        if status != 0:
            raise RuntimeError(f"{name}: wasmtime ended with {status}")

    def run_process():
        places.run([*command[:2], "--no-cache", *command[2:]]).check_returncode()

    ways = [run_wasmtime, run_process, lambda: node.run(job)]
    # The first round fills caches.
    for way in ways:
        way()
    rounds, wasmtime_cpu_ms, served_cpu_ms = [], 0, 0
    for _ in range(options.runs):
        before_ms, served_before_ms = children_cpu_ms(), node.cpu_ms()
        times = [timed_ms(ways[0])]
        wasmtime_cpu_ms += children_cpu_ms() - before_ms
        times += map(timed_ms, ways[1:])
        # The node ends a worker after a long run, and then counts its time.
        time.sleep(0.05)
        served_cpu_ms += node.cpu_ms() - served_before_ms
        rounds.append(times)
    cells = [f"{statistics.median(column):.1f}" for column in zip(*rounds)]
    cells.append(f"{wasmtime_cpu_ms / options.runs:.1f}")
    if served_cpu_ms < CPU_MS_MIN:
        cells += ["", ""]
    else:
        cells += [f"{served_cpu_ms / options.runs:.1f}", f"{served_cpu_ms / wasmtime_cpu_ms:.2f}"]
    print(f"| {name} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()
