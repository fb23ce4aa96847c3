"""The kinds of job, with their programs and inputs."""

import shutil
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import scripted
from harness import ROOT, Node, ffmpeg, size
from kinds import guest

RUNTIME = size("fake", "python-data")
STEPS = ["text = open('data.txt').read()", "print(text)"]
PART_BYTES = 16
VIDEO = "webm 16 speed=8"


def text(template: str) -> Callable[[Path, int], object]:
    return lambda file, number: file.write_text(template.format(number))


def media(options: str) -> Callable[[Path, int], object]:
    template = "-f lavfi -i testsrc=32x32:30,hue=b={0} " + options
    return lambda file, number: ffmpeg(*template.format(number).split(), file)


@dataclass
class Kind:
    command: str
    """The command line, without the input."""
    guest: str = ""
    """The module of a request, which also has `args` and `assets`."""
    args: list[str] = field(default_factory=list)
    assets: dict[str, str] = field(default_factory=dict)
    program: str = ""
    """The arguments that give a verifier the program."""
    input: str = "data.txt"
    write: Callable[[Path, int], object] = text("{0} first line\n{0} second line\n")
    """Writes the input of a client. Each has its own, so that no result comes from a cache."""
    jobs: int = 1
    comparable: Callable[[bytes], bytes] = bytes
    """Returns the part of an output that is the same for all clients."""


KINDS = {
    "module": Kind("run echo.wasm --arg a", "echo", ["a"], program="--module echo.wasm --arg a"),
    "component": Kind(
        "run adder.wat --invoke add", "adder", ["add"], program="--module adder.wat --arg add", write=text("[{}, 40]")
    ),
    "handler": Kind(
        "run handler.wasm",
        "handler",
        program="--module handler.wasm",
        write=text("POST / HTTP/1.1\r\n\r\nbody {}"),
        comparable=lambda response: response.rpartition(b"\r\n\r\n")[2],
    ),
    "script": Kind(
        "run upper.js",
        "quickjs",
        ["--std", "/assets/upper.js"],
        {"upper.js": "upper.js"},
        "--asset upper.js=upper.js --arg=--std --arg /assets/upper.js",
    ),
    "session": Kind(f"mcp --runtime {RUNTIME}", jobs=len(STEPS), comparable=lambda shown: shown.splitlines()[0]),
    "split": Kind(
        f"run echo.wasm --split {PART_BYTES} --reduce echo.wasm", "echo", program="--module echo.wasm", jobs=3
    ),
    "image": Kind(
        "convert --proof --to jpg", "image", ["jpg"], program="--arg jpg", input="data.png", write=media("-frames 1")
    ),
    # The jobs are the split, two segments, the audio and the concatenation.
    "video": Kind(
        f"convert --proof --to '{VIDEO}'",
        input="data.mp4",
        write=media("-f lavfi -i sine=44{0}:d=0.2 -t 4 -g 60"),
        jobs=5,
    ),
    "onnx": Kind(
        "infer --proof digits.onnx --arg output=json",
        "onnx",
        ["output=json"],
        {"model": "digits.onnx"},
        "--model digits.onnx --arg output=json",
        input="data.png",
        write=media("-frames 1"),
    ),
    "chat": Kind(
        "infer --proof chat.gguf --arg output=json",
        "language",
        ["output=json"],
        {"model.gguf": "chat.gguf"},
        "--model chat.gguf --arg output=json",
        write=text('{{"messages": [{{"role": "user", "content": "Is it {}?"}}]}}'),
    ),
}


def prepare(node: Node) -> None:
    """Stores the interpreters, and writes the other programs to the working directory."""
    node.output("module", "get", "quickjs")
    if RUNTIME == "fake":
        Path("fake.wasm").write_bytes(guest("tree", "shown\n"))
        Path("root").mkdir()
        Path("root/driver").touch()
        node.output("module", "add", "fake.wasm", "--name=fake")
        node.output("runtime", "add", RUNTIME, "--module=fake", "--root=root")
    else:
        node.output("module", "get", RUNTIME)
    Path("echo.wasm").write_bytes(guest("echo", ""))
    Path("handler.wasm").write_bytes(guest("echo", "HTTP/1.1 200 \r\n\r\n"))
    Path("upper.js").write_text("print(std.in.readAsString().toUpperCase())")
    shutil.copy(ROOT / "tests/table/adder.wat", ".")
    shutil.copy(ROOT / "examples/digits/digits.onnx", ".")
    scripted.write(Path("chat.gguf"), ["It ", "is"], "{{ messages[0].content }}")


def store_programs(node: Node) -> None:
    for file in "echo.wasm", "adder.wat", "handler.wasm":
        node.output("module", "add", file, "--name", Path(file).stem)
    node.output("model", "add", "chat.gguf", "--name=chat")
