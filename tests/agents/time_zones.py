"""Local times in the sandbox are those of native Python."""

import json
import shutil
import subprocess
import sys
from unittest import mock

from harness import Node
from sessions import connect, run

# The first two ranges have the changes of the clocks in Berlin in 2026.
LOCAL_TIMES = """import sqlite3, time
from datetime import datetime
print(time.tzname, time.timezone, time.altzone, time.daylight)
changes = [*range(1774742400, 1774749601, 1800), *range(1792886400, 1792893601, 1800)]
for at in [*changes, *range(10**8, 2 * 10**9, 2 * 10**8), 10**11, 10**11 + 15 * 10**6]:
    local = datetime.fromtimestamp(at)
    print(local.astimezone(), local.fold, time.strftime('%Z', time.localtime(at)), time.mktime(time.localtime(at)))
print(sqlite3.connect(':memory:').execute("select datetime(1782000000, 'unixepoch', 'localtime')").fetchone())"""

NOW = """import numpy as np, pandas as pd, dateutil.tz
from datetime import date
now = datetime.now(dateutil.tz.tzlocal())
assert now.utcoffset().total_seconds() == time.localtime().tm_gmtoff
assert now.date() == date.today() == np.datetime64('today').item()
assert now.hour == datetime.now().hour == pd.Timestamp.now().hour"""


def native(zone: str) -> str:
    return subprocess.check_output([sys.executable, "-c", LOCAL_TIMES], env={"TZ": zone}, text=True)


async def run_in(node: Node, zone: str, code: str, fails: bool = False) -> str:
    with mock.patch.dict(node.env, TZ=zone):
        async with connect(node, "--dir", "zones") as client:
            return (await run(client, code, fails))[0]


async def check(node: Node) -> None:
    copied = shutil.copy("/usr/share/zoneinfo/Australia/Lord_Howe", node.work / "localtime")
    for zone in "Europe/Berlin", f":{copied}", "<+14>-14", "PST8PDT,M3.2.0,M11.1.0":
        text = await run_in(node, zone, f"{LOCAL_TIMES}\n{NOW}")
        assert text.startswith(native(zone)), f"{zone}\n{text}\n{native(zone)}"
    head = json.loads((node.work / "zones/.session/000001.json").read_text())
    assert head["version"] == 3 and head["time_zone"]["name"] == "Europe/Berlin", head
    assert "`Mars/Base` is unknown; use one like Europe/Paris" in await run_in(node, "Mars/Base", "1", fails=True)
    own = "import os; os.environ['TZ'] = 'Asia/Tokyo'; time.tzset()"
    await run_in(node, "Europe/Berlin", own)
    assert (await run_in(node, "", LOCAL_TIMES)).startswith(native("Asia/Tokyo"))
    assert node.output("verify", "zones", "--step", "1").startswith("agree")
    print("passed: time zones", flush=True)


def check_script(node: Node) -> None:
    (node.work / "zone.py").write_text(LOCAL_TIMES)
    script = ["run", "--python=zone.py", "--runtime=python-data", "--output-from=stdout", "--out=-"]
    with mock.patch.dict(node.env, TZ="Asia/Tokyo"):
        assert node.output(*script) == native("UTC")
        assert node.output(*script, "--env", "TZ=Europe/Berlin") == native("Europe/Berlin")
