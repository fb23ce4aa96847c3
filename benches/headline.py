#!/usr/bin/env python3
"""Measures the node beside its peers, and writes the tables of benches/README.md and README.md.

Each module in `subjects/` is a subject: its docstring introduces its table, and its function
`rows(bench)` yields the rows. The peers and the Python packages are those of `.ci/install`.
"""

import argparse
import inspect
import json
import os
import pkgutil
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from importlib import import_module
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "tests/support"))
from harness import ROOT
from measuring import Bench, Row, timed
from summary import results, with_summary

TABLES = ROOT / "benches/README.md"
README = ROOT / "README.md"
SUBJECTS = [module.name for module in pkgutil.iter_modules([str(ROOT / "benches/subjects")])]
HEADER = "| case | this program | peer | ratio | aim |\n|---|---|---|---|---|"


def build(work: Path) -> Path:
    """Returns the program of the packages."""
    command = ["cargo", "build", "--locked", "--profile=dist", "--package=compute-node"]
    command.append("--message-format=json-render-diagnostics")
    built = subprocess.run(command, cwd=ROOT, stdout=subprocess.PIPE, check=True)
    plain = next(filter(None, (json.loads(line).get("executable") for line in built.stdout.splitlines())))
    subprocess.run([ROOT / "packaging/add_code.sh", plain, work / "compute-node"], check=True)
    return work / "compute-node"


def conditions(bench: Bench) -> str:
    """Names the machine and the release. A virtual machine can have one model name for several families."""
    cpu = dict(re.findall(r"(?m)^(model name|cpu family)\s*: (.*)", Path("/proc/cpuinfo").read_text()))
    model = f"{cpu['model name']}, family {cpu['cpu family']}" if "cpu family" in cpu else os.uname().machine
    version = timed(bench.program, "--version").stdout.decode().split()[1]
    return f"Measured on {len(os.sched_getaffinity(0))} cores of: {model}; with {version}."


def line(row: Row) -> str:
    def figure(value: float) -> str:
        return f"{value:,.{0 if value >= 100 or isinstance(value, int) else 1 if value >= 10 else 2}f} {row.unit}"

    ours, ratio, aims = figure(row.ours), f"{row.ratio:.2f}", []
    if row.ours_max is not None:
        aims.append(f"{row.ours_max:g} {row.unit}")
        ours = f"**{ours}**" if row.ours > row.ours_max else ours
    if row.ratio_max is not None:
        aims.append(f"{row.ratio_max:.2f}")
        ratio = f"**{ratio}**" if float(ratio) > row.ratio_max else ratio
    return f"| {row.case} | {ours} | {figure(row.theirs)}, {row.peer} | {ratio} | {'; '.join(aims)} |"


def section(name: str, bench_in: Callable[[Path], Bench]) -> str:
    subject = import_module(f"subjects.{name}")
    with tempfile.TemporaryDirectory() as work:
        bench = bench_in(Path(work))
        rows = "\n".join(line(row) for row in subject.rows(bench))
    setup = "\n".join([conditions(bench), *(f"The peer is {build}." for build in sorted(bench.peer_builds))])
    return f"### {name}\n\n{inspect.getdoc(subject)}\n\n{setup}\n\n{HEADER}\n{rows}"


def with_section(readme: str, name: str, text: str) -> str:
    """Replaces one section of the results. Those of deleted subjects are dropped."""
    before, results, after = re.split(r"(?ms)(?<=^## Results\n)(.*?)(?=^## )", readme, maxsplit=1)
    _, *former = (part.strip() for part in re.split(r"(?m)^(?=### )", results))
    sections = {part.split()[1]: part for part in former} | {name: text}
    parts = [sections[subject] for subject in SUBJECTS if subject in sections]
    return before + "\n" + "\n\n".join(parts) + "\n\n" + after


def summarised_readme() -> str:
    return with_summary(README.read_text(), TABLES.read_text())


def measure(program: Path, subjects: list[str], *, is_quick: bool, earlier: Path | None) -> None:
    bench_in = partial(Bench, program, is_quick=is_quick, earlier=earlier)
    for name in subjects:
        began = time.monotonic()
        # Subjects import scripts from several folders, whose names can be equal. So each gets a process.
        with ProcessPoolExecutor(max_workers=1) as process:
            text = process.submit(section, name, bench_in).result()
        print(f"{text}\n\n`{name}` took {time.monotonic() - began:.0f} s.\n", flush=True)
        if not is_quick:
            TABLES.write_text(with_section(TABLES.read_text(), name, text))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("subjects", nargs="*", metavar="SUBJECT", help=f"{', '.join(SUBJECTS)}; by default all")
    parser.add_argument("--node", type=Path, metavar="PATH", help="use this program instead of building one")
    parser.add_argument("--earlier", type=Path, metavar="PATH", help="an earlier release, as a peer for some subjects")
    parser.add_argument("--quick", action="store_true", help="one round on few inputs; writes nothing")
    parser.add_argument("--readme", choices=["write", "check"], help="only derive README.md's table from the results")
    options = parser.parse_args()
    if options.readme and (options.subjects or options.node or options.earlier or options.quick):
        parser.error("--readme measures nothing, so it takes no other argument")
    if unknown := set(options.subjects) - set(SUBJECTS):
        parser.error(f"there is no subject `{min(unknown)}`; the subjects are {', '.join(SUBJECTS)}")
    if not options.readme:
        if options.node and "debug" in options.node.resolve().parts and not options.quick:
            parser.error("the tables are for an optimised build; add --quick to try a debug build")
        earlier = options.earlier.resolve() if options.earlier else None
        if earlier and not earlier.is_file():
            parser.error(f"--earlier needs a program, and there is no file `{earlier}`")
        with tempfile.TemporaryDirectory() as work:
            program = options.node.resolve() if options.node else build(Path(work))
            measure(program, options.subjects or SUBJECTS, is_quick=options.quick, earlier=earlier)
    if options.readme == "check":
        if missing := [name for name in SUBJECTS if not results(TABLES.read_text(), name)]:
            sys.exit(f"each subject needs recorded results; run `benches/headline.py {' '.join(missing)}`")
        if summarised_readme() != README.read_text():
            sys.exit("the figures of README.md are not those of the results; run `benches/headline.py --readme write`")
    elif not options.quick:
        README.write_text(summarised_readme())


if __name__ == "__main__":
    main()
