"""Runs published tools under `node exec` and under wasmtime, and compares streams, exit codes and directories.

Usage: tests/programs/run.sh NODE PROGRAMS tools
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.append(str(Path(__file__).resolve().parents[1] / "support"))
from built import built_ripgrep
from harness import ROOT, TIMEOUT_S, Node, node_under_test, require

PROGRAMS, WASMTIME = Path(sys.argv[2]).resolve(), Path(sys.argv[3]).resolve()

MAKEFILE = """\
blink.hex: blink.elf
\t@$(EXEC) $(TOOLS)/avr-objcopy.wasm -O ihex $< $@
blink.elf: $(patsubst %.s,%.o,$(sort $(wildcard in/*.s)))
\t@$(EXEC) $(TOOLS)/avr-ld.wasm -mavr5 -T blink.ld -Map=blink.map -o $@ $^
%.o: %.s
\t@$(EXEC) $(TOOLS)/avr-as.wasm -mmcu=avr5 -I assets -o $@ $<
"""
FIRMWARE = {
    "Makefile": MAKEFILE,
    "blink.ld": "SECTIONS { .text : { *(.text) } }\n",
    "assets/pins.inc": ".set PORTB, 5\n",
    "out/keep": "",
    "tmp/keep": "",
} | {
    f"in/part{n}.s": f'.include "pins.inc"\n.global f{n}\nf{n}: sbi PORTB, {n}\n rjmp f{(n + 1) % 8}\n'
    for n in range(8)
}
GO_FILES = {
    "src/main.go": "package   main\nfunc main(){\nprintln( 1 )}",
    "src/with space/\u00e9.go": "package x\r\nvar  A=1\r\n",
    "src/tidy.go": "package main\n",
    "broken/a.go": "package",
    "broken/b.go": "package  b",
}
CRATE = {
    "Cargo.toml": '[package]\nname = "sample"\nedition = "2021"\n[lib]\ndoctest = false\n[workspace]\n',
    "number.txt": "7",
    "src/lib.rs": """
        #[test] fn parse_file() { assert_eq!(std::fs::read_to_string("number.txt").unwrap(), "7"); }
        #[test] fn fixture() { std::fs::read(concat!(env!("CARGO_MANIFEST_DIR"), "/number.txt")).unwrap(); }
        #[test] fn parse_prints() { println!("out"); eprintln!("err"); }
        #[test] fn fails() { assert_eq!(1, 2); }
    """,
}
SCRIPTS = {
    ".git/HEAD": "ref: refs/heads/main\n",
    ".gitignore": "node_modules\n*.log\n",
    "debug.log": "chunk\n",
    "src/main.js": 'import { chunk } from "lodash-es";\nconsole.log(JSON.stringify(chunk([1, 2, 3], 2)));\n',
    "src/broken.js": 'import "missing";\n',
}
PYTHON_TESTS = {
    "tests/number.txt": "7",
    "tests/test_sample.py": """
import pathlib
def test_fixture(): assert pathlib.Path(__file__).with_name("number.txt").read_text() == "7"
def test_fails(): assert [1, 2] == [1, 3]
""",
}
PYTEST = "pytest==9.2.0", "iniconfig==2.3.1", "packaging==26.4", "pluggy==1.7.0", "pygments==3.0.0"


def files_in(top: Path) -> dict[Path, bytes | None]:
    return {path.relative_to(top): path.read_bytes() if path.is_file() else None for path in top.rglob("*")}


def without_noise(text: bytes) -> bytes:
    """Removes the node's list of changes, and the durations that a test prints."""
    return re.sub(rb"(?m)^(created|changed|removed): .*\n|finished in .*", b"", text)


def compare(node: Node, name: str, files: dict[str, str], lines: dict[str, int]) -> None:
    """Runs each shell line with both runtimes as `$EXEC`. It must end with the given code."""
    runtimes = {
        "node": shlex.join([str(node.program), "exec", "--dir", ".", "--write"]),
        # Under wasmtime, Go finds no directory with the name `.`.
        "wasmtime": shlex.join([str(WASMTIME), "run", "-Ccache=n,compiler=winch", "--dir", ".::/"]),
    }
    for runtime in runtimes:
        for path, text in files.items():
            (file := node.work / name / runtime / path).parent.mkdir(parents=True, exist_ok=True)
            file.write_text(text)
    for line, code in lines.items():
        ends = []
        for runtime, command in runtimes.items():
            directory = node.work / name / runtime
            env = node.env | {"EXEC": command, "TOOLS": str(PROGRAMS), "WORK": str(node.work)}
            ran = subprocess.run(line, shell=True, cwd=directory, env=env, capture_output=True, timeout=5 * TIMEOUT_S)
            ends.append((ran.returncode, without_noise(ran.stdout), without_noise(ran.stderr), files_in(directory)))
        node.expect(ends[0] == ends[1] and ends[0][0] == code, f"{name}: `{line}`:\n{ends[0]}\n{ends[1]}")
    print(f"{name}: compared {len(lines)} commands")


def assemble(node: Node) -> None:
    lines = {
        "make -j2": 0,
        "touch in/part3.s && make -j2 && make --question": 0,
        "echo nonsense | $EXEC $TOOLS/avr-as.wasm -o blink.elf": 1,
        "echo 'rjmp missing' > in/part9.s && make -j2": 2,
        "$EXEC $TOOLS/avr-ld.wasm --version": 0,
    }
    compare(node, "firmware", FIRMWARE, lines)


def verify_in_javascript(node: Node) -> None:
    """The world of a process is the same on V8, also for a guest that fails."""
    package = shutil.copytree(ROOT / "javascript", node.work / "package", ignore=shutil.ignore_patterns("target"))
    shutil.copy(package / "dist/verify.wasm", package)
    (node.work / "in").mkdir()
    for source, code in ("nop\n", 0), ("nonsense\n", 1):
        (node.work / "in/a.s").write_text(source)
        tool = [PROGRAMS / "avr-as.wasm", "-o", "in/a.o", "in/a.s"]
        ran = node.run("exec", "--dir=in", "--write", f"--out=saved{code}", *tool)
        [pack] = (node.work / f"saved{code}").iterdir()
        command = ["node", package / "cli.js", pack]
        verified = subprocess.run(command, capture_output=True, text=True)
        node.expect((ran.returncode, verified.returncode) == (code, 0), f"{ran}\n{verified}")


def format_go(node: Node) -> None:
    go = PROGRAMS / "go/go"
    env = os.environ | {"GOROOT": str(go), "GOOS": "wasip1", "GOARCH": "wasm", "GOTOOLCHAIN": "local"}
    subprocess.run([go / "bin/go", "build", "-o", node.work / "gofmt.wasm", "cmd/gofmt"], env=env, check=True)
    lines = {
        "$EXEC $WORK/gofmt.wasm < src/main.go": 0,
        "$EXEC $WORK/gofmt.wasm -d src": 1,
        "$EXEC $WORK/gofmt.wasm -l -w src broken": 2,
        "printf 'src\\nbroken/b.go\\n' | while read path; do echo $path; $EXEC $WORK/gofmt.wasm -l $path; done": 0,
        "$EXEC $WORK/gofmt.wasm -nonsense": 2,
    }
    compare(node, "gofmt", GO_FILES, lines)


def search_and_bundle(node: Node) -> None:
    (built := PROGRAMS / "built").mkdir(exist_ok=True)
    search = f"$EXEC {built_ripgrep(built)} --sort=path"
    subprocess.run(["npm", "install", "--silent", "--prefix", node.work / "npm", "lodash-es@4.18.1"], check=True)
    lines = {
        "cp -r $WORK/npm/node_modules .": 0,
        f"test $({search} --files | wc -l) = 2": 0,
        f"{search} chunk .": 0,
        f"{search} --no-ignore --count chunk .": 0,
        "$EXEC $TOOLS/esbuild.wasm src/main.js --bundle --log-level=warning --outfile=dist/main.js": 0,
        "node dist/main.js | grep -Fx '[[1,2],[3]]'": 0,
        "$EXEC $TOOLS/esbuild.wasm src/broken.js --bundle": 1,
    }
    compare(node, "scripts", SCRIPTS, lines)


def test_in_python(node: Node) -> None:
    """wasmtime has no `/dev/null`, so pytest runs only here."""
    for path, text in PYTHON_TESTS.items():
        (file := node.work / "python" / path).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
    install = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile"]
    subprocess.run([*install, "--target", node.work / "packages", *PYTEST], check=True)
    grants = ["--dir=python::/work", "--dir=packages::/packages::ro", "--env=PYTHONPATH=/packages"]
    # Python for WASI has neither `dup` nor `umask`.
    options = ["--capture=sys", "-p", "no:faulthandler", "-p", "no:cacheprovider"]
    pytest = [PROGRAMS / "cpython-3.12.wasm", "-m", "pytest", *options, "/work"]
    ran = node.run("exec", *grants, "--write", "--discard=__pycache__", *pytest)
    node.expect(ran.returncode == 1 and "1 failed, 1 passed" in ran.stdout and "2 != 3" in ran.stdout, f"pytest: {ran}")
    node.expect(len(files_in(node.work / "python")) == 3, "pytest has left its caches")


def test_crate(node: Node) -> None:
    cargo = 'CARGO_TARGET_WASM32_WASIP1_RUNNER="$EXEC" cargo test -q --target-dir $WORK/target --target wasm32-wasip1'
    # Cargo names the runner of a failed test, and each runtime describes a trap in its own words.
    failure = f"{cargo} fails -- --nocapture 2>&1 | grep -oE 'left: 1|exit status: 134'"
    compare(node, "crate", CRATE, {f"{cargo} parse -- --nocapture": 0, f"{cargo} -- --list": 0, failure: 0})
    recipe = re.search(r"(?m)^export CARGO_TARGET.*", (ROOT / "docs/exec.md").read_text())[0]
    line = f"{recipe.replace('node exec', f'{node.program} exec')}; cargo test --target wasm32-wasip1 "
    for tests, code, said in ("parse", 0, "2 passed"), ("fixture", 0, "1 passed"), ("fails", 134, "left: 1"):
        options = {"cwd": node.work / "crate/node", "env": node.env, "capture_output": True, "text": True}
        ran = subprocess.run(line + tests, shell=True, timeout=5 * TIMEOUT_S, **options)
        node.expect(ran.returncode == code and said in ran.stdout + ran.stderr, f"the manual's recipe: {ran}")


if __name__ == "__main__":
    require("make", "node")
    with node_under_test() as tested:
        for check in assemble, verify_in_javascript, format_go, search_and_bundle, test_in_python, test_crate:
            check(tested)
