"""The clients. Each orders a kind of job by the method of that name, or else by `run`."""

import io
import json
import shlex
import shutil
import subprocess
import tarfile
from base64 import b64decode
from dataclasses import dataclass
from pathlib import Path

import compute_node
import httpx
from harness import TIMEOUT_S, wait_until
from jobs import PART_BYTES, RUNTIME, STEPS, VIDEO, Kind
from places import Site

WARNING = "Policy-Warning"
HELLO = {"protocolVersion": "2025-06-18", "capabilities": {}, "clientInfo": {"name": "test", "version": "1"}}
CALLS = [("initialize", HELLO), *(("tools/call", {"name": "run_python", "arguments": {"code": it}}) for it in STEPS)]
MESSAGES = [{"jsonrpc": "2.0", "id": id, "method": name, "params": it} for id, (name, it) in enumerate(CALLS)]


@dataclass
class Delivery:
    output: bytes
    evidence: list[Path]
    """The files that `verify` takes."""
    warning: str = ""


@dataclass
class Client:
    site: Site
    kind: Kind
    input: Path
    out: Path

    def order(self, name: str) -> Delivery:
        self.out.mkdir()
        return getattr(self, name, self.run)()

    def delivered(self) -> Delivery:
        [proof] = self.out.glob("*.proof")
        [output] = [file for file in (proof.with_suffix(""), proof.with_suffix(".output")) if file.exists()]
        return Delivery(output.read_bytes(), [proof, self.input])

    def save(self, **files: bytes) -> Delivery:
        for suffix, content in files.items():
            (self.out / f"result.{suffix}").write_bytes(content)
        return self.delivered()

    def last_step(self, responses: list[str]) -> Delivery:
        results = [json.loads(response)["result"] for response in responses]
        assert not any(result.get("isError") for result in results), results[1:]
        return Delivery(results[-1]["content"][0]["text"].encode(), [self.out])


class CommandLine(Client):
    def arguments(self) -> list[str]:
        return [*shlex.split(self.kind.command), *self.site.options]

    def run(self) -> Delivery:
        self.site.user.output(*self.arguments(), self.input, "--out", self.out)
        return self.delivered()

    def session(self) -> Delivery:
        shutil.copy(self.input, self.out)
        command = [self.site.user.program, *self.arguments(), "--dir", self.out]
        pipes = dict.fromkeys(["stdin", "stdout", "stderr"], subprocess.PIPE)
        responses = []
        with subprocess.Popen(command, env=self.site.user.env, text=True, **pipes) as server:
            for message in MESSAGES:
                print(json.dumps(message), file=server.stdin, flush=True)
                responses.append(server.stdout.readline())
                assert responses[-1], server.stderr.read()
            server.communicate()
        return self.last_step(responses)


class Python(Client):
    def order(self, name: str) -> Delivery:
        site, self.policy = self.site, self.site.place.policy
        if site.place.serves:
            self.node = compute_node.Node(site.url, token=site.token, key=site.key)
        else:
            self.node = compute_node.Node.local(site.node.data, program=site.node.program)
        with self.node:
            return super().order(name)

    def run(self) -> Delivery:
        result = self.node.run(self.kind.guest, self.input, args=self.kind.args, assets=self.kind.assets, **self.policy)
        return self.save(output=result.output, proof=result.proof)

    def session(self) -> Delivery:
        session = self.node.session({self.input.name: self.input}, runtime=RUNTIME, **self.policy)
        results = [session.run_python(code) for code in STEPS]
        session.save(self.out / "session")
        return Delivery(results[-1].stdout.encode(), [self.out / "session"])

    def split(self) -> Delivery:
        guest = self.kind.guest
        self.node.split(guest, self.input, PART_BYTES, reduce=guest, **self.policy).save(self.out / "result")
        return self.delivered()

    def video(self) -> Delivery:
        self.node.convert_video(self.input, VIDEO, **self.policy).wait(out=self.out / "result.webm")
        return self.delivered()


class Http(Client):
    def send(self, method: str, path: str, headers: dict | None = None, **request: object) -> httpx.Response:
        headers = {"Authorization": f"Bearer {self.site.token}", **(headers or {})}
        response = httpx.request(method, self.site.url + path, headers=headers, timeout=TIMEOUT_S, **request)
        assert response.is_success, f"{method} {path}: {response.text}"
        return response

    def get(self, path: str) -> bytes:
        return self.send("GET", path).content

    def post(self, path: str, query: dict, headers: dict | None = None, **request: object) -> httpx.Response:
        body = request or {"content": self.input.read_bytes()}
        return self.send("POST", path, headers, params=query | self.site.place.policy, **body)

    def task(self, path: str, **query: object) -> str:
        """Returns the id of a new task when it is done."""
        task = self.post(path, query, {"Prefer": "respond-async"}).headers["Location"]
        wait_until("the task", lambda: json.loads(self.get(task))["state"] in ("done", "failed"))
        return task.rpartition("/")[2]

    def run(self) -> Delivery:
        query = {"module": self.kind.guest, "arg": self.kind.args, "asset_name": list(self.kind.assets)}
        form = [("asset", (None, Path(file).read_bytes())) for file in self.kind.assets.values()]
        form.append(("slice", (None, self.input.read_bytes())))
        response = self.post("/v1/slices", query, {"Accept": "application/octet-stream"}, files=form)
        return self.save(output=response.content, proof=b64decode(response.headers["Slice-Proof"]))

    def handler(self) -> Delivery:
        token = {"Authorization": f"Bearer {self.site.handler_token}"}
        response = self.send("POST", f"/handlers/{self.kind.guest}/", token, content=self.input.read_bytes())
        head = [b"HTTP/1.1 %d " % response.status_code, *map(b": ".join, response.headers.raw)]
        (self.out / "response").write_bytes(b"\r\n".join([*head, b"", response.content]))
        (self.out / "charged.proof").write_bytes(b64decode(response.headers["Slice-Proof"]))
        return Delivery(response.content, [self.out / "response", self.input], response.headers.get(WARNING, ""))

    def session(self) -> Delivery:
        self.send("PUT", f"/v1/sessions/default/files/{self.input.name}", content=self.input.read_bytes())
        accept = {"Accept": "application/json, text/event-stream"}
        bodies = [self.post("/mcp", {"runtime": RUNTIME}, accept, json=message).text for message in MESSAGES]
        tarfile.open(fileobj=io.BytesIO(self.get("/v1/sessions/default"))).extractall(self.out)
        return self.last_step([body.strip().splitlines()[-1].removeprefix("data:") for body in bodies])

    def split(self) -> Delivery:
        task = self.task("/v1/splits", module=self.kind.guest, reduce=self.kind.guest, split_bytes=PART_BYTES)
        files = {part: self.get(f"/v1/runs/{task}/{part}") for part in ("output", "proof")}
        return self.save(parts=self.get(f"/v1/splits/{task}/parts"), **files)

    def video(self) -> Delivery:
        task = self.task("/v1/videos", to=VIDEO)
        parts = {"webm": "output", "webm.proof": "proof"}
        return self.save(**{suffix: self.get(f"/v1/runs/{task}/{part}") for suffix, part in parts.items()})

    def chat(self) -> Delivery:
        request = {"model": "chat", **json.loads(self.input.read_text())}
        response = self.post("/v1/chat/completions", {}, json=request)
        id = response.headers["Slice-Id"]
        self.input = self.out / "result.input"
        files = {part: self.get(f"/v1/runs/{id}/{part}") for part in ("input", "output")}
        assert response.json()["choices"][0]["message"]["content"] == json.loads(files["output"])["text"]
        delivery = self.save(proof=self.get(f"/v1/proofs/{id}"), **files)
        delivery.warning = response.headers.get(WARNING, "")
        return delivery


CLIENTS = {"cli": CommandLine, "python": Python, "http": Http}
