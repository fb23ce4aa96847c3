"""Finds the objects of a call and their results, with one listing of each side."""

from __future__ import annotations

import re
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from ..inputs import NODE_KEY, InputFilter, ends_of, entries_to, result_names
from .results import StoredResult
from .storage import Folder, tag_of

LOOKUPS_MAX = 16
# Where the name of a result ends, and the suffix of one of its objects begins.
SUFFIX = re.compile(r"\.output/|\.\w+\Z")


@dataclass
class InputObject:
    key: str
    """Its path below the root of the inputs."""
    name: str
    """The name of its result, and its name in the report."""
    size: int
    tag: str
    result_tags: dict[str, str]
    """The ETag of each object in `out` that may belong to its result, by its suffix."""


@dataclass
class Listing:
    root: str
    objects: list[InputObject]
    notes: list[str]
    former_names: dict[str, str]
    """The name that each renamed result has in this call, by its former name."""


def list_objects(
    inputs: Folder, keys: list[str] | None, out: Folder, filter: InputFilter
) -> Listing:
    """Without `keys`, the root of `inputs` is a pattern, a directory or one object."""
    named = inputs.root
    if keys is None:
        inputs.root, found = match(inputs, out, filter)
    else:
        found = look_up(inputs, keys, filter)
    if not found:
        problem = f"no object matches `{named}`; check the pattern and the access"
        raise FileNotFoundError("; ".join([problem, *filter.notes()]))
    names = list(found) if keys is None else result_names(list(found))
    objects = {
        name: InputObject(key, name, info.get("size") or 0, tag_of(info), {})
        for name, (key, info) in zip(names, found.items())
    }
    for name in objects:
        for clash in re.finditer(r"\.(output|proof)/", name):
            if (other := name[: clash.start()]) in objects:
                raise ValueError(f"the results of `{name}` and `{other}` overlap; rename one")
    other_results = set()
    for path, tag in out.tags().items():
        for suffix in SUFFIX.finditer(path):
            name = path[: suffix.start()]
            if name in objects:
                objects[name].result_tags[path[suffix.start() :]] = tag
            elif suffix[0] == ".proof":
                other_results.add(name)
    renamed = renamed_results(inputs, list(objects.values()), out, other_results)
    return Listing(inputs.root, list(objects.values()), list(filter.notes()), renamed)


def match(pattern: Folder, out: Folder, filter: InputFilter) -> tuple[str, dict[str, Any]]:
    """Returns the directory before the first wildcard, and the details of each input below it."""
    fs, path = pattern.fs, pattern.root
    fixed = re.split(r"[*?[]", path)[0]
    takes = filter.takes
    pattern.is_searched = not fs.isfile(path)
    if not pattern.is_searched:
        root = path.rpartition("/")[0]
        found = {path: fs.info(path)}
        takes = filter.allows
    elif fixed == path or fs.isdir(path):
        root = path
        found = fs.find(path, detail=True)
    else:
        root = fixed.rpartition("/")[0]
        found = fs.glob(path, detail=True)
        # A pattern names its files, and a directory such as `.cache` in `*/.cache/*.csv`.
        filter.takes_hidden_files = True
        filter.wanted_hidden += re.findall(r"/(\.[^/]*)(?=/)", path[len(root) :])
    is_inside = fs.protocol == out.fs.protocol and f"{out.root}/".startswith(f"{root}/")
    if is_inside and out.root == root:
        raise ValueError(f"`{root}` has the inputs; give the results a directory of their own")
    files = {
        name[len(root) + 1 :]: info
        for name, info in sorted(found.items())
        if info["type"] != "directory" and not name.endswith("/")
        if not (is_inside and name.startswith(f"{out.root}/"))
    }
    for key in files:
        if f"/{key}".endswith(f"/{NODE_KEY}"):
            filter.protect(key.removesuffix(NODE_KEY), lambda path: fs.cat_file(f"{root}/{path}"))
    taken = {}
    for key, info in files.items():
        if not all(takes(*entry) for entry in entries_to(key)):
            continue
        if info.get("islink") and fs.isdir(f"{root}/{key}"):
            filter.leave_out(key, "a link to a directory is followed only if it is named")
        else:
            taken[key] = info
    return root, taken


def look_up(inputs: Folder, keys: list[str], filter: InputFilter) -> dict[str, Any]:
    def details(key: str) -> object:
        try:
            return inputs.fs.info(inputs.path(key))
        except (OSError, ValueError):
            # Its worker meets the same error, which is then the failure of this object alone.
            return {}

    keys = [key for key in keys if all(filter.allows(*it) for it in entries_to(key))]
    with ThreadPoolExecutor(LOOKUPS_MAX) as pool:
        return dict(zip(keys, pool.map(details, keys)))


def renamed_results(
    inputs: Folder, objects: list[InputObject], out: Folder, other_results: set[str]
) -> dict[str, str]:
    """Finds the results that a call with another pattern has written for the same objects."""
    successors: dict[str, dict[str, str]] = {}
    for input in objects:
        for name in other_results.intersection(ends_of(f"{inputs.root}/{input.key}")):
            successors.setdefault(name, {})[inputs.url(input.key)] = input.name
    renamed = {}
    with ThreadPoolExecutor(LOOKUPS_MAX) as pool:
        for result in pool.map(lambda name: StoredResult(out, name, {}), successors):
            by_source = successors[result.name]
            if not result.record or not result.record.source:
                renamed[result.name] = min(by_source.values())
            elif successor := by_source.get(result.record.source):
                renamed[result.name] = successor
    return renamed
