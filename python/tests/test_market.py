"""A node that charges."""

from __future__ import annotations

import json
import tempfile
import unittest
from decimal import Decimal
from pathlib import Path

from support import Server, run_program

from compute_node import Node, NodeError

PRICES = '[market]\nunit = "EUR"\nprices.default = { run = "0.25", gas = "1" }\n'


class MarketTest(unittest.TestCase):
    def test_a_buyer_sees_the_cost_and_sets_a_cap(self) -> None:
        data = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (data / "config.toml").write_text(PRICES)
        options = ["--permission", "run", "--account", "shop", "--save", "--json"]
        token = json.loads(run_program(data, "token", "new", "till", *options).stdout)["secret"]
        run_program(data, "account", "deposit", "shop", "1", "--reference", "first")
        server = Server(data)
        self.addCleanup(server.kill)

        with Node(server.url, token=token, cost_max="0.20") as node:
            with self.assertRaisesRegex(NodeError, "its cap is 0.20"):
                node.run("transcode", b"data")
        with Node(server.url, token=token, cost_max=Decimal("1E+1")) as node:
            result = node.run("transcode", b"data")
            cost = Decimal("0.25") + Decimal(result.gas) / 10**9
            self.assertEqual((result.cost, node.balance()), (cost, 1 - cost))
            (statement,) = node.statements()
            self.assertEqual(statement["statement"]["entries"][1]["run"]["gas"], result.gas)
