"""One connection over Unix sockets (docs/weida/protocol.md, "Local connections").

It has the methods and events of a QUIC link, and names its streams as QUIC does. The peer's streams get their ids in
the order in which they must be delivered.
"""

import asyncio
import collections
import functools
import socket
from collections.abc import Callable
from typing import Protocol

from . import _chunks, _quic, _wire
from ._cbor import Violation
from ._quic import Closure, log
from ._sequence import Reassembly, Scope
from ._socket import Socket, credentials
from ._unix_stream import Stream
from ._wire import Code, Frame

CONTROL, TRANSFER, REVERSE = b"\x01", b"\x02", b"\x03"  # the first byte of a socket
TOKEN_BYTES = 16
_MAX_OWN_STREAMS = 64  # of each kind. Each is a file descriptor, of which macOS allows 256 by default.
_MAX_PEER_STREAMS = 510  # twice the protocol's limit, because a peer stops counting a stream before this side does
_MAX_UNREAD = 128  # a dialling side parks no socket while it has this many of the peer's streams
_PARKED = 8
_MAX_PARKED = 64
_RETRY_DELAY = 0.05  # seconds before connecting again to a listener that is at a limit
_PARK_DELAY = 1.0  # the same, if it has closed a parked socket


class Handler(_quic.Handler, Protocol):
    def classify(self, header: _wire.Data) -> tuple[bool, Scope]:
        """Says whether a stream of the peer is one-way, and in which scope its sequence number counts."""


def connect(path: str, head: bytes) -> socket.socket:
    """Returns a socket on which head is written. It raises BlockingIOError if the listener's backlog is full."""
    raw = socket.socket(socket.AF_UNIX)
    try:
        raw.setblocking(False)
        raw.connect(path)
        raw.send(head)
    except OSError:
        raw.close()
        raise
    return raw


async def dial(path: str) -> Link:
    """Opens a connection, or raises OSError."""
    raw = connect(path, CONTROL)
    try:
        token = await receive_exactly(raw, TOKEN_BYTES)
        return Link(raw, lambda kind: connect(path, kind + token), lambda: None)
    except BaseException:
        raw.close()
        raise


async def receive_exactly(raw: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        more = await asyncio.get_running_loop().sock_recv(raw, size - len(data))
        if not more:
            raise ConnectionResetError("the peer has closed the socket")
        data += more
    return data


class _Control:
    """The socket that carries the HELLOs, and whose end is that of the connection."""

    def __init__(self, link: Link) -> None:
        self.socket = Socket(self, link.violated)
        self._link = link
        self._hello: bytearray | None = bytearray()  # None once it is complete

    def took(self, item: bytes | _chunks.End) -> None:
        if isinstance(item, _chunks.End):
            if item.reset is not None:
                self._link.lost(Closure(item.reset, ""))
            return
        if self._hello is None:
            return
        self._hello += item
        try:
            _wire.decode(self._hello)
        except _wire.Incomplete:
            return
        self._link.greeted(bytes(self._hello))
        self._hello = None

    def hung_up(self, is_closed: bool) -> None:
        if is_closed:
            self._link.lost(Closure(None, "the peer has closed the socket"))

    def flushed(self) -> None:
        self._link.wake()

    def write_failed(self) -> None:
        """Reading finds the peer's code, or the end."""


class Link:
    """connect opens a further socket of a kind. It is None at a listener, which cannot."""

    handler: Handler  # set before the loop runs again
    rtt = 0.0
    silent = False  # the kernel reports a peer that has died

    def __init__(
        self, control: socket.socket, connect: Callable[[bytes], socket.socket] | None, on_close: Callable[[], None]
    ) -> None:
        self.dialled = connect is not None
        self.closure: Closure | None = None
        self.credentials = credentials(control)
        self.accept_waiting: Callable[[], None] = lambda: None  # makes a listener hand over the sockets in its backlog
        self._connect = connect
        self._on_close = on_close
        self._loop = asyncio.get_running_loop()
        self._due = False
        self._events: collections.deque[Callable[[], None]] = collections.deque()
        self._events.append(lambda: self.handler.authenticated([]))

        # The next id of each kind: bit 0 marks the listener's streams, and bit 1 one-way streams.
        ours, theirs = (0, 1) if self.dialled else (1, 0)
        self._next_own = {False: ours, True: ours | 2}
        self._next_peer = {False: theirs, True: theirs | 2}
        self._hello_stream = ours | 2
        self._streams: dict[int, Stream] = {}
        self._own: dict[bool, set[Stream]] = {False: set(), True: set()}  # those with a socket, by one_way
        self._unopened: collections.deque[Stream] = collections.deque()
        self._incoming: set[Stream] = set()
        self._before_hello: list[Callable[[], None]] | None = []
        self._reassembly = Reassembly()

        self._offered: set[Stream] = set()  # a dialling side's parked sockets
        self._parked: collections.deque[socket.socket] = collections.deque()  # a listener's
        self._connect_at = 0.0  # the earliest time for the next socket
        self._park_at = 0.0

        self._control = _Control(self)
        self._control.socket.attach(control)
        self.wake()

    def can_open(self, one_way: bool) -> bool:
        return not self._unopened and len(self._own[one_way]) < _MAX_OWN_STREAMS

    def next_stream(self, one_way: bool) -> int:
        return self._next_own[one_way]

    def can_write(self, stream: int) -> bool:
        if self.closure:
            return False
        state = self._streams.get(stream)
        return state.can_write if state else stream in self._next_own.values()

    def write(self, stream: int, data: bytes, end: bool = True) -> None:
        if stream == self._hello_stream:
            self._next_own[True] += 4
            # Some listeners take the end of the dialling side's HELLO for that of the connection.
            self._control.socket.send(*_chunks.encode_payload(data), *([] if self.dialled else [_chunks.END]))
        elif state := self._find_or_open(stream):
            state.write(data, end)
        self.wake()

    def unacknowledged(self, stream: int) -> int:
        state = self._streams.get(stream)
        return state.socket.unsent if state else 0

    def acknowledged(self, stream: int) -> bool:
        state = self._streams.get(stream)
        return state is None or state.is_acknowledged

    def all_read(self) -> bool:
        return not self._unopened and not self._own[True]

    def reset(self, stream: int, code: Code) -> None:
        if state := self._find_or_open(stream):
            state.reset(code)

    def stop(self, stream: int, code: Code) -> None:
        if state := self._streams.get(stream):
            state.stop(code)

    def widen(self, stream: int, window: int) -> None:
        if state := self._streams.get(stream):
            state.widen(window)

    def hold(self, stream: int) -> None:
        """Every one-way stream of the peer is held from its start."""

    def release(self, stream: int) -> None:
        if state := self._streams.get(stream):
            state.release()

    def ping(self) -> None:
        """A local peer is never silent."""

    def catch_up(self) -> None:
        """Passes on the start of each stream that waits in the kernel."""
        self._control.socket.read()  # no stream begins before the HELLO
        self.accept_waiting()
        for stream in list(self._incoming):
            stream.socket.read()
        self._dispatch()

    def drain(self) -> None:
        """Passes on all that the peer has written. The connection must be closed next."""
        if self.closure:
            return
        self.accept_waiting()
        for stream in [*self._streams.values(), *self._incoming, *self._offered]:
            stream.socket.drain()
        self._dispatch()
        self._reassembly.flush()
        self._dispatch()

    def close(self, code: Code, reason: str = "") -> None:
        if not self.closure:
            self._control.socket.send(_chunks.encode_reset(code))
            self._finish(Closure(code, reason))

    def wake(self) -> None:
        if not self._due:
            self._due = True
            self._loop.call_soon(self._run)

    # What a listener calls with the sockets that name this connection's token.

    def accept_transfer(self, raw: socket.socket) -> None:
        if self.closure or len(self._incoming) >= _MAX_PEER_STREAMS:
            raw.close()
            return
        stream = Stream(self)
        self._incoming.add(stream)
        stream.socket.attach(raw)
        stream.socket.read()

    def accept_reverse(self, raw: socket.socket) -> None:
        if self.closure or len(self._parked) >= _MAX_PARKED:
            raw.close()
            return
        self._parked.append(raw)
        self.wake()

    # What the control socket and the streams call.

    def greeted(self, hello: bytes) -> None:
        self.received(self._take_peer_id(True), hello, True)
        waiting, self._before_hello = self._before_hello or [], None
        self._events.extend(waiting)

    def lost(self, why: Closure) -> None:
        """Ends the connection after what the peer has already written, for which it has receipts."""
        self.drain()
        self._finish(why)

    def arrived(self, stream: Stream, frame: Frame | None) -> None:
        self._offered.discard(stream)
        self._incoming.add(stream)
        # Whether a stream is an exchange depends on what was negotiated.
        queue = self._events if self._before_hello is None else self._before_hello
        queue.append(functools.partial(self._order, stream, frame))
        self.wake()

    def received(self, stream: int, data: bytes, end: bool) -> None:
        self._events.append(lambda: self.handler.received(stream, data, end))
        self.wake()

    def was_reset(self, stream: int, code: int) -> None:
        self._events.append(lambda: self.handler.was_reset(stream, code))
        self.wake()

    def was_stopped(self, stream: int, code: Code) -> None:
        self._events.append(lambda: self.handler.was_stopped(stream, code))
        self.wake()

    def retired(self, stream: Stream) -> None:
        if stream in self._offered:
            self._offered.remove(stream)
            self._park_at = self._loop.time() + _PARK_DELAY
            self._loop.call_at(self._park_at, self.wake)
        self._incoming.discard(stream)
        self._own[stream.one_way].discard(stream)
        if stream in self._unopened:
            self._unopened.remove(stream)
        if stream.id is not None:
            del self._streams[stream.id]
        self.wake()

    def violated(self, violation: Violation) -> None:
        self.close(Code.PROTOCOL_VIOLATION, str(violation))

    def _order(self, stream: Stream, frame: Frame | None) -> None:
        if not isinstance(frame, _wire.Data):
            self._begin(stream, True)
            return
        one_way, scope = self.handler.classify(frame)
        if frame.sequence is None:
            self._begin(stream, one_way)
        else:
            self._reassembly.arrive(scope, frame.sequence, functools.partial(self._begin, stream, True))

    def _begin(self, stream: Stream, one_way: bool) -> None:
        if not self.closure:
            id = self._take_peer_id(one_way)
            self._streams[id] = stream
            stream.begin(id, one_way)

    def _take_peer_id(self, one_way: bool) -> int:
        id = self._next_peer[one_way]
        self._next_peer[one_way] += 4
        return id

    def _find_or_open(self, stream: int) -> Stream | None:
        one_way = bool(stream & 2)
        if stream == self._next_own[one_way] and not self.closure:
            self._next_own[one_way] += 4
            self._streams[stream] = Stream(self, stream, one_way)
            self._unopened.append(self._streams[stream])
            self._open_streams()
        return self._streams.get(stream)

    def _open_streams(self) -> None:
        while self._unopened and len(self._own[self._unopened[0].one_way]) < _MAX_OWN_STREAMS:
            raw = self._parked.popleft() if self._parked else self._new_socket(TRANSFER)
            if raw is None:
                return
            stream = self._unopened.popleft()
            self._own[stream.one_way].add(stream)
            stream.socket.attach(raw)

    def _park(self) -> None:
        while len(self._offered) < _PARKED and len(self._incoming) < _MAX_UNREAD and self._loop.time() >= self._park_at:
            raw = self._new_socket(REVERSE)
            if raw is None:
                return
            stream = Stream(self)
            self._offered.add(stream)
            stream.socket.attach(raw)

    def _new_socket(self, kind: bytes) -> socket.socket | None:
        if self._connect is None or self._loop.time() < self._connect_at:
            return None
        try:
            return self._connect(kind)
        except OSError as e:
            # The listener is at a limit or is closing, or this process is out of file descriptors. What is in flight
            # can still finish, and the control socket says when the connection is over.
            log.debug("cannot open a socket: %s", e)
            self._connect_at = self._loop.time() + _RETRY_DELAY
            self._loop.call_later(2 * _RETRY_DELAY, self.wake)
            return None

    def _run(self) -> None:
        self._due = False
        try:
            self._dispatch()
            if not self.closure:
                self._open_streams()
                self._park()
                self._dispatch()  # a failed write must be known before progressed takes its stream for delivered
            if not self.closure:
                self.handler.progressed()
        except Exception:
            log.exception("closing a connection after an internal error")
            self._finish(Closure(None, "internal error"))

    def _dispatch(self) -> None:
        while self._events and not self.closure:
            self._events.popleft()()

    def _finish(self, why: Closure) -> None:
        if self.closure:
            return
        self.closure = why
        self._control.socket.close()  # first, so that the peer knows why its streams end
        for stream in [*self._streams.values(), *self._incoming, *self._offered]:
            stream.socket.close()
        for raw in self._parked:
            raw.close()
        self._events.clear()
        self._on_close()
        self.handler.closed(why)
