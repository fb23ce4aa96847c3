"""A user comes back to a run: after a restart, after its name has moved, and with a changed file."""

import json
import os

from browser import LIMITS, Node, said

TRAPS = '(module (memory (export "memory") 1) (func (export "_start") unreachable))'


def writing(text):
    return f"""(module (import "compute" "output_write" (func $write (param i32 i32)))
        (memory (export "memory") 1) (data (i32.const 0) "{text}")
        (func (export "run") (result i32) (call $write (i32.const 0) (i32.const {len(text)})) (i32.const 0)))"""


def add(node, name, module):
    return json.loads(node.command("module", "add", node.file("tool.wat", module), "--name", name, "--json"))["digest"]


def token(node, name, *permissions):
    return node.command("token", "new", name, *(f"--permission={it}" for it in permissions), "--save").strip()


def sign_in(browser, node, secret):
    browser.cdp("Network.clearBrowserCookies")
    browser.open(node.url + "/sign-in")
    browser.fill("#sign-in", token=secret)
    browser.until("the start page", lambda: browser.count(".runs-scripts #drop"))


def run_and_pack(browser, node, file):
    browser.open(node.url + "/")
    browser.drop(file)
    browser.accept("run", "1 of 1 done.", guest="module=tool")
    assert browser.text("#results pre") == "first", browser.text("#results")
    node.command("verify", browser.download(node, "#results .pack", f"{file.name}.proof.zip"))


def restart(browser, node):
    browser.open("about:blank")
    node.restart()


def run_again(browser, node, file):
    """The owner's output comes from the cache on disk, and a token's from another run."""
    node.command("run", "--module", "tool", file)
    restart(browser, node)
    run_and_pack(browser, node, file)
    admin = token(node, "me", "admin")
    for _ in range(2):
        restart(browser, node)
        sign_in(browser, node, admin)
        run_and_pack(browser, node, file)
    said("a repeated run has its output and its pack after a restart")
    return admin


def follow_a_moved_name(browser, node, first):
    page = browser.find("#results .actions a").get_attribute("href")
    add(node, "tool", writing("second"))
    browser.open(page)
    browser.click("a[href^='../?module=']")
    browser.sees("#chosen", "Choose the files")
    browser.drop(node.file("more.txt", "more"))
    browser.accept("run", "1 of 1 done.")
    assert browser.text("#results pre") == "first"
    browser.drop(node.file("later.txt", "later"))
    browser.accept("run", "1 of 1 done.", guest="module=tool")
    browser.go("Runs")
    assert first[:8] in browser.text("tbody tr:last-child [data-label=Module]")
    browser.fill("[role=search]", module=first[:8])
    browser.until("the runs of the first build", lambda: browser.count("tr[data-key]") == 3)
    assert "later.txt" not in browser.text("main")
    said("the page of a run and the list tell the builds of a name apart")
    return page


def save_a_page(browser, node, page, file):
    browser.open(page)
    browser.find("#original").send_keys(str(node.file("edited.txt", file.read_text().replace("a", "b", 1))))
    browser.click("[data-page]")
    browser.sees("#outcome", "edited.txt is not the input")
    browser.find("#original").send_keys(str(file))
    saved = browser.download(node, "[data-page]", browser.find("[data-page]").get_attribute("data-file"))
    node.command("verify", saved)
    said("a page for a buyer is saved only with the run's input")


def edit_a_chosen_file(browser, node):
    for offer, file in [("upload", node.file("edited.wat", TRAPS)), ("run", node.file("draft.txt", "draft"))]:
        browser.open(node.url + "/")
        browser.drop(file)
        file.write_text(file.read_text() + "\n")
        os.utime(file, (1, 1))
        browser.accept(offer, "0 of 1 done, 1 failed.")
        assert f"{file.name} has changed" in browser.text("#results")
    said("a file that has changed since its choice is named as the cause")


def read_a_trap(browser, node, admin):
    add(node, "spell-checker", TRAPS)
    node.run("module=spell-checker&id=bad&file_name=notes.txt", b"row", Authorization=f"Bearer {admin}")
    browser.open(node.url + "/runs")
    for width in [850, 1100, 1280]:
        browser.width(width)
        assert browser.js("return document.querySelector('tbody th a').getClientRects().length") == 1, width
        assert browser.is_as_wide_as_the_screen(), width
    browser.width(None)
    browser.look_everywhere("runs-with-trap")
    browser.open(node.url + "/runs/bad")
    browser.click("[data-backtrace]")
    browser.sees("#backtrace", "choose its file first")
    said("a trapped run has a readable name, and its backtrace asks for the input")


def wait_for_a_peer(browser, node, file):
    node.command("courier", "send", file)
    browser.open(node.url + "/courier")
    assert "this node has no peer" in browser.text("[data-label=Why]") and "peer add" in browser.text(".empty")
    browser.look_over("courier-waiting")
    said("a bundle without a peer says why it waits")


def remove_a_shared_module(browser, node):
    secrets = [token(node, name, "run", "upload") for name in ["anna", "bob"]]
    for secret in secrets:
        node.ask("POST", "/v1/modules", writing("shared").encode(), Authorization=f"Bearer {secret}")
    for secret, message in zip(secrets, ["others have added it too", "is removed"], strict=True):
        sign_in(browser, node, secret)
        browser.go("Modules")
        browser.click("[data-method=DELETE]")
        browser.driver.switch_to.alert.accept()
        browser.sees("#outcome", message)
    said("a module that another token has too is not called removed")


def fail_to_sign_in(browser, node, admin):
    revoked = token(node, "former", "run")
    node.ask("POST", "/tokens/revoke?name=former", Authorization=f"Bearer {admin}")
    browser.cdp("Network.clearBrowserCookies")
    browser.open(node.url + "/sign-in")
    for secret, reason in [(f"“{admin}”", "never has the character"), (revoked, "is revoked")]:
        browser.fill("#sign-in", token=secret)
        browser.sees("#outcome", reason)
    said("a refused secret gets its true reason")


def journey(browser, program):
    with Node(program, LIMITS + "[serve]\nisolate_tenants = false\n") as node:
        file = node.file("notes.txt", "a note")
        first = add(node, "tool", writing("first"))
        admin = run_again(browser, node, file)
        save_a_page(browser, node, follow_a_moved_name(browser, node, first), file)
        edit_a_chosen_file(browser, node)
        read_a_trap(browser, node, admin)
        wait_for_a_peer(browser, node, file)
        remove_a_shared_module(browser, node)
        fail_to_sign_in(browser, node, admin)
        browser.check_console(["status of 401", "status of 422", "ERR_UPLOAD_FILE_CHANGED"])
