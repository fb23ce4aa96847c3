"""The files of a result, in memory. They are laid out as in a pack: `input/`, `job/` and `result/`."""

from pathlib import Path

Files = dict[str, bytes]

ARGUMENTS = "job/arguments"
ENVIRONMENT = "job/environment"
MODULE = "job/module.wasm"
ASSET = "job/table"
MODEL = "job/model.gguf"
RESPONSE = "result/response.txt"


def read(directory: Path) -> Files:
    paths = sorted(path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_bytes() for path in paths}


def write(directory: Path, files: Files) -> None:
    for name, data in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(data)


def below(files: Files, prefix: str) -> Files:
    return {name: data for name, data in files.items() if name.startswith(prefix)}


def texts(files: Files, name: str) -> list[str]:
    """Returns the arguments or the variables."""
    return files[name].decode().split("\0") if name in files else []


def job_options(files: Files) -> list[str]:
    """Returns the options that name the files in `job/`."""
    options = [f"--arg={text}" for text in texts(files, ARGUMENTS)]
    options += [f"--env={text}" for text in texts(files, ENVIRONMENT)]
    options += [f"--module={name}" for name in files if name.endswith(".wasm")]
    by_file = {ASSET: f"--asset=table={ASSET}", MODEL: f"--model={MODEL}"}
    return options + [option for name, option in by_file.items() if name in files]


def flip(data: bytes, position: int = -1) -> bytes:
    """Changes one bit. ASCII stays ASCII."""
    changed = bytearray(data)
    changed[position] ^= 1
    return bytes(changed)
