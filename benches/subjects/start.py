"""CPU time of a whole process that hashes a file of seven bytes. The node also signs and stores a
proof.
"""

from collections.abc import Iterator

from measuring import Bench, Row, compute, timed


def rows(bench: Bench) -> Iterator[Row]:
    node = bench.node()
    file = node.work / "transcode.slice"
    file.write_text("a slice")
    compute(node, "run", file)
    again, known, b3sum = bench.medians(
        101,
        lambda: compute(node, "run", "--no-cache", file).cpu_ms,
        lambda: compute(node, "run", file).cpu_ms,
        lambda: timed("b3sum", file).cpu_ms,
    )
    yield Row("one small slice", "ms", again, b3sum, "`b3sum`", ours_max=25)
    yield Row("the same, from the proof store", "ms", known, b3sum, "`b3sum`")
