"""An admin delivers and saves files, revokes a token, and meets the pages of errors."""

import json
import tarfile
import urllib.error

from browser import Node, said

NAME = "<b>März & co.html"


def status(node, token, method, path, **headers):
    try:
        node.ask(method, path, Authorization=f"Bearer {token}", **headers)
    except urllib.error.HTTPError as error:
        return error.code
    return 200


def key(node):
    return json.loads(node.command("key", "show", "--json"))["public_key"]


def deliver(browser, anna, bob):
    anna.command("courier", "peer", "add", "bob", key(bob))
    anna.command("courier", "send", anna.file(NAME, "<p>report"), "--to", "bob")
    browser.open(anna.url + "/courier")
    browser.sees("main", NAME)
    browser.click("#flush")
    browser.sees("#outcome", "has no address")
    # Bob does not know Anna yet.
    anna.command("courier", "peer", "add", "bob", key(bob), bob.url)
    browser.click("#flush")
    browser.sees("main", "could not be delivered")
    browser.look_everywhere("courier-failed")
    browser.click("[data-post*=retry]")
    browser.sees("#outcome", "1 bundle will be tried again")
    bob.command("courier", "peer", "add", "anna", key(anna))
    anna.ask("POST", "/courier/retry")
    (anna.directory / "notes").mkdir()
    anna.command("courier", "send", anna.file("notes/a.txt", "a").parent, "--to", "bob", "--seal")
    browser.click("#flush")
    browser.sees("main", "No bundles")


def save(browser, bob):
    browser.open(bob.url + "/courier")
    browser.look_everywhere("courier-received")
    browser.open(bob.url + "/courier?name=sealed")
    with tarfile.open(browser.download(bob, "td a", "notes.tar")) as archive:
        assert archive.extractfile("notes/a.txt").read() == b"a"
    browser.fill("#bundles", name="märz &")
    browser.sees("main", NAME)
    assert browser.count("td a") == 1
    assert browser.download(bob, "td a", "_b_März & co.html").read_text() == "<p>report"
    return "/" + browser.find("td a").get_dom_attribute("href")


def revoke(browser, node, saved):
    admin = node.command("token", "new", "me", "--permission", "admin", "--save").strip()
    monitor = node.command("token", "new", "monitor", "--permission", "courier", "--save").strip()
    page = node.ask("GET", "/courier", Authorization=f"Bearer {monitor}").decode()
    assert "März" not in page and "anna" not in page
    for path in [saved, "/tokens"]:
        assert status(node, monitor, "GET", path) == 403
    for path in ["/courier/flush", "/courier/retry", "/tokens/revoke?name=monitor"]:
        assert status(node, monitor, "POST", path) == 403
        assert status(node, admin, "POST", path, Origin="https://other.test") == 403
    for name in ["me", "nobody"]:
        assert status(node, admin, "POST", f"/tokens/revoke?name={name}") == 422
    browser.open(node.url + "/tokens")
    browser.fill("#sign-in", token=admin)
    browser.sees("main", "monitor")
    browser.look_everywhere("tokens")
    browser.click("[data-post*=revoke]")
    browser.driver.switch_to.alert.accept()
    browser.sees("table", "revoked")
    assert status(node, monitor, "GET", "/courier") == 401
    # A new token reloads the config.
    node.command("token", "new", "other", "--permission", "run", "--save")
    assert status(node, monitor, "GET", "/courier") == 401


def journey(browser, program):
    with Node(program) as anna, Node(program) as bob:
        deliver(browser, anna, bob)
        revoke(browser, bob, save(browser, bob))
        for path, text in [("status", "Free disk space"), ("cluster", "in no cluster"), ("no/page", "no such path")]:
            browser.open(f"{anna.url}/{path}")
            browser.sees("main", text)
            browser.look_over(path.replace("/", "-"))
        browser.check_console(["401", "404"])
        browser.driver.delete_all_cookies()
    said("the courier delivers and saves files, and a revoked token is refused")
