"""The threads that run blocking handlers.

A program waits for its running handlers when it exits. ThreadPoolExecutor would do so without limit, even after Ctrl-C.
"""

import atexit
import concurrent.futures
import functools
import queue
import sys
import threading
import time
import weakref
from collections.abc import Callable

from ._errors import ClosedError
from ._interrupt import deadline_after
from ._message import check_positive


class HandlerPool:
    """Runs calls on up to concurrency threads, which it starts as needed."""

    def __init__(self, concurrency: int) -> None:
        self._concurrency = check_positive("concurrency", concurrency)
        self._calls: queue.SimpleQueue[Callable[[], None] | None] = queue.SimpleQueue()  # None ends the threads
        self._threads: list[threading.Thread] = []
        self._lock = threading.Lock()
        self._unfinished = 0
        self._is_closed = False
        self._deadline: float | None = None
        _pools().add(self)

    def submit[T](self, call: Callable[[], T]) -> concurrent.futures.Future[T]:
        if self._is_closed:
            raise ClosedError("the listener is closed")
        future: concurrent.futures.Future[T] = concurrent.futures.Future()
        with self._lock:
            if self._unfinished >= len(self._threads) and len(self._threads) < self._concurrency:
                thread = threading.Thread(target=self._work, name=f"weida-handler_{len(self._threads)}", daemon=True)
                thread.start()
                self._threads.append(thread)
            self._unfinished += 1
        self._calls.put(functools.partial(self._run, call, future))
        return future

    def close(self, deadline: float | None) -> None:
        """Lets the threads end. deadline limits how long the program's exit waits for them."""
        self._is_closed = True
        self._deadline = self._deadline or deadline
        self._calls.put(None)

    def join(self) -> None:
        for thread in self._threads:
            thread.join(None if self._deadline is None else max(0, self._deadline - time.monotonic()))

    def _work(self) -> None:
        while call := self._calls.get():
            call()
            del call  # an idle thread must not hold its last request
        self._calls.put(None)

    def _run[T](self, call: Callable[[], T], future: concurrent.futures.Future[T]) -> None:
        try:
            if future.set_running_or_notify_cancel():
                future.set_result(call())
        except BaseException as e:
            future.set_exception(e)
        with self._lock:
            self._unfinished -= 1


@functools.cache
def _pools() -> weakref.WeakSet[HandlerPool]:
    atexit.register(_join_pools)
    return weakref.WeakSet()


def _join_pools() -> None:
    uncaught = getattr(sys, "last_exc", None)
    pools = list(_pools())
    for pool in pools:
        pool.close(deadline_after(uncaught))
    for pool in pools:
        pool.join()
