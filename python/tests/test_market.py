"""A node that charges."""

from __future__ import annotations

import json
import tempfile
import unittest
from decimal import Decimal
from pathlib import Path
from unittest import mock

import httpx
from support import Server, run_program

from compute_node import Node, NodeError

PRICES = '[market]\nunit = "EUR"\nprices.default = { run = "0.25", gas = "1" }\n'


class MarketTest(unittest.TestCase):
    def setUp(self) -> None:
        data = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (data / "config.toml").write_text(PRICES)
        options = ["--permission", "run", "--account", "shop", "--save", "--json"]
        token = json.loads(run_program(data, "token", "new", "till", *options).stdout)["secret"]
        run_program(data, "account", "deposit", "shop", "1", "--reference", "first")
        server = Server(data)
        self.addCleanup(server.kill)
        self.seller = server, token

    def test_a_lost_response_is_fetched_again_and_charged_once(self) -> None:
        server, token = self.seller
        send, keys = httpx.HTTPTransport.handle_request, []

        def lose_first(transport: httpx.HTTPTransport, request: httpx.Request) -> httpx.Response:
            response = send(transport, request)
            key = request.headers.get("Idempotency-Key")
            if key and key not in keys:
                keys.append(key)
                response.close()
                raise httpx.ReadError("the response is lost")
            return response

        self.enterContext(mock.patch.object(httpx.HTTPTransport, "handle_request", lose_first))
        with Node(server.url, token=token) as node:
            node.run("transcode", b"one", no_cache=True)
            node.submit("transcode", b"two", no_cache=True).wait()
            (statement,) = node.statements()
        kinds = [entry["kind"] for entry in statement["statement"]["entries"]]
        self.assertEqual((len(keys), kinds), (2, ["deposit", "charge", "charge"]))

    def test_a_false_response_is_an_error(self) -> None:
        run = {"Slice-Outcome": "done", "Slice-Id": "a", "Slice-Proof": "AA=="}
        out = Path(self.enterContext(tempfile.TemporaryDirectory()), "out")
        for status, headers, reason in [
            (200, {**run, "Slice-Cost": "9"}, "charged 9 for a request with a cap of 1"),
            (422, {"Slice-Cost": "9"}, "charged 9 for a request with a cap of 1"),
            (200, {**run, "Slice-Cost": "NaN"}, "`NaN`, which is not an amount"),
            (200, {}, "<html>"),
            (200, {"Slice-Outcome": "done"}, "<html>"),
        ]:
            response = httpx.Response(status, headers=headers, stream=httpx.ByteStream(b"<html>"))
            with mock.patch.object(httpx.HTTPTransport, "handle_request", return_value=response):
                with self.assertRaisesRegex(NodeError, reason):
                    Node("http://127.0.0.1:7700", cost_max="1").run("transcode", b"data", out=out)
            self.assertFalse(out.exists())

    def test_a_buyer_sees_the_cost_and_sets_a_cap(self) -> None:
        server, token = self.seller
        with Node(server.url, token=token, cost_max="0.20") as node:
            with self.assertRaisesRegex(NodeError, "its cap is 0.20"):
                node.run("transcode", b"data")
        with Node(server.url, token=token, cost_max=Decimal("1E+1")) as node:
            result = node.run("transcode", b"data")
            cost = Decimal("0.25") + Decimal(result.gas) / 10**9
            self.assertEqual((result.cost, node.balance()), (cost, 1 - cost))
            (statement,) = node.statements()
            self.assertEqual(statement["statement"]["entries"][1]["run"]["gas"], result.gas)
