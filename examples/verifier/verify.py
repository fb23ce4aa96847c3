#!/usr/bin/env python3
"""Runs the job of a proof again, and prints whether the result is the one that the proof claims."""

import argparse
import os
import sys
from pathlib import Path
from typing import Any

# The Python client reads proofs and packs trees. It needs no installation here.
sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "python"))
from compute_node import proof as proofs
from compute_node.rules import PROCESS_INPUTS, PROFILES
from compute_node.sources import digest_of
from compute_node.tree import archive, files_in

from abi import BeyondClaim, Job
from engine import Unverifiable, execute

AGREE, DISAGREE, ERROR = 0, 1, 2


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__,
        epilog="Exit codes: 0 the result agrees, 1 it disagrees, 2 it cannot be compared.",
    )
    parser.add_argument("proof", type=Path, help="proof in binary form")
    parser.add_argument("slice", type=Path, help="slice of the job")
    parser.add_argument("--module", type=Path, required=True, help="guest in binary form")
    parser.add_argument(
        "--metered",
        type=Path,
        required=True,
        help="its metered form, from `node module export --metered`",
    )
    parser.add_argument("--arg", action="append", default=[], help="as in `node run`")
    parser.add_argument("--asset", action="append", default=[], metavar="NAME=FILE")
    parser.add_argument("--env", action="append", default=[], metavar="NAME=VALUE")
    parser.add_argument("--output", type=Path, help="by default NAME.output beside NAME.proof")
    parser.add_argument("--key", help="public key that must have signed the proof")
    return parser.parse_args()


def shown(value: Any) -> str:
    """Returns a field as text: objects and lists without brackets."""
    if isinstance(value, (dict, list)):
        parts = value.values() if isinstance(value, dict) else value
        return " ".join(map(shown, parts)) or "none"
    # A proof may contain any text, also one that controls the terminal.
    return "none" if value is None else str(value).encode("unicode_escape").decode()


def differences(claim: dict[str, Any], own: dict[str, Any]) -> list[str]:
    return [
        f"{name}: the proof has {shown(claim[name])}, and here it is {shown(value)}"
        for name, value in own.items()
        if claim[name] != value
    ]


def digest_at(output: Path, job: Job) -> Any:
    """Returns the digest of a saved output. The node saves `changes` as a directory."""
    if not output.is_dir():
        return digest_of(output)
    files = files_in(output) if job.output_from == "changes" else None
    return None if files is None else digest_of(b"".join(archive(files, job.time_s)))


def verify(options: argparse.Namespace) -> tuple[int, list[str]]:
    """Returns the exit code and the lines to print."""
    claim = proofs.read_proof(options.proof.read_bytes())
    if options.key is not None and (other := differences(claim, {"signer": options.key.lower()})):
        return DISAGREE, ["disagree", *other]
    if "/" in claim["job.world.asset_names"]:
        raise Unverifiable("the job has a root tree, which this program does not unpack")
    data = options.slice.read_bytes()
    program = [options.module.name] if claim["job.world.input_name"] in PROCESS_INPUTS else []
    args = b"\0".join(arg.encode(errors="surrogateescape") for arg in program + options.arg)
    environment = b"\0".join(text.encode(errors="surrogateescape") for text in options.env)
    named = [asset.partition("=") for asset in options.asset]
    assets = [Path(file).read_bytes() for _, _, file in named]
    # Worlds 3 and 4 differ in files, and this program has no function that opens one.
    profile = claim["job.profile"] if claim["job.profile"] in PROFILES else PROFILES[-1]
    given = {
        "job.module": proofs.digest(options.module.read_bytes()).hex(),
        "job.input": {"blake3": proofs.digest(data).hex(), "bytes": len(data)},
        "job.args": proofs.digest(args).hex(),
        "job.world.environment": proofs.digest(environment).hex(),
        "job.assets": [proofs.digest(asset).hex() for asset in assets],
        "job.world.asset_names": [name for name, _, _ in named],
        "job.profile": profile,
    }
    if different := differences(claim, given):
        return ERROR, ["not comparable: the proof is of another job", *different]
    job = Job(
        slice=data,
        args=args,
        assets=assets,
        gas_max=claim["job.limits.gas"],
        memory_max=claim["job.limits.memory_bytes"],
        output_max=claim["job.limits.output_bytes"],
        output_from=claim["job.world.output"],
        gas_claimed=claim["gas"],
        input_name=claim["job.world.input_name"],
        time_s=claim["job.world.time_unix_ms"] // 1_000,
        has_world_5=profile == PROFILES[2],
    )
    try:
        result = execute(options.metered.read_bytes(), job)
    except BeyondClaim:
        return DISAGREE, ["disagree", f"gas: the proof has {claim['gas']}, and here it is more"]
    if different := differences(claim, result):
        return DISAGREE, ["disagree", *different]
    digest = proofs.claim_digest({**claim, **given, **result})
    agree = f"agree: claim {digest}, signed by {claim['signer']}"
    output = options.output or options.proof.with_suffix(".output")
    if options.output is None and not os.path.lexists(output):
        if claim["output"]["bytes"] == 0:
            return AGREE, [agree]
        return AGREE, [agree, f"not checked: the output, because there is no `{output}`"]
    if digest_at(output, job) != claim["output"]:
        return DISAGREE, ["disagree", f"output: `{output}` is not the one that the proof names"]
    return AGREE, [agree]


def main() -> int:
    try:
        code, lines = verify(parse_arguments())
    except proofs.InvalidProof as error:
        code, lines = ERROR, [f"not valid: {error}"]
    except OSError as error:
        code, lines = ERROR, [f"cannot read `{error.filename}`: {error.strerror}"]
    except Unverifiable as error:
        code, lines = ERROR, [f"unverifiable: {error}"]
    except Exception as error:
        # Python's own exit code for an exception is 1, which means `disagree` here.
        code, lines = ERROR, [f"unverifiable: {type(error).__name__}: {error}"]
    print("\n".join(lines))
    return code


if __name__ == "__main__":
    sys.exit(main())
