"""An author adds a module, reads the gate's report, runs it, and finds the cause of a trap."""

from browser import Node, said

TRAPS = """(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1) (data (i32.const 0) "\\10\\00\\00\\00\\0e") (data (i32.const 16) "<b>bad row</b>")
    (func $parse_row unreachable)
    (func $main (export "_start")
        (drop (call $write (i32.const 2) (i32.const 0) (i32.const 1) (i32.const 8))) (call $parse_row)))"""
WORKS = """(module (import "compute" "output_write" (func $write (param i32 i32)))
    (memory (export "memory") 1) (data (i32.const 0) "rows\\091")
    (func (export "run") (result i32) (call $write (i32.const 0) (i32.const 6)) (i32.const 0)))"""


def add(browser, *files):
    browser.drop(*files)
    browser.accept("upload", f"{len(files)} of {len(files)} done.")
    return browser.text("#results li")


def find_a_trap(browser, node, table):
    assert "is added as row-count" in add(browser, node.file("Row Count.wat", TRAPS))
    browser.click("#results a[href*='/modules/']")
    browser.sees("#findings", "wasi_snapshot_preview1.fd_write")
    browser.look_everywhere("module")
    browser.click("#run")
    browser.sees("#chosen", "row-count")
    browser.drop(table)
    browser.accept("run", "0 of 1 done, 1 failed.", args="--strict yes")
    assert "<b>bad row</b>" in browser.text("#results [aria-label=Log]")
    assert "parse_row" in browser.text("#results [aria-label=Backtrace]"), browser.text("#results")
    browser.sees("[data-part=runs]", table.name)
    browser.look_everywhere("module-trap")
    said("a dropped module has a name and a page, and its trap has a log and a backtrace")


def replace_it(browser, node, table):
    before = node.ask("GET", "/v1/modules/row-count")
    assert "stored already as row-count" in add(browser, node.file("row-count.wat", TRAPS))
    assert "node's own" in add(browser, node.file("image.wat", WORKS))
    browser.open(node.url + "/")
    assert browser.count("[name=guest] > option") == 2, "a module without a name is offered"
    assert "Another module" in add(browser, node.file("row-count.wat", WORKS))
    assert node.ask("GET", "/v1/modules/row-count") == before
    browser.look_over("module-name")
    browser.click("#results .move")
    browser.sees("#results li", "That was the name of")
    browser.drop(table)
    browser.accept("run", "1 of 1 done.")
    assert browser.text("#results pre") == "rows\t1"
    said("a name moves only on request")


def verify_only_the_own_claim(browser, node):
    pack = browser.download(node, "#results .pack", "sales.csv.proof.zip").rename(node.directory / "sales.zip")
    assert browser.drop(pack)[0] == "proof"
    assert "is verified" in browser.verify("[data-offer=proof] button")
    run = node.run("module=row-count", bytes(pack.stat().st_size))
    browser.open(f"{node.url}/runs/{run['slice_id']}")
    browser.find("#original").send_keys(str(pack))
    assert "is not verified" in browser.verify("[data-verify]")
    assert browser.text("#trust") == "signed"
    said("a true pack verifies no other run")


def run_a_script(browser, node, table):
    script = node.file("report.py", "print(1)")
    browser.open(node.url + "/")
    assert browser.drop(script)[0] == "script"
    assert "module get python-data" in browser.text("[data-offer=script]")
    node.ask("POST", "/v1/modules?name=python", TRAPS.replace(" unreachable", "").encode())
    browser.open(node.url + "/")
    browser.drop(script, table)
    browser.accept("script", "1 of 1 done.")
    browser.click("#results .actions a")
    browser.sees("#proof-json", "main.py")
    said("a script goes to the stored Python")


def journey(browser, program):
    with Node(program) as node:
        table = node.file("sales.csv", "a,b\n1,2\n")
        browser.open(node.url + "/")
        assert browser.drop(table) == ["run"] and browser.count("[name=guest]:invalid")
        find_a_trap(browser, node, table)
        replace_it(browser, node, table)
        verify_only_the_own_claim(browser, node)
        run_a_script(browser, node, table)
        browser.check_console()
        browser.check_requests(node.url)
