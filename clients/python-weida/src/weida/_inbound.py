"""The streams that a peer opens: their order, their targets and the memory that they hold.

A stream is held from its first byte until the application has taken its message. Only a large
message needs more than the initial window. It gets more while the connection's budget lasts, and
always if it is the oldest held stream of its kind, so that one message can always complete.
A message for a streaming target is outside the budget: its window follows what the application reads.
"""

import collections
import contextlib
import enum
import functools
from collections.abc import Callable
from dataclasses import dataclass, field

from . import _wire
from ._cbor import Violation
from ._errors import IncompleteError
from ._flow import Incoming
from ._link import Link
from ._quic import STREAM_WINDOW
from ._wire import Batch, Code, Data, Frame

_BUDGET = 16 << 20  # bytes of window beyond the initial ones
_MAX_STEP = 1 << 20


def is_one_way(stream: int) -> bool:
    return bool(stream & 2)


def next_window(size: int, window: int) -> int:
    """Returns the window for a stream that has received size bytes: a larger one if little is left."""
    step = min(window, _MAX_STEP)
    return window + step if window - size <= step // 2 else window


@dataclass
class Arrival:
    """A message. Call release once, when it is taken.

    body is None if it was refused for its size, or if the target streams: then it has a payload instead.
    """

    stream: int
    header: Data
    body: bytes | None
    release: Callable[[], None]
    payload: Incoming | None = None


@dataclass
class Target:
    """Where a stream's messages go."""

    max_bytes: int
    deliver: Callable[[Arrival], None]
    streams: bool = False  # it takes each message as soon as it begins, whatever its size


class _State(enum.Enum):
    HEADER = enum.auto()  # the header is incomplete
    WAITING = enum.auto()  # for the HELLO, or for the headers of earlier streams
    BODY = enum.auto()  # it has a target, and the payload is incomplete
    STREAMING = enum.auto()  # the same, and the target has it already
    DONE = enum.auto()  # further bytes are discarded


@dataclass(eq=False)
class _Stream:
    id: int
    state: _State = _State.HEADER
    buffer: bytearray = field(default_factory=bytearray)
    size: int = 0  # bytes received
    window: int = STREAM_WINDOW
    ended: bool = False  # by a FIN or a reset
    was_reset: bool = False
    batch: Batch | None = None
    frame: Frame | None = None
    target: Target | None = None
    payload: Incoming | None = None
    messages: list[tuple[Data, bytes | None]] = field(default_factory=list)


class Inbound:
    """Reads a link's incoming streams. Its methods raise Violation if the peer breaks the protocol.

    control gets each frame that is not a message: the HELLO at once, and the others in stream order.
    route returns the target of a new stream, or refuses the stream and returns None.
    """

    def __init__(
        self,
        link: Link,
        control: Callable[[int, Frame], None],
        route: Callable[[int, str], Target | None],
        released: Callable[[], None],
    ) -> None:
        self.held: dict[int, _Stream] = {}
        self._link, self._control, self._route, self._released = link, control, route, released
        self._open: dict[int, _Stream] = {}  # streams that have not ended
        self._next = 3 if link.dialled else 2  # the first one-way stream that is not routed yet
        self._lines: dict[str, collections.deque[_Stream]] = {}  # transfers in order, by path
        self._starved: set[_Stream] = set()
        self._widened = 0
        self._started = False
        self._batches = False

    def start(self, batches: bool) -> None:
        """Begins to route streams, after the negotiation."""
        self._started, self._batches = True, batches
        for s in list(self.held.values()):
            if not is_one_way(s.id) and s.state is _State.WAITING:
                self._begin(s)

    def is_streaming(self, stream: int) -> bool:
        return stream in self._open and self._open[stream].state is _State.STREAMING

    def received(self, stream: int, data: bytes, end: bool) -> None:
        s = self._stream(stream, end)
        s.size += len(data)
        if s.state is not _State.DONE:
            s.buffer += data
        self._step(s)

    def was_reset(self, stream: int) -> int:
        """Discards a stream, and returns how many bytes it had."""
        s = self._stream(stream, True)
        s.was_reset = True
        if not is_one_way(stream) and self._link.can_write(stream) and s.state is not _State.DONE:
            self._link.reset(stream, Code.CANCELED)
        self._step(s)
        return s.size

    def close(self) -> None:
        """Delivers the whole transfers that wait behind incomplete ones, and discards the rest."""
        for _, s in sorted(self.held.items()):
            is_whole_transfer = is_one_way(s.id) and isinstance(s.frame, Data) and s.ended and not s.was_reset
            if self._started and s.state is _State.WAITING and is_whole_transfer:
                with contextlib.suppress(Violation):  # the connection has ended anyway
                    self._begin(s)
        for s in list(self.held.values()):
            if s.payload:
                s.payload.fail(IncompleteError("the connection ended in the middle of the message"))
            elif s.state is not _State.DONE:
                self._finish(s)

    def _stream(self, stream: int, end: bool) -> _Stream:
        s = self._open.get(stream)
        if s is None:
            s = self._open[stream] = self.held[stream] = _Stream(stream)
            if is_one_way(stream):
                self._link.hold(stream)
        if end:
            s.ended = True
            del self._open[stream]
        return s

    def _step(self, s: _Stream) -> None:
        if s.state is _State.HEADER:
            self._parse(s)
        if s.state is _State.BODY:
            self._read(s)
        elif s.state is _State.STREAMING:
            self._pass_on(s)
        elif s.state is _State.WAITING and self._started and not is_one_way(s.id):
            self._begin(s)
        while self._started and (first := self.held.get(self._next)) and first.state is _State.WAITING:
            self._next += 4
            self._begin(first)

    def _parse(self, s: _Stream) -> None:
        while s.frame is None and not s.was_reset:
            try:
                frame, length = _wire.decode(s.buffer)
            except _wire.Incomplete:
                if s.ended:
                    raise Violation("a stream ends in the middle of a header") from None
                return
            del s.buffer[:length]
            if not isinstance(frame, Data) and (not is_one_way(s.id) or s.batch or isinstance(frame, _wire.Error)):
                raise Violation(f"{type(frame).__name__} is not allowed on this stream")
            if isinstance(frame, Batch):
                s.batch = frame
            else:
                s.frame = frame
        s.state = _State.WAITING
        if isinstance(s.frame, _wire.Hello):
            self._control(s.id, s.frame)

    def _begin(self, s: _Stream) -> None:
        """Routes a stream whose turn has come."""
        if not isinstance(s.frame, Data):
            if s.frame and not isinstance(s.frame, _wire.Hello):
                self._control(s.id, s.frame)
            self._finish(s)
            return
        if s.frame.endpoint is None:
            raise Violation("a message has no endpoint")
        batched = s.batch.messages if s.batch else []
        if s.batch and (not self._batches or any(header.endpoint != s.frame.endpoint for header, _ in batched)):
            raise Violation("a batch was not negotiated, or has messages for several paths")
        s.target = self._route(s.id, s.frame.endpoint)
        if s.target is None:
            self._finish(s)
            return
        if s.target.streams:
            self._begin_streaming(s, batched)
            return
        s.messages = [(header, body if len(body) <= s.target.max_bytes else None) for header, body in batched]
        s.state = _State.BODY
        if is_one_way(s.id):
            self._lines.setdefault(s.frame.endpoint, collections.deque()).append(s)
        self._read(s)

    def _begin_streaming(self, s: _Stream, batched: list[tuple[Data, bytes]]) -> None:
        assert s.target and isinstance(s.frame, Data)

        def abandon() -> None:
            s.state = _State.DONE
            self._link.stop(s.id, Code.REJECTED)

        for header, body in batched:
            s.target.deliver(Arrival(s.id, header, None, lambda: None, Incoming.of(body)))
        s.state = _State.STREAMING
        s.payload = Incoming(functools.partial(self._link.widen, s.id), abandon)
        self._pass_on(s)
        s.target.deliver(Arrival(s.id, s.frame, None, functools.partial(self._release, s), s.payload))

    def _pass_on(self, s: _Stream) -> None:
        assert s.payload
        if s.was_reset:
            s.payload.fail(IncompleteError("the sender abandoned the message"))
        else:
            s.payload.feed(s.buffer, s.ended)
        s.buffer.clear()

    def _read(self, s: _Stream) -> None:
        assert s.target and isinstance(s.frame, Data)
        if s.was_reset:
            self._finish(s)
        elif len(s.buffer) > s.target.max_bytes:
            self._link.stop(s.id, Code.REJECTED)
            s.messages.append((s.frame, None))
            self._finish(s)
        elif s.ended:
            s.messages.append((s.frame, bytes(s.buffer)))
            self._finish(s)
        else:
            self._widen(s)

    def _widen(self, s: _Stream) -> None:
        more = next_window(s.size, s.window) - s.window
        if not more:
            return
        if self._widened + more > _BUDGET and any(other < s.id and other % 4 == s.id % 4 for other in self.held):
            self._starved.add(s)
            return
        self._starved.discard(s)
        self._widened += more
        s.window += more
        self._link.widen(s.id, s.window)

    def _finish(self, s: _Stream) -> None:
        """Stops reading a stream, and delivers its messages when those of earlier streams are delivered."""
        s.state, s.buffer, s.batch = _State.DONE, bytearray(), None
        self._starved.discard(s)
        if s.target is None or not is_one_way(s.id):
            self._deliver(s)
            return
        assert isinstance(s.frame, Data) and s.frame.endpoint is not None
        line = self._lines[s.frame.endpoint]
        while line and line[0].state is _State.DONE:
            self._deliver(line.popleft())

    def _deliver(self, s: _Stream) -> None:
        messages, s.messages = s.messages, []
        if not messages:
            self._release(s)
        for n, (header, body) in enumerate(messages, 1):
            assert s.target
            release = functools.partial(self._release, s) if n == len(messages) else lambda: None
            s.target.deliver(Arrival(s.id, header, body, release))

    def _release(self, s: _Stream) -> None:
        del self.held[s.id]
        self._widened -= s.window - STREAM_WINDOW
        if self._link.closure:
            self._released()
            return
        if is_one_way(s.id):
            self._link.release(s.id)
        self._link.wake()
        for starved in sorted(self._starved, key=lambda other: other.id):
            self._widen(starved)
