"""Orders, and the check that each result passes before a caller or a file gets it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from decimal import Decimal
from typing import Any
from urllib.parse import quote

from .checking import AnyProof
from .connection import check_cap
from .errors import FalseResponse, reading_response
from .job import Job, arguments, asset_names, environment, number
from .peer import REFERENCES, Guest, Peer
from .prices import NANOS_PER_UNIT, charge_of, is_charge
from .proof import Fields, digest
from .rules import PLAIN_JOB, PROFILES
from .signed import read_certificate
from .sources import Source

CERTIFICATE = "application/vnd.compute-host.certificate"
# The field of a proof that each option sets.
TEXTS = {"id": "slice_id", "input_name": "job.world.input_name", "output": "job.world.output"}
NUMBERS = {
    "time_unix_ms": "job.world.time_unix_ms",
    "seed": "job.world.seed",
    "gas": "job.limits.gas",
    "memory_bytes": "job.limits.memory_bytes",
}
# Workloads that write one file for each argument, in the format with which it begins.
CONVERTERS = ("image", "audio")


@dataclass(frozen=True)
class Order:
    """A job that the client has ordered."""

    guest: Guest
    module: str | None
    """The digest of the guest at the time of the order."""
    prices: Fields | None
    """The price list at that time."""
    options: dict[str, Any]
    """The options that a proof or a certificate shows."""
    fields: Fields
    """The other values that the proof must have."""
    has_several_args: bool

    @classmethod
    def of(cls, peer: Peer, guest: Guest, job: Job) -> Order:
        """Returns the order without its input and its assets, which are hashed as they are sent."""
        args = b"\0".join(arguments(job))
        is_reference = guest.is_workload and guest.name in REFERENCES
        fields = {
            **PLAIN_JOB,
            "job.workload": guest.name if is_reference else "module",
            "job.args": digest(args).hex(),
            "job.world.environment": digest("\0".join(environment(job)).encode()).hex(),
            "job.world.asset_names": asset_names(job),
        }
        shown = (*TEXTS, *NUMBERS, "quorum")
        options = {name: value for name, value in job.items() if name in shown}
        return cls(guest, peer.module(guest), peer.prices(), options, fields, b"\0" in args)

    def having(self, fields: Fields) -> Order:
        return replace(self, fields={**self.fields, **fields})


def accept(
    peer: Peer,
    proof: AnyProof,
    orders: Sequence[Order] | None,
    output: Source,
    *,
    source: Source | None = None,
    cost: str | None = None,
) -> None:
    """Raises `FalseResponse` unless a result is the one that was ordered, at its price.

    `orders` has one order for each job of the proof, or is None for work that was looked up by
    its id. `source` is the data from which the node has cut the slices.
    """
    with reading_response():
        for job in proof.jobs:
            peer.accept_signer(job["signer"])
        if orders is not None:
            if len(orders) != len(proof.jobs):
                raise FalseResponse("its proof has other steps than the order")
            for order, job in zip(orders, proof.jobs):
                check_job(peer, order, job)
                check_quorum(peer, order, job)
            check_charge(peer, orders[0].prices, proof.jobs, cost)
        if source is not None and not proof.has_source(source):
            raise FalseResponse("its proof is of another input, or of other parts of it")
        if not proof.has_output(output):
            raise FalseResponse("its output is not the one that its proof names")


def check_job(peer: Peer, order: Order, proof: Fields) -> None:
    module = proof["job.module"]
    # The name may have got another module since it was looked up.
    if order.module not in (None, module) and peer.current_module(order.guest) != module:
        fault = f"its proof has the module {module}, and `{order.guest.name}` is {order.module}"
        raise FalseResponse(fault, "if the module was replaced, add it again")
    if proof["job.profile"] not in PROFILES:
        raise FalseResponse("its proof has an unknown execution profile", "upgrade this client")
    wanted = dict(order.fields)
    for option, value in order.options.items():
        if option in TEXTS:
            wanted[TEXTS[option]] = str(value)
        elif option in NUMBERS:
            wanted[NUMBERS[option]] = number(option, value)
    for name, value in wanted.items():
        if proof[name] == value:
            continue
        is_open = name in PLAIN_JOB and value == PLAIN_JOB[name]
        if not (is_open and is_convention(peer, order, proof, name)):
            raise FalseResponse(f"`{name}` is {proof[name]!r} in its proof, and {value!r} here")


def is_convention(peer: Peer, order: Order, proof: Fields, name: str) -> bool:
    """Returns whether a node sets this field for a built-in workload, unless the order does."""
    workloads: Sequence[str] = ()
    if name == "job.world.output" and proof[name] == "tree" and order.has_several_args:
        workloads = CONVERTERS
    elif name == "job.world.seed" and proof[name] == 0:
        workloads = ("onnx", "language")
    elif name == "job.world.asset_names" and len(proof["job.assets"]) > 1:
        workloads = ("onnx",)
    guests = [Guest(workload, is_workload=True) for workload in workloads]
    return order.guest in guests or proof["job.module"] in map(peer.module, guests)


def check_quorum(peer: Peer, order: Order, proof: Fields) -> None:
    if "quorum" not in order.options:
        return
    quorum = number("quorum", order.options["quorum"])
    path = f"/v1/proofs/{quote(proof['slice_id'], safe='')}"
    certificate = peer.connection.read("GET", path, headers={"Accept": CERTIFICATE})
    signer, by_owner = read_certificate(certificate)
    peer.accept_signer(signer)
    if sum(it["claim"] == proof["claim"] for it in by_owner.values()) < quorum:
        raise FalseResponse(f"its certificate does not show that {quorum} owners agree")


def check_charge(
    peer: Peer, prices: Fields | None, proofs: Sequence[Fields], cost: str | None
) -> None:
    cap = peer.connection.client.headers.get("Cost-Max")
    if cost is None:
        # Without a stated charge, a result counts at its full price.
        if cap and prices is not None:
            check_cap(full_price(prices, proofs), cap)
        return
    check_cap(cost, cap)
    if prices is not None and is_charge(cost, prices, proofs):
        return
    # The prices may have changed since they were fetched.
    prices = peer.current_prices()
    if prices is None:
        raise FalseResponse.of_charge(f"it charged {cost} without a price list")
    if not is_charge(cost, prices, proofs):
        due = full_price(prices, proofs)
        raise FalseResponse.of_charge(f"it charged {cost}, and its price list gives {due}")


def full_price(prices: Fields, proofs: Sequence[Fields]) -> str:
    return f"{Decimal(charge_of(prices, proofs).full) / NANOS_PER_UNIT:f}"
