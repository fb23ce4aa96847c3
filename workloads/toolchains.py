"""Downloads and runs pinned toolchains, for `build.py` here and in `guest-workloads/`.

Downloads go to `compute-guests` in the user's cache directory; nothing is installed.
"""

import os
import re
import runpy
import shlex
import subprocess
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "compute-guests"

# A user's settings for other builds must not apply to these.
FOREIGN_SETTINGS = re.compile(r"RUSTFLAGS|RUSTC|RUSTC_.*|CARGO_(BUILD|PROFILE|TARGET|ENCODED|INCREMENTAL|UNSTABLE).*")

blake3: Callable[[bytes], str] = runpy.run_path(str(ROOT / "guest-workloads/blake3_small.py"))["hexdigest"]


class Unavailable(Exception):
    """A toolchain is not available on this machine."""


class Failed(Exception):
    """A guest cannot be built with its toolchain."""


def run(
    command: Sequence[str | Path],
    fault: type[Exception],
    cwd: Path | None = None,
    env: Mapping[str, str] | None = None,
) -> None:
    """Runs a command, and prints nothing if it succeeds."""
    try:
        ran = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, cwd=cwd, env=env)
    except FileNotFoundError as error:
        raise fault(f"`{error.filename}` is not installed") from None
    if ran.returncode != 0:
        raise fault(f"{shlex.join(map(str, command))}\n{ran.stdout}")


def fetched(name: str, fetch: Callable[[Path], None]) -> Path:
    """Returns the directory `name` of the cache, which `fetch(directory)` fills the first time, atomically."""
    folder = CACHE / name
    if not folder.is_dir():
        CACHE.mkdir(parents=True, exist_ok=True)
        print(f"fetching {name}", file=sys.stderr)
        with tempfile.TemporaryDirectory(dir=CACHE) as unfinished:
            fetch(Path(unfinished) / name)
            try:
                os.rename(Path(unfinished) / name, folder)
            except OSError:
                if not folder.is_dir():  # else another process has created the directory
                    raise
    return folder


def environment() -> dict[str, str]:
    """Returns the environment for a compiler."""
    kept = {name: value for name, value in os.environ.items() if not FOREIGN_SETTINGS.fullmatch(name)}
    return kept | {"ZIG_GLOBAL_CACHE_DIR": str(CACHE / "zig"), "ZIG_LOCAL_CACHE_DIR": str(CACHE / "zig")}


def rust(version: str) -> Path:
    """Returns the directory of the programs of a Rust release, from rustup."""

    def install(home: Path) -> None:
        options = ["--profile=minimal", "--component=clippy", "--target=wasm32-wasip1,wasm32-unknown-unknown"]
        env = environment() | {"RUSTUP_HOME": str(home)}
        run(["rustup", "toolchain", "install", version, *options, "--no-self-update"], Unavailable, env=env)

    (programs,) = fetched(f"rust-{version}", install).glob("toolchains/*/bin")
    return programs


def registry_remaps() -> list[str]:
    """Returns `FROM=TO` for each directory of downloaded crates, whose path must not reach a module."""
    registry = Path(os.environ.get("CARGO_HOME") or Path.home() / ".cargo") / "registry/src"
    return [f"{crates}=/crates" for crates in sorted(registry.iterdir())]


def zig(version: str) -> Path:
    """Returns the Zig executable, from the Python package `ziglang`."""
    name = f"ziglang=={version}"
    pip = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--only-binary", ":all:", "--target"]
    return fetched(name, lambda folder: run([*pip, folder, name], Unavailable)) / "ziglang/zig"


def record(manifest: Path, file: str, module: bytes, **digests: str) -> None:
    """Writes the length and the digest of a module, and further digests, to its entry in a manifest."""
    digests["blake3"] = blake3(module)
    values = {"bytes": str(len(module))} | {key: f'"{digest}"' for key, digest in digests.items()}
    entries = manifest.read_text().split("[[guest]]\n")
    (index,) = (index for index, entry in enumerate(entries) if f'file = "{file}"\n' in entry)
    for key, value in values.items():
        entries[index] = re.sub(f"^{key} = .*$", f"{key} = {value}", entries[index], flags=re.MULTILINE)
    manifest.write_text("[[guest]]\n".join(entries))
    print(f"{digests['blake3']}  {file}  {len(module)} bytes", flush=True)
