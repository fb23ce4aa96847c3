"""A serving node, and headless Chromium with axe, for the tests of the web UI."""

import base64
import json
import os
import re
import shutil
import signal
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path

from selenium import webdriver
from selenium.webdriver.common.by import By

# Test timeout: after this, the event will never come.
PATIENCE_S = 120
# The first run of a built-in workload waits for the compiler. All of them run on one node, so each compiles once.
COMPILING_S = 900

# Default limits of a slice: more gas than an endless one can use while this script runs.
LIMITS = "[limits]\ngas = 9000000000000000000\n"


class Node:
    """A serving node in a directory of its own."""

    def __init__(self, program, config=LIMITS):
        self.directory = Path(tempfile.mkdtemp(prefix="click-through-"))
        data = self.directory / "node-data"
        data.mkdir()
        (data / "config.toml").write_text(config)
        self.program = [program, "--data-dir", data]
        self.start()

    def start(self):
        log = self.directory / "serve.log"
        with log.open("w") as file:
            command = [*self.program, "serve", "--listen", "127.0.0.1:0"]
            self.process = subprocess.Popen(command, stderr=file, cwd=self.directory)
        while not (found := re.search(r"listening on (http://[0-9.:]+)", log.read_text())):
            if self.process.poll() is not None:
                raise SystemExit("the node has ended")
            time.sleep(0.05)
        self.url = found[1]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.stop()

    def command(self, *arguments):
        return subprocess.run([*self.program, *arguments], check=True, stdout=subprocess.PIPE, text=True).stdout

    def file(self, name, text):
        path = self.directory / name
        path.write_text(text)
        return path

    def ask(self, method, path, body=None, **headers):
        headers = {"Content-Type": "application/octet-stream"} | headers
        request = urllib.request.Request(self.url + path, body, headers, method=method)
        with urllib.request.urlopen(request, timeout=PATIENCE_S) as answer:
            return answer.read()

    def run(self, query, body, **headers):
        return json.loads(self.ask("POST", "/v1/slices?" + query, body, **headers))

    def end_process(self):
        self.process.send_signal(signal.SIGTERM)
        self.process.wait(timeout=PATIENCE_S)

    def restart(self):
        self.end_process()
        self.start()

    def stop(self):
        self.end_process()
        shutil.rmtree(self.directory, ignore_errors=True)


class Browser:
    def __init__(self, arguments):
        options = webdriver.ChromeOptions()
        options.binary_location = arguments.chromium
        # No name is resolved: a request of the page to another host would fail, and be detected.
        for argument in [
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--no-first-run",
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
            "--disable-dev-shm-usage",
            "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
            "--window-size=1280,900",
        ]:
            options.add_argument(argument)
        # Chromium does not start as root with its sandbox.
        if os.geteuid() == 0:
            options.add_argument("--no-sandbox")
        options.set_capability("goog:loggingPrefs", {"browser": "ALL", "performance": "ALL"})
        self.driver = webdriver.Chrome(options, webdriver.ChromeService(arguments.chromedriver))
        self.driver.set_page_load_timeout(PATIENCE_S)
        self.driver.set_script_timeout(PATIENCE_S)
        self.screenshots = Path(arguments.screenshots)
        self.screenshots.mkdir(parents=True, exist_ok=True)
        self.axe = Path(arguments.axe).read_text() if arguments.axe else None
        self.requests = []
        self.looked_at = 0

    def open(self, address):
        self.driver.get(address)

    def cdp(self, command, **parameters):
        return self.driver.execute_cdp_cmd(command, parameters)

    def js(self, script, *arguments):
        return self.driver.execute_script(script, *arguments)

    def find(self, selector):
        return self.driver.find_element(By.CSS_SELECTOR, selector)

    def text(self, selector):
        return self.js("return document.querySelector(arguments[0])?.textContent ?? ''", selector)

    def until(self, what, look, patience_s=PATIENCE_S):
        began = time.monotonic()
        while time.monotonic() - began < patience_s:
            found = look()
            if found:
                return found
            time.sleep(0.2)
        self.shot("failed")
        raise AssertionError(f"waited in vain for {what}")

    def press(self, *keys):
        webdriver.ActionChains(self.driver).send_keys(*keys).perform()

    def focused(self):
        """Returns a description of the focused element."""
        return self.js(
            """const e = document.activeElement;
               return e === document.body ? "" : (e.id && "#" + e.id) || e.getAttribute("href")
                   || e.textContent.trim()"""
        )

    def read_log(self):
        """Returns the browser's events since the last call, and records its requests."""
        events = [json.loads(entry["message"])["message"] for entry in self.driver.get_log("performance")]
        sent = [event for event in events if event["method"] == "Network.requestWillBeSent"]
        self.requests += [event["params"]["request"]["url"] for event in sent]
        return events

    def shot(self, name):
        """Saves a screenshot of the whole page, not only of its visible part."""
        self.js("scrollTo(0, 0)")
        shown = self.cdp("Page.captureScreenshot", captureBeyondViewport=True)["data"]
        (self.screenshots / f"{name}.png").write_bytes(base64.b64decode(shown))

    def look_over(self, name):
        """Saves a screenshot, and checks the accessibility of the page with axe."""
        self.shot(name)
        if self.axe:
            self.js(self.axe)
            found = self.driver.execute_async_script(
                "const done = arguments[0]; axe.run({ resultTypes: ['violations'] }).then((r) => done(r.violations))"
            )
            told = [(one["id"], one["help"], [node["html"] for node in one["nodes"]]) for one in found]
            assert not told, f"{name}: {json.dumps(told, indent=1)}"
            self.looked_at += 1

    def is_as_wide_as_the_screen(self):
        wide, screen = self.js("const e = document.documentElement; return [e.scrollWidth, e.clientWidth]")
        return wide <= screen

    def colours(self, scheme):
        self.cdp("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])

    def width(self, width):
        if width is None:
            self.cdp("Emulation.clearDeviceMetricsOverride")
        else:
            self.cdp("Emulation.setDeviceMetricsOverride", width=width, height=800, deviceScaleFactor=1, mobile=True)

    def check_console(self, expected=()):
        """Asserts that the console shows no unexpected error, and that nothing was blocked."""
        said = [entry["message"] for entry in self.driver.get_log("browser")]
        told = [line for line in said if not any(one in line for one in expected)]
        assert not told, told

    def check_requests(self, url):
        self.read_log()
        # A name and password in an address are not part of the target.
        asked = [re.sub("//[^/@]*@", "//", one) for one in self.requests]
        elsewhere = [one for one in asked if not one.startswith((url + "/", "data:", "blob:" + url))]
        assert asked and not elsewhere, elsewhere
        self.requests.clear()

    def count(self, selector):
        return self.js("return document.querySelectorAll(arguments[0]).length", selector)

    def sees(self, selector, text, patience_s=PATIENCE_S):
        self.until(f"`{text}` in {selector}", lambda: text in self.text(selector), patience_s)

    def click(self, selector):
        element = self.find(selector)
        self.js("arguments[0].scrollIntoView({ block: 'center', inline: 'center' })", element)
        element.click()

    def go(self, title):
        """Follows a link of the navigation."""
        self.driver.find_element(By.XPATH, f"//nav//a[. = '{title}']").click()
        self.until(title, lambda: self.driver.title == f"{title} – Node" and self.count(".runs-scripts"))
        assert self.text("[aria-current]") == title

    def look_everywhere(self, name):
        """Checks the page on a wide screen in light mode, and on a phone in dark mode."""
        self.look_over(name)
        self.colours("dark")
        self.width(360)
        self.look_over(f"{name}-phone")
        assert self.is_as_wide_as_the_screen(), f"{name} scrolls to the side"
        self.width(None)
        self.colours("light")

    def drop(self, *paths):
        """Drops files on the start page, and returns the names of the offers."""
        self.js("scrollTo(0, 0); document.getElementById('chosen').replaceChildren()")
        x, y = self.js("const r = document.getElementById('drop').getBoundingClientRect(); return [r.x + 30, r.y + 30]")
        data = {"items": [], "files": [str(path) for path in paths], "dragOperationsMask": 1}
        for kind in ["dragEnter", "dragOver", "drop"]:
            self.cdp("Input.dispatchDragEvent", type=kind, x=x, y=y, data=data)
        self.until("the offers", lambda: self.text("#chosen"))
        return self.js("return [...document.querySelectorAll('.offer:not([hidden])')].map((e) => e.dataset.offer)")

    def fill(self, form, **fields):
        for name, value in fields.items():
            self.js("arguments[0].value = arguments[1]", self.find(f"{form} [name={name}]"), value)
        self.click(f"{form} [type=submit]")

    def accept(self, offer, progress, **fields):
        """Accepts an offer, and waits until all its files are done."""
        self.fill(f"[data-offer={offer}]", **fields)
        self.until(progress, lambda: self.text("#progress") == progress, COMPILING_S)

    def verify(self, button):
        """Uses a button that opens the verifier in another tab, and returns the message of this tab."""
        own = self.driver.current_window_handle
        self.click(button)
        message = self.until("the verdict", lambda: self.text("#outcome"), COMPILING_S)
        for tab in set(self.driver.window_handles) - {own}:
            self.driver.switch_to.window(tab)
            self.driver.close()
        self.driver.switch_to.window(own)
        return message

    def download(self, node, button, name):
        self.cdp("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(node.directory / "downloads"))
        file = node.directory / "downloads" / name
        file.unlink(missing_ok=True)
        self.click(button)
        self.until(name, lambda: file.exists() and file.stat().st_size)
        return file


def said(step):
    print(f"ok  {step}", flush=True)
