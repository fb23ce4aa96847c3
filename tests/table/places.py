"""The places at which a job runs, and the processes of each."""

import os
import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import httpx
from harness import Node, reserve_port, wait_until
from jobs import store_programs

OWNERS = ["north", "south"]
COST_MAX = "1000000"
CONFIG = "[limits]\nmemory_bytes = 2147483648\n[cluster]\naudit_one_in = 0"
# A run costs 1, and each unit of gas 10^-9.
MARKET = "[market]\nunit = 'EUR'\nprices.default = { run = '1', gas = '1' }"


@dataclass
class Place:
    serves: bool = True
    sells: bool = False
    has_members: bool = False
    copies: int = 0
    """The number of members that must run each job."""
    token_policy: dict[str, int] = field(default_factory=dict)
    policy: dict[str, int] = field(default_factory=dict)
    """The policy of each request."""


PLACES = {
    "command": Place(serves=False),
    "node": Place(),
    "seller": Place(sells=True),
    "members": Place(sells=True, has_members=True, copies=1),
    "quorum": Place(sells=True, has_members=True, copies=2, token_policy={"quorum": 2}),
    "here": Place(has_members=True, policy={"here": True}),
    "no-cluster": Place(sells=True, policy={"quorum": 2}),
}


def new_node(template: Node, name: str, stores: tuple[str, ...] = ("modules", "runtimes")) -> Node:
    """Returns a node with its own key and results, and with the native code and `stores` of `template`."""
    node = Node(template.program, template.work)
    node.data = template.work / f"{name}-data"
    node.env = template.env | {"NODE_DATA_DIR": str(node.data)}
    for directory in "", "state", "cache":
        (node.data / directory).mkdir(mode=0o700)
    for pattern in "state/cache.key", "cache/*.code", "cache/verifier":
        for file in template.data.glob(pattern):
            os.link(file, node.data / file.relative_to(template.data), follow_symlinks=False)
    for store in stores:
        shutil.copytree(template.data / "state" / store, node.data / "state" / store)
    return node


@contextmanager
def running(log: Path, *command: object) -> Iterator[None]:
    with log.open("w") as file, subprocess.Popen(list(map(str, command)), stderr=file) as process:
        try:
            yield
        finally:
            process.terminate()


class Site:
    """A place whose processes run until `stack` closes. `node` answers for the results; `user` runs commands."""

    def __init__(self, template: Node, name: str, place: Place, stack: ExitStack) -> None:
        self.place = place
        self.node = self.user = node = new_node(template, name)
        self.options = [f"--{flag}={value}".removesuffix("=True") for flag, value in place.policy.items()]
        node.configure(CONFIG)
        store_programs(node)
        self.key = node.output("key", "show").split()[1]
        if not place.serves:
            return
        self.admin = node.add_token("operator", "admin")
        self.token = self.add_token("client", place.token_policy)
        # The query of a handler belongs to the guest, so only a token can give it a policy.
        self.handler_token = self.add_token("visitor", place.token_policy | place.policy)
        if place.sells:
            node.configure(MARKET)
            node.output("account", "deposit", "shop", f"{COST_MAX}0", "--reference=first")
        cluster = ["--cluster", self.start_cluster(template, name, stack)] if place.has_members else []
        self.url = stack.enter_context(node.serving(*cluster))
        if place.has_members:
            wait_until("the members", lambda: self.metric("node_cluster_members") == len(OWNERS))
        if place.sells:
            self.user = new_node(template, f"{name}-buyer")
            Path("token").touch(0o600)
            Path("token").write_text(self.token)
            self.user.output("remote", "add", name, self.url, "--key", self.key, "--token-file=token")
            self.options += ["--on", name, "--cost-max", COST_MAX]

    def add_token(self, name: str, policy: dict[str, int]) -> str:
        token = self.node.add_token(name, "run")
        if self.place.sells:
            self.node.configure("account = 'shop'")
        for key, value in policy.items():
            self.node.configure(f"policy.{key} = {value}".lower())
        return token

    def start_cluster(self, template: Node, name: str, stack: ExitStack) -> str:
        """Starts a server and its members, and returns the node's access file."""
        lab = template.work / f"{name}-cluster"
        self.node.output("cluster", "init", lab, "--server", f"nats://127.0.0.1:{reserve_port()}")
        stack.enter_context(running(lab / "log", "nats-server", "-c", lab / "server.conf"))
        wait_until("the NATS server", lambda: "Server is ready" in (lab / "log").read_text())
        for owner in OWNERS:
            self.node.output("cluster", "invite", lab, owner)
            member = new_node(template, f"{name}-{owner}", stores=())
            work = ["--data-dir", member.data, "work", "--join", lab / f"{owner}.access"]
            stack.enter_context(running(lab / f"{owner}.log", member.program, *work))
        return str(lab / "node.access")

    def get(self, path: str, token: str) -> httpx.Response:
        return httpx.get(self.url + path, headers={"Authorization": f"Bearer {token}"}).raise_for_status()

    def metric(self, name: str) -> int:
        series = re.findall(rf"^{name}\b.* (\d+)$", self.get("/metrics", self.admin).text, re.MULTILINE)
        return sum(map(int, series))

    def member_runs(self) -> int:
        return self.metric("node_cluster_runs_total") if self.place.has_members else 0

    def entries(self) -> int:
        return self.get("/v1/account", self.token).json()["entries"] if self.place.sells else 0
