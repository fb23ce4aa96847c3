"""An admin finds a client's run by its file name, and saves a file of its output."""

from pathlib import Path

from browser import Node, said

FILES = {
    "chart.png": (Path(__file__).parents[3] / "docs/images/customers.png").read_bytes(),
    "page.html": b"<b>bold</b>",
    "totals.csv": b"region,total\nnorth,90071992547409.93\n",
}

TRAPS = '(module (memory (export "memory") 1) (func $parse_row unreachable) (func (export "_start") (call 0)))'

ROWS_IN_VIEW = """return [...document.querySelectorAll('tr[data-key]')]
    .filter((row) => row.getBoundingClientRect().bottom + scrollY <= 800).length"""


def writer():
    """Returns a program that writes `FILES` to /out."""
    data, calls = bytes(32), ""
    for name, content in FILES.items():
        path = f"out/{name}".encode()
        calls += f"(call $save (i32.const {len(data)}) (i32.const {len(path)}) (i32.const {len(content)}))"
        data += path + content
    text = "".join(f"\\{byte:02x}" for byte in data)
    return f"""(module
      (import "wasi_snapshot_preview1" "path_open"
        (func $open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
      (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
      (memory (export "memory") 16) (data (i32.const 0) "{text}")
      (func $save (param $path i32) (param $length i32) (param $size i32)
        (drop (call $open (i32.const 3) (i32.const 0) (local.get $path) (local.get $length)
          (i32.const 1) (i64.const 64) (i64.const 0) (i32.const 0) (i32.const 4)))
        (i32.store (i32.const 8) (i32.add (local.get $path) (local.get $length)))
        (i32.store (i32.const 12) (local.get $size))
        (drop (call $write (i32.load (i32.const 4)) (i32.const 8) (i32.const 1) (i32.const 16))))
      (func (export "_start") {calls}))"""


def journey(browser, program):
    with Node(program) as node:
        node.command("module", "add", node.file("report.wat", writer()), "--name", "report")
        node.command("run", "--workload", "transcode", *(node.file(f"day-{day}.csv", str(day)) for day in range(8)))
        admin = node.command("token", "new", "me", "--permission", "admin", "--save").strip()
        client = node.command("token", "new", "shop", "--permission", "run", "--save").strip()
        query = "module=report&output=tree&arg=by-region&file_name=%3Cb%3Esales.csv"
        node.run(query, b"", Authorization=f"Bearer {client}")

        browser.open(node.url + "/runs")
        browser.fill("#sign-in", token=admin)
        browser.sees("main", "day-7.csv")
        browser.look_everywhere("runs-of-all")
        assert browser.js(ROWS_IN_VIEW) >= 6
        browser.fill("[role=search]", search="SALES")
        browser.until("one run", lambda: browser.count("tr[data-key]") == 1)
        browser.click("tr[data-key] a")
        for text in ["<b>sales.csv", "by-region", "90071992547409.93", "<b>bold</b>"]:
            browser.sees("main", text)
        assert not browser.count("main b")
        browser.until("the chart", lambda: browser.js("return document.querySelector('main img').naturalWidth"))
        browser.look_everywhere("run-with-files")
        assert browser.download(node, "[download='page.html']", "page.html").read_bytes() == FILES["page.html"]
        name = browser.find("[data-pack]").get_attribute("data-name")
        node.command("verify", browser.download(node, "[data-pack]", f"{name}.proof.zip"))

        node.command("module", "add", node.file("traps.wat", TRAPS), "--name", "traps")
        node.run("module=traps&id=bad&arg=a&arg=b", b"row", Authorization=f"Bearer {admin}")
        browser.open(node.url + "/runs/bad")
        browser.find("#traced-input").send_keys(str(node.file("row.csv", "row")))
        browser.click("[data-backtrace]")
        browser.sees("#backtrace", "parse_row")
        browser.look_over("run-with-backtrace")
        browser.check_console(["401"])
    said("an admin finds a client's run by its file name, and saves its files")
