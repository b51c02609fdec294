"""One Unix socket that carries chunks, driven by the event loop."""

import asyncio
import collections
import contextlib
import socket
import struct
import sys
from collections.abc import Callable
from typing import Protocol

from . import _chunks
from ._cbor import Violation

_READ_BYTES = 64 << 10
_MAX_DRAIN_READS = 128  # more than a kernel holds, and a limit for a peer that goes on writing
_CLOSE_CHECK_INTERVAL = 0.25  # seconds


def credentials(raw: socket.socket) -> tuple[int, int]:
    """Returns the user and process at the other end, as the kernel knows them."""
    if sys.platform == "darwin":
        sol_local, local_peercred, local_peerpid, xucred_bytes = 0, 1, 2, 76
        _, user = struct.unpack_from("II", raw.getsockopt(sol_local, local_peercred, xucred_bytes))
        return user, raw.getsockopt(sol_local, local_peerpid)
    ucred = struct.Struct("iII")
    process, user, _ = ucred.unpack(raw.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, ucred.size))
    return user, process


class Owner(Protocol):
    """Receives the events of a socket."""

    def took(self, item: bytes | _chunks.End) -> None: ...

    def hung_up(self, is_closed: bool) -> None:
        """The peer sends no more. If it has not closed the socket, it still reads, and a second call follows."""

    def flushed(self) -> None:
        """The kernel has taken some of the queued chunks."""

    def write_failed(self) -> None: ...


class Socket:
    """Queues chunks until it is given a connection, and reads only while is_reading is set."""

    def __init__(self, owner: Owner, violated: Callable[[Violation], None]) -> None:
        self.unsent = 0  # bytes in the queue
        self.is_closed = False
        self._owner = owner
        self._violated = violated
        self._loop = asyncio.get_running_loop()
        self._raw: socket.socket | None = None
        self._decoder = _chunks.Decoder()
        self._queue: collections.deque[bytes] = collections.deque()
        self._started = 0  # bytes of the first chunk that are written
        self._is_reading = False
        self._is_writing = False
        self._has_hung_up = False

    def attach(self, raw: socket.socket) -> None:
        self._raw = raw
        self.set_reading(True)
        self._flush()

    def set_reading(self, is_reading: bool) -> None:
        is_reading = is_reading and not self._has_hung_up
        if self._raw is None or is_reading == self._is_reading:
            return
        self._is_reading = is_reading
        if is_reading:
            self._loop.add_reader(self._raw, self.read)
        else:
            self._loop.remove_reader(self._raw)

    def send(self, *chunks: bytes) -> None:
        self._queue.extend(chunks)
        self.unsent += sum(len(chunk) for chunk in chunks)
        self._flush()

    def discard_unsent(self) -> None:
        """Empties the queue, except for a chunk that is partly written."""
        while len(self._queue) > (1 if self._started else 0):
            self.unsent -= len(self._queue.pop())

    def refuse_input(self) -> None:
        """Makes the peer's writes fail."""
        if self._raw:
            with contextlib.suppress(OSError):  # the peer has left
                self._raw.shutdown(socket.SHUT_RD)

    def close(self) -> None:
        self.is_closed = True
        self.set_reading(False)
        self._set_writing(False)
        if self._raw:
            self._raw.close()
            self._raw = None

    def read(self) -> bool:
        """Passes on what has arrived, if the socket is reading. It reports whether there may be more."""
        return self._is_reading and self._receive()

    def drain(self) -> None:
        """Passes on all that the kernel holds, even if flow control has paused the socket."""
        if sys.platform == "linux":  # macOS would discard what has arrived
            self.refuse_input()  # so that no later write earns a receipt
        for _ in range(_MAX_DRAIN_READS):
            if not self._receive():
                return

    def _receive(self) -> bool:
        if self._raw is None or self._has_hung_up:
            return False
        try:
            data = self._raw.recv(_READ_BYTES)
        except BlockingIOError:
            return False
        except OSError:  # the peer has closed the socket without reading all
            data = b""
        if not data:
            self._has_hung_up = True
            self.set_reading(False)
            self._check_closed(is_first=True)
            return False
        try:
            for item in self._decoder.feed(data):
                if not self.is_closed:
                    self._owner.took(item)
        except Violation as e:
            self._violated(e)
        return True

    def _check_closed(self, is_first: bool = False) -> None:
        """A closed socket and a half-closed one read alike, and the event loop has no event for the difference."""
        if self._raw is None:
            return
        try:
            self._raw.send(b"")
        except BlockingIOError:
            pass
        except OSError:
            self._owner.hung_up(True)
            return
        self._loop.call_later(_CLOSE_CHECK_INTERVAL, self._check_closed)
        if is_first:
            self._owner.hung_up(False)

    def _flush(self) -> None:
        if self._raw is None:
            return
        try:
            while self._queue:
                sent = self._raw.send(memoryview(self._queue[0])[self._started :])
                self.unsent -= sent
                self._started += sent
                if self._started == len(self._queue[0]):
                    self._queue.popleft()
                    self._started = 0
        except BlockingIOError:
            pass
        except OSError:
            self._started = 0
            self.discard_unsent()
            self.unsent = 0
            self._set_writing(False)
            self._owner.write_failed()
            return
        self._set_writing(bool(self._queue))
        self._owner.flushed()

    def _set_writing(self, is_writing: bool) -> None:
        if self._raw is None or is_writing == self._is_writing:
            return
        self._is_writing = is_writing
        if is_writing:
            self._loop.add_writer(self._raw, self._flush)
        else:
            self._loop.remove_writer(self._raw)
