"""Derives the table under "Performance" in README.md from the results in benches/README.md."""

import re
import sys
from dataclasses import dataclass

HEADER = "| task | result | ratio | peer |\n|---|---|---|---|"
# Each task, with its subject and a pattern for its cases. The worst ratios belong here too.
TASKS = [
    ("`compare` two guests on 200 inputs", "compare", "two builds .*, 200 inputs .*"),
    ("search eight pairs of guests for a difference (limit: 60 s)", "search", ".*, CPU time to the finding"),
    ("send a growing folder for 14 days: bytes", "delivery", ".*: on the wire"),
    ("its CPU time", "delivery", ".*: CPU time"),
    ("send scattered changes of a database or disk image: bytes", "delivery", "scattered changes .*"),
    ("resize an 11-megapixel photo", "images", "one photo"),
    ("convert 3 s of 360p video to WebM", "video", ".* to webm, CPU time"),
    ("its size at equal quality (PSNR)", "video", ".* to webm, size .*"),
    ("convert the same to MP4", "video", ".* to mp4, CPU time"),
    ("its size at equal quality (PSNR)", "video", ".* to mp4, size .*"),
    ("pandas: `read_csv` and `groupby` on 100 MB", "agents", "`read_csv` .*"),
    ("generate a token, 135M and 360M parameters", "language", ".* Q8_0, generated token"),
    ("the same, a mixture of experts and 8B, random weights", "language", "(8B|MoE) .*, generated token"),
    ("run an ONNX vision model", "onnx", ".*"),
    ("run 16 compute kernels, on average", "meter", "geometric mean of 16 kernels"),
    ("run a Python component as a command", "components", ".* later run, as a command"),
    ("hash seven bytes as a command", "start", "one small slice"),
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


def span(figures: list[str]) -> str:
    """Returns the range of figures with one unit, such as `1.50 to 12.3 ms`."""
    ordered = sorted(figures, key=lambda figure: float(figure.split()[0].replace(",", "")))
    return ordered[0] if ordered[0] == ordered[-1] else f"{ordered[0].split()[0]} to {ordered[-1]}"


def line(tables: str, task: str, subject: str, cases: str) -> str:
    found = [result for result in results(tables, subject) if re.fullmatch(cases, result.case)]
    if not found:
        sys.exit(f"the README needs a result `{cases}`; run `benches/headline.py {subject}`")
    time = span([result.ours for result in found])
    ratio = span([result.ratio for result in found])
    return f"| {task} | {time} | {ratio} | {found[0].peer} |"


def with_summary(readme: str, tables: str) -> str:
    """Replaces the table of the README."""
    before, header, rest = readme.partition(HEADER)
    if not header:
        sys.exit(f"README.md needs a table that begins with\n{HEADER}")
    rows = "\n".join(line(tables, *task) for task in TASKS)
    subjects = sorted({subject for _, subject, _ in TASKS})
    machines = {tuple(re.findall("Measured on .*", section(tables, name))) for name in subjects}
    if len(machines) > 1 or () in machines:
        remedy = f"run `benches/headline.py {' '.join(subjects)}`"
        sys.exit(f"the README's table needs results from one machine; {remedy}")
    after = rest.partition("\n\n")[2]
    return f"{before}{HEADER}\n{rows}\n\n{after}"
