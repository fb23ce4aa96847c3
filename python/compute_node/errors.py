"""Errors of the client."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from .proof import InvalidProof


class ComputeError(Exception):
    """Base of all errors of this package, but for those of files and proofs."""

    def __reduce__(self) -> tuple[Any, ...]:
        return restore, (type(self), self.args), vars(self)


def restore(kind: type[ComputeError], args: tuple[object, ...]) -> ComputeError:
    """Creates an error without its constructor, whose parameters differ from `args`."""
    return kind.__new__(kind, *args)


class GuestFailed(ComputeError):
    """The guest ended in another way than `done`.

    `outcome` is a code such as `failed` or `out_of_gas`; `log` is what the guest wrote to
    its log.
    """

    def __init__(self, reason: str, outcome: str, log: str) -> None:
        super().__init__(reason if reason in log else f"{reason}\n{log}".rstrip())
        self.reason, self.outcome, self.log = reason, outcome, log


class NodeError(ComputeError):
    """The node has refused a request, or cannot be reached.

    The message names the object, the rule and the remedy. `code` is the same for programs, and
    `problem` has the whole response (RFC 9457). `status` is 0 without a response. `retry_after`
    is the delay in seconds after which the request may succeed, or None.
    """

    def __init__(
        self, problem: dict[str, Any], status: int = 0, retry_after: float | None = None
    ) -> None:
        super().__init__(problem["detail"])
        self.problem, self.status, self.retry_after = problem, status, retry_after
        self.code: str = problem["code"]


class FalseResponse(NodeError, InvalidProof):
    """A response contradicts the order, its own proof, or the node's key or prices."""

    def __init__(
        self,
        fault: str,
        remedy: str = "check the node, and any proxy in front of it",
        code: str = "false_response",
        status: int = 200,
    ) -> None:
        detail = f"the node's response is rejected: {fault}; {remedy}"
        super().__init__({"code": code, "detail": detail}, status)

    @classmethod
    def of_charge(cls, fault: str, status: int = 200) -> FalseResponse:
        return cls(fault, "check its statement", "overcharged", status)


@contextmanager
def reading_response() -> Iterator[None]:
    """Raises `FalseResponse` for a response that is malformed, or not validly signed."""
    try:
        yield
    except FalseResponse:
        raise
    except InvalidProof as error:
        raise FalseResponse(str(error)) from error
    except (ValueError, LookupError, TypeError, AttributeError, ArithmeticError) as error:
        raise FalseResponse(f"it is malformed ({type(error).__name__}: {error})") from error


class MapFailed(ComputeError):
    """Some files of a `map` have no result. `errors` has the error of each."""

    def __init__(self, errors: dict[Path, Exception], count: int) -> None:
        file, first = next(iter(errors.items()))
        super().__init__(f"{len(errors)} of {count} files have no result; {file}: {first}")
        self.errors = errors
