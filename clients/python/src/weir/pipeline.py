"""Tracks a producer's queued and in-flight records, without I/O.

Both producers move bytes between a Pipeline and a socket.
"""

from __future__ import annotations

import logging
from collections import deque
from typing import Any, Callable, Deque, List, NamedTuple, Tuple

from .codec import MessageType
from .errors import (
    Outcome,
    ProtocolError,
    RefusedError,
    State,
    TransientError,
    UnknownReasonError,
    WeirError,
)
from .exchange import ReplyBuffer

Report = Callable[[Outcome], None]

CHUNK_BYTES = 64 << 10  # maximum size of a coalesced write; a larger frame is sent alone
_ACKED = Outcome(State.ACKED)

_log = logging.getLogger("weir")


class _Record(NamedTuple):
    frame: bytes
    report: Report


class Pipeline:
    """A FIFO of records, whose outcomes are reported in the same order.

    A record is queued until next_chunk returns its frame, and in flight after that. The pipeline
    holds up to max_records frames totaling max_bytes, or a single larger frame.

    A record joins one queue before it leaves the other, so that an exception cannot lose it. After
    an exception in next_chunk, received or lost, call lost.
    """

    def __init__(self, max_records: int, max_bytes: int) -> None:
        self._max_records = max(1, max_records)
        self._max_bytes = max_bytes
        self._waiting: Deque[_Record] = deque()
        self._in_flight: Deque[Tuple[int, _Record]] = deque()  # with each frame's end offset
        self._dequeued = 0  # frame bytes dequeued on this connection
        self._bytes = 0
        self._replies = ReplyBuffer()
        self._progressed = False  # a record was acked or refused on this connection

    def __len__(self) -> int:
        return len(self._waiting) + len(self._in_flight)

    @property
    def waiting(self) -> bool:
        """Whether any record is queued."""
        return bool(self._waiting)

    @property
    def in_flight(self) -> int:
        """The number of records in flight."""
        return len(self._in_flight)

    def has_capacity(self, frame_bytes: int) -> bool:
        """Whether a frame of that length may be added."""
        count = len(self._waiting) + len(self._in_flight)
        return not count or (count < self._max_records and self._bytes + frame_bytes <= self._max_bytes)

    def add(self, frame: bytes, report: Report) -> None:
        """Add a record."""
        if not self._in_flight and not self._waiting:
            self._bytes = 0  # an exception may have left it inexact
        self._waiting.append(_Record(frame, report))
        self._bytes += len(frame)

    def next_chunk(self) -> bytes:
        """Return the next frames to write, if any, and mark their records as in flight."""
        frames: List[bytes] = []
        size = 0
        while self._waiting and (not size or size + len(self._waiting[0].frame) <= CHUNK_BYTES):
            record = self._waiting[0]
            frames.append(record.frame)
            size += len(record.frame)
            self._in_flight.append((self._dequeued + size, record))
            del self._waiting[0]
        self._dequeued += size
        return b"".join(frames)

    def received(self, chunk: bytes, wrote: int) -> None:
        """Settle a record for each reply in chunk. wrote is the number of bytes written so far.

        Raises if the connection must be closed. lost then settles the records still in flight.
        """
        replies, in_flight = self._replies, self._in_flight
        replies.feed(chunk)
        while in_flight:
            end, record = in_flight[0]
            try:
                if replies.next(MessageType.PUSH) is None:
                    return
            except TransientError as err:
                self._settle(Outcome(err.state, err))
            except (RefusedError, UnknownReasonError) as err:
                self._progressed = True
                self._settle(Outcome(err.state, err))
                raise
            else:
                if end > wrote:
                    raise ProtocolError("UnexpectedReply", "the frame was not fully written")
                self._progressed = True
                self._settle(_ACKED)
        if len(replies):
            raise ProtocolError("UnexpectedReply", "no request is in flight")

    def lost(self, error: WeirError, wrote: int) -> bool:
        """Handle a closed connection: requeue unwritten records and report the rest as UNKNOWN.

        Returns whether any record was acked or refused on the connection.
        """
        if self._in_flight and self._waiting and self._in_flight[-1][1] is self._waiting[0]:
            self._in_flight.pop()  # interrupted between the queues, so not written
        while self._in_flight and self._in_flight[-1][0] - len(self._in_flight[-1][1].frame) >= wrote:
            self._waiting.appendleft(self._in_flight[-1][1])
            self._in_flight.pop()
        while self._in_flight:
            self._settle(Outcome(State.UNKNOWN, error))
        self._dequeued = 0
        self._replies = ReplyBuffer()
        progressed, self._progressed = self._progressed, False
        return progressed

    def abandon(self, error: WeirError) -> None:
        """Fail all queued records with error."""
        while self._waiting:
            self._report(self._waiting, self._waiting[0], Outcome(State.UNKNOWN, error))

    def _settle(self, outcome: Outcome) -> None:
        self._report(self._in_flight, self._in_flight[0][1], outcome)

    def _report(self, queue: Deque[Any], record: _Record, outcome: Outcome) -> None:
        self._bytes -= len(record.frame)
        del queue[0]  # as late as possible: an exception from here on costs the record its callback
        # A failing callback must not affect other records.
        try:
            record.report(outcome)
        except Exception:
            _log.exception("weir: a callback raised an exception")


class Backoff:
    """Exponential reconnect backoff, in seconds. Jitter shortens each delay by up to half."""

    def __init__(self, minimum: float, maximum: float, jitter: Callable[[], float]) -> None:
        self._minimum = minimum
        self._maximum = maximum
        self._jitter = jitter
        self._failures = 0

    def after(self, progressed: bool) -> float:
        """Return the delay before reconnecting: 0 if the last connection made progress."""
        if progressed:
            self._failures = 0
            return 0.0
        pause = min(self._maximum, self._minimum * 2.0 ** min(self._failures, 30))
        self._failures += 1
        return pause * (1 - self._jitter() / 2)
