"""Results that a node has withdrawn, because it no longer trusts the member that computed them."""

from __future__ import annotations

import json
from collections.abc import Mapping
from functools import partial

from .connection import Connection
from .errors import NodeError, reading_response
from .proof import read_proof
from .run import Result
from .sources import Body

# Outputs in one request.
OUTPUTS_MAX = 1_000


def find_withdrawn(connection: Connection, results: Mapping[int, Result]) -> list[int]:
    """Returns the indices of the withdrawn results."""
    indices: list[int] = []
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
                return []
            raise
        with reading_response():
            withdrawn = list(json.loads(text)["outputs"])
        indices += [index for index, output in zip(batch, outputs) if output in withdrawn]
    return indices
