"""The sending and the receiving of one-way messages, which several patterns share."""

import abc
import asyncio
from typing import Self

from ._errors import ClosedError, ConnectError, RefusedError, UnknownOutcomeError, WeidaError
from ._inbound import Arrival
from ._message import DEFAULT_TIMEOUT, Level, Message, check_positive, to_header, to_message, whole_header
from ._quic import log
from ._session import Route, Session
from ._streams import AsyncReader, AsyncWriter
from ._trace import Trace
from ._waiting import Inbox, Signal


class Sender(abc.ABC):
    """Sends each message at most once, and keeps track of the receipts."""

    _in_flight = 0
    _failed = 0  # since the last flush
    _failure: WeidaError | None = None  # the first of them, or the first whose outcome is unknown

    @abc.abstractmethod
    async def _pick(self) -> tuple[Session, str]:
        """Waits for a session with room for a message, and returns it with its path."""

    @abc.abstractmethod
    def _unreachable(self, seconds: float | None) -> ConnectError: ...

    @abc.abstractmethod
    def _progress(self) -> Signal: ...

    async def _pick_within(self, seconds: float | None) -> tuple[Session, str]:
        try:
            async with asyncio.timeout(seconds):
                session, path = await self._pick()
        except TimeoutError:
            raise self._unreachable(seconds) from None
        session.refused_late = self._note
        return session, path

    async def send(
        self,
        body: bytes,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> None:
        """Starts to send a message, once a connection has room. That is no confirmation; see flush."""
        session, path = await self._pick_within(timeout)
        session.send(session.number(whole_header(path, body, topic, content_type, trace)) + body, self._receipt)
        self._in_flight += 1

    async def open(
        self,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> AsyncWriter:
        """Begins a message that is written in parts, once a connection has room."""
        session, path = await self._pick_within(timeout)
        header = session.number(to_header(path, topic, content_type, trace))
        return AsyncWriter()._open(session.open(session.link.next_stream(True), header))

    def _receipt(self, error: WeidaError | None) -> None:
        self._in_flight -= 1
        self._note(error)

    def _note(self, error: WeidaError | None) -> None:
        if error:
            if not self._failed:
                log.warning("a pushed message may be lost: %s", error)
            self._failed += 1
            if not isinstance(self._failure, UnknownOutcomeError):
                self._failure = error

    async def flush(self, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        """Waits until the peers' machines have received every message of send since the last flush.

        It raises RefusedError or UnknownOutcomeError if some have not. Success does not show that an
        application has read them.
        """
        if not await self._progress().within(timeout, lambda: not self._in_flight):
            raise UnknownOutcomeError(f"{self._in_flight} messages have no receipt after {timeout} s")
        self._raise_failure()

    def _raise_failure(self) -> None:
        failed, failure = self._failed, self._failure
        self._failed, self._failure = 0, None
        if failure:
            kind = RefusedError if isinstance(failure, RefusedError) else UnknownOutcomeError
            raise kind(f"{failed} of the messages failed: {failure}")


class Receiver:
    """Receives whole messages or, if it is streaming, messages in parts.

    It cannot do both, because a message that is too large is refused before the application asks for it.
    """

    def _listen(self, max_bytes: int, streaming: bool) -> Route:
        """Prepares the receiver, and returns the route to it."""
        self._inbox: Inbox[tuple[Session, Arrival]] = Inbox()
        self._route = Route(False, check_positive("max_message_bytes", max_bytes), self._deliver, streams=streaming)
        return self._route

    def _start(self) -> None:
        """Is called before each wait for a message."""

    def _deliver(self, session: Session, arrival: Arrival) -> None:
        if arrival.body is None and arrival.payload is None:
            limit = self._route.max_bytes
            log.warning("refused a message for %s: it is larger than %d bytes", arrival.header.endpoint, limit)
            _conclude(session, arrival, None)
        else:
            self._inbox.put((session, arrival))

    async def recv(self, timeout: float | None = None) -> Message:
        """Returns the next message, or raises TimeoutError."""
        if self._route.streams:
            raise ValueError("the endpoint was created with streaming=True; call recv_stream")
        self._start()
        session, arrival = await self._inbox.get(timeout)
        body = arrival.body or b""
        _conclude(session, arrival, len(body))
        return to_message(arrival.header, body, session.peer)

    async def recv_stream(self, timeout: float | None = None) -> AsyncReader:
        """Returns the next message as soon as it begins, or raises TimeoutError. It may have any size."""
        if not self._route.streams:
            raise ValueError("recv_stream needs an endpoint that was created with streaming=True")
        self._start()
        session, arrival = await self._inbox.get(timeout)
        assert arrival.payload
        return AsyncReader()._open(
            arrival.header, session.peer, arrival.payload, lambda size: _conclude(session, arrival, size)
        )

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        try:
            return await self.recv()
        except ClosedError:
            raise StopAsyncIteration from None


def _conclude(session: Session, arrival: Arrival, accepted_bytes: int | None) -> None:
    if not session.backed_up:  # reports are optional, and a peer that reads none must not pile them up
        session.report(arrival.header, None if accepted_bytes is None else Level.ACCEPTED, accepted_bytes or 0)
    arrival.release()
