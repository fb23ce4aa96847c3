"""Generates the cases: each part of a true result, crossed with each mutation."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from fnmatch import fnmatch
from random import Random

import forgery
from files import ARGUMENTS, ENVIRONMENT, RESPONSE, Files, below, flip
from kinds import KINDS


class Flaw(Enum):
    NONE = auto()
    DAMAGED_PROOF = auto()
    """The proof is missing, or is not what its signer has signed."""
    BROKEN_LINK = auto()
    """Each proof is true, but they do not belong together, or not to these files."""
    OTHER_INPUT = auto()
    OTHER_JOB = auto()
    """The module, the arguments, the environment or an asset is not that of the proof."""
    INCOMPLETE = auto()
    """A part that the rerun needs is missing."""
    FALSE_OUTPUT = auto()
    FEWER_OUTPUTS = auto()
    NO_OUTPUT = auto()
    UNCOVERED_FILE = auto()
    LATER_EDIT = auto()
    """A change in a session's directory that the manual allows, and that `verify` must list."""
    FALSE_CLAIM = auto()
    """The signature is valid and the files match, so only a rerun finds the flaw."""
    OTHER_SIGNER = auto()


@dataclass
class Case:
    kind: str
    change: str
    flaw: Flaw
    files: Files
    key: str | None = None
    """The signer that the recipient requires."""


# The flaw of a part that has other bytes, and of one that is missing. The first match counts.
PARTS = {
    "result/.session/*": (Flaw.BROKEN_LINK, Flaw.BROKEN_LINK),
    "result/given": (Flaw.LATER_EDIT, Flaw.LATER_EDIT),
    "result/digest": (Flaw.FALSE_OUTPUT, Flaw.LATER_EDIT),
    RESPONSE: (Flaw.BROKEN_LINK, Flaw.DAMAGED_PROOF),
    "*.proof": (Flaw.DAMAGED_PROOF, Flaw.DAMAGED_PROOF),
    "*.parts": (Flaw.BROKEN_LINK, Flaw.INCOMPLETE),
    "input/*": (Flaw.OTHER_INPUT, Flaw.INCOMPLETE),
    "job/*": (Flaw.OTHER_JOB, Flaw.INCOMPLETE),
    "result/*": (Flaw.FALSE_OUTPUT, Flaw.FEWER_OUTPUTS),
}

# A mutation gets the bytes of a part, those of the other job's part, and a position.
MUTATIONS: dict[str, Callable[[bytes, bytes, int], bytes]] = {
    "changed": lambda data, other, position: flip(data, position) if data else data,
    "cut": lambda data, other, position: data[:position],
    "extended": lambda data, other, position: data + b"0",
    "swapped": lambda data, other, position: other,
}


def flaws_of(name: str) -> tuple[Flaw, Flaw]:
    return next(flaws for pattern, flaws in PARTS.items() if fnmatch(name, pattern))


def outputs(files: Files) -> Files:
    return {name: data for name, data in files.items() if flaws_of(name)[1] == Flaw.FEWER_OUTPUTS}


def without(files: Files, *names: str) -> Files:
    return {name: data for name, data in files.items() if name not in names}


def significant(name: str, data: bytes) -> range:
    """Returns positions at which a change alters the meaning, unlike the date in a header of HTTP or gzip."""
    if name == RESPONSE:
        return range(data.index(b"\r\n\r\n") + 4, len(data))
    return range(len(data) // 4, max(len(data) - 1, 1))


def position_to_change(name: str, data: bytes, random: Random) -> int:
    """Skips the bits at which DEFLATE has two encodings of one content, such as the distance of a repeated match."""
    position = random.choice(significant(name, data))
    while data.startswith(forgery.CONTAINERS) and forgery.have_same_content(data, flip(data, position)):
        position += 1
    return position


def mutated_parts(kind: str, true: Files, other: Files, seed: int) -> Iterator[Case]:
    for name, data in true.items():
        if_altered, if_missing = flaws_of(name)
        position = position_to_change(name, data, Random(f"{seed} {kind} {name}"))
        for mutation, mutate in MUTATIONS.items():
            mutant = mutate(data, other.get(name, data), position)
            is_other_proof = if_altered == Flaw.DAMAGED_PROOF and mutation == "swapped"
            flaw = Flaw.BROKEN_LINK if is_other_proof else if_altered
            if mutant != data:
                yield Case(kind, f"{name} {mutation}", flaw, true | {name: mutant})
        if [name] != list(outputs(true)):
            yield Case(kind, f"{name} missing", if_missing, without(true, name))


def mutated_proofs(kind: str, true: Files, other: Files) -> Iterator[Case]:
    """Yields changes of each job's proof, with valid checksums."""
    for name, file in true.items():
        proofs = forgery.proofs_in(file)
        for job, proof in enumerate(proofs):
            claim, label = forgery.claim(file, job), f"{name} job {job}"
            unsigned = forgery.sign(file, {"signer": claim["signer"]}, job)
            flaw = Flaw.BROKEN_LINK if kind == "session" else Flaw.DAMAGED_PROOF
            yield Case(kind, f"{label} false signature", flaw, true | {name: unsigned})
            foreign = forgery.sign(file, {}, job)
            yield Case(kind, f"{label} other signer", Flaw.OTHER_SIGNER, true | {name: foreign}, claim["signer"])
            if claim["outcome"]["code"] == "done":
                overcharged = forgery.sign(file, {"gas": claim["gas"] + 1}, job)
                yield Case(kind, f"{label} false gas", Flaw.FALSE_CLAIM, true | {name: overcharged})
            if proof != file:
                swapped = forgery.replace_proof(file, proof, forgery.proofs_in(other[name])[job])
                yield Case(kind, f"{label} swapped", Flaw.BROKEN_LINK, true | {name: swapped})


def generate(kind: str, true: Files, other: Files, signer: str, seed: int) -> Iterator[Case]:
    yield Case(kind, "untouched", Flaw.NONE, true)
    yield Case(kind, "forged", Flaw.FALSE_CLAIM, true | KINDS[kind].forge(true))
    yield Case(kind, "signer required", Flaw.NONE, true, signer)
    yield from mutated_parts(kind, true, other, seed)
    yield from mutated_proofs(kind, true, other)
    for change, lie in KINDS[kind].lies.items():
        yield Case(kind, change, Flaw.BROKEN_LINK, true | lie(true))
    for name in KINDS[kind].places:
        yield Case(kind, f"{name} added", Flaw.FALSE_OUTPUT, true | {name: b"invented"})
    for name in ARGUMENTS, ENVIRONMENT:
        if name in true:
            yield Case(kind, f"{name} added", Flaw.OTHER_JOB, true | {name: true[name] + b"\0MORE=1"})
    if any(outputs(true).values()):
        yield Case(kind, "outputs missing", Flaw.NO_OUTPUT, without(true, *outputs(true)))
    if len(outputs(true)) > 1:
        first, *_, last = outputs(true)
        yield Case(kind, "outputs exchanged", Flaw.FALSE_OUTPUT, true | {first: true[last], last: true[first]})
    if KINDS[kind].input:
        yield Case(kind, "result of another input", Flaw.OTHER_INPUT, other | below(true, "input/"))
    for name in "result/notes", "input/notes", "job/notes":
        yield Case(kind, f"{name} added", Flaw.UNCOVERED_FILE, true | {name: b"invented"})
