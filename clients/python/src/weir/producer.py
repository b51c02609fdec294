"""The blocking producer: many records in flight on one connection."""

from __future__ import annotations

import contextlib
import math
import os
import queue
import random
import select
import threading
import time
from types import TracebackType
from typing import Any, Callable, Optional, Type

from . import _exit, exchange
from ._failures import Failures
from ._writer import POSITION, ask_again_after, complain
from .client import Client
from .codec import Durability
from .errors import ClosedError, ConnectError, NotAckedError, Standing, UnknownOutcomeError, WeirError
from .exchange import DEFAULT_TIMEOUT_SECONDS, Payload
from .pipeline import Backoff, Pipeline, Report
from .session import Session

DEFAULT_IN_FLIGHT = 256
DEFAULT_IN_FLIGHT_BYTES = 8 << 20
MIN_BACKOFF_SECONDS = 0.05
MAX_BACKOFF_SECONDS = 5.0

_SLICE_SECONDS = 0.05  # maximum length of one wait, so that close is noticed
_EXIT_SECONDS = 5.0  # how long the end of the process waits for a daemon that is down
_EAGER_RECORDS = 64  # write without lingering once this many records are queued


class Producer:
    """Pipelines records, reports their outcomes in order, and reconnects with backoff.

    The callback of every accepted record runs exactly once. The producer numbers its records and
    resends those without a reply, and weir stores each once. A record is UNKNOWN only at close,
    after a daemon that is up has not acked it for timeout seconds, or if the daemon is too old for
    numbered records.

    Callbacks run on whichever thread does the I/O: a caller of send or flush, or the producer's
    background thread. The producer is thread-safe. If it is not closed, it flushes when the process
    ends normally, and reports on standard error what was not acked.

    If an exception such as KeyboardInterrupt interrupts the I/O, the connection is dropped and the
    producer stays usable. A callback that is interrupted as it is called is not called again.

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
        self._lock: Any = threading.RLock()  # the stubs omit _is_owned
        self._pipeline = Pipeline(in_flight, in_flight_bytes, timeout)
        self._failures = Failures(self._path)
        self._stalled = False  # a flush at exit has timed out
        self._eager = min(_EAGER_RECORDS, max(1, in_flight))
        self._unwritten = 0  # records that were added since the last write
        self._busy = False  # a callback may be running
        self._awake = False  # the background thread runs until the pipeline is empty
        self._closed = False
        self._session: Optional[Session] = None
        self._poller = select.poll()
        self._retry_at = 0.0  # time of the next connection attempt
        # Read and set without the lock.
        self._closing = False
        self._ended = False
        # Signals to the background thread. An interrupted Event.set could leave its lock held.
        self._wake: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._stop: queue.SimpleQueue[None] = queue.SimpleQueue()
        self._thread = threading.Thread(target=self._run, name="weir-producer", daemon=True)
        self._thread.start()
        _exit.register(self._at_exit)

    def resume_position(self, name: str) -> Standing:
        """Like resume, but let send store positions, and return the latest one that weir has.

        An application passes its offset or key to send, and after a crash continues behind it.
        """
        return self._resume(name, 0, POSITION)

    def resume(self, name: str, at_least: int = 0) -> int:
        """Name the producer, and return the number of the last record that weir has under that name.

        If at_least is higher, that is returned. The next send gets the following number, so call
        this before the first. name has 1 to 255 bytes. An earlier producer of that name gets
        FencedError. A named producer resends until it is closed. Raises as Client.push does.
        """
        return self._resume(name, at_least, 0).last

    def _resume(self, name: str, at_least: int, flags: int) -> Standing:
        self._check_process()
        writer, deadline = self._pipeline._writer, _until(self._timeout)
        with Client(self._path, timeout=self._timeout) as client:
            while True:
                try:
                    at = client._call(writer.question(name, at_least, flags))
                    break
                except WeirError as error:
                    time.sleep(ask_again_after(error, deadline))
        self._locked(lambda _: writer.resume(name, at.last, flags), _until(None))
        return at

    def send(
        self,
        payload: Payload,
        report: Optional[Report] = None,
        durability: Durability = Durability.DURABLE,
        timeout: Optional[float] = None,
        *,
        position: Payload | None = None,
    ) -> None:
        """Queue a record of 1 byte to 16 MiB. A str is sent as UTF-8.

        report is called once with the outcome and must not call the producer. Without it, flush and
        close raise NotAckedError unless the record is acked. If the producer stays full for timeout
        seconds, send raises TimeoutError and report is never called.

        position, of at most 255 bytes, is stored in the same write. It requires resume_position.
        """
        frame = exchange.push_frame(payload, durability)
        report = self._failures.or_count(report)
        self._locked(self._send, _until(timeout), frame, report, self._pipeline._writer.position_of(position))
        if _exit.exiting:  # called from an exit hook that runs after ours
            self._at_exit()

    def _send(self, until: float, frame: bytes, report: Report, position: bytes) -> None:
        self._check()
        while not self._pipeline.has_capacity(len(frame)):
            self._step(until)
            if self._closing:
                raise ClosedError("the producer is closed")
            if time.monotonic() >= until and not self._pipeline.has_capacity(len(frame)):
                raise TimeoutError(self._pipeline._explain("weir: the producer is full; the record was not accepted"))
        if not self._awake:
            self._wake.put(None)
            self._awake = True
        self._pipeline.add(frame, report, position)
        self._unwritten += 1
        if self._unwritten >= self._eager:
            self._step(0.0)

    def flush(self, timeout: Optional[float] = None) -> None:
        """Send the queued records and wait for all outcomes, or raise TimeoutError.

        Raise NotAckedError if a record without a callback has failed since the last flush.
        """
        self._locked(self._flush, _until(timeout))

    def _flush(self, until: float) -> None:
        self._await_outcomes(until)
        self._failures.raise_new()
        if self._failures.used and self._pipeline:
            raise ClosedError("the producer was closed during the flush")

    def _await_outcomes(self, until: float) -> None:
        self._check()
        while self._pipeline and not self._closing:
            self._step(until)
            if time.monotonic() >= until and self._pipeline:
                raise TimeoutError(self._pipeline._explain(f"weir: {len(self._pipeline)} records have no outcome yet"))

    def _at_exit(self) -> None:
        if self._pid != os.getpid():
            return
        for patient in (False, True):
            if self._stalled or (patient and self._session is None):
                break
            wait = self._timeout if patient else min(self._timeout, _EXIT_SECONDS)
            with contextlib.suppress(TimeoutError, ClosedError, RuntimeError):  # the last, if a callback exits
                self._locked(self._await_outcomes, _until(wait))
        self._stalled = bool(self._pipeline)
        error = self._failures.take(len(self._pipeline), self._pipeline._trouble)
        if error is not None:
            complain(error.args[0])

    def close(self, timeout: Optional[float] = DEFAULT_TIMEOUT_SECONDS) -> None:
        """Flush for at most timeout seconds, then close the connection.

        All callbacks have run when this returns. Records still unsettled at the timeout are
        UNKNOWN; ClosedError marks those that were never written. Further calls have no effect.

        Raise NotAckedError if any record without a callback was not acked.
        """
        if self._pid != os.getpid() or self._ended:
            return
        try:
            self._locked(self._await_outcomes, _until(timeout))
        except (TimeoutError, ClosedError):
            pass  # the callbacks report the failure
        self._closing = True
        self._locked(self._close, _until(None))
        self._stop.put(None)
        self._wake.put(None)
        self._ended = True
        self._thread.join()
        _exit.unregister(self._at_exit)
        self._failures.raise_all()

    def _close(self, until: float) -> None:
        self._closed = True
        self._busy = True
        self._close_session(UnknownOutcomeError("the producer was closed before the reply arrived"))
        why = self._pipeline._explain("the producer was closed before the record was written")
        self._pipeline.abandon(ClosedError(why))
        self._busy = False

    def __enter__(self) -> Producer:
        return self

    def __exit__(
        self,
        kind: Optional[Type[BaseException]],
        error: Optional[BaseException],
        trace: Optional[TracebackType],
    ) -> None:
        try:
            self.close(DEFAULT_TIMEOUT_SECONDS if _is_normal(error) else 0)
        except NotAckedError as failure:
            if _is_normal(error):
                raise
            complain(failure.args[0])  # it must not hide the exception that ends the block

    def _locked(self, call: Callable[..., None], until: float, *args: Any) -> None:
        """Run call(until, *args) with the lock, and release it wherever an exception is raised."""
        self._check_process()
        if self._lock._is_owned():  # called from a callback or a signal handler
            return call(until, *args)
        try:
            try:
                if not self._lock.acquire(False):
                    self._acquire(until)
                self._busy = False  # an exception may have left it set
                call(until, *args)
            finally:
                if self._lock._is_owned():
                    self._lock.release()
        except BaseException:
            if self._lock._is_owned():  # the release itself was interrupted
                self._lock.release()
            raise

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
        while True:
            self._wake.get()
            idle = False
            while not idle:
                try:
                    return self._stop.get(timeout=max(0.0, self._linger))
                except queue.Empty:
                    pass
                with self._lock:
                    self._step(0.0)
                    idle = not self._pipeline
                    self._awake = not idle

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
                self._poller.register(session.sock, select.POLLIN | (select.POLLOUT if session.blocked else 0))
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
        except ConnectError as error:
            self._pipeline._unreachable(error)
            self._retry_at = time.monotonic() + self._backoff.after(progressed=False)
            return False
        return True

    def _close_session(self, error: WeirError) -> None:
        if self._session is not None:
            self._poller = select.poll()  # unlike unregister, safe to repeat after an exception
            progressed = self._session.end(error)
            self._session = None
            self._retry_at = time.monotonic() + self._backoff.after(progressed)


def _is_normal(error: BaseException | None) -> bool:
    """Report whether a with block has ended without a failure."""
    return error is None or (isinstance(error, SystemExit) and not error.code)


def _until(timeout: Optional[float]) -> float:
    return math.inf if timeout is None else time.monotonic() + timeout
