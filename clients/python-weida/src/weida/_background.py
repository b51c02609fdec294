"""The thread that runs the connections of all blocking endpoints."""

import asyncio
import concurrent.futures
import functools
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Self

from ._errors import ClosedError


class Background:
    """An event loop on its own thread."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, name="weida", daemon=True).start()

    def start[T](self, work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        if os.getpid() != self._pid:
            work.close()
            raise ClosedError("the endpoint belongs to the parent process: create another after fork")
        if sys.is_finalizing():  # the thread has stopped, so a file that is flushed now would wait for ever
            work.close()
            raise ClosedError("the program is exiting")
        if threading.current_thread().name == "weida":
            work.close()
            raise RuntimeError("a future's callback must not call an endpoint, because it runs on their thread")
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        future = self.start(work)
        try:
            return future.result()
        finally:
            future.cancel()  # after Ctrl-C

    def call[T](self, function: Callable[[], T]) -> T:
        async def work() -> T:
            return function()

        return self.run(work())


background = functools.cache(Background)  # by process, because a fork has no threads


class Twin[T]:
    """The blocking twin of an object that lives on the background thread."""

    _thread: Background
    _inner: T

    def _wrap(self, thread: Background, inner: T) -> Self:
        self._thread = thread
        self._inner = inner
        return self
