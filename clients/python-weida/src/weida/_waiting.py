"""Waiting for conditions and for messages, safely under cancellation."""

import asyncio
import collections
import contextlib
import copy
import time
from collections.abc import Callable

from ._errors import WeidaError

_MAX_BUSY = 0.005  # seconds for which a receiver may keep the event loop from running


class Signal:
    """Wakes the tasks whose conditions have come true."""

    def __init__(self) -> None:
        self._waiters: dict[asyncio.Future[None], Callable[[], object]] = {}

    def notify(self) -> None:
        for waiter, condition in self._waiters.items():
            if not waiter.done() and condition():
                waiter.set_result(None)

    async def until(self, condition: Callable[[], object]) -> None:
        while not condition():
            waiter = asyncio.get_running_loop().create_future()
            self._waiters[waiter] = condition
            try:
                await waiter
            finally:
                del self._waiters[waiter]

    async def within(self, seconds: float | None, condition: Callable[[], object]) -> bool:
        """Waits for at most seconds, and reports whether the condition holds."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                await self.until(condition)
        return bool(condition())


class Inbox[T]:
    """Messages that wait for the application. The connections' flow control bounds them."""

    def __init__(self) -> None:
        self.items: collections.deque[T] = collections.deque()
        self._changed = Signal()
        self._end: WeidaError | None = None
        self._yielded = 0.0

    def put(self, item: T) -> None:
        self.items.append(item)
        self._changed.notify()

    def end(self, error: WeidaError) -> None:
        """Makes get raise error once the inbox is empty."""
        self._end = error
        self._changed.notify()

    async def get(self, seconds: float | None) -> T:
        """Returns the oldest item, or raises TimeoutError. A call that fails or is cancelled takes none."""
        if time.monotonic() - self._yielded > _MAX_BUSY:  # lets keep-alives and settlements out during a backlog
            await asyncio.sleep(0)
            self._yielded = time.monotonic()
        if not self.items:
            await self._changed.within(seconds, lambda: self.items or self._end)
        if self.items:
            return self.items.popleft()
        raise copy.copy(self._end) if self._end else TimeoutError(f"no message within {seconds} s")
