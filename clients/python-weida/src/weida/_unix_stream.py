"""One stream of a connection over Unix sockets. It has a socket to itself."""

import contextlib
import enum
from typing import Protocol

from . import _chunks, _wire
from ._cbor import Violation
from ._quic import STREAM_WINDOW
from ._socket import Socket
from ._wire import Code, ErrorCode, Frame

_DRAIN_BYTES = 64 << 10  # of a stopped request, so that its sender can finish writing and read the reply
# A socket cannot carry the code of a stop. A one-way stream is therefore refused with the ERROR frame that a request
# would get, which a sender that does not expect it discards.
_REFUSALS = {
    Code.UNKNOWN_ENDPOINT: ErrorCode.UNKNOWN_ENDPOINT,
    Code.UNSUPPORTED: ErrorCode.UNSUPPORTED,
    Code.REJECTED: ErrorCode.REJECTED,
    Code.LIMIT_EXCEEDED: ErrorCode.REJECTED,
    Code.SHUTDOWN: ErrorCode.REJECTED,
}


class _Sending(enum.Enum):
    OPEN = enum.auto()
    FINISHING = enum.auto()  # the end is queued
    RESETTING = enum.auto()
    DONE = enum.auto()


class _Receiving(enum.Enum):
    HEADER = enum.auto()  # the first frame will say what kind of stream this is
    WAITING = enum.auto()  # for its turn
    OPEN = enum.auto()
    DRAINING = enum.auto()
    DONE = enum.auto()


class Connection(Protocol):
    """What a stream needs of its link. The link passes the events on later, so they may come from any call."""

    def arrived(self, stream: Stream, frame: Frame | None) -> None:
        """The peer's stream has its first frame, or has ended without one. The link answers with begin."""

    def received(self, stream: int, data: bytes, end: bool) -> None: ...
    def was_reset(self, stream: int, code: int) -> None: ...
    def was_stopped(self, stream: int, code: Code) -> None: ...
    def retired(self, stream: Stream) -> None: ...
    def violated(self, violation: Violation) -> None: ...
    def wake(self) -> None: ...


class Stream:
    """The two halves of a stream. Its socket is closed when both are done.

    The receiver of a one-way stream closes first, once its application has the message. That limits how many
    messages the sender has in flight, and tells it that they were read.
    """

    def __init__(self, link: Connection, id: int | None = None, one_way: bool = False) -> None:
        """A stream that the peer opens has no id until begin."""
        self.id = id
        self.one_way = one_way
        self.is_ours = id is not None
        self.is_held = False
        self.is_acknowledged = False
        self.socket = Socket(self, link.violated)
        self._link = link
        self._sending = _Sending.OPEN
        self._receiving = _Receiving.OPEN if self.is_ours else _Receiving.HEADER
        self._size = 0  # bytes received
        self._window = STREAM_WINDOW
        self._early = bytearray()  # what has arrived before begin, or in reply to a one-way stream
        self._early_end: _chunks.End | None = None
        self._peer_has_closed = False

    @property
    def can_write(self) -> bool:
        return self._sending is _Sending.OPEN

    @property
    def is_unused(self) -> bool:
        """The peer has sent nothing yet, as on a parked socket."""
        return self._receiving is _Receiving.HEADER and not self._size

    def begin(self, id: int, one_way: bool) -> None:
        self.id = id
        self.one_way = one_way
        self.is_held = one_way
        self._receiving = _Receiving.OPEN
        if one_way:
            self._sending = _Sending.DONE
        if self._early:
            self._link.received(id, bytes(self._early), False)
            self._early.clear()
        if self._early_end:
            self._end(self._early_end)
        if self._peer_has_closed:
            self.hung_up(True)

    def write(self, data: bytes, end: bool) -> None:
        chunks = list(_chunks.encode_payload(data))
        if end:
            self._sending = _Sending.FINISHING
            chunks.append((chunks.pop() if chunks else b"") + _chunks.END)  # one write for a short message
        self.socket.send(*chunks)

    def reset(self, code: int) -> None:
        if self._sending in (_Sending.OPEN, _Sending.FINISHING):
            self._sending = _Sending.RESETTING
            self.socket.discard_unsent()
            self.socket.send(_chunks.encode_reset(code))

    def stop(self, code: Code) -> None:
        if self.is_held and code in _REFUSALS:
            self.socket.send(*_chunks.encode_payload(_wire.encode(_wire.Error(_REFUSALS[code].value))), _chunks.END)
        if self._receiving is not _Receiving.OPEN:
            return
        assert self.id is not None
        self._link.was_reset(self.id, Code.CANCELED)  # as a QUIC peer answers a stop
        is_request = not self.is_ours and not self.one_way
        if is_request:
            self._receiving = _Receiving.DRAINING
            self._window = self._size + _DRAIN_BYTES
            self.socket.set_reading(True)
        else:
            self._stop_reading()

    def widen(self, window: int) -> None:
        if self._receiving is _Receiving.OPEN:
            self._window = window
            self.socket.set_reading(self._size < window)

    def release(self) -> None:
        self.is_held = False
        self._close_if_done()

    # The methods of _socket.Owner.

    def took(self, item: bytes | _chunks.End) -> None:
        if self.is_ours and self.one_way:
            self._took_refusal(item)
        elif isinstance(item, _chunks.End):
            self._end(item)
        else:
            self._took_payload(item)

    def hung_up(self, is_closed: bool) -> None:
        self._peer_has_closed = is_closed
        if self.is_unused:
            self._close()
        elif self.is_ours and self.one_way:
            if is_closed:
                self._receiving = _Receiving.DONE
        else:
            self._end(_chunks.End(Code.CANCELED))
        if is_closed and self.id is not None:
            self.write_failed()

    def flushed(self) -> None:
        if not self.socket.unsent and self._sending in (_Sending.FINISHING, _Sending.RESETTING):
            self.is_acknowledged = self._sending is _Sending.FINISHING
            self._sending = _Sending.DONE
            self._close_if_done()
        self._link.wake()

    def write_failed(self) -> None:
        assert self.id is not None
        if self.is_ours and self.one_way:
            self.socket.read()  # the reason may be waiting
        if self._sending is not _Sending.DONE:
            self._sending = _Sending.DONE
            self._link.was_stopped(self.id, Code.CANCELED)
        if self.is_ours and self.one_way:
            self._receiving = _Receiving.DONE
        self._close_if_done()

    def _took_refusal(self, item: bytes | _chunks.End) -> None:
        """Takes the reply to a one-way stream. Its sender may wait for this side to close."""
        assert self.id is not None
        if not isinstance(item, _chunks.End):
            self._early += item[: _wire.MAX_HEADER_BYTES - len(self._early)]
            return
        self._receiving = _Receiving.DONE
        with contextlib.suppress(Violation):  # a queue's confirm, or nothing
            frame, _ = _wire.decode(self._early)
            refusal = frame.code if isinstance(frame, _wire.Error) else None
            if codes := [code for code, error in _REFUSALS.items() if error == refusal]:
                self._sending = _Sending.DONE
                self._link.was_stopped(self.id, codes[0])
        self._close_if_done()

    def _took_payload(self, data: bytes) -> None:
        self._size += len(data)
        if self._receiving is _Receiving.DONE:
            return
        if self._receiving is _Receiving.DRAINING:
            if self._size > self._window:
                self._stop_reading()
            return
        self.socket.set_reading(self._size < self._window)
        if self.id is not None:
            self._link.received(self.id, data, False)
            return
        self._early += data
        if self._receiving is _Receiving.HEADER:
            self._parse_header()

    def _parse_header(self) -> None:
        try:
            frame, _ = _wire.decode(self._early)
        except _wire.Incomplete:
            return
        self._receiving = _Receiving.WAITING
        self._link.arrived(self, frame)

    def _end(self, end: _chunks.End) -> None:
        self.socket.set_reading(True)  # to notice when the peer closes the socket
        if self.id is None:
            self._early_end = self._early_end or end
            if self._receiving is _Receiving.HEADER:
                self._receiving = _Receiving.WAITING
                self._link.arrived(self, None)
            return
        if self._receiving is _Receiving.OPEN and end.reset is None:
            self._link.received(self.id, b"", True)
        elif self._receiving is _Receiving.OPEN and end.reset is not None:
            self._link.was_reset(self.id, end.reset)
        self._receiving = _Receiving.DONE
        self._close_if_done()

    def _stop_reading(self) -> None:
        self._receiving = _Receiving.DONE
        self.socket.refuse_input()
        self.socket.set_reading(True)  # a peer that is blocked in a write notices only once there is room
        self._close_if_done()

    def _close_if_done(self) -> None:
        has_abandoned_both = self._sending is _Sending.RESETTING and self.is_ours and not self.one_way
        is_sent = self._sending is _Sending.DONE or has_abandoned_both
        if is_sent and self._receiving is _Receiving.DONE and not self.is_held:
            self._close()

    def _close(self) -> None:
        if not self.socket.is_closed:
            self.socket.close()
            self._link.retired(self)
