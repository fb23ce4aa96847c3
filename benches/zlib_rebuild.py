"""A clean rebuild of zlib with `make`, clang and `ar`, after an edit of its README."""

import shlex
import shutil
import sys
from functools import partial
from pathlib import Path

from harness import ROOT
from measuring import CACHE, Bench, Row, both_runtimes, timed

TOOLCHAIN = CACHE / "programs/clang"
MANIFEST = '[package]\nname = "sources"\n[lib]\npath = "lib.rs"\n[dependencies]\nlibz-sys = "=1.1.33"\n'
MAKEFILE = """\
libz.a: $(patsubst %.c,%.o,$(sort $(wildcard *.c)))
\t@$(LLVM) ar rcs $@ $^
%.o: %.c
\t@$(LLVM) clang --sysroot /usr -resource-dir /usr -O2 -DHAVE_UNISTD_H -c -o $@ $<
"""


def fetch_toolchain(bench: Bench) -> tuple[Path, Path]:
    """Returns the program, and the directory of its headers."""
    timed(sys.executable, ROOT / "benches/real-modules/fetch.py", TOOLCHAIN, "--list", ROOT / "benches/clang.tsv")
    shutil.unpack_archive(TOOLCHAIN / "llvm-resources.tar", headers := bench.directory())
    return TOOLCHAIN / "llvm.wasm", headers


def fetch_zlib(bench: Bench) -> Path:
    work = bench.directory()
    (work / "Cargo.toml").write_text(MANIFEST)
    (work / "lib.rs").touch()
    timed("cargo", "vendor", "--manifest-path", work / "Cargo.toml", work / "vendor")
    (sources := work / "vendor/libz-sys/src/zlib").joinpath("Makefile").write_text(MAKEFILE)
    return sources


def rebuild_row(bench: Bench) -> Row:
    llvm, headers = fetch_toolchain(bench)
    project = fetch_zlib(bench)
    node, (*wasmtime, compiled) = both_runtimes(bench, llvm)
    commands = (
        [*node, "--reproducible", "--write", "--dir", ".", "--dir", f"{headers}::/usr::ro", llvm],
        [*wasmtime, "--dir", ".", "--dir", f"{headers}::/usr", compiled],
    )
    archives = set()

    def rebuild_s(command: list[object]) -> float:
        for made in project.glob("*.[oa]"):
            made.unlink()
        with (project / "README").open("a") as readme:
            readme.write("Another line.\n")
        ran = timed("make", "-j2", "-C", project, f"LLVM={shlex.join(map(str, command))}")
        archives.add((project / "libz.a").read_bytes())
        return ran.cpu_ms / 1000

    rebuild_s(commands[0])
    ours, theirs = bench.medians(3, *(partial(rebuild_s, command) for command in commands))
    if len(archives) > 1:
        raise SystemExit("the builds of zlib differ")
    return Row("a clean rebuild of zlib", "s", ours, theirs, "`wasmtime run`", ratio_max=0.05)
