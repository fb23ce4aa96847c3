#!/usr/bin/env python3
"""Checks the verifier against a node: proofs of real runs, and what was changed in them.

    python examples/verifier/check.py target/debug/node [PYTHON [EVERY]]

PYTHON runs the verifier; without it, the Python that runs this script does. With EVERY, a number above 1, it checks
only one in so many proofs and no forgeries, because an emulated processor is slow.
"""

import os
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Any

import wasmtime
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

import convolution_guest
import decoder_guest
import guests
from verify import proofs

HERE = Path(__file__).resolve().parent
GUESTS = HERE.parent.parent / "guest-workloads"


class Check:
    def __init__(self, node: Path, python: str, work: Path, every: int):
        self.node, self.python, self.work, self.every = node, python, work, every
        self.jobs = self.proofs = 0

    def run_node(self, *arguments: Any) -> str:
        command = [self.node, "--data-dir", self.work / "data", "compute", *arguments]
        ran = subprocess.run(command, capture_output=True, text=True)
        if ran.returncode > 1:
            sys.exit(f"{ran.args} failed: {ran.stderr}")
        return ran.stdout

    def verify(self, *arguments: Any) -> tuple[int, str]:
        ran = subprocess.run(
            [self.python, HERE / "verify.py", *arguments], capture_output=True, text=True
        )
        return ran.returncode, ran.stdout + ran.stderr

    def reports(self, answer: tuple[int, str], expected: int, field: str) -> bool:
        """Returns whether the verifier's answer has this exit code and names the field that differs."""
        return answer[0] == expected and f"\n{field}: " in answer[1]

    def guest(
        self, module: Path, data: Path, outcome: str, *job: str, limits: Any = (), by_exec: bool = False
    ) -> list[Any]:
        """Runs a job on the node, and checks its proof. Returns the arguments of the verifier."""
        self.jobs += 1
        if self.jobs % self.every:
            return []
        metered, file = self.work / "metered.wasm", self.work / f"{data.name}.proof"
        self.run_node("module", "export", "--metered", module, metered)
        if by_exec:
            file = self.work / f"{module.name}.proof"
            words = [word.removeprefix("--arg=") for word in job]
            command = [self.node, "--data-dir", self.work / "data", "exec", "--out", self.work, *limits, module]
            subprocess.run([*command, *words], input=data.read_bytes(), capture_output=True)
        else:
            self.run_node("run", "--module", module, "--out", self.work, *limits, *job, data)
        arguments = [file, data, "--module", module, "--metered", metered, *job]
        claimed = proofs.read_proof(file.read_bytes())["outcome"]["code"]
        code, text = self.verify(*arguments)
        name = f"{module.name} {' '.join([*limits, *job])}"
        if claimed != outcome:
            sys.exit(f"{name}: the proof has the outcome {claimed}, and {outcome} is expected")
        if code != 0 or not text.startswith("agree: "):
            sys.exit(f"{name}: the verifier does not agree, and exits with {code}\n{text}")
        if text.split()[2].rstrip(",") not in self.run_node("proof", "show", file):
            sys.exit(f"{name}: the node has another digest of the claim than the verifier\n{text}")
        self.proofs += 1
        print(f"{outcome:36}{name}")
        return arguments

    def on_all_engines(self, *job: object) -> None:
        verdict = self.run_node("verify", *job, "--engines", "winch,pulley,wasmi,v8")
        if not verdict.startswith("agree"):
            sys.exit(f"the engines do not agree on {job}\n{verdict}")

    def small_guest(self, name: str, body: str) -> Path:
        module = self.work / f"{name}.wasm"
        module.write_bytes(wasmtime.wat2wasm(guests.MODULE.replace("BODY", body)))
        return module


def sign(fields: dict[str, Any]) -> bytes:
    """Signs a false claim, as a dishonest node would."""
    key = Ed25519PrivateKey.from_private_bytes(bytes(32))
    signer = key.public_key().public_bytes_raw()
    data = proofs.signed_part({**fields, "signer": signer.hex()})
    leaf = proofs.digest(bytes(16) + data, "compute-host proof batch leaf v2")
    signature = key.sign(proofs.signed_message(signer, 1, leaf))
    return proofs.close(data + bytes(16) + proofs.U32.write(1) + bytes(4) + signature)


def check_forgeries(check: Check, arguments: list[Any]) -> int:
    """Changes each byte of a proof, and then each field that a run or its data decides."""
    honest = arguments[0].read_bytes()
    for position in range(len(honest) - 32):
        forged = bytearray(honest[:-32])
        forged[position] ^= 1
        try:
            proofs.read_proof(proofs.close(bytes(forged)))
            sys.exit(f"the verifier accepts a change of byte {position}")
        except proofs.InvalidProof:
            pass
    claim = proofs.read_proof(honest)
    other, gas, given, output = "00" * 32, claim["gas"], claim["job.input"], claim["output"]
    digests = ["job.module", "job.args", "job.world.environment", "job.profile"]
    false: list[tuple[str, Any, int, str]] = [
        *[(name, other, 2, name) for name in digests],
        ("job.input", {**given, "blake3": other}, 2, "job.input"),
        ("job.input", {**given, "bytes": 1}, 2, "job.input"),
        ("job.assets", [other], 2, "job.assets"),
        ("job.world.asset_names", ["other"], 2, "job.world.asset_names"),
        ("outcome", {"code": "failed", "failure": 3}, 1, "outcome"),
        ("proof", other, 1, "proof"),
        ("output", {**output, "blake3": other}, 1, "output"),
        ("output", {**output, "bytes": output["bytes"] + 1}, 1, "output"),
        ("gas", gas - 1, 1, "gas"),
        ("gas", gas + 1, 1, "gas"),
        ("job.limits.gas", gas - 1, 1, "outcome"),
        ("job.limits.memory_bytes", 0, 1, "outcome"),
        ("job.limits.output_bytes", output["bytes"] - 1, 1, "outcome"),
        ("job.world.output", "file:x", 1, "outcome"),
    ]
    file = check.work / "forged.proof"
    for field, value, expected, reported in false:
        file.write_bytes(sign({**claim, field: value}))
        answer = check.verify(file, *arguments[1:])
        if not check.reports(answer, expected, reported):
            sys.exit(f"a false {field} is not reported: exit code {answer[0]}\n{answer[1]}")
    return len(false)


def check_output_and_key(check: Check, arguments: list[Any]) -> None:
    """Gives the verifier another key, and puts an invented output beside a true proof."""
    claim = proofs.read_proof(arguments[0].read_bytes())
    if not check.reports(check.verify(*arguments, "--key", "00" * 32), 1, "signer"):
        sys.exit("another signer is not reported")
    output = arguments[0].with_suffix(".output")
    output.write_bytes(b"invented")
    if not check.reports(check.verify(*arguments), 1, "output"):
        sys.exit("an invented output is not reported")
    output.unlink()
    code, text = check.verify(*arguments, "--key", claim["signer"])
    if code != 0 or ("not checked" in text) != (claim["output"]["bytes"] > 0):
        sys.exit(f"an absent output has the wrong report: exit code {code}\n{text}")
    if check.verify(*arguments, "--output", output)[0] != 2:
        sys.exit("an absent --output is no error")


def check_batches(check: Check) -> int:
    """Runs many short slices, which the node signs in batches. Returns the proofs with a path."""
    slices, proved = check.work / "slices", check.work / "proved"
    slices.mkdir()
    for index in range(300):
        (slices / f"transcode-{index}.slice").write_text(str(index))
    check.run_node("run", "--out", proved, slices)
    files = [file.read_bytes() for file in proved.glob("*.proof")]
    for data in files:
        proofs.read_proof(data)
    return sum(len(data) > min(map(len, files)) for data in files)


def check_invented_stream(check: Check, arguments: list[Any]) -> None:
    (arguments[0].with_suffix(".output") / "stdout").write_text("invented")
    if not check.reports(check.verify(*arguments), 1, "output"):
        sys.exit("an invented stream is not reported")


def check_changes(check: Check, files: Path, small: Path, empty: Path) -> None:
    """Checks the output `changes`, in the usual world and in that of a process."""
    sort, tour = GUESTS / "dist/sort-lines-c.wasm", GUESTS / "dist/sdk-tour-rust.wasm"
    for by_exec in [False, True]:
        source = [] if by_exec else ["--output-from=changes"]
        options: dict[str, Any] = {"limits": ["--gas=50M", *source], "by_exec": by_exec}
        check.guest(sort, small, "done", "--arg=-r", **options)
        check.guest(files, small, "done", "--arg=one", **options)
        check.guest(tour, empty, "failed", "--arg=code", **options)
        for outcome in ["out_of_gas", "output_limit", "pointer_out_of_range"]:
            stopped = check.small_guest(outcome, dict(guests.BODIES)[outcome])
            # The streams of a process have no limit but gas.
            is_endless = by_exec and outcome == "output_limit"
            arguments = check.guest(stopped, empty, "out_of_gas" if is_endless else outcome, **options)
    if arguments:
        check_invented_stream(check, arguments)
    check.guest(sort, small, "done", "--asset", f"a={small}", limits=["--output-from", "changes"])


def run(check: Check) -> None:
    """Runs all guests on the node, and lets the verifier check their proofs and false ones."""
    work, every = check.work, check.every
    small, long = work / "small", work / "long"
    small.write_bytes(b"three short words\nand a line\n" * 99)
    long.write_bytes(bytes(range(251)) * 8_000)
    (work / "empty").touch()
    asset = f"weights={small}"
    modules = sorted([*GUESTS.glob("*.wasm"), *GUESTS.glob("dist/*.wasm")])
    for turn, data in enumerate([small, long, work / "empty"]):
        for module in modules if os.environ.get("FULL_TESTS") == "1" else modules[turn::3]:
            # One needs arguments, and the other is no guest.
            if module.stem not in ("sdk-tour-rust", "wasi-adapter-v3"):
                check.guest(module, data, "done")
    tour = GUESTS / "dist/sdk-tour-rust.wasm"
    for data in [small, long]:
        for arg in ["hash", "commit", "log", "7"]:
            check.guest(tour, data, "done", "--arg", arg)
    check.guest(tour, long, "done", "--arg", "read", "--asset", asset, "--asset", f"b={long}")
    check.guest(tour, small, "failed", "--arg", "code")
    check.guest(tour, small, "trap_unreachable", "--arg", "panic")
    sort = GUESTS / "dist/sort-lines-c.wasm"
    check.guest(sort, small, "done", "--arg=-r", "--arg", "", "--env", "LANG=C")
    check.guest(sort, small, "done", "--asset", asset, "--asset", f"b={long}")
    check.guest(sort, small, "no_output_file", limits=["--output-from", "file:lines"])
    check.guest(sort, long, "out_of_gas", limits=["--gas", "5000000"])
    for gas in ["1", "70000", "300000"]:
        words = GUESTS / "dist/word-count-rust.wasm"
        check.guest(words, long, "out_of_gas", limits=["--gas", gas])
    for outcome, body in guests.BODIES:
        limits = ["--memory", "1KiB"] if outcome == "memory_limit" else ["--gas", "50000000"]
        check.guest(check.small_guest(outcome, body), small, outcome, limits=limits)
    reads = check.small_guest("reads", "".join(guests.READS) + guests.END)
    files = check.small_guest("files", "".join(guests.FILES) + guests.END)
    for data in [small, long]:
        check.guest(files, data, "done", "--arg", "one", "--arg", "two")
    check.guest(reads, long, "done")
    check_changes(check, files, small, work / "empty")
    for name, calls in [("products", guests.PRODUCTS), ("integers", guests.INTEGER_PRODUCTS)]:
        check.guest(check.small_guest(name, "".join(calls) + guests.END), long, "done")
    for version in (1, 2, 3):
        text, weights = decoder_guest.guest(version)
        (work / "decoder.wasm").write_bytes(wasmtime.wat2wasm(text))
        (work / "weights").write_bytes(weights)
        (work / "half").write_bytes(weights[: len(weights) // 2])
        for file, outcome in [(work / "half", "trap_unreachable"), (work / "weights", "done")]:
            job = ["--module", work / "decoder.wasm", "--asset", f"weights={file}"]
            if check.guest(job[1], small, outcome, *job[2:], limits=["--memory", "8MiB"]):
                check.on_all_engines(work / "small.proof", small, *job)
    for name, text in [("conv.wasm", convolution_guest.guest()), ("doubles.wasm", (HERE / "doubles.wat").read_text())]:
        (work / name).write_bytes(wasmtime.wat2wasm(text))
        if check.guest(work / name, small, "done"):
            check.on_all_engines(work / "small.proof", small, "--module", work / name)
    for name, body in [("wrong-side", guests.WRONG_SIDE), ("wrong-count", guests.WRONG_COUNT)]:
        check.guest(check.small_guest(name, body), small, "trap_unreachable")
    wrong = check.small_guest("wrong-buffer", guests.WRONG_BUFFER)
    check.guest(wrong, small, "pointer_out_of_range")
    if every > 1:
        print(f"{check.proofs} proofs agree")
        return
    if (batched := check_batches(check)) == 0:
        sys.exit("the node signed no batch of proofs, so no path was checked")
    check_output_and_key(check, check.guest(words, small, "done"))
    check_output_and_key(check, check.guest(words, small, "out_of_gas", limits=["--gas", "100"]))
    false = check_forgeries(check, check.guest(words, small, "done"))
    print(f"{check.proofs} proofs agree, and {batched} of a batch are signed")
    print(f"each changed byte and {false} false claims are reported")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as directory:
        python = sys.argv[2] if len(sys.argv) > 2 else sys.executable
        every = int(sys.argv[3]) if len(sys.argv) > 3 else 1
        run(Check(Path(sys.argv[1]).resolve(), python, Path(directory), every))
