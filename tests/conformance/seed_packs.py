"""Writes small packs in the styles of several programs, and a page: seed_packs.py DIRECTORY"""

import sys
from pathlib import Path

from zip_writer import STYLES, Archive

FILES = {
    "pack.json": b'{"version":1,"proof":"result/a","inputs":["input"],"omitted":[]}',
    "result/a": b"proof " * 9,
    "result/é/b": b"",
    "job/c": b"c",
}
PAGE = """<!DOCTYPE html><title>a</title><noscript><p>b</p></noscript><!-- c -->
<script id="job" data-args="[&quot;d&quot;]" data-env="E=f"></script><script data-name="g" data-gzip>aA==</script>"""

corpus = Path(sys.argv[1])
(corpus / "page").write_text(PAGE)
for name, style in STYLES.items():
    (corpus / name).write_bytes(bytes(style(Archive.of(FILES))))
(corpus / "long").write_bytes(bytes(STYLES["deflated"](Archive.of(FILES | {"input/a": b"window" * 6000}))))
