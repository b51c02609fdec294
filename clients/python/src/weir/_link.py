"""One connection of a blocking client."""

import contextlib
import os
import socket
import ssl
import time

from . import _poll
from .errors import ProtocolError, RefusedError, TimedOutError, UnknownOutcomeError, UnknownReasonError, WeirError
from ._exchange import ReplyBuffer, Request, T, connect
from ._round import Round

READ_BYTES = 64 << 10  # per read
# Suppress SIGPIPE, even in programs that restore its default handler.
SEND_FLAGS = getattr(socket, "MSG_NOSIGNAL", 0)


class Link:
    """A connection with one frame or round in flight. Close it after any error except TransientError."""

    def __init__(self, path: str, ssl_context: ssl.SSLContext | None = None) -> None:
        self._sock = connect(path, ssl_context)
        self._replies = ReplyBuffer()
        self._pid = os.getpid()
        self._readable = _poll.poller()
        self._readable.register(self._sock, _poll.POLLIN)
        self._writable = _poll.poller()
        self._writable.register(self._sock, _poll.POLLOUT)

    def close(self) -> None:
        """Close this process's descriptor. Forked processes keep theirs."""
        self._sock.close()

    def reusable(self) -> bool:
        """Report whether this process owns the connection and no unsolicited data arrived.

        A forked child must not share it, and unsolicited data would be mistaken for a reply.
        """
        return not len(self._replies) and self._pid == os.getpid() and not self._readable.poll(0)

    def exchange(self, request: Request[T], deadline: float) -> T:
        """Send the request and return the parsed reply."""
        try:
            self._write(request.frame, deadline)
        except OSError as err:
            self._raise_if_refused(request, deadline)
            raise UnknownOutcomeError("write: %s" % err) from err
        return request.parse(self._read(request, deadline))

    def exchange_round(self, round_: Round, deadline: float) -> None:
        """Send the frames of a round, and give its calls their results."""
        with contextlib.suppress(OSError):  # if the daemon has refused a frame, its replies are still readable
            self._write(round_.depart(), deadline)
        while (request := round_.awaited()) is not None:
            try:
                at = request.parse(self._read(request, deadline))
            except WeirError as error:
                round_.settle(error)
            else:
                round_.settle(at)

    def _raise_if_refused(self, request: Request[T], deadline: float) -> None:
        # The daemon may have rejected the header and closed the connection. If so, its Nack is
        # still readable. No other reply is valid for a partly written frame.
        try:
            self._read(request, deadline)
        except (RefusedError, UnknownReasonError):
            raise
        except Exception:
            return

    def _write(self, frame: bytes, deadline: float) -> None:
        rest = memoryview(frame)
        while rest:
            try:
                rest = rest[self._sock.send(rest, SEND_FLAGS) :]
            except BlockingIOError:
                _wait(self._writable, deadline)

    def _read(self, request: Request[T], deadline: float) -> bytes:
        while (payload := self._replies.next(request.sent)) is None:
            _wait(self._readable, deadline)
            try:
                chunk = self._sock.recv(READ_BYTES)
            except BlockingIOError:
                continue
            except OSError as err:
                raise UnknownOutcomeError("read: %s" % err) from err
            if not chunk:
                raise UnknownOutcomeError("the daemon closed the connection")
            self._replies.feed(chunk)
        return payload


def _wait(poller: _poll.Poller, deadline: float) -> None:
    left = deadline - time.monotonic()
    if left <= 0 or not poller.poll(left * 1000):
        raise TimedOutError("timed out waiting for a reply")
