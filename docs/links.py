"""A preprocessor of mdBook for the pages and the links that leave `docs/`.

The documents link to each other by relative paths, which work in the repository. In the book:

- a page from outside `docs/` has its path in the repository, such as `packaging/README.html`;
- a link to any file but a page or an image in `docs/images/` becomes its text, followed by that path.
"""

import json
import posixpath
import re
import sys
from collections.abc import Iterator
from typing import Any

# A code block or a link. Matching the blocks keeps their content unchanged.
LINK = re.compile(r"```.*?```|\[(?P<text>[^\[\]]*)\]\((?P<path>[^)#:]+)(?P<anchor>#[^)]*)?\)", re.DOTALL)


def chapters(items: list[Any]) -> Iterator[dict[str, Any]]:
    for item in items:
        if "Chapter" in item:
            yield item["Chapter"]
            yield from chapters(item["Chapter"]["sub_items"])


def in_repository(chapter: dict[str, Any]) -> str:
    return posixpath.normpath(posixpath.join("docs", chapter["source_path"]))


def in_book(path: str) -> str:
    return path.removeprefix("docs/")


def move(chapter: dict[str, Any], pages: set[str]) -> None:
    source = in_repository(chapter)

    def rewrite(link: re.Match[str]) -> str:
        if not link["path"]:
            return link[0]
        text = link["text"]
        target = posixpath.normpath(posixpath.join(posixpath.dirname(source), link["path"]))
        if target in pages or target.startswith("docs/images/"):
            path = posixpath.relpath(in_book(target), posixpath.dirname(in_book(source)) or ".")
            return f"[{text}]({path}{link['anchor'] or ''})"
        return f"`{target}`" if target.endswith(text.strip("`/")) else f"{text} (`{target}`)"

    chapter["content"] = LINK.sub(rewrite, chapter["content"])
    chapter["path"] = in_book(source)


def main() -> None:
    # mdBook first asks whether the preprocessor supports a renderer.
    if sys.argv[1:2] == ["supports"]:
        return
    _context, book = json.load(sys.stdin)
    found = list(chapters(book["items"]))
    pages = {in_repository(chapter) for chapter in found}
    for chapter in found:
        move(chapter, pages)
    json.dump(book, sys.stdout)


if __name__ == "__main__":
    main()
