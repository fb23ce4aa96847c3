"""Client of a node that runs programs on data and returns signed proofs.

    from compute_node import Node, check

    node = Node("http://127.0.0.1:7700")
    result = node.run("word-count", b"two words")
    check(result.proof, input=b"two words", output=result.output)

docs/python.md is the guide.
"""

from importlib import import_module
from typing import TYPE_CHECKING

from .checking import Checked, check
from .errors import ComputeError, FalseResponse, GuestFailed, MapFailed, NodeError
from .proof import InvalidProof

if TYPE_CHECKING:
    from .node import Node
    from .run import Result
    from .sessions import PythonResult, Session
    from .split_result import SplitResult
    from .splits import SplitTask
    from .tasks import Run, Task
    from .videos import NewVideo, Video
else:
    # The module of each type that needs the HTTP client.
    CLIENT = {
        "NewVideo": "videos",
        "Node": "node",
        "PythonResult": "sessions",
        "Result": "run",
        "Run": "tasks",
        "Session": "sessions",
        "SplitResult": "split_result",
        "SplitTask": "splits",
        "Task": "tasks",
        "Video": "videos",
    }

    def __getattr__(name: str) -> type:
        """Loads the HTTP client at its first use: programs that only check proofs need none."""
        if name not in CLIENT:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        return getattr(import_module(f".{CLIENT[name]}", __name__), name)


__all__ = [
    "Checked",
    "ComputeError",
    "FalseResponse",
    "GuestFailed",
    "InvalidProof",
    "MapFailed",
    "NewVideo",
    "Node",
    "NodeError",
    "PythonResult",
    "Result",
    "Run",
    "Session",
    "SplitResult",
    "SplitTask",
    "Task",
    "Video",
    "check",
]
