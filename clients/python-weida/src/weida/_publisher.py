"""The bound side of publish and subscribe."""

import asyncio
from collections.abc import Awaitable, Callable
from types import TracebackType
from typing import Self

from . import _wire
from ._backlog import Backlog
from ._errors import WeidaError
from ._message import DEFAULT_TIMEOUT, to_header, whole_header
from ._session import Session
from ._streams import AsyncWriter
from ._trace import Trace

lazy from ._listener import AsyncListener  # which imports this module


class AsyncPublisher:
    """Sends messages to subscribers. publish never waits for one."""

    _listener: AsyncListener
    _path: str
    _dropped = 0

    @property
    def dropped(self) -> int:
        """How many copies were dropped because their subscriber was 8 MiB behind, or too slow for a publication."""
        return self._dropped

    @property
    def filter_count(self) -> int:
        """The number of filters, summed over the connected subscribers."""
        return sum(path == self._path for session in self._subscribers(None) for path, _ in session.filters)

    def _subscribers(self, topic: str | None) -> list[Session]:
        return [
            session
            for session in self._listener._sessions
            if not session.link.closure
            and any(path == self._path and (topic is None or _wire.matches(f, topic)) for path, f in session.filters)
        ]

    def publish(self, body: bytes, *, topic: str = "", content_type: str = "", trace: Trace | None = None) -> int:
        """Queues a copy for each subscriber with a matching filter, and returns how many it queued."""
        self._listener._check_open()
        header = whole_header(self._path, body, topic, content_type, trace)
        body = bytes(body)  # the caller may reuse a bytearray
        copies = 0
        for session in self._subscribers(topic):
            backlog = self._listener._sessions[session]
            if backlog.offer(session.number(header, by_topic=True), body):
                backlog.pump(session)
                copies += 1
            else:
                self._dropped += 1
        return copies

    async def open(
        self,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> AsyncPublication:
        """Begins a message that is written in parts, to the subscribers that match now.

        A subscriber that holds up this call, or a later one of the publication, for timeout seconds loses its copy.
        """
        self._listener._check_open()
        header = to_header(self._path, topic, content_type, trace)
        publication = AsyncPublication()._open(self, timeout)

        async def begin(session: Session) -> None:
            backlog = self._listener._sessions.get(session, Backlog())  # it may have left just now

            def has_room() -> bool:
                return not backlog.messages and session.has_room(one_way=True)

            await self._listener._changed.within(timeout, lambda: session.link.closure or has_room())
            numbered = session.number(header, by_topic=True)
            if session.link.closure or not has_room():
                self._dropped += 1
                return
            publication._copies.append(AsyncWriter()._open(session.open(session.link.next_stream(True), numbered)))

        try:
            await asyncio.gather(*(begin(session) for session in self._subscribers(topic)))
        except BaseException:
            publication.cancel()
            raise
        return publication

    async def wait_for_subscribers(self, count: int = 1, timeout: float | None = None) -> None:
        """Waits until count peers have subscribed, or raises TimeoutError. Earlier messages would miss them."""
        listener = self._listener
        if not await listener._changed.within(
            timeout, lambda: listener._closed or len(self._subscribers(None)) >= count
        ):
            raise TimeoutError(f"fewer than {count} subscribers after {timeout} s")
        listener._check_open()


class AsyncPublication:
    """A published message that is written in parts, at the pace of its slowest subscriber.

    Finish or cancel it; `async with` finishes it unless its block raises.
    """

    def _open(self, publisher: AsyncPublisher, timeout: float | None) -> Self:
        self._publisher = publisher
        self._timeout = timeout
        self._copies: list[AsyncWriter] = []
        return self

    async def write(self, data: bytes) -> None:
        await self._for_each_copy(lambda copy: copy.write(data, self._timeout))

    async def finish(self) -> int:
        """Ends the message, and returns the number of subscribers whose machines have all of it."""
        await self._for_each_copy(lambda copy: copy.finish(self._timeout))
        return len(self._copies)

    def cancel(self) -> None:
        for copy in self._copies:
            copy.cancel()

    async def _for_each_copy(self, step: Callable[[AsyncWriter], Awaitable[None]]) -> None:
        async def take(copy: AsyncWriter) -> None:
            try:
                await step(copy)
            except (TimeoutError, WeidaError):
                copy.cancel()
                self._copies.remove(copy)
                self._publisher._dropped += 1

        await asyncio.gather(*(take(copy) for copy in self._copies))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        if error:
            self.cancel()
        else:
            await self.finish()
