"""An event loop for `asyncio`, whose own needs sockets and threads."""

import time
from collections.abc import Callable
from typing import Any

from .imports import on_import


class Sleeper:
    """Takes the place of a selector."""

    def select(self, timeout: float | None) -> list[object]:
        if timeout is None:
            raise RuntimeError("all tasks wait for each other; the sandbox has no network and no threads")
        time.sleep(timeout)
        return []


@on_import("asyncio")
def replace_event_loop(asyncio: Any) -> None:  # noqa: ANN401
    class EventLoop(asyncio.BaseEventLoop):  # type: ignore[misc]
        _selector = Sleeper()

        def _process_events(self, events: object) -> None:
            pass

        def _write_to_self(self) -> None:
            pass

        def run_in_executor(self, executor: object, function: Callable[..., object], *args: object) -> object:
            async def call() -> object:
                return function(*args)

            return self.create_task(call())

    asyncio.EventLoop = asyncio.new_event_loop = asyncio.events.new_event_loop = EventLoop
