#!/usr/bin/env python3
"""Test the web UI in headless Chromium, as an owner, a seller and a buyer: with a mouse, with the keyboard alone, in light
and dark mode, on a narrow screen, and without scripts.

The script starts the given node in a directory of its own, and writes screenshots to the folder of --screenshots. axe
checks each state of the page; --axe names a copy of axe.min.js (the package axe-core).

Each file in journeys/ is a further part, whose function `journey(browser, program)` starts its own nodes.

Requirements: chromium, chromedriver (Debian: chromium-driver) and Python's selenium. The part `models` adds two models
from the Hugging Face Hub.
"""

import argparse
import csv
import json
import runpy
import shutil
import time
import urllib.parse
import wave
from contextlib import ExitStack
from pathlib import Path

from browser import COMPILING_S, Browser, Node, said
from selenium.webdriver.common.keys import Keys

EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
PICTURE = EXAMPLES / "images/lake.jpg"
FILM = EXAMPLES / "videos/lake.mp4"
DIGITS = EXAMPLES / "digits"

FAILS = '(module (memory (export "memory") 1) (func (export "run") (result i32) (i32.const 7)))'
ENDLESS = """(module (memory (export "memory") 1)
    (func (export "run") (result i32) (loop $again (br $again)) (i32.const 0)))"""
# A module with a forbidden import whose name would reverse the line, and lacks the required exports.
REFUSED = '(module (import "env" "evil\\e2\\80\\ae<b>" (func)) (func (export "walk")))'
WRITES = """(module (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 1) (data (i32.const 0) "<b>made</b>")
    (func (export "run") (result i32) (call $write (i32.const 0) (i32.const 11)) (i32.const 0)))"""

MARKET = """[market]
unit = "EUR"
prices.default.run = "0.25"
shop = { name = "Studio", contact = "Write to studio@node.example.", payment = "By bank transfer." }
"""
MODELS = {"chat": "HuggingFaceTB/SmolLM2-135M-Instruct", "speech": "openai/whisper-tiny"}


def first_look(browser, node):
    browser.open(node.url + "/")
    for title in browser.js("return [...document.querySelectorAll('nav a')].map((e) => e.textContent)")[::-1]:
        browser.go(title)
        browser.look_over(f"empty-{title.lower()}")
    browser.open(node.url + "/?#modules")
    browser.sees("main", "No modules yet")
    browser.go("Start")
    said("each page of an idle node says how to begin")


def skip_and_tab(browser):
    """The keyboard reaches all controls, in reading order, and the focus is visible."""
    browser.driver.refresh()
    browser.press(Keys.TAB)
    assert browser.focused() == "#main", browser.focused()
    assert browser.js("return document.activeElement.offsetWidth > 50"), "the skip link shows itself"
    expected = browser.js(
        """return [...document.querySelectorAll("a[href], button, input, select, summary, [tabindex='0']")]
               .filter((e) => e.checkVisibility()).map((e) => (e.id && "#" + e.id) || e.getAttribute("href") || e.textContent.trim())"""
    )
    reached = ["#main"]
    for _ in expected[1:]:
        browser.press(Keys.TAB)
        reached.append(browser.focused())
        outline = browser.js("return getComputedStyle(document.activeElement).outlineStyle")
        assert outline != "none", f"{reached[-1]} does not show its focus"
    assert reached == expected, (reached, expected)
    said(f"the keyboard reaches all {len(expected)} links, buttons and fields in order")


def add_modules(browser, node):
    browser.cdp("Page.setInterceptFileChooserDialog", enabled=True)
    browser.read_log()
    browser.find("#choose").send_keys(Keys.ENTER)

    def opened():
        events = [event for event in browser.read_log() if event["method"] == "Page.fileChooserOpened"]
        return events and events[0]["params"]["backendNodeId"]

    field = browser.until("the dialogue for files", opened)
    browser.cdp("DOM.setFileInputFiles", files=[str(node.file("writes.wat", WRITES))], backendNodeId=field)
    browser.sees("#chosen", "writes.wat")
    browser.press(Keys.TAB, "writes", Keys.ENTER)
    browser.sees("#results", "is added as writes")
    assert browser.drop(node.file("fails.wat", FAILS)) == ["upload", "run"]
    browser.accept("upload", "1 of 1 done.", name="fails")
    browser.sees("#results", "is added as fails")
    browser.drop(node.file("-old.wat", FAILS), node.file("it's new.wat", FAILS))
    browser.sees("#compare", """compare ./-old.wat 'it'\\''s new.wat' INPUTS""")
    browser.drop(node.file("refused.wat", REFUSED))
    assert not browser.find("#compare").is_displayed()
    browser.accept("upload", "0 of 1 done, 1 failed.", name="")
    report = browser.text("#results li")
    assert browser.count("#results ol li") >= 2 and "evil" in report, report
    assert "\u202e" not in report and not browser.count("#results b"), "a name is markup, or turns the line around"
    browser.look_over("refused")
    # A browser reports every error response.
    browser.check_console(["/v1/modules?name=refused - Failed to load resource: the server responded with a status of 422"])
    said("modules come by the keyboard and by a drop; a refused one comes back with the gate's report")


def run_and_verify(browser, node):
    table, other = node.file("<b>table.csv", "a,b\n1,2\n"), node.file("other.csv", "a,b\n1,3\n")
    assert browser.drop(table) == ["run"]
    browser.accept("run", "1 of 1 done.", guest="module=writes")
    assert browser.text("#results pre") == "<b>made</b>" and not browser.count("#results b")
    assert browser.text("#results .badge") == "signed"
    assert "is verified" in browser.verify("#results .actions button")
    assert browser.text("#results .badge") == "verified"
    browser.look_everywhere("ran")
    browser.click("#results .actions a")
    browser.sees("#trust", "signed")
    browser.look_everywhere("run")
    proof = json.loads(browser.text("#proof-json"))
    path = f"/v1/proofs/{proof['slice_id']}"
    assert proof == json.loads(node.ask("GET", path))
    browser.find("#original").send_keys(str(other))
    assert "is not verified" in browser.verify("[data-verify]")
    assert browser.text("#trust") == "signed"
    browser.click("[data-pack]")
    browser.sees("#outcome", "would lack the input")
    browser.find("#original").send_keys(str(table))
    assert "is verified" in browser.verify("[data-verify]")
    assert browser.text("#trust") == "verified"
    name = f"proof-{proof['claim'][:16]}"
    packed = browser.download(node, "[data-page]", f"{name}.html")
    pack = browser.download(node, "[data-pack]", f"{name}.proof.zip")
    saved = browser.download(node, "[data-file$='.proof']", f"{name}.proof")
    assert saved.read_bytes() == node.ask("GET", path, Accept="application/vnd.compute-host.proof")
    browser.cdp("Browser.grantPermissions", permissions=["clipboardReadWrite", "clipboardSanitizedWrite"], origin=node.url)
    browser.cdp("Emulation.setFocusEmulationEnabled", enabled=True)
    browser.click("[data-copy]")
    browser.sees("#outcome", "The JSON is copied.")
    assert json.loads(browser.driver.execute_async_script("navigator.clipboard.readText().then(arguments[0])")) == proof
    browser.click("a[href='../?module=writes']")
    browser.until("the module to be chosen", lambda: browser.js("return document.querySelector('[name=guest]')?.value") == "module=writes")
    for file, verdict in [(saved, "is not verified"), (packed, "is verified"), (pack, "is verified")]:
        assert browser.drop(file)[0] == "proof"
        assert verdict in browser.verify("[data-offer=proof] button")
    browser.drop(table)
    browser.accept("run", "0 of 1 done, 1 failed.", guest="module=fails")
    # The verifier asks for the module of the bare proof, which only a token gets.
    browser.check_console(["/verify?module=", "/pack?with_env=false"])
    said("a result is signed, and verified only by a run with the right input")


def follow_runs(browser, node):
    """New rows appear without a reload, and do not take the focus or the selection away."""
    node.run("workload=transcode&id=first", b"slice")
    browser.sees("[data-part=runs] tbody a", "first")
    browser.js("window.link = document.querySelector('tbody a'); link.focus(); getSelection().selectAllChildren(link)")
    node.run("workload=inference&id=" + urllib.parse.quote("<i>second</i>", safe=""), b"slice")
    browser.sees("tbody", "<i>second</i>")
    assert browser.js("return [document.activeElement === link, getSelection().toString()]") == [True, "first"]
    browser.go("Runs")
    node.ask("POST", "/v1/modules?name=endless", ENDLESS.encode())
    task = node.run("module=endless&id=long", b"x", Prefer="respond-async")["task"]
    browser.sees("[data-part=slices]", "long")
    before = browser.text("[data-label=Gas]")
    browser.until("its gas to grow", lambda: browser.text("[data-label=Gas]") != before)
    browser.look_everywhere("runs")
    browser.open(f"{node.url}/runs/{task}")
    browser.click("[data-cancel]")
    browser.sees(".outcome", "cancelled")
    browser.click("[data-retry]")
    browser.until("another task", lambda: task not in browser.driver.current_url and browser.count(".runs-scripts [data-cancel]"))
    browser.click("[data-cancel]")
    browser.sees(".outcome", "cancelled")
    browser.go("Runs")
    browser.fill("[role=search]", show="failed", module="fails")
    browser.until("the failed run", lambda: "fails" in browser.driver.current_url and browser.count("main > table tbody tr") == 1)
    skip_and_tab(browser)
    said("runs appear as they end, and are found by a search; a task is cancelled and runs again")


def rest_while_hidden(browser):
    asked = lambda: (browser.read_log(), sum(one.endswith("/page/slices") for one in browser.requests))[1]
    show = "Object.defineProperty(document, 'visibilityState', { value: arguments[0], configurable: true });"
    show += "document.dispatchEvent(new Event('visibilitychange'))"
    browser.js(show, "hidden")
    before = asked()
    # Three refresh intervals. One request may be under way.
    time.sleep(6)
    assert asked() <= before + 1, "the page goes on asking"
    browser.js(show, "visible")
    browser.until("it to ask again", lambda: asked() > before + 1)
    said("nothing is asked for while the page is hidden")


def offer_prices(browser, node):
    browser.go("Prices")
    # Without a pattern, and the same each time.
    for at in range(40):
        offer = {"price": 900 + at * at * 37 % 211 + 6 * at, "lane": ["transcode", "inference"][at % 2], "provider": f"p{at % 7}"}
        node.ask("POST", "/v1/prices", json.dumps(offer).encode(), **{"Content-Type": "application/json"})
    browser.sees("main", "40 offers by 7 providers")
    assert browser.count("main circle") == 40
    browser.look_everywhere("prices")
    said("offers appear as bands and as a plot")


def remove_a_module(browser):
    browser.go("Modules")
    browser.look_everywhere("modules")
    button = browser.find("button[data-done^='fails ']")
    button.send_keys(Keys.ENTER)
    browser.driver.switch_to.alert.dismiss()
    assert browser.count("tbody tr") == 3
    button.send_keys(Keys.ENTER)
    browser.driver.switch_to.alert.accept()
    browser.sees("#outcome", "fails is removed.")
    assert browser.count("tbody tr") == 2 and browser.focused() == "#main"
    said("a module is removed, after a question")


def without_scripts(browser, node):
    browser.cdp("Emulation.setScriptExecutionDisabled", value=True)
    browser.open(node.url + "/")
    assert "first" in browser.find("main").text and "need JavaScript" in browser.find("main").text
    assert not browser.find("#choose").is_displayed(), "no button that does nothing"
    browser.cdp("Emulation.setScriptExecutionDisabled", value=False)
    said("without scripts the pages can be read")


def as_owner(browser, node):
    first_look(browser, node)
    add_modules(browser, node)
    run_and_verify(browser, node)
    follow_runs(browser, node)
    rest_while_hidden(browser)
    offer_prices(browser, node)
    remove_a_module(browser)
    without_scripts(browser, node)


def convert_images_and_audio(browser, node):
    assert browser.drop(PICTURE, node.file("notes<b>.png", "no picture"))[0] == "image"
    assert not browser.count("[data-offer=onnx]:not([hidden])")
    browser.accept("image", "1 of 2 done, 1 failed.", width="400", quality="50")
    widths = "return [...document.querySelectorAll('#results img')].map((image) => image.naturalWidth)"
    browser.until("both images", lambda: browser.js(widths)[0] > browser.js(widths)[1] == 400)
    assert browser.find("#results a[download]").get_attribute("download") == "lake.webp"
    assert "this is not a supported image" in browser.text("#results .bad")
    assert "is verified" in browser.verify("#results .actions button")
    browser.look_everywhere("images")
    assert browser.drop(tone(node), PICTURE)[:2] == ["image", "audio"]
    assert "(1 of 2 files)" in browser.text("[data-offer=audio] button")
    browser.accept("audio", "1 of 1 done.", to="opus mono")
    length = "return document.querySelector('#results audio')?.duration"
    browser.until("the sound to be playable", lambda: 0.9 < (browser.js(length) or 0) < 1.1)
    browser.download(node, "#save-all", "tone.opus")
    browser.until("all files", (node.directory / "downloads" / "lake.webp").exists)
    said("images and audio are converted, and a file that is neither is named")


def tone(node):
    path = node.directory / "tone.wav"
    with wave.open(str(path), "wb") as file:
        file.setparams((1, 2, 8000, 0, "NONE", ""))
        file.writeframes(bytes(range(200)) * 80)
    return path


def convert_videos(browser, node):
    assert browser.drop(FILM, node.file("notes<b>.mp4", "no film"))[0] == "video"
    browser.accept("video", "1 of 2 done, 1 failed.", to="webm 160")
    length = "return document.querySelector('#results video')?.duration"
    browser.until("the video to be playable", lambda: 11.9 < (browser.js(length) or 0) < 12.1)
    # The player asks for a range of the bytes.
    browser.js("document.querySelector('#results video').currentTime = 9")
    place = "const v = document.querySelector('#results video'); return !v.seeking && v.readyState >= 2 && v.currentTime"
    browser.until("the player to be there", lambda: browser.js(place) == 9)
    browser.look_over("videos")
    assert "is verified" in browser.verify("#results li:has(video) .actions button")
    node.command("verify", browser.download(node, "#results li:has(video) .pack", f"{FILM.name}.proof.zip"))
    browser.driver.refresh()
    browser.until("the video after a reload", lambda: 11.9 < (browser.js(length) or 0) < 12.1)
    browser.click("#results li:has(video) button")
    browser.sees("#outcome", "The video is deleted.")
    said("a video is converted, verified, and plays from any place, also after a reload")


def with_media(browser, node):
    browser.open(node.url + "/")
    convert_images_and_audio(browser, node)
    convert_videos(browser, node)
    browser.check_console(["workload=image&arg=webp+400+quality%3D50 - Failed to load resource"])


def with_models(browser, node):
    for name, model in MODELS.items():
        node.command("compute", "model", "add", model, "--name", name)
    browser.open(node.url + "/")
    browser.go("Chat")
    for turn, prompt in enumerate(["My name is Ada. Say hello.", "What is my name?"], 1):
        browser.find("textarea").send_keys(prompt, Keys.ENTER)
        browser.until("the response", lambda: browser.count("#messages :is(.badge, .bad)") == turn, COMPILING_S)
    assert browser.text("#messages > li:last-child .badge") == "signed", browser.text("#messages")
    browser.look_everywhere("chat")
    link = browser.find("#messages > li:last-child .actions a").get_attribute("href")
    browser.find("textarea").send_keys("Write a very long story.", Keys.ENTER)
    browser.sees("#messages > li:last-child", "not signed yet", COMPILING_S)
    browser.click("#stop")
    browser.sees("#messages > li:last-child", "stopped")
    browser.open(link)
    browser.sees("dl.chat", "My name is Ada.")
    browser.go("Start")
    assert browser.drop(node.file("planets.csv", "planet,moons\nMars,2\n")) == ["ask", "run"]
    browser.accept("ask", "1 of 1 done.", question="Which planet is this? Answer in one word.")
    assert browser.text("#results .markdown") and browser.text("#results .badge") == "signed"
    assert "transcribe" in browser.drop(tone(node))
    browser.accept("transcribe", "1 of 1 done.")
    browser.drop(DIGITS / "digits.onnx", DIGITS / "drawn-2.png")
    browser.accept("onnx", "1 of 1 done.")
    assert "two" in browser.text("#results tr"), "the best class is not the first"
    browser.look_over("models")
    said("a chat keeps its history; models read a table, audio and an image")


def as_seller_and_buyer(browser, node):
    def token(name, *options):
        return json.loads(node.command("token", "new", name, *options, "--save", "--json"))["secret"]

    def log_in(secret):
        if browser.count("[data-sign-out]"):
            browser.click("[data-sign-out]")
            browser.sees("h1", "Sign in")
        browser.open(node.url + "/")
        browser.fill("#sign-in", token=secret)
        browser.until("the start page", lambda: browser.count(".runs-scripts #drop"))

    def record(outcome, answer="Record", **fields):
        browser.fill("#transfer", account="buyer:shop", reference="=<b>bank", **fields)
        browser.until("the question", lambda: "shop" in browser.text("dialog"))
        browser.click(f"dialog [value={answer}]")
        browser.sees("#outcome", outcome)

    seller = token("me", "--permission", "admin")
    token("studio", "--permission", "run", "--account", "studio")
    browser.open(node.url + "/customers")
    browser.look_everywhere("sign-in")
    browser.fill("#sign-in", token="wrong")
    browser.sees("#outcome", "does not know the token")
    browser.click("main a")
    browser.sees("main", "about 250.00 EUR")
    browser.look_everywhere("shop")
    log_in(seller)
    browser.go("Customers")
    browser.fill("#invite", name="shop")
    buyer = browser.until("the invitation", lambda: browser.text("#invitation"))
    browser.look_everywhere("invitation")
    browser.open(buyer)
    assert "token" not in browser.driver.current_url
    browser.click("#sign-in button")
    browser.sees(".brand", "token shop")
    table = node.file("table.csv", "a,b\n")
    assert not browser.count("nav a[href$=customers]")
    browser.drop(table)
    browser.accept("run", "0 of 1 done, 1 failed.", guest="workload=transcode")
    assert "deposit" in browser.text("#results .bad"), browser.text("#results")
    log_in(seller)
    browser.go("Customers")
    assert browser.find("#transfer [name=account]").get_attribute("value") == ""
    record("Nothing is recorded", "Cancel", amount="200")
    for amount, outcome in [("ten", "an amount has digits"), ("200", "is recorded"), ("200", "was recorded before")]:
        record(outcome, amount=amount)
    browser.find("#transfer [name=kind]").send_keys("reverse d")
    record("The reversal is recorded")
    record("The deposit is recorded", amount="20")
    assert browser.text("tbody [data-label=Balance]") == "20.00"
    log_in(buyer)
    browser.drop(table, node.file("more.csv", "c,d\n"))
    browser.sees("[data-offer=run] .estimate", "0.50 EUR and the gas · balance 20.00 EUR")
    browser.accept("run", "2 of 2 done.", guest="workload=transcode")
    assert browser.text("#results .cost") == "0.25 EUR"
    browser.go("Account")
    assert browser.text(".tiles dd") == "19.50 EUR" and "studio" not in browser.text("body")
    browser.look_everywhere("account")
    month = browser.find("[data-bill]").get_attribute("data-bill")
    assert "charge,default,shop,2,-0.50" in browser.download(node, "[data-bill]", f"shop-{month}.csv").read_text()
    # More entries than one response has.
    for number in range(2000):
        entry = {"kind": "deposit", "account": "shop", "amount": "0.01", "reference": f"bank-{number}"}
        headers = {"Authorization": f"Bearer {seller}", "Content-Type": "application/json"}
        node.ask("POST", "/v1/accounts/entries", json.dumps(entry).encode(), **headers)
    rows = list(csv.DictReader(browser.download(node, "[data-statement=csv]", "shop.csv").open()))
    assert (len(rows), rows[0]["reference"], rows[-1]["balance"]) == (2005, "'=<b>bank", "39.50")
    signed = browser.download(node, "[data-statement=statement]", "shop.statement")
    assert "balance  39.50" in node.command("account", "statement", "check", signed)
    log_in(seller)
    browser.go("Earnings")
    assert browser.text(".tiles dd") == "0.50 EUR"
    browser.look_everywhere("earnings")
    browser.go("Customers")
    assert "0.50 for 2 runs" in browser.text("figcaption")
    bar = "return getComputedStyle(document.querySelector('.chart rect')).fill"
    assert browser.js(bar) != "rgb(0, 0, 1)", "the style sheet colours the bars"
    browser.look_everywhere("customers")
    browser.check_console(["status of 401", "status of 402", "status of 422"])
    browser.go("Runs")
    browser.check_requests(node.url)
    node.stop()
    browser.sees("#freshness", "does not respond")
    browser.open("about:blank")
    browser.check_console(["ERR_CONNECTION", "status of 503"])
    said("a seller records a deposit, a buyer pays and saves the statement, and the seller sees the earnings")


def main():
    parts = {"owner": as_owner, "media": with_media, "models": with_models, "market": as_seller_and_buyer}
    journeys = {file.stem: file for file in sorted(Path(__file__).with_name("journeys").glob("*.py"))}
    names = [*parts, *journeys]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("node", help="the built program")
    parser.add_argument("--screenshots", required=True, metavar="DIR")
    parser.add_argument("--axe", required=True, metavar="FILE", help="axe.min.js")
    parser.add_argument("--parts", nargs="+", choices=names, default=names, help="media and models take minutes")
    parser.add_argument("--chromium", default=shutil.which("chromium"), metavar="FILE")
    parser.add_argument("--chromedriver", default=shutil.which("chromedriver"), metavar="FILE")
    arguments = parser.parse_args()
    program = str(Path(arguments.node).resolve())
    with ExitStack() as stack:
        free = Node(program)
        stack.callback(free.stop)
        browser = Browser(arguments)
        stack.callback(browser.driver.quit)
        for name in [name for name in names if name in arguments.parts]:
            browser.open("about:blank")
            browser.read_log()
            browser.requests.clear()
            if name in journeys:
                # The last page may have outlived its node.
                browser.driver.get_log("browser")
                browser.cdp("Network.clearBrowserCookies")
                runpy.run_path(str(journeys[name]))["journey"](browser, program)
            elif name == "market":
                with Node(program, MARKET) as selling:
                    parts[name](browser, selling)
            else:
                parts[name](browser, free)
                browser.check_console()
                browser.check_requests(free.url)
        print(f"axe found nothing in {browser.looked_at} states of the pages")


if __name__ == "__main__":
    main()
