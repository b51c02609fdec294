"""The blocking client."""

from __future__ import annotations

import threading
import time
from types import TracebackType
from typing import List, Optional, Sequence, Type

from . import exchange
from .codec import Coordinate, Durability
from .errors import ClosedError, TransientError
from .exchange import DEFAULT_TIMEOUT_SECONDS, Payload, Request, T
from .link import Link


class Client:
    """Sends one frame at a time. Connects on demand and reconnects after an error.

    path is the daemon's socket; it defaults to WEIR_SOCKET, or else weir-data/weir.sock. timeout
    bounds each call, in seconds. The client is thread-safe; calls are serialized.
    """

    def __init__(self, path: Optional[str] = None, *, timeout: float = DEFAULT_TIMEOUT_SECONDS) -> None:
        self._path = exchange.socket_path(path)
        self._timeout = timeout
        self._lock = threading.Lock()
        self._link: Optional[Link] = None
        self._closed = False

    def push(self, payload: Payload, durability: Durability = Durability.DURABLE) -> None:
        """Send a record of 1 byte to 16 MiB and return once it has the given durability.

        Raises RefusedError, TransientError or UnknownOutcomeError.
        """
        self._call(exchange.push(payload, durability))

    def push_tracked(self, payload: Payload, durability: Durability = Durability.DURABLE) -> Coordinate:
        """Push a record and return its coordinate.

        Raises RefusedError with UNKNOWN_MESSAGE if the daemon does not support tracked pushes.
        """
        return self._call(exchange.push_tracked(payload, durability))

    def push_batch(self, payloads: Sequence[Payload], durability: Durability = Durability.DURABLE) -> List[bool]:
        """Send 1 to 2048 records in one frame of at most 16 MiB.

        The daemon's record limit may be lower (1024 by default). Element i of the result is True if
        record i was acked. If it is False, the record is UNKNOWN and should be resent. An exception
        applies to all records.
        """
        return self._call(exchange.push_batch(payloads, durability))

    def health(self) -> None:
        """Raise unless the daemon responds."""
        self._call(exchange.health())

    def close(self) -> None:
        """Wait for any call in progress, then close. Later calls raise ClosedError."""
        self._closed = True
        with self._lock:
            self._drop()

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self,
        kind: Optional[Type[BaseException]],
        error: Optional[BaseException],
        trace: Optional[TracebackType],
    ) -> None:
        self.close()

    def _call(self, request: Request[T]) -> T:
        deadline = time.monotonic() + self._timeout
        if not self._lock.acquire(timeout=max(0.0, self._timeout)):
            raise TransientError("timed out waiting for other calls; nothing was sent")
        try:
            if self._closed:
                raise ClosedError("the client is closed")
            if self._link is not None and not self._link.reusable():
                self._drop()
            if self._link is None:
                self._link = Link(self._path)
            try:
                return self._link.exchange(request, deadline)
            except TransientError:
                raise
            except BaseException:
                self._drop()
                raise
        finally:
            self._lock.release()

    def _drop(self) -> None:
        if self._link is not None:
            self._link.close()
            self._link = None
