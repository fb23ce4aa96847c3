"""Patterns in the syntax of `.gitignore`, as the option `--exclude` reads them."""

from __future__ import annotations

import re
from collections.abc import Sequence
from fnmatch import fnmatchcase


class ExcludePattern:
    def __init__(self, text: str) -> None:
        if not text.strip() or text.startswith("#"):
            raise ValueError(f"`exclude` has `{text}`, which is empty or a comment; write `\\#`")
        self.text = text
        self.has_matched = False
        self.is_negated = text.startswith("!")
        glob = (text if text.endswith("\\ ") else text.rstrip()).removeprefix("!")
        self.is_for_directories = glob.endswith("/")
        glob = glob.removesuffix("/")
        glob = glob.removeprefix("/") if "/" in glob else f"**/{glob}"
        self.choices = [as_fnmatch(choice).split("/") for choice in without_braces(glob)]

    def matches(self, path: str, is_directory: bool) -> bool:
        if self.is_for_directories and not is_directory:
            return False
        is_match = any(fits(globs, path.split("/")) for globs in self.choices)
        self.has_matched |= is_match
        return is_match


def without_braces(glob: str) -> list[str]:
    """Returns `*.a` and `*.b` for `*.{a,b}`."""
    found = re.fullmatch(r"(.*)(?<!\\)\{(.*?)\}(.*)", glob)
    if not found:
        return [glob]
    before, choices, after = found.groups()
    return [it for choice in choices.split(",") for it in without_braces(before + choice + after)]


def as_fnmatch(glob: str) -> str:
    """`fnmatch` has no backslash, and negates a class only by `!`."""

    def translate(found: re.Match[str]) -> str:
        if found[1] is None:
            return "[!"
        return f"[{found[1]}]" if found[1] in "*?[" else found[1]

    return re.sub(r"\\(.)|\[\^", translate, glob)


def fits(globs: Sequence[str], names: Sequence[str]) -> bool:
    if not globs or not names:
        return not globs and not names
    if globs[0] == "**":
        return len(globs) == 1 or any(fits(globs[1:], names[at:]) for at in range(len(names)))
    return fnmatchcase(names[0], globs[0]) and fits(globs[1:], names[1:])
