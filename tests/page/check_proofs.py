#!/usr/bin/env python3
"""Check proofs on the page `/verify` in Chromium and Firefox, without a window: served by a node, and from a disk.

    tests/page/check_proofs.py NODE [--screenshots FOLDER] [--axe AXE.min.js]

Requirements: the Debian packages chromium, chromium-driver and firefox-esr, and Python's selenium.
"""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from browser import Browser, Node
from firefox import Firefox

sys.path.extend(str(Path(__file__).resolve().parents[1] / name) for name in ("support", "javascript"))
import harness
from harness import ROOT, TIMEOUT_S, require
from packs import TREE, run_and_pack, write_guests, zipped

IMAGE = ROOT / "examples/images/lake.jpg"

ENDLESS = """(module (memory (export "memory") 1)
    (func (export "run") (result i32) (loop $again (br $again)) (i32.const 0)))"""
# Calls itself until the meter's stack is used up, which is larger than that of a browser's worker.
DEEP = """(module (memory (export "memory") 1)
    (func $deep (param i32) (result i32) (i32.add (call $deep (i32.add (local.get 0) (i32.const 1))) (i32.const 1)))
    (func (export "run") (result i32) (call $deep (i32.const 0))))"""
# Asks for 4 GiB, then writes to the last byte.
LARGE = """(module (memory (export "memory") 1)
    (func (export "run") (result i32)
        (drop (memory.grow (i32.const 65535)))
        (i32.store8 (i32.const -1) (i32.const 7))
        (i32.const 0)))"""
# Writes 320 MiB.
BOMB = """(module (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 1024)
    (func (export "run") (result i32) (local $turn i32)
        (memory.fill (i32.const 0) (i32.const 97) (i32.const 0x4000000))
        (loop $again
            (call $write (i32.const 0) (i32.const 0x4000000))
            (br_if $again (i32.lt_u (local.tee $turn (i32.add (local.get $turn) (i32.const 1))) (i32.const 5))))
        (i32.const 0)))"""
BOMB_BYTES = 5 << 26
FAILED = "The run failed"
SENDERS = "The program is the sender's own"
MARKUP = '{"<img src=x onerror=document.title=1>": "<b>text</b>"}'


class Page:
    """The page that checks proofs."""

    def __init__(self, browser: Browser, address: str) -> None:
        self.browser = browser
        self.address = address
        self.browser.open(address)

    def drop(self, *files: Path) -> str:
        """Gives files to the page, and returns the verdict's title."""
        self.browser.js("document.querySelector('#verdict').replaceChildren()")
        self.browser.find("#files").send_keys("\n".join(map(str, files)))
        return self.verdict()

    def check_again(self) -> str:
        """Uses the button, and returns the verdict's title."""
        self.browser.js("document.querySelector('#verdict').replaceChildren()")
        self.browser.find("#again").click()
        return self.verdict()

    def verdict(self) -> str:
        """The first heading that is no caveat."""
        return next(title for title in self.headings() if not title.startswith((FAILED, SENDERS)))

    def headings(self) -> list[str]:
        script = "return [...verdict.querySelectorAll('h2, h3')].map((it) => it.textContent)"
        titles: list[str] = self.browser.until("a verdict", lambda: self.browser.js(script))
        return titles

    def expect(self, title: str, *texts: str) -> None:
        shown = self.browser.text("main")
        assert self.verdict() == title, f"{title} is expected: {shown}"
        for text in texts:
            assert text in shown, f"{text!r} is not in {shown!r}"


def run(node: Path, work: Path, *arguments: str | Path) -> None:
    command = [node, "--data-dir", work / "data", "compute", "run", "--out", work, *arguments]
    subprocess.run(command, capture_output=True, check=False, timeout=120)


def module(work: Path, name: str, text: str) -> Path:
    """The binary form of a module in text form, which the node writes."""
    source, binary = work / f"{name}.wat", work / f"{name}.wasm"
    source.write_text(text)
    node = [work / "node", "--data-dir", work / "data", "compute", "module"]
    subprocess.run([*node, "add", source, "--name", name], check=True, capture_output=True)
    subprocess.run([*node, "export", name, binary], check=True, capture_output=True)
    return binary


def check(node: Path, browser: Browser, address: str, work: Path) -> None:
    page = Page(browser, address)
    slices = work / "slices"
    slices.mkdir(exist_ok=True)
    text = slices / "text"
    text.write_text(MARKUP)

    # A reference workload needs no module.
    run(node, work, "--workload", "transcode", text)
    proof = work / "text.proof"
    page.drop(proof)
    page.expect("Signed; not run yet", "Signed by")
    page.drop(text)
    page.expect("Agrees", "Signed by", "the slice of this proof")
    assert page.headings() == ["Agrees"]
    other = slices / "other"
    other.write_text("other")
    page = Page(browser, address)
    page.drop(proof, other)
    page.expect("This is another text", "Signed; not run yet", "no part of this proof")
    browser.until("the button", lambda: "Remove “other”" in browser.text("#actions"))
    browser.find("#actions button").click()
    page.expect("Signed; not run yet")

    # A proof with a changed byte, and a file that is none.
    damaged = work / "damaged.proof"
    damaged.write_bytes(proof.read_bytes()[:-1] + b"x")
    page.drop(damaged)
    page.expect("Not a valid proof")
    page = Page(browser, address)
    page.drop(text)
    page.expect("None of these files is a proof.")

    # The certificate of a quorum says who agreed.
    page = Page(browser, address)
    page.drop(ROOT / "tests/vectors/certificate-v1.certificate")
    page.expect("Signed; not run yet", "Agreed: anna", "Agreed: bob")

    # An output with markup stays text.
    sort = ROOT / "guest-workloads/dist/sort-lines-c.wasm"
    run(node, work, "--module", sort, "--arg=-r", text)
    page = Page(browser, address)
    page.drop(proof, text, sort)
    page.expect("These files are not those of the proof")
    browser.find("#args").send_keys("-r")
    page.check_again()
    page.expect("Agrees", MARKUP)
    assert browser.js("return document.title") == "Check a proof"

    # What a browser cannot decide gets no other verdict, and the page stays usable.
    for name, source, title in [
        ("deep", DEEP, ("Cannot be decided here", "Agrees")),
        ("large", LARGE, ("Cannot be decided here", "Agrees")),
    ]:
        guest = module(work, name, source)
        run(node, work, "--module", guest, "--memory", "4GiB", text)
        assert Page(browser, address).drop(proof, text, guest) in title, browser.text("#verdict")
    guest = module(work, "endless", ENDLESS)
    run(node, work, "--module", guest, "--gas", "3000000000", text)
    page = Page(browser, address)
    browser.find("#files").send_keys("\n".join(map(str, [proof, text, guest])))
    browser.until("the progress", lambda: browser.js("return document.querySelector('#progress').value > 0"))
    browser.find("#stop").click()
    page.expect("Cannot be decided here", "stopped")

    # Of a long output, the page shows a part.
    guest = module(work, "bomb", BOMB)
    run(node, work, "--module", guest, text)
    page = Page(browser, address)
    page.drop(proof, text, guest)
    page.expect("Agrees", f"({BOMB_BYTES} bytes)", "Truncated: the first 262144 of", "aaaa")


def buyer(node: Path, browser: Browser, address: str, work: Path) -> None:
    """Drops an image and its proof, then a forged image, as somebody does who got them."""
    folder = work / "sale"
    if not folder.exists():
        convert = [node, "--data-dir", work / "data", "compute", "convert", IMAGE, "--proof", "--out", folder]
        subprocess.run([*convert, "--to", "webp 640"], check=True, capture_output=True)
        subprocess.run([*convert, "--to", "small.png 64", "--to", "png 128"], check=True, capture_output=True)
    image, proof = folder / "lake.webp", folder / "lake.webp.proof"
    forged = work / "forged" / "lake.webp"
    forged.parent.mkdir(exist_ok=True)
    forged.write_bytes(image.read_bytes()[:-1] + b"x")

    # The answer needs neither the original nor a run.
    page = Page(browser, address)
    page.drop(image, proof)
    page.expect("This is the image of the proof", "Signed; not run yet", "the output of this proof")
    page = Page(browser, address)
    page.drop(forged, proof)
    page.expect("This is another image", "no part of this proof")
    assert browser.js("return document.querySelector('#verdict h2').className") == "bad"

    # With the original, the run comes second. Usual arguments need not be typed.
    if not address.startswith("file:"):
        page.drop(image, IMAGE)
        browser.until("the run", lambda: "Agrees" in browser.text("#verdict"))
        page.expect("This is the image of the proof", "the slice of this proof")
        assert browser.js("return document.querySelector('#args').value") == "webp 640"
        page = Page(browser, address)
        page.drop(forged, proof, IMAGE)
        browser.until("the run", lambda: "What the program made" in browser.text("#verdict"))
        page.expect("This is another image")
        assert "Agrees" not in browser.text("main")

        # Of several files, a run tells which are those of the proof.
        page = Page(browser, address)
        page.drop(folder / "lake.proof", folder / "lake-small.png")
        page.expect("Signed; not run yet", "only a run tells")
        page.drop(IMAGE)
        browser.find("#args").send_keys("small.png 64\npng 128")
        page.check_again()
        browser.until("the run", lambda: "Agrees" in browser.text("#verdict"))
        page.expect("This is the image of the proof", "the output small.png of this proof")


def packed(node: Path, browser: Browser, work: Path) -> None:
    """Opens the one file that has all that a buyer needs, with a name that is markup."""
    sale = work / "one file"
    sale.mkdir()
    original = sale / "<img src=x onerror=document.title=1>.jpg"
    shutil.copyfile(IMAGE, original)
    owner = [node, "--data-dir", work / "data", "compute"]
    # Unusual arguments, which only the node that ran them knows.
    convert = [*owner, "convert", original, "--to", "webp 320 quality=61", "--proof"]
    subprocess.run(convert, check=True, capture_output=True)
    (proof,) = sale.glob("*.proof")
    one = work / "one.html"
    subprocess.run([*owner, "proof", "page", proof, one], check=True, capture_output=True)
    page = Page(browser, one.as_uri())
    browser.until("the run", lambda: "Agrees" in browser.text("#verdict"))
    page.expect("This is the image of the proof", "onerror", "the slice of this proof")
    assert browser.js("return document.title") == f"{proof.stem} – Check a proof"
    browser.until("the image", lambda: browser.js("return document.querySelector('img')?.naturalWidth === 320"))
    browser.look_over("buyer")

    # A page can say anything. Another one checks the files in it.
    page = Page(browser, (work / "verify.html").as_uri())
    page.drop(one)
    browser.until("the run", lambda: "Agrees" in browser.text("#verdict"))
    page.expect("This is the image of the proof")


def packs(program: Path, browser: Browser, work: Path) -> None:
    """Drops packs on one page in turn, and opens the pages of a tree and of a split job."""
    node = harness.Node(program, Path(tempfile.mkdtemp(dir=work)))
    write_guests(node)
    page, file = Page(browser, (work / "verify.html").as_uri()), node.work / "sent.zip"
    tree = run_and_pack(node, "text", "tree.wasm", "--output-from=tree")
    for entries, title, text in [
        (tree, "Agrees", "the output files/digest"),
        (tree | {f"{TREE}/stdout": b"fake"}, "Disagrees", "refuted"),
        (tree | {"result/bonus": b"1"}, "These files are not those of the proof", "no proof covers result/bonus"),
        (run_and_pack(node, "text", "echo.wasm", "--split=6"), "Agrees", "3 parts"),
        ({name: data for name, data in tree.items() if ".wasm" not in name}, "Signed; not run yet", "omits the module"),
    ]:
        file.write_bytes(zipped(entries))
        page.drop(file)
        page.expect(title, text)
    assert page.drop(node.work / "tree.wasm") == "Agrees"
    browser.look_over("pack")
    os.truncate(file, 5 << 30)
    page.drop(file)
    page.expect("Cannot be decided here", "too large for a browser")

    for name in ("echo", "tree"):
        one = node.work / f"{name}.html"
        node.output("proof", "page", f"out-{name}.wasm/text.proof", one, "--input=text", f"--module={name}.wasm")
        page = Page(browser, one.as_uri())
        browser.until("the run", lambda: "Agrees" in browser.text("#verdict"))
    one.write_text(one.read_text().replace("text.output/stdout", "text.output/stderr"))
    assert page.drop(one) == "Disagrees"


def caveats(program: Path, browser: Browser, work: Path) -> None:
    """A true proof need not be what its reader has ordered: the page shows what has run, and who has signed."""
    node = harness.Node(program, Path(tempfile.mkdtemp(dir=work)))
    write_guests(node)
    page, file = Page(browser, (work / "verify.html").as_uri()), node.work / "sent.zip"
    (node.work / "text").write_text(MARKUP * 9)
    (node.work / "script").write_text(f"GIF8 = {MARKUP} # comment\rhidden()")
    pack = run_and_pack(node, "text", "echo.wasm", "--asset=__main__=script")
    file.write_bytes(zipped({name.replace("program.wasm", "image.wasm"): data for name, data in pack.items()}))
    page.drop(file)
    assert page.headings() == [SENDERS, "Agrees"]
    assert MARKUP in browser.text(".input pre")
    assert browser.js("return document.querySelector('.script pre').textContent").endswith("comment\\r\nhidden()")
    assert not browser.js("return document.querySelector('main img, main b')") and "`" not in browser.text("main")
    browser.width(320)
    browser.look_over("phone")
    assert browser.is_as_wide_as_the_screen(), "the page scrolls to the side"
    browser.width(None)

    key = re.findall("[0-9a-f]{64}", node.output("key", "show"))[0]
    for typed, headings in [
        (key[:16], ["The expected key is not valid"]),
        (key[::-1], ["Signed by another key"]),
        (f" {key.upper()}", [SENDERS, "Agrees"]),
    ]:
        browser.find("#key").clear()
        browser.find("#key").send_keys(typed)
        assert page.headings() == headings

    # The web UI gets a verdict only on the files that it has passed.
    ask = """const pack = new File([new Uint8Array(arguments[0])], 'true.proof.zip');
        const asked = verifyFiles([pack]);
        if (arguments[1]) files.onchange({ target: { files: [pack] } });
        return asked.then(({ agrees }) => agrees);"""
    assert not browser.js(ask, list(file.read_bytes()), "with another drop")
    page.verdict()
    assert browser.js(ask, list(file.read_bytes()))

    extracted = node.work / "extracted"
    file.write_bytes(zipped(run_and_pack(node, "text", "echo.wasm", "--arg=unusual")))
    shutil.unpack_archive(file, extracted)
    page = Page(browser, page.address)
    assert page.drop(extracted / "pack.json") == "This is only the manifest of a pack"
    page.drop(*(path for path in extracted.rglob("*") if path.is_file()))
    browser.until("the run", lambda: page.headings()[-1] == "Agrees")

    failed = Path(tempfile.mkdtemp(dir=work))
    echo = node.work / "echo.wasm"
    for guest, modules, heading in [
        ("--workload=transcode", [], FAILED),
        (f"--module={echo}", [echo], f"{FAILED}, and {SENDERS.lower()}"),
    ]:
        run(program, failed, guest, "--gas=10", node.work / "text")
        page.drop(failed / "text.proof", node.work / "text", *modules)
        assert page.headings() == [heading, "Agrees"]


def video(node: Path, browser: Browser, url: str, work: Path) -> None:
    """Opens the page of a video, and drops its files on the page of a node."""
    source, new, one = work / "lake.mp4", work / "videos/lake.webm", work / "video.html"
    shutil.copyfile(ROOT / "examples/videos/lake.mp4", source)
    owner, proof = [node, "--data-dir", work / "data", "compute"], new.with_suffix(".webm.proof")
    convert = [*owner, "convert", source, "--to", "webm 64 to=1s", "--proof", "--out", new.parent]
    subprocess.run(convert, check=True, capture_output=True)
    subprocess.run([*owner, "proof", "page", proof, one, "--input", source], check=True, capture_output=True)
    page = Page(browser, one.as_uri())
    browser.until("the run", lambda: "Agrees" in browser.text("#verdict"), TIMEOUT_S)
    page.expect("This is the video of the proof", "webm 64 to=1s, in 4 jobs", "The program mux")
    assert SENDERS not in page.headings()
    browser.until("the video", lambda: browser.js("return document.querySelector('video')?.videoHeight === 64"))

    # The node has the modules.
    new.write_bytes(new.read_bytes()[:-1] + b"x")
    page = Page(browser, f"{url}/verify")
    page.drop(proof, new, source)
    browser.until("the run", lambda: "What the program made" in browser.text("#verdict"), TIMEOUT_S)
    page.expect("This is another video")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("node", type=Path)
    parser.add_argument("--screenshots", default="target/screenshots")
    parser.add_argument("--axe")
    parser.add_argument("--chromium", default=shutil.which("chromium"))
    parser.add_argument("--chromedriver", default=shutil.which("chromedriver"))
    parser.add_argument("--firefox", default="firefox-esr")
    arguments = parser.parse_args()
    require(arguments.chromium or "chromium", arguments.chromedriver or "chromedriver", arguments.firefox)
    with ExitStack() as stack:
        server = Node(arguments.node.resolve())
        stack.callback(server.stop)
        browser = Browser(arguments)
        stack.callback(browser.driver.quit)
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        (work / "node").symlink_to(arguments.node.resolve())
        (work / "data").mkdir()
        (work / "data/config.toml").write_text(f"[limits]\noutput_bytes = {BOMB_BYTES}\n")
        try_page(work / "node", browser, server.url, work)
        firefox = Firefox(arguments.firefox, arguments.screenshots)
        stack.callback(firefox.quit)
        try_copies(work / "node", firefox, server.url, work)


def try_page(node: Path, browser: Browser, url: str, work: Path) -> None:
    """Looks at the page of the node at `url`, and checks proofs there and on a copy of it."""
    # The node has the program that converts images, so its page needs no module.
    run(node, work, "--workload", "image", "--arg", "webp 640", IMAGE)
    served = Page(browser, f"{url}/verify")
    served.drop(work / "lake.jpg.proof", IMAGE)
    served.expect("Agrees", "the slice of this proof", "The program image, given webp 640", "Input: lake.jpg")
    assert served.headings() == ["Agrees"]
    browser.until("the image", lambda: browser.js("return document.querySelector('img')?.naturalWidth === 640"))
    browser.look_over("verdict")
    browser.width(320)
    assert browser.is_as_wide_as_the_screen(), "the page scrolls to the side"
    browser.width(None)
    try_copies(node, browser, url, work)

    packed(node, browser, work)
    packs(node, browser, work)
    caveats(node, browser, work)
    video(node, browser, url, work)

    served = Page(browser, f"{url}/verify")
    served.drop(work / "text.proof", work / "slices/text", work / "bomb.wasm")
    browser.cdp("Browser.setDownloadBehavior", behavior="allow", downloadPath=str(work))
    browser.find("a[download]").click()
    saved = work / "output"
    browser.until("the long output", lambda: saved.exists() and saved.stat().st_size == BOMB_BYTES)
    print("a long output can be saved")


def try_copies(node: Path, browser: Browser, url: str, work: Path) -> None:
    """Checks proofs on the page of the node at `url`, and on a copy of it on the disk."""
    page = work / "verify.html"
    subprocess.run([node, "compute", "proof", "page", page], check=True, capture_output=True)
    for address in (f"{url}/verify", page.as_uri()):
        browser.read_log()
        browser.requests.clear()
        check(node, browser, address, work)
        buyer(node, browser, address, work)
        browser.read_log()
        origin = address if address.startswith("file:") else url
        elsewhere = [one for one in browser.requests if not one.startswith((origin, "data:", "blob:"))]
        assert not elsewhere, elsewhere
        assert browser.requests, "no request is seen, so none to another place would be"
        name = "Firefox" if isinstance(browser, Firefox) else "Chromium"
        print(f"checked at {address.partition(':')[0]} in {name}", flush=True)


if __name__ == "__main__":
    main()
