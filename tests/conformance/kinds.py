"""The kinds of results, and how a seller makes a true one of each."""

import gzip
import json
import subprocess
from collections.abc import Callable
from dataclasses import dataclass, field
from pathlib import Path

import forgery
import scripted
import wasmtime
from files import ARGUMENTS, ASSET, ENVIRONMENT, MODEL, MODULE, RESPONSE, Files, job_options, read, write
from forgery import OUTPUT, PROOF, VIDEO_PROOF
from harness import Node, ffmpeg

INPUT = "input/data"


def guest(name: str, text: str) -> bytes:
    source = Path(__file__).with_name(f"{name}.wat").read_text()
    source = source.replace("{text}", text.encode("unicode_escape").decode())
    return bytes(wasmtime.wat2wasm(source.replace("{length}", str(len(text)))))


@dataclass
class Order:
    """One job. Every part depends on `colour`, so that the parts of two orders can be swapped."""

    seller: Node
    buyer: Node
    colour: str

    def job(self, module: str, *options: str, source: str = INPUT, data: bytes = b"") -> None:
        files = {
            INPUT: data or "".join(f"{self.colour} line {number}\n" for number in range(3)).encode(),
            MODULE: guest(module, f"{self.colour} module "),
            ARGUMENTS: f"{self.colour}-argument".encode(),
            ENVIRONMENT: f"C={self.colour}-variable".encode(),
            ASSET: f"{self.colour} asset".encode(),
        }
        write(self.seller.work, files)
        ran = self.seller.run("run", *job_options(files), *options, "--out=result", source)
        assert PROOF in read(self.seller.work), ran.stderr

    def reduced(self) -> None:
        write(self.seller.work, {"job/reduce.wasm": guest("echo", f"{self.colour} sum ")})
        self.job("echo", "--split=16", "--records=lines", "--reduce=job/reduce.wasm")

    def reduced_tree(self) -> None:
        """Reduces a compressed table with backslash escapes to several files."""
        table = "id,text\n" + "".join(f'{number},"3\\" {self.colour}\nhinge"\n' for number in range(2))
        write(self.seller.work, {"job/reduce.wasm": guest("tree", f"{self.colour} sum ")})
        options = ["--split=16", "--records=escaped", "--reduce=job/reduce.wasm", "--output-from=tree"]
        self.job("echo", *options, data=gzip.compress(table.encode(), compresslevel=0, mtime=0))

    def directory(self) -> None:
        write(self.seller.work, {"input/second": f"{self.colour} second".encode()})
        self.job("echo", source="input")

    def convert(self, source: str, encoding: str, *targets: str) -> None:
        (self.seller.work / "input").mkdir()
        ffmpeg("-f", "lavfi", "-i", f"color={self.colour}:32x32:5", *encoding.split(), self.seller.work / source)
        self.seller.output("convert", source, *(f"--to={to}" for to in targets), "--proof", "--out=result")

    def conversion(self) -> None:
        self.convert("input/data.bmp", "-frames 1", "png", "jpg")
        write(self.seller.work, {ARGUMENTS: b"png\0jpg"})

    def completion(self) -> None:
        write(self.seller.work, {INPUT: f"Is it {self.colour}?".encode(), MODEL: b""})
        scripted.write(self.seller.work / MODEL, ["It is ", self.colour], "{{ messages[0].content }}")
        self.seller.output("infer", MODEL, INPUT, "--proof", "--out=result")

    def response(self) -> None:
        module = guest("echo", f"HTTP/1.1 200 \r\nx-colour: {self.colour}\r\n\r\n")
        write(self.seller.work, {MODULE: module, INPUT: f"{self.colour} body".encode()})
        self.seller.output("module", "add", MODULE, "--name", self.colour)
        with self.seller.serving() as url:
            curl = ["curl", "-fsi", "--data-binary", f"@{INPUT}", f"{url}/handlers/{self.colour}/path"]
            write(self.seller.work, {RESPONSE: subprocess.check_output(curl, cwd=self.seller.work)})

    def session(self) -> None:
        work = self.seller.work
        text = f"{self.colour} text"
        write(work, {"runtime.wasm": guest("tree", text), "root/driver": b"none", "result/given": text.encode()})
        for node in self.seller, self.buyer:
            node.output("module", "add", work / "runtime.wasm", "--name", f"{self.colour}-runtime")
            node.output("runtime", "add", self.colour, f"--module={self.colour}-runtime", "--root", work / "root")
        client = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
        call = ("tools/call", {"name": "run_python", "arguments": {"code": text}})
        command = [self.seller.program, "mcp", "--dir=result", "--runtime", self.colour]
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.DEVNULL}
        with subprocess.Popen(command, cwd=work, env=self.seller.env, text=True, **pipes) as server:
            for number, (method, params) in enumerate([("initialize", client), call, call]):
                request = {"jsonrpc": "2.0", "id": number, "method": method, "params": params}
                print(json.dumps(request), file=server.stdin, flush=True)
                response = json.loads(server.stdout.readline())
                assert not response["result"].get("isError"), response


@dataclass
class Kind:
    make: Callable[[Order], None]
    forge: Callable[[Files], Files] = forgery.forge_bytes
    proof: str = PROOF
    input: str | None = INPUT
    places: tuple[str, ...] = ()
    """Paths at which a recipient would take an added file for an output."""
    lies: dict[str, Callable[[Files], Files]] = field(default_factory=dict)
    """False results that need no new signature."""


def edit_response(old: bytes, new: bytes) -> Callable[[Files], Files]:
    return lambda files: {RESPONSE: files[RESPONSE].replace(old, new, 1)}


def edit_container(name: str, old: bytes, new: bytes) -> Callable[[Files], Files]:
    return lambda files: {name: forgery.replace_content(files[name], old, new)}


KINDS = {
    "bytes": Kind(lambda order: order.job("echo")),
    "tree": Kind(
        lambda order: order.job("tree", "--output-from=tree"),
        forgery.forge_tree,
        places=(f"{OUTPUT}/added", f"{OUTPUT}/files/.added"),
    ),
    "changes": Kind(
        lambda order: order.job("tree", "--output-from=changes"),
        forgery.forge_tree,
        places=(f"{OUTPUT}/stdout", f"{OUTPUT}/removed/added"),
    ),
    "no-output": Kind(lambda order: order.job("silent"), places=(OUTPUT,)),
    "failed": Kind(lambda order: order.job("echo", "--gas=100"), places=(OUTPUT, f"{OUTPUT}/added")),
    "conversion": Kind(Order.conversion, forgery.forge_conversion, input="input/data.bmp"),
    "completion": Kind(Order.completion, forgery.forge_completion, proof="result/data.txt.proof"),
    "response": Kind(
        Order.response,
        forgery.forge_response,
        proof=RESPONSE,
        lies={
            "status changed": edit_response(b"200", b"201"),
            "header changed": edit_response(b"x-colour: ", b"x-colour: not "),
            "header added": edit_response(b"x-colour: ", b"x-paid: yes\r\nx-colour: "),
            "header repeated": edit_response(b"x-colour: pink", b"x-colour: pink\r\nx-colour: red"),
            "header missing": edit_response(b"x-colour: pink\r\n", b""),
        },
    ),
    "video": Kind(
        lambda order: order.convert("input/data.mp4", "-frames 3", "webm 16"),
        forgery.forge_video,
        proof=VIDEO_PROOF,
        input="input/data.mp4",
        lies={
            "conversion changed": edit_container(VIDEO_PROOF, b"webm 16", b"webm 32"),
            "recipe delivered": forgery.deliver_recipe,
        },
    ),
    "split": Kind(
        lambda order: order.job("echo", "--split=16"),
        forgery.forge_last_part,
        lies={"last part missing": forgery.drop_last_part},
    ),
    "reduced": Kind(Order.reduced),
    "reduced-tree": Kind(Order.reduced_tree, forgery.forge_tree, places=(f"{OUTPUT}/added",)),
    "session": Kind(
        Order.session,
        forgery.forge_last_step,
        proof="result",
        input=None,
        lies={"state invented": forgery.invent_state, "state dropped": lambda files: forgery.replace_state(files, [])},
    ),
    "directory": Kind(Order.directory, proof="result", input="input"),
}
