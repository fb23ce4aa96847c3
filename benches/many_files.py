"""Times `run` on a directory of small files beside an earlier program, and counts the stored snapshots.

python3 benches/many_files.py NODE EARLIER_NODE
"""

import subprocess
import sys
import time
from pathlib import Path
from statistics import median
from tempfile import TemporaryDirectory

MODULE = Path(__file__).resolve().parent.parent / "guest-workloads/dist/word-count-rust.wasm"
SCRIPT = "import pandas\nprint(len(open('/in/slice').read()))"
ROUNDS = 5


def seconds(program: str, data: Path, guest: Path, count: int, round: int) -> float:
    """Each round has new names and contents, so that no result is cached."""
    with TemporaryDirectory() as inputs, TemporaryDirectory() as out:
        for index in range(count):
            Path(inputs, f"{round}-{index}.csv").write_text(f"round,index\n{round},{index}\n")
        start = time.monotonic()
        command = [program, f"--data-dir={data}", "run", str(guest), inputs, f"--out={out}"]
        subprocess.run(command, check=True, capture_output=True)
        return time.monotonic() - start


def main(program: str, earlier: str) -> None:
    with TemporaryDirectory() as folder:
        script = Path(folder, "length.py")
        script.write_text(SCRIPT)
        sides = [(program, Path(folder, "new")), (earlier, Path(folder, "earlier"))]
        # Each release has its own version of the runtime.
        for node, data in sides:
            subprocess.run([node, f"--data-dir={data}", "module", "get", "python-data"], check=True)
        snapshots = Path(folder, "new/cache/snapshots")
        installed = set(snapshots.iterdir())
        for guest, count in (MODULE, 1000), (script, 200):
            # The first round compiles the guest.
            _, *rounds = ([seconds(*side, guest, count, round) for side in sides] for round in range(ROUNDS + 1))
            new, old = map(median, zip(*rounds, strict=True))
            print(f"{guest.name}, {count} files: {new:.2f} s, earlier {old:.2f} s, ratio {new / old:.2f}", flush=True)
        print(f"new snapshots for {count * (ROUNDS + 1)} names: {len(set(snapshots.iterdir()) - installed)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
