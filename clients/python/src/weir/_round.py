"""Lets concurrent tracked pushes share a sync, without I/O.

The protocol has no batch of tracked pushes. But the daemon stores the frames that arrive together with one sync,
and answers them in order. So a client writes the frames of all waiting calls as one round, and then reads the replies.
"""

import threading

from ._exchange import Request
from .codec import Coordinate
from .errors import RefusedError, TimedOutError, TransientError, UnknownOutcomeError, WeirError

# The daemon stops reading while its replies are not read, so those of a round must fit the socket's buffer.
_MAX_CALLS = 128
_MAX_BYTES = 1 << 20  # a larger frame is sent alone


class Call:
    """One tracked push. If a round ends and leaves it without a result, its record is not stored."""

    def __init__(self, request: Request[Coordinate]) -> None:
        self.request = request
        self.result: Coordinate | WeirError | None = None


class Round:
    """The calls whose frames are written together. Its methods are thread-safe."""

    def __init__(self, first: Call) -> None:
        self._lock = threading.RLock()
        self._calls = [first]  # without a result, in order
        self._bytes = len(first.request.frame)
        self._is_open = True
        self._is_sent = False

    def join(self, call: Call) -> bool:
        """Add a call, unless the round is full or under way."""
        size = len(call.request.frame)
        with self._lock:
            if not self._is_open or len(self._calls) >= _MAX_CALLS or self._bytes + size > _MAX_BYTES:
                return False
            self._calls.append(call)
            self._bytes += size
            return True

    def leave(self, call: Call) -> WeirError:
        """Withdraw a call that waits no longer, unless its frame is sent. Return the error for its timeout."""
        with self._lock:
            if call not in self._calls or not self._is_sent:
                self._calls = [other for other in self._calls if other is not call]
                return TransientError("timed out waiting for other calls; nothing was sent")
            return TimedOutError("timed out waiting for a reply")

    def depart(self) -> bytes:
        """Return the frames to write."""
        with self._lock:
            self._is_open, self._is_sent = False, True
            return b"".join(call.request.frame for call in self._calls)

    def awaited(self) -> Request[Coordinate] | None:
        """Return the request that the next reply belongs to, if there is one."""
        with self._lock:
            return self._calls[0].request if self._calls else None

    def settle(self, result: Coordinate | WeirError) -> None:
        """Give the oldest call its result. Raise that if it ends the connection."""
        with self._lock:
            self._calls[0].result = result
            del self._calls[0]
            if isinstance(result, RefusedError):
                self._calls = []  # the daemon has not read their frames
        if isinstance(result, WeirError) and not isinstance(result, TransientError):
            raise result

    def end(self, error: WeirError | None) -> None:
        """Fail the calls whose frames have got no reply. error has ended the round, unless an interruption has."""
        kind = TimedOutError if isinstance(error, TimedOutError) else UnknownOutcomeError
        with self._lock:
            self._is_open = False
            for call in self._calls if self._is_sent else []:
                call.result = kind("another call was interrupted" if error is None else error.args[0])
            self._calls = []


def outcome_of(result: Coordinate | WeirError) -> Coordinate:
    """Return or raise the result of a call."""
    if isinstance(result, WeirError):
        raise result
    return result
