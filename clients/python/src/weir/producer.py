"""The blocking producer: many records in flight on one connection."""

from __future__ import annotations

import os
import random
import select
import threading
import time
from types import TracebackType
from typing import Callable, Optional, Type

from . import exchange
from .codec import Durability
from .errors import ClosedError, ConnectError, UnknownOutcomeError, WeirError
from .exchange import DEFAULT_TIMEOUT_SECONDS, Payload
from .pipeline import Backoff, Pipeline, Report
from .session import Session

DEFAULT_IN_FLIGHT = 256
DEFAULT_IN_FLIGHT_BYTES = 8 << 20
MIN_BACKOFF_SECONDS = 0.05
MAX_BACKOFF_SECONDS = 5.0

_SLICE_SECONDS = 0.05  # maximum length of one wait, so that close is noticed
_EAGER_RECORDS = 64  # write without lingering once this many records are queued


class Producer:
    """Pipelines records, reports their outcomes in order, and reconnects with backoff.

    The callback of every accepted record runs exactly once. When a connection closes, the records
    in flight are UNKNOWN and the caller must resend them. Unwritten records stay queued for the
    next connection. Callbacks run on whichever thread does the I/O: a caller of send or flush, or
    the producer's background thread. The producer is thread-safe and must be closed.

    path is as for Client. timeout is the reply timeout for the oldest record in flight. send blocks
    once in_flight records or in_flight_bytes bytes are unsettled. linger is how long a record waits
    for others before it is written. Times are in seconds. jitter returns a number in [0, 1).
    """

    def __init__(
        self,
        path: Optional[str] = None,
        *,
        in_flight: int = DEFAULT_IN_FLIGHT,
        in_flight_bytes: int = DEFAULT_IN_FLIGHT_BYTES,
        linger: float = 0.002,
        timeout: float = DEFAULT_TIMEOUT_SECONDS,
        min_backoff: float = MIN_BACKOFF_SECONDS,
        max_backoff: float = MAX_BACKOFF_SECONDS,
        jitter: Callable[[], float] = random.random,
    ) -> None:
        self._path = exchange.socket_path(path)
        self._linger = linger
        self._timeout = timeout
        self._backoff = Backoff(min_backoff, max_backoff, jitter)
        self._pid = os.getpid()
        # Guarded by _lock.
        self._lock = threading.RLock()
        self._pipeline = Pipeline(in_flight, in_flight_bytes)
        self._eager = min(_EAGER_RECORDS, max(1, in_flight))
        self._unwritten = 0  # records that were added since the last write
        self._busy = False  # a callback may be running
        self._closed = False
        self._session: Optional[Session] = None
        self._poller = select.poll()
        self._retry_at = 0.0  # time of the next connection attempt
        # Read and set without the lock.
        self._closing = False
        self._pending = threading.Event()  # wakes the background thread
        self._ended = threading.Event()
        self._thread = threading.Thread(target=self._run, name="weir-producer", daemon=True)
        self._thread.start()

    def send(
        self,
        payload: Payload,
        report: Report,
        durability: Durability = Durability.DURABLE,
        timeout: Optional[float] = None,
    ) -> None:
        """Queue a record of 1 byte to 16 MiB.

        report is called once with the outcome and must not call the producer. If the producer stays
        full for timeout seconds, send raises TimeoutError and report is never called.
        """
        frame = exchange.push_frame(payload, durability)
        until = _until(timeout)
        self._check_process()
        self._acquire(until)
        try:
            self._check()
            while not self._pipeline.has_capacity(len(frame)):
                self._step(until)
                if self._closing:
                    raise ClosedError("the producer is closed")
                if time.monotonic() >= until and not self._pipeline.has_capacity(len(frame)):
                    raise TimeoutError("weir: the producer is full; the record was not accepted")
            self._pipeline.add(frame, report)
            self._unwritten += 1
            if self._unwritten >= self._eager:
                self._step(0.0)
            if not self._pending.is_set():
                self._pending.set()
        finally:
            self._lock.release()

    def flush(self, timeout: Optional[float] = None) -> None:
        """Send the queued records and wait for all outcomes, or raise TimeoutError."""
        until = _until(timeout)
        self._check_process()
        self._acquire(until)
        try:
            self._check()
            while self._pipeline and not self._closing:
                self._step(until)
                if time.monotonic() >= until and self._pipeline:
                    raise TimeoutError("weir: %d records have no outcome yet" % len(self._pipeline))
        finally:
            self._lock.release()

    def close(self, timeout: Optional[float] = DEFAULT_TIMEOUT_SECONDS) -> None:
        """Flush for at most timeout seconds, then close the connection.

        All callbacks have run when this returns. Records still unsettled at the timeout are
        UNKNOWN; ClosedError marks those that were never written. Further calls have no effect.
        """
        if self._pid != os.getpid() or self._ended.is_set():
            return
        try:
            self.flush(timeout)
        except (TimeoutError, ClosedError):
            pass  # the callbacks report the failure
        self._closing = True
        with self._lock:
            self._closed = True
            self._busy = True
            self._close_session(UnknownOutcomeError("the producer was closed before the reply arrived"))
            self._pipeline.abandon(ClosedError("the producer was closed before the record was written"))
            self._busy = False
        self._ended.set()
        self._pending.set()
        self._thread.join()

    def __enter__(self) -> Producer:
        return self

    def __exit__(
        self,
        kind: Optional[Type[BaseException]],
        error: Optional[BaseException],
        trace: Optional[TracebackType],
    ) -> None:
        self.close(0 if kind else DEFAULT_TIMEOUT_SECONDS)

    def _acquire(self, until: float) -> None:
        """Acquire the lock or raise TimeoutError. A blocked send or flush holds it indefinitely."""
        while not self._lock.acquire(timeout=_SLICE_SECONDS):
            if time.monotonic() >= until:
                raise TimeoutError("weir: timed out waiting for another call to the producer")

    def _check_process(self) -> None:
        # A forked child inherits the lock in an arbitrary state and must not share the connection.
        if self._pid != os.getpid():
            raise ClosedError("the producer belongs to another process")

    def _check(self) -> None:
        if self._closed:
            raise ClosedError("the producer is closed")
        if self._busy:
            raise RuntimeError("weir: a callback must not call its producer")

    def _run(self) -> None:
        """Drive I/O in the background, so that records progress without further calls."""
        while not self._ended.is_set():
            self._pending.wait()
            if self._ended.wait(self._linger):
                return
            with self._lock:
                self._step(0.0)
                if not self._pipeline:
                    self._pending.clear()

    def _step(self, until: float) -> None:
        """Write and read once. Block no later than until, and for at most _SLICE_SECONDS."""
        pause = max(0.0, min(until - time.monotonic(), _SLICE_SECONDS))
        if self._session is None and not self._connect(pause):
            return
        session = self._session
        assert session is not None
        self._unwritten = 0
        self._busy = True
        try:
            error = session.write()
            if error is None and self._pipeline.in_flight:
                self._poller.modify(session.sock, select.POLLIN | (select.POLLOUT if session.blocked else 0))
                for _, event in self._poller.poll(pause * 1000):
                    if event & ~select.POLLOUT:
                        error = session.read()
                error = error or session.check_timeout()
            if error is not None:
                self._close_session(error)
        finally:
            self._busy = False

    def _connect(self, pause: float) -> bool:
        if not self._pipeline.waiting:
            return False
        wait = self._retry_at - time.monotonic()
        if wait > 0:
            time.sleep(min(wait, pause))
            return False
        try:
            self._session = Session(self._path, self._pipeline, self._timeout)
        except ConnectError:
            # Connect errors are not reported: queued records wait for the next attempt.
            self._retry_at = time.monotonic() + self._backoff.after(progressed=False)
            return False
        self._poller.register(self._session.sock, select.POLLIN)
        return True

    def _close_session(self, error: WeirError) -> None:
        if self._session is not None:
            self._poller.unregister(self._session.sock)
            progressed = self._session.end(error)
            self._session = None
            self._retry_at = time.monotonic() + self._backoff.after(progressed)


def _until(timeout: Optional[float]) -> float:
    return float("inf") if timeout is None else time.monotonic() + timeout
