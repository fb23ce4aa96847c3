"""The charge that follows from a price list and proofs: docs/market.md, *Charges*."""

from __future__ import annotations

from collections.abc import Sequence
from fractions import Fraction
from math import ceil
from typing import NamedTuple

from .proof import Fields

NANOS_PER_UNIT = 10**9
GAS_PER_PRICE = 10**9
BYTES_PER_PRICE = 1 << 30


class Charge(NamedTuple):
    """The two amounts that a result can cost, in 10^-9 units."""

    full: int
    repeat: int
    """The amount if the account has paid for the result before."""


def nanos(amount: str, share: Fraction | int = 1) -> int:
    """Returns a share of an amount in 10^-9 units, rounded up."""
    return ceil(Fraction(amount) * NANOS_PER_UNIT * share)


def rates_of(price_list: Fields, proof: Fields) -> Fields:
    """Returns the rates of a job's model, or else of its module, or else the default."""
    lanes = [it for it in price_list["lanes"] if it["guest"]["module"] == proof["job.module"]]
    of_model = [it["rates"] for it in lanes if it["guest"].get("weights") in proof["job.assets"]]
    of_module = [it["rates"] for it in lanes if "weights" not in it["guest"]]
    return dict([*of_model, *of_module, price_list["default"]][0])


def charge_of(price_list: Fields, proofs: Sequence[Fields]) -> Charge:
    """Returns the charge for the jobs of one order, which pays once for equal claims."""
    runs = transfers = 0
    for proof in {proof["claim"]: proof for proof in proofs}.values():
        rates = rates_of(price_list, proof)
        moved = proof["job.input"]["bytes"] + proof["output"]["bytes"]
        runs += nanos(rates["run"]) + nanos(rates["gas"], Fraction(proof["gas"], GAS_PER_PRICE))
        transfers += nanos(rates["bytes"], Fraction(moved, BYTES_PER_PRICE))
    return Charge(runs + transfers, transfers)


def is_charge(cost: str, price_list: Fields, proofs: Sequence[Fields]) -> bool:
    """Returns whether the jobs can have cost this amount. Any of them may be a repeat."""
    charge = charge_of(price_list, proofs)
    if len(proofs) == 1:
        return nanos(cost) in charge
    return charge.repeat <= nanos(cost) <= charge.full
