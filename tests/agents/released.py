"""The packs and the session of the release ae8376b4, which need the runtime python-data@2."""

import shutil

from harness import ROOT, Node
from sessions import connect, run


async def check(node: Node) -> None:
    release = node.work / "ae8376b4"
    shutil.unpack_archive(ROOT / "tests/releases/ae8376b4-proofs.tar.gz", release)
    shutil.unpack_archive(release / "packs/session.zip", release)
    session = release / "result/session"
    async with connect(node, "--dir", str(session), "--runtime", "python-data@2") as client:
        text, _ = await run(client, "total + len(sales)")
        assert "12680000012" in text, text
    for evidence in release / "packs/script.zip", release / "packs/session.zip", session:
        verdict = node.output("verify", evidence)
        assert verdict.startswith("agree"), verdict
    print("passed: released", flush=True)
