#!/usr/bin/env python3
"""Checks each kind of job at each place with each client.

    tests/table/check.py NODE            cells that cover all pairs; all cells with FULL_TESTS=1
    tests/table/check.py NODE PATTERN    the cells whose `KIND PLACE CLIENT` matches, such as 'video (quorum|here)'

Requirements: nats-server, ffmpeg, and the Python packages of CI.
"""

import json
import os
import re
import sys
import time
from contextlib import ExitStack, chdir
from decimal import Decimal
from itertools import combinations, product
from pathlib import Path
from typing import NamedTuple

sys.path += [
    str(Path(__file__).resolve().parents[2] / directory)
    for directory in ["tests/support", "tests/conformance", "tests/openai", "python", "examples/verifier"]
]
from clients import CLIENTS, CommandLine, Delivery
from harness import Node, node_under_test, require, size
from jobs import KINDS, prepare
from places import PLACES, Site, new_node


class Cell(NamedTuple):
    kind: str
    place: str
    client: str

    def __str__(self) -> str:
        return " ".join(self)


# A command has no port.
CELLS = [cell for cell in map(Cell._make, product(KINDS, PLACES, CLIENTS)) if cell[1:] != ("command", "http")]
# The cells that no member may run, with a part of the warning if that is against a policy.
ON_THE_NODE = {
    Cell("chat", "members", "http"): "",
    Cell("chat", "quorum", "http"): "without `quorum`: this route uses no members",
    Cell("chat", "no-cluster", "http"): "on this node only, without `quorum`",
    Cell("handler", "no-cluster", "http"): "without `quorum`: the node is in no cluster",
}
# The cells that are refused, with a part of the error.
REFUSED = {cell: "is in no cluster" for cell in CELLS if cell.place == "no-cluster" and cell not in ON_THE_NODE}


def pairs(cells: list[Cell]) -> set[tuple[str, str]]:
    return {pair for cell in cells for pair in combinations(cell, 2)}


def covering_cells() -> list[Cell]:
    """Rotates the clients over the kinds and places, and adds the cells with special rules."""
    # Only the command of a node's owner runs a sample of a split job.
    cells = [*ON_THE_NODE, Cell("split", "here", "cli")]
    for (row, kind), (column, place) in product(enumerate(KINDS), enumerate(PLACES)):
        choices = [cell for cell in CELLS if cell[:2] == (kind, place)]
        cells.append(choices[(row + column) % len(choices)])
    assert pairs(cells) == pairs(CELLS), pairs(CELLS) - pairs(cells)
    return [cell for cell in CELLS if cell in cells]


class Table:
    def __init__(self, template: Node) -> None:
        self.local = Site(template, "local", PLACES["command"], ExitStack())
        self.verifier = new_node(template, "verifier")
        self.local_outputs: dict[Path, bytes] = {}

    def input_of(self, cell: Cell) -> Path:
        """Returns the input of a cell, which has had its local run."""
        kind = KINDS[cell.kind]
        input = Path(f"{cell.kind}-{cell.client}", kind.input)
        if input not in self.local_outputs:
            input.parent.mkdir(exist_ok=True)
            kind.write(input, list(CLIENTS).index(cell.client))
            command = CommandLine(self.local, kind, input, input.with_name(f"before-{cell.place}"))
            self.local_outputs[input] = kind.comparable(command.order(cell.kind).output)
        return input

    def check(self, cell: Cell, site: Site) -> None:
        kind, input = KINDS[cell.kind], self.input_of(cell)
        out = input.with_name(cell.place)
        runs_before, entries_before = site.member_runs(), site.entries()
        try:
            delivery = CLIENTS[cell.client](site, kind, input, out).order(cell.kind)
        except (Exception, SystemExit) as error:
            if cell not in REFUSED or REFUSED[cell] not in str(error):
                raise
            assert (site.member_runs(), site.entries()) == (runs_before, entries_before), "a refused job has run"
            return
        assert cell not in REFUSED, "the job is not refused"
        output, expected = kind.comparable(delivery.output), self.local_outputs[input]
        assert output and output == expected, f"the output is {output[:200]}, and locally {expected[:200]}"
        self.check_proof(cell, site, delivery, out.with_suffix(".zip"))

        runs = site.member_runs() - runs_before
        expected = 0 if cell in ON_THE_NODE else kind.jobs * site.place.copies
        assert runs == expected, f"members had {runs} runs instead of {expected}"
        assert ON_THE_NODE.get(cell, "") in delivery.warning, f"the warning is `{delivery.warning}`"
        if site.place.sells:
            self.check_charges(site, entries_before, out, kind.jobs)

    def check_proof(self, cell: Cell, site: Site, delivery: Delivery, pack: Path) -> None:
        loose = [*KINDS[cell.kind].program.split(), *delivery.evidence]
        self.verifier.output("proof", "pack", *loose, "--out", pack)
        for evidence in loose, [pack]:
            report = json.loads(self.verifier.output("verify", *evidence, "--json"))
            assert report["signers"] == [site.key], f"the signers are {report['signers']}, and not the node"
            confirmed = {check["part"] for check in report["checks"] if check["status"] == "confirmed"}
            assert confirmed >= {"signature", "input", "run", "output"}, report["checks"]
            assert sum(claim["jobs"] for claim in report["claims"]) == KINDS[cell.kind].jobs, report

    def check_charges(self, site: Site, after: int, out: Path, jobs: int) -> None:
        """Each job has one entry, at the price of the gas in its proof."""
        signed = site.get(f"/v1/account/statement?after={after}", site.token)
        entries = signed.json()["statement"]["entries"]
        assert [entry["kind"] for entry in entries] == ["charge"] * jobs, entries
        assert len({entry["run"]["claim"] for entry in entries}) == len(entries), entries
        assert all(Decimal(it["amount"]) == 1 + Decimal(it["run"]["gas"]) / 10**9 for it in entries), entries
        Path("statement").write_bytes(signed.content)
        options = ["--proofs", out, "--signer", site.key, "--json"]
        report = json.loads(self.verifier.output("account", "statement", "check", "statement", *options))
        assert not report["without_proof"], report


def check_cells(template: Node, cells: list[Cell]) -> None:
    prepare(template)
    table = Table(template)
    for place in dict.fromkeys(cell.place for cell in cells):
        with ExitStack() as stack:
            site = Site(template, place, PLACES[place], stack)
            for cell in (cell for cell in cells if cell.place == place):
                began = time.monotonic()
                try:
                    table.check(cell, site)
                    print(f"passed: {cell}, {time.monotonic() - began:.1f} s", flush=True)
                except (Exception, SystemExit) as error:
                    template.expect(False, f"{cell}: {type(error).__name__}: {error}")


if __name__ == "__main__":
    require("nats-server", "ffmpeg")
    os.environ["NODE_NO_EAGER_COMPILE"] = "1"
    with node_under_test() as template, chdir(template.work):
        chosen = size(covering_cells(), CELLS)
        if sys.argv[2:]:
            chosen = [cell for cell in CELLS if re.search(sys.argv[2], str(cell))]
        assert chosen, "no cell matches the pattern"
        check_cells(template, chosen)
