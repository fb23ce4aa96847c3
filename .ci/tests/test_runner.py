"""The runner's own checks can fail."""

import subprocess
import tempfile
import unittest
from pathlib import Path

CI = Path(__file__).resolve().parents[1]

# Two steps, of which only the second needs the downloads. These end only once the first has begun.
STEPS = """
gates=(first) without_downloads=(first) concurrent=(second) omits_unchanged=false
PATH=$logs:$PATH
python3 --version
mkfifo "$logs/pipe"
step_downloads() { timeout 60 cat "$logs/pipe"; ln -s /bin/echo "$logs/python3"; $download; }
step_first() { timeout 60 tee "$logs/pipe"; }
step_second() { python3 fetched; }
run_steps first second
report 3 || echo "the run fails"
"""


def shell(script: str) -> str:
    with tempfile.TemporaryDirectory() as folder:
        setup = "set -euo pipefail; cache=$0 logs=$0 results=$0/results CARGO_TARGET_DIR=$0; . .ci/runner\n"
        return subprocess.check_output(["bash", "-c", setup + script, folder], cwd=CI.parent, text=True)


class Runner(unittest.TestCase):
    def test_a_script_must_start_the_false_node_and_fail(self) -> None:
        for script, verdict in [
            ('"$0"', "check passed"),
            ('"$0"; true', "check FAILED: exit code 0, and no failure"),
            ("exit 1", "check FAILED: exit code 1 before the node was started"),
        ]:
            printed = shell(f"""step_a() {{ check "$node"; check sh -c '{script}' "$node"; }}; expect_failures a""")
            self.assertIn(verdict, printed.splitlines()[-1])

    def test_a_step_waits_for_the_downloads_only_if_it_needs_them(self) -> None:
        printed = shell("download=true" + STEPS)
        self.assertIn("== second\nfetched", printed)
        self.assertNotIn("the run fails", printed)

    def test_a_failed_download_ends_the_run(self) -> None:
        printed = shell("download=false" + STEPS)
        self.assertNotIn("== second", printed)
        self.assertIn("the run fails", printed)
