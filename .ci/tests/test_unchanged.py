"""CI omits a step only if none of its inputs has changed."""

import os
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
SCRIPT = ROOT / ".ci/unchanged.py"

RELEASED = {
    ".ci/run": "\nfull=(benches)\nstep_verify-wasm() {\n    cargo test\n}\nstep_benches() {\n    cargo bench\n}\n",
    ".cargo/config.toml": "[env]\n",
    "Cargo.toml": """[workspace]
        package = { version = "1.0.0", rust-version = "1.95" }
        dependencies = { blake3 = "1", tokio = "1" }""",
    "host/meter/Cargo.toml": "[dependencies]\nblake3.workspace = true\n",
    "host/meter/lib.rs": "",
    "javascript/src/lib.rs": "",
    "bin/rustc": "#!/bin/sh\necho rustc 1.95.0",
}


class Unchanged(unittest.TestCase):
    def setUp(self) -> None:
        self.folder = self.enterContext(tempfile.TemporaryDirectory())
        for name, text in RELEASED.items():
            path = Path(self.folder, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
        self.shell("chmod +x bin/rustc javascript/src/lib.rs; git init -q; git add .")
        self.shell("git -c user.name=test -c user.email= commit -qm release")
        self.shell('echo "## 1.0.0 ($(git rev-parse HEAD))" >CHANGELOG.md')
        self.shell("mkdir -p tests/releases; touch tests/releases/$(git rev-parse HEAD).interface")

    def shell(self, command: str) -> str:
        env = os.environ | {"PATH": f"{self.folder}/bin:{os.environ['PATH']}"}
        return subprocess.check_output(["sh", "-ec", command], cwd=self.folder, env=env, text=True)

    def ask(self, action: str = "check", step: str = "verify-wasm") -> str:
        return self.shell(f"'{sys.executable}' '{SCRIPT}' {action} {step} passes")

    def test_other_files_do_not_count(self) -> None:
        self.shell("touch host/cli.rs host/meter/README.md; sed -i 's/1.0.0/2.0.0/; s/tokio/sled/' Cargo.toml")
        self.shell("echo '[dev-dependencies]' >>host/meter/Cargo.toml")
        self.assertIn("since the release", self.ask())

    def test_each_input_counts(self) -> None:
        for change in [
            "echo >host/meter/lib.rs",
            "rm host/meter/lib.rs",
            "mv host/meter/lib.rs host/meter/main.rs",
            "touch host/meter/build.rs",
            """sed -i 's/blake3 = "1"/blake3 = "2"/' Cargo.toml""",
            "echo 'CC = \"clang\"' >>.cargo/config.toml",
            "sed -i 's/cargo test/cargo bench/' .ci/run",
            "echo 'export CC=clang' >.ci/env",
            "chmod +x host/meter/lib.rs",
            "sed -i s/1.95/1.96/ bin/rustc",
        ]:
            with self.subTest(change):
                self.setUp()
                self.ask("record")
                self.shell(change)
                self.assertEqual(self.ask(), "")
                self.ask("record")
                self.assertIn("since a pass", self.ask())

    def test_a_step_runs_without_history(self) -> None:
        self.shell("echo '## 1.0.0 (abcdef12)' >CHANGELOG.md; touch tests/releases/abcdef12.interface")
        self.assertEqual(self.ask(), "")

    def test_the_changelog_alone_makes_no_release(self) -> None:
        self.shell("rm -r tests/releases")
        self.assertEqual(self.ask(), "")

    def test_a_step_without_listed_inputs_always_runs(self) -> None:
        self.ask("record", "tests")
        self.assertEqual(self.ask("check", "tests"), "")
