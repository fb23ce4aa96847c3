#!/usr/bin/env python3
"""Compares the names in `__all__` of the Python client with each release, and exits with 1 after a break.

    python_api.py [ROOT]    checks ROOT/python, by default that of this checkout

A clone may lack the history, so each release has an archive:

    git archive -o tests/releases/COMMIT-python.tar.gz COMMIT python/compute_node
"""

import shutil
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

import griffe

HERE = Path(__file__).resolve().parent
WITHOUT_CLIENT = "4e559fe"
# Deprecated keywords, with their new names. python/tests/test_aliases.py uses each of them.
RENAMED = {"connection": "peer", "output": "_output", "part_outputs": "_part_outputs"}


def main() -> int:
    check_known_breaks()
    present = load(Path(sys.argv[1]) if sys.argv[1:] else HERE.parents[1])
    code = 0
    for commit in sorted({file.stem for file in HERE.glob("*.interface")} - {WITHOUT_CLIENT}):
        found = list(breaks(load_release(commit), present))
        print(f"{len(found)} breaks of the Python client since {commit}")
        for breakage in found:
            print(breakage.explain(griffe.ExplanationStyle.MARKDOWN))
            code = 1
    return code


def check_known_breaks() -> None:
    """Shows that the comparison can fail: 0.4.0 broke four constructors of 0.3.0."""
    found = breaks(load_release("b7dcbe88"), load_release("ae8376b4"))
    classes = {breakage.obj.path.split(".")[-2] for breakage in found}
    assert classes == {"Session", "SplitResult", "Task", "Video"}, classes


def load_release(commit: str) -> griffe.Module:
    archive = HERE / f"{commit}-python.tar.gz"
    if not archive.exists():
        sys.exit(f"each release needs its client: run `git archive -o {archive} {commit} python/compute_node`")
    with tempfile.TemporaryDirectory() as root:
        shutil.unpack_archive(archive, root)
        return load(Path(root))


def load(root: Path) -> griffe.Module:
    package = griffe.load(root / "python/compute_node", allow_inspection=False)
    assert isinstance(package, griffe.Module)
    resolve_names(package)
    for name, member in list(package.members.items()):
        if isinstance(member, griffe.Module):
            member.public = False
        elif name not in (package.exports or ()):
            package.del_member(name)
        elif isinstance(member, griffe.Alias):
            # Raises if the name is gone from its module, which the comparison would skip.
            member.resolve_target()
    # The members of `Job` are keywords of most methods.
    job = griffe.Alias("Job", package["job.Job"])
    job.public = True
    package.set_member("Job", job)
    return package


def resolve_names(scope: griffe.Object) -> None:
    """Follows aliases such as `Film = Video`, and constants as defaults. griffe compares only their spelling."""
    for name, member in list(scope.members.items()):
        if isinstance(member, griffe.Attribute):
            target = scope.members.get(str(member.value))
            if isinstance(target, griffe.Class | griffe.Function):
                scope.set_member(name, griffe.Alias(name, target, parent=member.parent))
        elif isinstance(member, griffe.Function):
            for parameter in member.parameters:
                constant = scope.module.members.get(str(parameter.default))
                if isinstance(constant, griffe.Alias):
                    constant = constant.final_target
                if isinstance(constant, griffe.Attribute):
                    parameter.default = constant.value
        elif isinstance(member, griffe.Object):
            resolve_names(member)


def breaks(old: griffe.Module, new: griffe.Module) -> Iterator[griffe.Breakage]:
    for breakage in griffe.find_breaking_changes(old, new):
        if not is_renamed_parameter(breakage):
            yield breakage


def is_renamed_parameter(breakage: griffe.Breakage) -> bool:
    """Whether a parameter is still a keyword, and its new name has its position."""
    if breakage.kind != griffe.BreakageKind.PARAMETER_CHANGED_KIND:
        return False
    if breakage.new_value.kind != griffe.ParameterKind.keyword_only:
        return False
    old = breakage.old_value
    position = list(old.function.parameters).index(old)
    successor = breakage.new_value.function.parameters[position]
    return bool(successor.name == RENAMED.get(old.name) and successor.kind == old.kind)


if __name__ == "__main__":
    sys.exit(main())
