"""Closing after Ctrl-C: all the endpoints that one interrupt closes share one second."""

import asyncio
import contextlib
import contextvars
import signal
import sys
import time
from collections.abc import Iterator

_BUDGET = 1.0  # seconds
_MIN_WAIT = 0.01  # lets an endpoint whose turn comes late still transmit what it has queued

# A context variable follows a call to the background thread, and into the tasks that it starts.
_deadline: contextvars.ContextVar[float | None] = contextvars.ContextVar("weida_deadline", default=None)


def deadline_after(error: BaseException | None) -> float | None:
    """Returns the monotonic time by which closing must end, if Ctrl-C has caused error or cancelled this task."""
    interrupt = _find_interrupt(error)
    if interrupt is None:
        return None
    deadline: float = vars(interrupt).setdefault("_weida_deadline", time.monotonic() + _BUDGET)
    return deadline


def _find_interrupt(error: BaseException | None) -> object:
    while error is not None:
        if isinstance(error, KeyboardInterrupt):
            return error
        error = error.__context__
    return _interrupted_runner() if _is_cancelling() else None


def _is_cancelling() -> bool:
    try:
        task = asyncio.current_task()
    except RuntimeError:  # this thread runs no event loop
        return False
    return task is not None and task.cancelling() > 0


def _interrupted_runner() -> object:
    """asyncio.run turns Ctrl-C into a cancellation. Only its private counter tells that from any other cancellation,
    after which closing must take its full time. If the counter is missing, closing is slow but loses nothing.
    """
    handler = getattr(signal.getsignal(signal.SIGINT), "func", None)
    runner = getattr(handler, "__self__", None)
    return runner if getattr(runner, "_interrupt_count", 0) else None


def current_deadline() -> float | None:
    return _deadline.get() or deadline_after(sys.exception())


@contextlib.contextmanager
def passing_deadline() -> Iterator[None]:
    """Passes the caller's deadline on to the tasks that the block starts, which do not see its exception."""
    token = _deadline.set(current_deadline())
    try:
        yield
    finally:
        _deadline.reset(token)


def shorten(seconds: float | None) -> float | None:
    """Returns how long a step of closing may wait, if it usually waits for seconds."""
    deadline = current_deadline()
    if deadline is None:
        return seconds
    left = max(_MIN_WAIT, round(deadline - time.monotonic(), 2))
    return left if seconds is None else min(seconds, left)
