"""Derives the table under "Performance" in README.md from the results in benches/README.md."""

import re
import sys
from dataclasses import dataclass

HEADER = "| task | result | ratio | peer |\n|---|---|---|---|"
# Each task, with its subject and a pattern for its case. The worst ratios belong here too.
TASKS = [
    ("run 16 compute kernels, on average", "meter", "geometric mean of 16 kernels"),
    ("hash seven bytes as a command", "start", "one small slice"),
    ("a small HTTP call with its proof: CPU time", "small", "a call, with 32 connections"),
    ("run a module on 20,000 small files: CPU time", "small", "`run` of a module on 20,000 files"),
    ("gofmt on 2,000 files", "tools", "a run"),
    ("the same again, from the cache", "tools", "its unchanged repeat"),
    ("`compare` two guests on 200 inputs", "compare", "two builds .*, 200 inputs of 100 lines"),
    ("send a growing folder for 14 days: bytes", "delivery", "scale 10: on the wire"),
    ("the same: CPU time", "delivery", "scale 10: CPU time"),
    ("generate a token of an LLM with 360M parameters", "language", "360M Q8_0, generated token"),
]


@dataclass
class Result:
    """One row of the results, as it is printed."""

    case: str
    ours: str
    peer: str
    ratio: str


def section(tables: str, subject: str) -> str:
    return tables.partition(f"\n### {subject}\n")[2].partition("\n#")[0].replace("**", "")


def results(tables: str, subject: str) -> list[Result]:
    rows = re.findall(r"(?m)^\| (.+?) \| (.+?) \| .+?, (.+?) \| ([\d.]+) \|", section(tables, subject))
    return [Result(*cells) for cells in rows]


def line(tables: str, task: str, subject: str, case: str) -> str:
    for result in results(tables, subject):
        if re.fullmatch(case, result.case):
            return f"| {task} | {result.ours} | {result.ratio} | {result.peer} |"
    sys.exit(f"the README needs a result `{case}`; run `benches/headline.py {subject}`")


def with_summary(readme: str, tables: str) -> str:
    """Replaces the table of the README."""
    before, header, rest = readme.partition(HEADER)
    if not header:
        sys.exit(f"README.md needs a table that begins with\n{HEADER}")
    rows = "\n".join(line(tables, *task) for task in TASKS)
    subjects = sorted({subject for _, subject, _ in TASKS})
    machines = {tuple(re.findall("Measured on [^,;\n]*", section(tables, name))) for name in subjects}
    if len(machines) > 1 or () in machines:
        remedy = f"run `benches/headline.py {' '.join(subjects)}`"
        sys.exit(f"the README's table needs results from one brand of processor; {remedy}")
    after = rest.partition("\n\n")[2]
    return f"{before}{HEADER}\n{rows}\n\n{after}"
