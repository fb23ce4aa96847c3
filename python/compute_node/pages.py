"""Lists that a node sends in pages. Each ends, whatever cursors the node sends."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Any

from .connection import Connection, Params
from .errors import FalseResponse, NodeError, reading_response
from .peer import Peer
from .signed import STATEMENT, signer_of
from .tasks import Run

# Ten million runs.
PAGES_MAX = 100_000
# Consecutive pages without a new run. A node examines 1,000 runs for each page of a filtered list.
IDLE_PAGES_MAX = 2_000


def list_runs(connection: Connection, params: Params) -> Iterator[Run]:
    after: Params = []
    former: list[Run] = []
    idle_pages = 0
    for _ in range(PAGES_MAX):
        text = connection.read("GET", "/v1/runs", params=[("kind", "slice"), *params, *after])
        with reading_response():
            page = json.loads(text)
            runs = [Run.from_json(run) for run in page["runs"]]
        yield from runs
        if "next" not in page:
            return
        idle_pages = idle_pages + 1 if runs in ([], former) else 0
        if idle_pages == IDLE_PAGES_MAX or after == [("after", page["next"])]:
            break
        former = runs or former
        after = [("after", page["next"])]
    raise endless("runs", "narrow it with `since_unix_ms` and `until_unix_ms`")


def list_statements(peer: Peer, after: int) -> Iterator[dict[str, Any]]:
    closing = None
    for _ in range(PAGES_MAX):
        text = peer.connection.read("GET", "/v1/account/statement", params=[("after", after)])
        with reading_response():
            signed = json.loads(text)
            statement = signed["statement"]
            peer.accept_signer(signer_of(STATEMENT, statement, signed["seal"]))
            opening = statement["opening"]
            has_more = statement["has_more"]
            is_misplaced = bool(statement["entries"]) and opening["entries"] != after
            is_idle = has_more and not statement["entries"]
            if is_misplaced or is_idle or closing not in (None, opening):
                raise FalseResponse(f"its statement does not continue after entry {after}")
            closing = dict(statement["closing"])
            after += len(statement["entries"])
        yield signed
        if not has_more:
            return
    raise endless("statements", f"continue with `after={after}`")


def endless(items: str, remedy: str) -> NodeError:
    detail = f"the node's list of {items} does not end; {remedy}"
    return NodeError({"code": "endless_list", "detail": detail})
