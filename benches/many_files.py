"""Times `run` on a directory of small files beside an earlier program, and counts the stored snapshots.

python3 benches/many_files.py NODE EARLIER_NODE DATA_DIR    DATA_DIR has python-data, and is copied
"""

import shutil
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


def main(program: str, earlier: str, template: str) -> None:
    with TemporaryDirectory() as folder:
        script = Path(folder, "length.py")
        script.write_text(SCRIPT)
        sides = [(program, Path(folder, "new")), (earlier, Path(folder, "earlier"))]
        for _, data in sides:
            shutil.copytree(template, data, ignore=shutil.ignore_patterns("snapshots"))
        for guest, count in (MODULE, 1000), (script, 200):
            # The first round compiles the guest.
            _, *rounds = ([seconds(*side, guest, count, round) for side in sides] for round in range(ROUNDS + 1))
            new, old = map(median, zip(*rounds, strict=True))
            print(f"{guest.name}, {count} files: {new:.2f} s, earlier {old:.2f} s, ratio {new / old:.2f}", flush=True)
        snapshots = list(Path(folder, "new/cache/snapshots").iterdir())
        print(f"snapshots for {count * (ROUNDS + 1)} names: {len(snapshots)}")


if __name__ == "__main__":
    main(*sys.argv[1:])
