"""Timeouts for asyncio that cost little if the call ends quickly."""

import asyncio

_SWEEP_SECONDS = 0.05


def finish(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


class Timeouts:
    """Finishes futures at their deadlines.

    A timer of the event loop costs a large part of a push, and most pushes end within milliseconds. So a
    future gets its own timer only if it is still pending at the next sweep.
    """

    def __init__(self) -> None:
        self._unswept: dict[asyncio.Future[None], float] = {}  # with their deadlines, in the loop's time
        self._timers: dict[asyncio.Future[None], asyncio.TimerHandle] = {}
        self._sweeping: asyncio.AbstractEventLoop | None = None  # the loop that has a sweep scheduled

    def start(self, future: asyncio.Future[None], seconds: float) -> None:
        loop = future.get_loop()
        if seconds < _SWEEP_SECONDS:
            self._timers[future] = loop.call_later(seconds, finish, future)
            return
        self._unswept[future] = loop.time() + seconds
        if self._sweeping is not loop:
            self._sweeping = loop
            loop.call_later(_SWEEP_SECONDS, self._sweep)

    def cancel(self, future: asyncio.Future[None]) -> None:
        """Forget a future. Call it once for each start."""
        if self._unswept.pop(future, None) is None:
            self._timers.pop(future).cancel()

    def _sweep(self) -> None:
        self._sweeping = None
        for future, deadline in self._unswept.items():
            self._timers[future] = future.get_loop().call_at(deadline, finish, future)
        self._unswept.clear()
