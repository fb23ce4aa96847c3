"""Changes a module when it is imported."""

import sys
from collections.abc import Callable
from importlib.machinery import ModuleSpec
from typing import Any

Change = Callable[[Any], None]

changes: dict[str, Change] = {}

bootstrap: Any = sys.modules["_frozen_importlib"]
load = bootstrap._load_unlocked


def on_import(name: str) -> Callable[[Change], None]:
    def register(change: Change) -> None:
        changes[name] = change
        if name in sys.modules:
            change(sys.modules[name])

    return register


def load_and_change(spec: ModuleSpec) -> object:
    module = load(spec)
    if change := changes.get(spec.name):
        change(module)
    return module


bootstrap._load_unlocked = load_and_change
