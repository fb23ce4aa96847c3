#!/usr/bin/env python3
"""Measure how long a buyer waits for a verdict: `node compute verify`, `compute-verify` in Node.js, and the page in
Chromium, from the moment when its files are dropped.

    benches/javascript.py NODE [--runs N]

NODE is a release build. Each command and each page starts anew, and has the files on a disk. The node keeps its
compiled code between two runs; the first time is the one without it. The others are the best of several, which other
processes disturb least. Selenium drives Chromium, as in `tests/page/`.
"""

import argparse
import gzip
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
sys.path.append(str(ROOT / "tests/page"))

from click_through import Browser  # type: ignore[import-not-found]  # noqa: E402

GUESTS = ROOT / "guest-workloads/dist"
WORKLOADS = ROOT / "workloads/dist"
IMAGE = ROOT / "examples/images/lake.jpg"

# Name, module, arguments, and the bytes of the slice.
JOBS = [
    ("hash in Rust", "transcode-rust", [], 1 << 20),
    ("hash in AssemblyScript", "transcode-assemblyscript", [], 1 << 20),
    ("hash in C, by pieces", "inference-c", [], 1 << 20),
    ("count words", "word-count-rust", [], 1 << 20),
    ("sort lines", "sort-lines-c", ["--arg=-r"], 1 << 18),
    ("convert an image", "image", ["--arg=webp 640"], 0),
]


def seconds(command: list[str | Path], runs: int) -> tuple[float, float]:
    """The time of the first run, and the best of the others."""
    times = []
    for _ in range(runs + 1):
        began = time.perf_counter()
        ran = subprocess.run(command, capture_output=True, text=True)
        times.append(time.perf_counter() - began)
        if ran.returncode != 0:
            sys.exit(f"{command}: {ran.stdout}{ran.stderr}")
    return times[0], min(times[1:])


def page_seconds(browser: Browser, page: Path, arguments: list[str], files: list[Path]) -> float:
    """The time from dropping the files to the verdict."""
    browser.open(page.as_uri())
    browser.js(
        """document.querySelector('#args').value = arguments[0];
        document.querySelector('#files').addEventListener('change', () => { window.began = performance.now(); }, true);
        new MutationObserver(() => { window.took ??= performance.now() - window.began; })
            .observe(document.querySelector('#verdict'), { childList: true });""",
        "\n".join(arguments),
    )
    browser.find("#files").send_keys("\n".join(map(str, files)))
    milliseconds: float = browser.until("a verdict", lambda: browser.js("return window.took"))
    assert browser.text("#verdict h2") == "Agrees", browser.text("main")
    return milliseconds / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("node", type=Path)
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--chromium", default=shutil.which("chromium"))
    parser.add_argument("--chromedriver", default=shutil.which("chromedriver"))
    arguments = parser.parse_args()
    node = arguments.node.resolve()
    print(f"{'job':24}{'node, first':>12}{'node':>8}{'Node.js':>9}{'ratio':>7}{'page':>8}{'ratio':>7}")
    with tempfile.TemporaryDirectory() as directory:
        work = Path(directory)
        browser = Browser(argparse.Namespace(**vars(arguments), screenshots=work, axe=None))
        page = work / "verify.html"
        subprocess.run([node, "compute", "proof", "page", page], check=True, capture_output=True)
        subprocess.run([ROOT / "javascript/pack.sh", work], check=True, capture_output=True)
        words = (ROOT / "LICENSE").read_bytes()
        for name, guest, job, size in JOBS:
            module = (WORKLOADS if guest == "image" else GUESTS) / f"{guest}.wasm"
            data = work / "data"
            data.write_bytes((words * (size // len(words) + 1))[:size] if size else IMAGE.read_bytes())
            compute: list[str | Path] = [node, "--data-dir", work / "node", "compute"]
            run = [*compute, "run", "--module", module, "--out", work, *job, data]
            subprocess.run(run, check=True, capture_output=True)
            proof = work / "data.proof"
            first, again = seconds([*compute, "verify", proof, data, "--module", module, *job], arguments.runs)
            _, nodejs = seconds(["node", ROOT / "javascript/cli.js", proof, data, module, *job], arguments.runs)
            texts = [argument.removeprefix("--arg=") for argument in job]
            shown = min(page_seconds(browser, page, texts, [proof, data, module]) for _ in range(arguments.runs))
            print(f"{name:24}{first:10.2f} s{again:6.2f} s{nodejs:7.2f} s{nodejs / again:7.1f}", end="")
            print(f"{shown:6.2f} s{shown / again:7.1f}", flush=True)
        browser.driver.quit()
        print(f"the page has {len(gzip.compress(page.read_bytes())) / 1000:.0f} KB, compressed")


if __name__ == "__main__":
    main()
