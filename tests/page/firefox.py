"""Firefox without a window. It speaks WebDriver BiDi itself, so it needs no geckodriver, which Debian does not have."""

import base64
import json
import os
import subprocess
import tempfile
import time
from pathlib import Path
from typing import Any

from browser import PATIENCE_S, Browser
from websocket import create_connection


class Firefox(Browser):
    """What the checks of proofs need of a browser."""

    def __init__(self, program: str, screenshots: str | Path) -> None:
        self.screenshots = Path(screenshots)
        self.screenshots.mkdir(parents=True, exist_ok=True)
        self.requests: list[str] = []
        self.told = 0
        self.profile = tempfile.TemporaryDirectory(prefix="firefox-", ignore_cleanup_errors=True)
        # Offline, it reaches this machine alone, and asks its maker for nothing.
        command = [program, "--headless", "--offline", "--no-remote", "--profile", self.profile.name]
        command += ["--remote-debugging-port", "0"]
        # As root, Firefox refuses a home directory of another user, which container jobs have.
        env = {**os.environ, "HOME": self.profile.name}
        self.process = subprocess.Popen(command, env=env, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        began = time.monotonic()
        while (server := self.server()) is None:
            assert time.monotonic() - began < PATIENCE_S, "Firefox does not start"
            time.sleep(0.05)
        self.socket = create_connection(server, timeout=2 * PATIENCE_S, suppress_origin=True)
        self.tell("session.new", capabilities={})
        self.tell("session.subscribe", events=["network.beforeRequestSent"])
        self.page = self.tell("browsingContext.getTree")["contexts"][0]["context"]

    def server(self) -> str | None:
        """The address at which Firefox takes commands, which it writes to its profile."""
        try:
            server = json.loads(Path(self.profile.name, "WebDriverBiDiServer.json").read_text())
        except (OSError, ValueError):
            return None
        return f"ws://{server['ws_host']}:{server['ws_port']}/session"

    def tell(self, method: str, **parameters: object) -> dict[str, Any]:
        """Sends a command, and returns its result. The events that come before it are requests."""
        self.told += 1
        self.socket.send(json.dumps({"id": self.told, "method": method, "params": parameters}))
        while (answer := json.loads(self.socket.recv())).get("id") != self.told:
            self.requests.append(answer["params"]["request"]["url"])
        assert answer["type"] == "success", answer
        result: dict[str, Any] = answer["result"]
        return result

    def open(self, address: str) -> None:
        self.tell("browsingContext.navigate", context=self.page, url=address, wait="complete")

    def js(self, script: str, *arguments: object) -> object:
        """The result of a script, which can await promises, in the form of JSON."""
        function = f"""async (given) => {{
            const run = async function () {{ {script} }};
            return JSON.stringify(await run(...JSON.parse(given))) ?? 'null';
        }}"""
        answer = self.tell(
            "script.callFunction", functionDeclaration=function, target={"context": self.page}, awaitPromise=True,
            arguments=[{"type": "string", "value": json.dumps(arguments)}],
        )
        assert answer["type"] == "success", answer["exceptionDetails"]["text"]
        return json.loads(answer["result"]["value"])

    def find(self, selector: str) -> "Element":
        return Element(self, selector)

    def read_log(self) -> None:
        """Waits for the events so far."""
        self.tell("session.status")

    def shot(self, name: str) -> None:
        shown = self.tell("browsingContext.captureScreenshot", context=self.page, origin="document")["data"]
        (self.screenshots / f"{name}-firefox.png").write_bytes(base64.b64decode(shown))

    def quit(self) -> None:
        self.process.terminate()
        self.process.wait(PATIENCE_S)
        self.profile.cleanup()


class Element:
    """An element of the page, with the methods of Selenium's."""

    def __init__(self, browser: Firefox, selector: str) -> None:
        self.browser = browser
        self.selector = selector

    def click(self) -> None:
        self.browser.js("document.querySelector(arguments[0]).click()", self.selector)

    def send_keys(self, text: str) -> None:
        """Gives a field its text, or its files, one a line."""
        located = self.browser.tell(
            "browsingContext.locateNodes", context=self.browser.page, locator={"type": "css", "value": self.selector}
        )
        (node,) = located["nodes"]
        if node["value"]["attributes"].get("type") == "file":
            element = {"sharedId": node["sharedId"]}
            self.browser.tell("input.setFiles", context=self.browser.page, element=element, files=text.split("\n"))
        else:
            self.browser.js("document.querySelector(arguments[0]).value += arguments[1]", self.selector, text)
