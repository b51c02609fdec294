"""Messages of any size, which applications read and write in parts."""

import asyncio
import contextlib
from collections.abc import Callable
from types import TracebackType
from typing import Self

from . import _wire
from ._errors import RefusedError, UnknownOutcomeError, WeidaError
from ._flow import Incoming, Outgoing
from ._message import check_positive
from ._session import Exchange, Session
from ._trace import Trace, trace_of

DEFAULT_READ_BYTES = 256 << 10


class AsyncReader:
    """A message that may still be arriving. Read it to its end or close it, as `async with` does.

    topic, content_type, peer and trace are those of a Message. Iterating yields the body in parts.
    """

    topic: str
    content_type: str
    peer: str | None
    trace: Trace | None

    def _open(
        self, header: _wire.Data, peer: str | None, payload: Incoming, ended: Callable[[int | None], None]
    ) -> Self:
        """ended is called once: with the size if the message was read to its end, and otherwise with None."""
        self.topic = header.topic or ""
        self.content_type = header.content_type or ""
        self.peer = peer
        self.trace = trace_of(header)
        self._payload = payload
        self._loop = asyncio.get_running_loop()
        self._ended: Callable[[int | None], None] | None = ended
        return self

    async def read(self, max_bytes: int = DEFAULT_READ_BYTES, timeout: float | None = None) -> bytes:
        """Returns what has arrived, up to max_bytes, and b"" at the end of a complete message.

        It raises IncompleteError if the rest will not arrive. After TimeoutError, it can be called again.
        With max_bytes -1, it returns all the rest, whatever its size, and timeout applies to each part.
        """
        reads_all = max_bytes == -1
        try:
            if reads_all:
                data = await self._payload.read_all(timeout)
            else:
                data = await self._payload.read(check_positive("max_bytes", max_bytes), timeout)
        except WeidaError:
            self._end(None)
            raise
        if reads_all or not data:
            self._end(self._payload.consumed)
        return data

    def close(self) -> None:
        """Discards the rest of the message. A sender that is still writing gets an error."""
        self._payload.close()
        self._end(None)

    def _end(self, size: int | None) -> None:
        ended, self._ended = self._ended, None
        if ended:
            ended(size)

    def __del__(self) -> None:
        """Frees the stream of a reader that was dropped. Any thread may get here."""
        if getattr(self, "_ended", None):
            self._close_soon()

    def _close_soon(self) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self.close)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> bytes:
        if data := await self.read():
            return data
        raise StopAsyncIteration

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


class AsyncWriter:
    """A message that is being sent. Finish or cancel it; `async with` finishes it unless its block raises."""

    def _open(self, outgoing: Outgoing) -> Self:
        self._outgoing = outgoing
        self._loop = asyncio.get_running_loop()
        self._turn = asyncio.Lock()  # so that the parts of concurrent writes do not mix
        return self

    async def write(self, data: bytes, timeout: float | None = None) -> None:
        """Appends data, and waits while the receiver is 1 MiB behind.

        A call that times out or is cancelled has written only a part, so it cancels the message.
        """
        if not isinstance(data, (bytes, bytearray, memoryview)):
            raise TypeError(f"the data must be bytes, not {type(data).__name__}")
        try:
            async with asyncio.timeout(timeout), self._turn:
                await self._outgoing.write(data)
        except TimeoutError:
            self.cancel()
            raise TimeoutError(f"not written within {timeout} s; the message is cancelled") from None
        except asyncio.CancelledError:
            self.cancel()
            raise

    async def finish(self, timeout: float | None = None) -> None:
        """Ends the message, and waits until the peer's machine has all of it."""
        try:
            async with asyncio.timeout(timeout), self._turn:
                if not self._outgoing.is_ended:
                    self._outgoing.end()
                await self._outgoing.receipt()
        except TimeoutError:
            raise UnknownOutcomeError(f"no receipt within {timeout} s") from None

    def cancel(self) -> None:
        """Abandons a message that has no receipt yet. Its receiver gets IncompleteError instead of the end."""
        self._outgoing.cancel()

    def __del__(self) -> None:
        """Cancels the message of a writer that was dropped, because later ones may wait for it."""
        if hasattr(self, "_outgoing") and self._outgoing.is_open:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                self._loop.call_soon_threadsafe(self._outgoing.cancel)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error:
            self.cancel()
        else:
            await self.finish()


class AsyncExchange:
    """A request and its reply, both in parts. Close it, as `async with` does.

    The reply may begin before the request is finished. If it can be large, read it concurrently.
    """

    def _open(self, session: Session, request: Outgoing, exchange: Exchange) -> Self:
        self._session = session
        self._request = AsyncWriter()._open(request)
        self._stream = request.stream
        self._exchange = exchange
        self._reply: AsyncReader | None = None
        return self

    async def write(self, data: bytes, timeout: float | None = None) -> None:
        """Appends data to the request, as AsyncWriter.write does.

        If the replier has stopped reading, it raises UnknownOutcomeError, and reply says why.
        """
        try:
            await self._request.write(data, timeout)
        except RefusedError:  # a replier that has answered early stops a request in the same way
            raise UnknownOutcomeError("the replier has stopped reading the request; its reply says why") from None

    async def finish(self) -> None:
        """Ends the request. The reply shows its outcome."""
        outgoing = self._request._outgoing
        async with self._request._turn:
            if outgoing.is_open:
                outgoing.end()

    async def reply(self, timeout: float | None = None) -> AsyncReader:
        """Waits for the reply to begin. It raises the errors of request, or TimeoutError, which loses nothing."""
        done, _ = await asyncio.wait([self._exchange.reply], timeout=timeout)
        if not done:
            raise TimeoutError(f"no reply within {timeout} s")
        outcome = self._exchange.reply.result()
        if isinstance(outcome, RefusedError):
            raise RefusedError(str(outcome))
        if isinstance(outcome, WeidaError):
            raise outcome
        if self._reply is None:
            assert self._exchange.payload
            self._reply = AsyncReader()._open(outcome[0], self._session.peer, self._exchange.payload, lambda size: None)
        return self._reply

    def close(self) -> None:
        """Abandons what is left of the request and the reply."""
        self._request.cancel()
        self._session.abandon(self._stream)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
