"""Results that a node has withdrawn, because it no longer trusts the member that computed them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import partial
from typing import NamedTuple

from .connection import Connection
from .errors import NodeError, reading_response
from .proof import read_proof
from .run import Result
from .sources import Body

# Outputs in one request.
OUTPUTS_MAX = 1_000


class Suspects(NamedTuple):
    """The indices of results that may be false."""

    withdrawn: list[int]
    unknown: list[int]
    """The node may have withdrawn these from another token, and tells only that one."""


def find_suspects(connection: Connection, results: Mapping[int, Result]) -> Suspects:
    found = Suspects([], [])
    every = list(results)
    for start in range(0, len(every), OUTPUTS_MAX):
        batch = every[start : start + OUTPUTS_MAX]
        proofs = (read_proof(results[index].proof) for index in batch)
        outputs = [{"slice_id": it["slice_id"], "blake3": it["output"]["blake3"]} for it in proofs]
        data = json.dumps({"outputs": outputs}).encode()
        try:
            text = connection.read(
                "POST",
                "/v1/withdrawn",
                headers={"Content-Type": "application/json"},
                body=partial(Body, len(data), [data]),
            )
        except NodeError as error:
            # A node before 0.6.0 withdraws nothing.
            if error.code == "not_found":
                return found
            raise
        with reading_response():
            answer = json.loads(text)
            lists = [list(answer["outputs"]), list(answer["unknown"])]
        for indices, listed in zip(found, lists):
            indices.extend(index for index, output in zip(batch, outputs) if output in listed)
    return found
