"""A node that charges."""

from __future__ import annotations

import json
import tempfile
import unittest
from decimal import Decimal
from pathlib import Path
from unittest import mock

import httpx
from proxy import Message, Proxy, in_body, in_field, in_request
from support import ROOT, Server, run_program

from compute_node import FalseResponse, Node, NodeError

PRICES = '[market]\nunit = "EUR"\nprices.default = { run = "0.25", gas = "1" }\n'
LANES = """[market]
unit = "\u20ac"
prices.default = { run = "0.001", gas = "0.0003", bytes = "7" }
prices.mux = { run = "0.002" }
"""


class SellerTest(unittest.TestCase):
    prices = PRICES

    def setUp(self) -> None:
        data = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (data / "config.toml").write_text(self.prices, encoding="utf-8")
        options = ["--permission", "run", "--account", "shop", "--save", "--json"]
        token = json.loads(run_program(data, "token", "new", "till", *options).stdout)["secret"]
        run_program(data, "account", "deposit", "shop", "1", "--reference", "first")
        server = Server(data)
        self.addCleanup(server.kill)
        self.seller = server, token


class MarketTest(SellerTest):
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
        server, token = self.seller
        node = self.enterContext(Node(server.url, token=token, cost_max="1"))
        node.run("transcode", b"data")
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
                    node.run("transcode", b"data", out=out)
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


class ChargeTest(SellerTest):
    prices = LANES

    def setUp(self) -> None:
        super().setUp()
        server, token = self.seller
        self.proxy = self.enterContext(Proxy(server.address))
        self.node = self.enterContext(Node(self.proxy.url, token=token, cost_max="0.5"))

    def test_each_charge_follows_from_the_price_list(self) -> None:
        clip = ROOT / "tests/releases/37d1d10b/clip.mp4"
        for call in [
            lambda: self.node.run("transcode", b"run"),
            lambda: self.node.submit("transcode", b"task").wait(),
            lambda: self.node.split("transcode", b"a\nb\na\n", 2),
            lambda: self.node.convert_video(clip, "mp4 32").wait(),
        ]:
            # The second is a repeat.
            call()
            call()
            for cost, reason in ("0.4", "list gives"), ("0.00", "list gives"), ("0.6", "a cap"):
                lies = [in_field(name, lambda _, it=cost: it) for name in ("Slice-Cost", "cost")]
                with self.proxy.lying(*lies):
                    self.assertRaisesRegex(FalseResponse, reason, call)
        with self.proxy.lying(in_field("Slice-Cost", lambda _: "0.0005")):
            self.assertRaisesRegex(FalseResponse, "list gives", self.node.run, "transcode", b"new")

    def test_a_result_without_a_stated_charge_counts_in_full(self) -> None:
        def hide_cap_and_cost(message: Message) -> None:
            del message.headers["Cost-Max"]
            del message.headers["Slice-Cost"]

        with Node(self.proxy.url, token=self.seller[1], cost_max="0.0001") as node:
            with self.proxy.lying(hide_cap_and_cost):
                self.assertRaisesRegex(FalseResponse, "a cap", node.run, "transcode", b"new")

    def test_a_price_list_is_signed_and_current(self) -> None:
        server, token = self.seller
        run = self.node.run
        with self.proxy.lying(in_body("price-list", lambda it: it.replace(b"0.001", b"0.009"))):
            self.assertRaisesRegex(FalseResponse, "is invalid", run, "transcode", b"")
        with mock.patch("time.time", return_value=2**40):
            self.assertRaisesRegex(FalseResponse, "has expired", run, "transcode", b"")
        with Node(server.url, token=token, key="00" * 32) as other:
            self.assertRaisesRegex(FalseResponse, "pinned key", other.run, "transcode", b"")
        self.assertEqual(self.node.balance(), 1)
        with self.proxy.lying(in_request("price-list", "absent")):
            self.assertRaisesRegex(FalseResponse, "without a price list", run, "transcode", b"")

    def test_a_change_of_prices_refutes_no_true_charge(self) -> None:
        server, _ = self.seller
        task = self.node.submit("transcode", b"old")
        config = server.data / "config.toml"
        config.write_bytes(config.read_bytes().replace(b'"0.001"', b'"0.1"'))
        server.kill()
        server.start()
        self.assertGreater(self.node.run("transcode", b"new").cost, Decimal("0.1"))
        self.assertEqual(task.wait().outcome, "done")

    def test_a_statement_is_signed_and_in_its_place(self) -> None:
        self.node.run("transcode", b"")
        for after in 0, 1, 2, 9:
            self.assertEqual(len(list(self.node.statements(after))), 1)
        endless = in_field("statement", lambda it: {**it, "has_more": True})
        for lie, reason in (endless, "is invalid"), (in_request("after=1", "after=0"), "continue"):
            with self.proxy.lying(lie):
                self.assertRaisesRegex(FalseResponse, reason, list, self.node.statements(1))
