"""Code as models write it: large integers, file times, other directories, and the habits of a notebook."""

import os
import time

from harness import Node
from mcp import Client
from sessions import connect, run

# Each has the value of a 64-bit machine, and no note.
EXACT = {
    "(pd.Series([25_000_000.0]) * 100).astype(int).item()": 2_500_000_000,
    "pd.Series(['5200000018']).astype(int).item()": 5_200_000_018,
    "np.arange(100_000).sum()": 4_999_950_000,
    "(np.array([True]) * 100_000 * 100_000).item()": 10**10,
    "np.genfromtxt(['100000'], dtype=None) ** 2": 10**10,
    "scipy.linalg.qz(*[np.eye(2, dtype=int)] * 2, output='complex')[0].itemsize": 16,
    "np.square(100_000)": 10**10,
    "np.full(4, 2**30, 'int32').sum()": 2**32,
    "np.random.RandomState(1).randint(10**5, 10**6, 1).item() ** 2": 228_037**2,
    "np.repeat([5, 6], np.array([1, 2])).sum()": 17,
    "pd.crosstab(np.array([1, 1]), np.array([2, 2])).values.item()": 2,
    "pd.to_numeric(pd.Series([2**40]), downcast='integer').item()": 2**40,
    "(counts[:1] * 1000).item()": 10**8,
    "pd.Series([large[0], -large[0]]).diff()[1]": -4e9,
    "scipy.ndimage.convolve(counts, counts).item()": 10**10,
    "(sparse(counts[None]) @ sparse(counts[:, None] // 10)).toarray().item()": 10**9,
    "np.cumsum(large // 2, dtype=counts.dtype)[1]": 2 * 10**9,
    "min(sys.maxsize, 5 * 10**9)": 5 * 10**9,
    "csv.field_size_limit(sys.maxsize)": 131_072,
}

# `counts` and `large` have 32 bits.
INTEGERS = """import csv, sys, warnings, numpy as np, pandas as pd, scipy.linalg, scipy.ndimage
from scipy.sparse import csr_array as sparse
counts = np.bincount([0] * 100_000)
large = np.repeat(counts, 2) * 20_000"""

OVERFLOWS = [
    "counts * counts",
    "counts + 2_147_400_000",
    "-2_147_400_000 - counts",
    "counts**2",
    "counts**3",
    "counts << 20",
    "counts @ counts",
    "counts[None] @ counts[:, None]",
    "np.convolve(counts, counts)",
    "np.einsum('i,i', counts, counts)",
    "np.lcm(counts, counts + 1)",
    "counts[0] * counts[0]",
    "counts[0] ** 2",
    "counts[0] << 20",
    "pd.Series(counts) * 100_000",
    "counts[np.array([2**32])]",
    "np.cumsum(large, out=large)",
    "large.prod(dtype=large.dtype)",
    "np.einsum('i,i', counts, counts, dtype=counts.dtype)",
    "np.einsum('i,i->i', counts, counts, out=counts)",
    "np.add.at(large, [-1], large[:1])",
    "np.subtract.at(large, [0, 0, 0], large[0])",
    "np.multiply.at(counts, [0], counts)",
    "sparse(counts[None]) @ counts",
    "sparse(large[None]) + sparse(large[None])",
    "sparse((large, ([0, 0], [0, 0])))",
]

# Neither of these says that an int32 may wrap around.
HIDDEN_OVERFLOWS = [
    "try: x = counts * counts; print(x)\nexcept BaseException: pass",
    "with np.errstate(all='ignore'): x = counts * counts",
    "with np.errstate(over='ignore'): pass\nx = counts * counts",
    "with np.errstate(over='ignore'), np.errstate(over='warn'): x = counts * counts",
    "x = counts * counts\nwith np.errstate(over='ignore'): pass",
    "with open('wrong', 'wb', 0) as file: file.write(counts * counts)",
]

WRAPPING = """@np.errstate(over='ignore')
def square(values): return values * values
with np.errstate(over='ignore'): wrapped = (pd.Series(counts) * 100_000)[0], counts[0] * counts[0]
print(*wrapped, *square(counts))"""

AT_INDICES = """for ufunc in np.add, np.subtract, np.multiply:
    narrow, wide = (np.arange(1, 9, dtype=kind)[::2] for kind in ('int32', 'int64'))
    for array in narrow, wide:
        ufunc.at(array, [0, -1, 0, 2], np.array([3, -5, 7, 11], array.dtype))
    assert narrow.tolist() == wide.tolist() != [1, 3, 5, 7]"""

RECURSIONS = """from functools import cache
@cache
def cached(n): return n and cached(n - 1) + 1
def mapped(n): return n and max(map(mapped, [n - 1])) + 1
def generated(n): return n and sum(generated(it) for it in [n - 1]) + 1
try: mapped(10**6)
except RecursionError: print(cached(950), mapped(950), generated(450))"""

ASYNCHRONOUS = """import asyncio
async def later(seconds): await asyncio.sleep(seconds); order.append(seconds)
async def both(): await asyncio.gather(later(2), later(1))
order = []
asyncio.run(both())
order"""

OFFICE = """import docx, pptx, pytz
document = docx.Document(); document.add_heading('Title'); document.save('a.docx'); pptx.Presentation().save('a.pptx')
docx.Document('a.docx').paragraphs[0].text, pytz.timezone('Asia/Tokyo').zone"""


async def integers(node: Node, client: Client) -> None:
    await run(client, INTEGERS)
    text, _ = await run(client, "\n".join(f"print({code})" for code in EXACT))
    assert text.split()[:-4] == [str(value) for value in EXACT.values()], text
    for _ in range(2):
        assert "invalid value encountered in cast" in (await run(client, "np.array([np.nan]).astype(int)"))[0]
    await run(client, "warnings.simplefilter('ignore')")
    for code in [f"x = {code}" for code in OVERFLOWS] + HIDDEN_OVERFLOWS:
        text, _ = await run(client, code, fails=True)
        assert "int32 has overflowed" in text and ".astype(int)" in text and "would be wrong" in text, (code, text)
    await run(client, "assert 'x' not in dir() and large[1] == 2 * 10**9")
    assert not (node.work / "habits/wrong").exists()
    assert (await run(client, WRAPPING))[0].startswith(f"{10**10 % 2**32} " * 2 + f"{10**10 % 2**32}\n")
    await run(client, AT_INDICES)
    await run(client, "np.take([5, 6], np.array([2**32]))", fails=True)
    assert "'integer'" in (await run(client, "pd.DataFrame(counts).select_dtypes('int64')", fails=True))[0]


async def times(node: Node, client: Client) -> None:
    work = node.work / "habits"
    for name, days in ("old.log", 40), ("new.log", 1):
        (work / name).touch()
        os.utime(work / name, (time.time() - days * 86_400,) * 2)
    modified = (work / "old.log").stat().st_mtime
    code = """import glob, os, time
for age in os.path.getmtime, os.path.getctime:
    print([name for name in glob.glob('*.log') if time.time() - age(name) > 30 * 86_400])
os.rename('old.log', 'archived')"""
    text, _ = await run(client, code)
    assert text.startswith("['old.log']\n['old.log']\n") and "clock" not in text, text
    assert abs((work / "archived").stat().st_mtime - modified) < 0.01
    for code in [
        "import timeit; timeit.timeit('1', number=1)",
        "began = time.time(); time.time() - began",
        "time.perf_counter()",
        "from datetime import datetime; began = datetime.now(); datetime.now() - began",
        "%time 1",
    ]:
        assert "does not measure work" in (await run(client, code))[0], code


async def places(node: Node, client: Client) -> None:
    work = node.work / "habits"
    paths = ["/mnt/data/one", f"{work}/two", "/work/three", "/tmp/four", "/five"]
    text, _ = await run(client, f"for path in {paths}: open(path, 'w').close()")
    assert all((work / name).exists() for name in ("one", "two", "three")), text
    assert "not kept" in text and "`/tmp/four`" in text and "`/five`" in text, text
    with (work / "huge").open("w") as huge:
        huge.truncate(300 << 20)
    text, _ = await run(client, "open('huge', 'a').write('x')", fails=True)
    assert "not in the sandbox, which holds" in text and (work / "huge").stat().st_size == 300 << 20, text
    (work / "huge").unlink()


async def notebook(client: Client) -> None:
    for code, expected in [
        ("%matplotlib inline\nfrom IPython.display import Markdown\ndisplay(6 * 7, Markdown('# a'))", "42\n# a\n"),
        ("!pip install torch\n7 \\\n% 4", "node runtime add`.]\n3\n"),
        (RECURSIONS, "950 950 450\n"),
        (ASYNCHRONOUS, "[1, 2]\n"),
        ("await later(3)\norder", "[1, 2, 3]\n"),
        (OFFICE, "('Title', 'Asia/Tokyo')\n"),
    ]:
        text, _ = await run(client, code)
        assert expected in text, text
    assert "no shell" in (await run(client, "!ls", fails=True))[0]
    chart = "import matplotlib.pyplot as plt; plt.rc('font', family='SimHei'); plt.title('茶 売上げ 한글');"
    text, images = await run(client, f"warnings.simplefilter('error'); {chart}")
    assert images == 1 and text.count("font") == 1, text
    assert "node convert" in (await run(client, "plt.savefig('a.jpg')", fails=True))[0]


async def check(node: Node) -> None:
    async with connect(node, "--dir", "habits") as client:
        await integers(node, client)
        await times(node, client)
        await places(node, client)
        await notebook(client)
    print("passed: habits", flush=True)
