"""Rules that hold for the result of any run. A proof that breaks one contradicts itself.

These are the rules of `node proof validate` (docs/proofs.md, *Contradictions*).
"""

from __future__ import annotations

from .proof import Fields, InvalidProof, digest, read_proof, to_json

PAGE_BYTES, QUANTUM, MEMORY_BYTES_MAX = 1 << 16, 1 << 18, 1 << 32
ENGINE_BYTES_MAX, NAME_BYTES_MAX, PATH_BYTES_MAX, ID_BYTES_MAX = 64, 255, 1_024, 128
# The rules of execution whose quantum is known: tests/vectors/execution-profile*.json.
PROFILES = (
    "95fe2f32aa4045f6673716714a841620364c3aa29a6625e07fbf42d02f8db3cd",
    "558090092ee53641b1a1a1c27cec28d700669c2cb7a27912eb77e40c7f34c1d2",
    "17b6ae4bd4ab307714ab70f3877a0aa09b1ba10a2da13a46c52630c44bc20b34",
)
WORKLOADS = ("transcode", "inference", "module")
# A setting that follows the names of all assets: docs/wasi.md.
INPUT_ALIAS = "/in/slice"
# The names of the input that select the world of a process: docs/wasi.md.
PROCESS_INPUTS = ("/dev/stdin", "/dev/stdin/withheld")
EMPTY = digest(b"").hex()
# The fields of a module's job for which no option is given.
PLAIN_JOB: Fields = {
    "job.workload": "module",
    "job.assets": [],
    "job.world.asset_names": [],
    "job.world.environment": EMPTY,
    "job.world.time_unix_ms": 946_684_800_000,
    "job.world.seed": None,
    "job.world.input_name": "slice",
    "job.world.output": "stdout",
}

# Each outcome of a guest but `failed`, which has a code: docs/outcomes.md.
OUTCOMES = """
    done trap_unreachable trap_memory_out_of_bounds trap_table_out_of_bounds
    trap_indirect_call_to_null trap_indirect_call_signature trap_integer_overflow
    trap_integer_divide_by_zero trap_invalid_conversion_to_integer trap_unaligned_atomic
    trap_unshared_wait uncaught_exception pointer_out_of_range input_range no_such_asset
    second_commit output_limit bad_root_tree no_output_file memory_limit out_of_gas out_of_stack
""".split()


def read_valid(data: bytes) -> Fields:
    """Reads a signed proof that does not contradict itself."""
    return consistent(read_proof(data))


def consistent(proof: Fields) -> Fields:
    if broken := contradiction(to_json(proof)):
        raise InvalidProof(f"the proof is damaged: {broken}")
    return proof


def contradiction(proof: Fields) -> str | None:
    """Returns the first rule that a proof in JSON format breaks."""
    job, output, gas, engine = (
        proof["job"],
        proof["output"],
        proof["gas"],
        proof["observed"]["engine"],
    )
    world, limits, given = job["world"], job["limits"], job["input"]
    code, failure = proof["outcome"]["code"], proof["outcome"].get("failure")
    memory, memory_limit = proof["observed"]["memory_bytes"], limits["memory_bytes"]
    asset_names = world["asset_names"]
    if asset_names[len(job["assets"]) :] == [INPUT_ALIAS]:
        asset_names = asset_names[:-1]
    names = [name for name in asset_names if name != "/"]
    lacked_memory, was_stopped = code == "memory_limit", code not in ("done", "failed")
    is_known = code in OUTCOMES if failure is None else code == "failed" and failure != 0
    id_fits = 0 < len(proof["slice_id"]) <= ID_BYTES_MAX and is_plain(proof["slice_id"], "!")
    if world["input_name"] not in PROCESS_INPUTS:
        names.append(world["input_name"])
    are_names = is_output(world["output"]) and all(map(is_file_name, names))
    is_whole = gas == limits["gas"] or gas % QUANTUM == 0 or job["profile"] not in PROFILES
    rules = [
        (id_fits, "its slice id is invalid"),
        (is_known, "its outcome is unknown"),
        (job["workload"] in WORKLOADS, "its workload is unknown"),
        (memory_limit <= MEMORY_BYTES_MAX, "its memory limit is more than WebAssembly can address"),
        (are_names, "a name in it is no file name"),
        (len(asset_names) <= len(job["assets"]), "it names more assets than its job has"),
        (is_consistent(given), "the digest and the length of its input contradict each other"),
        (is_consistent(output), "the digest and the length of its output contradict each other"),
        (
            given == output or given["blake3"] != output["blake3"],
            "its input and its output have the same digest but different lengths",
        ),
        (
            (proof["proof"] is not None) == (code == "done"),
            "its outcome and its proof hash contradict each other",
        ),
        (gas <= limits["gas"], "it used more gas than its job allows"),
        (output["bytes"] <= limits["output_bytes"], "its output is longer than its job allows"),
        (code != "out_of_gas" or gas == limits["gas"], "it ran out of gas, but has gas left"),
        (
            not lacked_memory or gas == output["bytes"] == memory == 0,
            "it did not start for lack of memory, but used gas or memory, or has an output",
        ),
        (
            not lacked_memory or memory_limit < MEMORY_BYTES_MAX,
            "it did not start for lack of memory, but its memory limit is the maximum",
        ),
        (
            not was_stopped or is_whole,
            "its guest was stopped, but its gas is not a whole number of quanta",
        ),
        (memory <= memory_limit, "it used more memory than its job allows"),
        (memory % PAGE_BYTES == 0, "its memory is not a whole number of pages"),
        (
            len(engine) <= ENGINE_BYTES_MAX and is_plain(engine, " "),
            "the name of its engine is too long, or not printable ASCII",
        ),
    ]
    return next((rule for holds, rule in rules if not holds), None)


def is_file_name(name: str) -> bool:
    is_short = len(name.encode()) <= NAME_BYTES_MAX
    return is_short and name not in ("", ".", "..") and "/" not in name and "\0" not in name


def is_output(output: str) -> bool:
    if not output.startswith("file:"):
        return output in ("stdout", "tree", "changes")
    name = output[len("file:") :]
    if not name.startswith("/"):
        return is_file_name(name)
    path = name[1:]
    return len(path.encode()) <= PATH_BYTES_MAX and all(map(is_file_name, path.split("/")))


def is_plain(text: str, first: str) -> bool:
    return all(first <= character <= "~" for character in text)


def is_consistent(blob: Fields) -> bool:
    return bool((blob["blake3"] == EMPTY) == (blob["bytes"] == 0))
