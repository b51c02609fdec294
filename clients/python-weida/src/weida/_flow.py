"""The flow control of a message that is sent or received in parts, which keeps its memory constant."""

import asyncio
import copy
from collections.abc import Callable

from ._errors import ClosedError, WeidaError
from ._link import Link
from ._waiting import Signal
from ._wire import Code

_WINDOW = 1 << 20  # bytes that may be unread or unacknowledged
_PART_BYTES = 256 << 10


class Incoming:
    """The payload of a message as it arrives. The peer may send more only as the application reads."""

    def __init__(self, widen: Callable[[int], None], abandon: Callable[[], None]) -> None:
        self.consumed = 0
        self._widen = widen
        self._abandon = abandon
        self._buffer = bytearray()
        self._window = 0
        self._is_complete = False
        self._error: WeidaError | None = None
        self._changed = Signal()

    @classmethod
    def of(cls, body: bytes) -> Incoming:
        """Returns a payload that has arrived whole."""
        whole = cls(lambda window: None, lambda: None)
        whole.feed(body, True)
        return whole

    @property
    def is_arriving(self) -> bool:
        return not self._is_complete and not self._error

    def feed(self, data: bytes | bytearray, end: bool) -> None:
        if self.is_arriving:
            self._buffer += data
            self._is_complete = end
            self._changed.notify()

    def fail(self, error: WeidaError) -> None:
        if self.is_arriving:
            self._error = error
            self._changed.notify()

    def close(self) -> None:
        was_arriving = self.is_arriving
        self._error = ClosedError("the reader is closed")
        self._buffer.clear()
        self._changed.notify()
        if was_arriving:
            self._abandon()

    async def read(self, max_bytes: int, seconds: float | None) -> bytes:
        """Returns b"" only after the last byte of a complete message. A call that is cancelled takes nothing."""
        if self.is_arriving and self._window - self.consumed <= _WINDOW // 2:
            self._window = self.consumed + _WINDOW
            self._widen(self._window)
        if not await self._changed.within(seconds, lambda: self._buffer or not self.is_arriving):
            raise TimeoutError(f"no data within {seconds} s")
        if self._error:
            raise copy.copy(self._error)
        data = bytes(self._buffer[:max_bytes])
        del self._buffer[:max_bytes]
        self.consumed += len(data)
        return data

    async def read_all(self, seconds: float | None) -> bytes:
        """Returns the rest of the message. A call that times out or is cancelled takes nothing."""
        rest = bytearray()
        try:
            while part := await self.read(_WINDOW, seconds):
                rest += part
        except (TimeoutError, asyncio.CancelledError):
            self._buffer[:0] = rest
            self.consumed -= len(rest)
            raise
        return bytes(rest)


class Outgoing:
    """The sending half of a stream whose header is written. progress follows the link's."""

    def __init__(self, link: Link, stream: int, progress: Signal, forget: Callable[[], object]) -> None:
        self.stream = stream
        self.is_ended = False  # its end is written
        self._link = link
        self._progress = progress
        self._forget = forget
        self._is_delivered = False
        self._error: WeidaError | None = None

    @property
    def is_open(self) -> bool:
        return not self._error and not self.is_ended

    async def write(self, data: bytes) -> None:
        view = memoryview(data).cast("B")
        self._check()
        for start in range(0, len(view), _PART_BYTES):
            await self._progress.until(lambda: self._error or self._has_room())
            self._check()
            self._link.write(self.stream, bytes(view[start : start + _PART_BYTES]), end=False)

    def end(self) -> None:
        self._check()
        self.is_ended = True
        if self._link.can_write(self.stream):  # otherwise the reason is about to arrive
            self._link.write(self.stream, b"", end=True)

    async def receipt(self) -> None:
        await self._progress.until(lambda: self._error or self._is_delivered)
        if self._error:
            raise copy.copy(self._error)

    def cancel(self) -> None:
        if not self._error and not self._is_delivered:
            self.fail(ClosedError("the writer is cancelled"))
            if not self._link.closure:
                self._link.reset(self.stream, Code.CANCELED)

    def fail(self, error: WeidaError) -> None:
        self._error = error
        self._forget()
        self._progress.notify()

    def progressed(self) -> None:
        if self.is_ended and self._link.acknowledged(self.stream):
            self._is_delivered = True
            self._forget()

    def _has_room(self) -> bool:
        return self._link.can_write(self.stream) and self._link.unacknowledged(self.stream) < _WINDOW

    def _check(self) -> None:
        if self._error:
            raise copy.copy(self._error)
        if self.is_ended:
            raise ClosedError("the writer is finished")
