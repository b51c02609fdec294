"""The dialling sides of request and reply, push and pull, and publish and subscribe."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterable
from types import TracebackType
from typing import Self

from . import _wire
from ._errors import ClosedError, RefusedError, UnknownOutcomeError, WeidaError
from ._identity import Identity, Trust
from ._inbound import Arrival
from ._message import (
    DEFAULT_MAX_MESSAGE_BYTES,
    DEFAULT_TIMEOUT,
    Level,
    Message,
    check_filter,
    check_positive,
    to_message,
    to_stream,
)
from ._peers import Peers
from ._quic import log
from ._session import MAX_FILTERS, PeerLeaving, Rejected, Route, Session
from ._waiting import Inbox


def inbox_route(inbox: Inbox[tuple[Session, Arrival]], max_bytes: int) -> Route:
    """Returns a route that puts one-way messages into inbox."""

    def deliver(session: Session, arrival: Arrival) -> None:
        if arrival.body is None:
            log.warning("refused a message for %s: it is larger than %d bytes", arrival.header.endpoint, max_bytes)
            _report(session, arrival, None)
            arrival.release()
        else:
            inbox.put((session, arrival))

    return Route(False, max_bytes, deliver)


async def take(inbox: Inbox[tuple[Session, Arrival]], seconds: float | None) -> Message:
    session, arrival = await inbox.get(seconds)
    _report(session, arrival, Level.ACCEPTED)
    arrival.release()
    return to_message(arrival.header, arrival.body or b"", session.peer)


def _report(session: Session, arrival: Arrival, level: Level | None) -> None:
    if not session.backed_up:  # reports are optional, and a peer that reads none must not pile them up
        session.report(arrival.header, level, len(arrival.body or b""))


class _Dialler:
    def __init__(
        self,
        address: str | Iterable[str],
        *,
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        """Prepares an endpoint for one address or several.

        Without an identity it is anonymous. trust decides for addresses without a fingerprint.
        max_message_bytes limits the messages that it receives.
        """
        self._peers = Peers(address, identity, trust)
        self._connect_timeout = connect_timeout
        self._max_bytes = check_positive("max_message_bytes", max_message_bytes)

    async def connect(self) -> None:
        """Waits until an address is connected, or raises ConnectError. Other methods connect as needed."""
        await self._peers.connect(self._connect_timeout)

    async def close(self) -> None:
        """Closes the connections, after the peers have read what was sent or a few seconds have passed."""
        await self._peers.close()

    async def __aenter__(self) -> Self:
        try:
            await self.connect()
        except BaseException:
            await self.close()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with contextlib.suppress(*([WeidaError] if error else [])):  # the first error is the one to see
            await self.close()


class AsyncRequester(_Dialler):
    """Sends requests to repliers, taking turns among the connected ones."""

    async def request(
        self, body: bytes, *, topic: str = "", content_type: str = "", timeout: float | None = DEFAULT_TIMEOUT
    ) -> Message:
        """Returns the reply. No replier sees a request twice, and the outcome of a cancelled call is unknown."""
        sent = False
        try:
            async with asyncio.timeout(timeout):
                while True:
                    session, path = await self._peers.pick(one_way=False)
                    data, sent = to_stream(path, body, topic, content_type), True
                    with contextlib.suppress(PeerLeaving):
                        return to_message(*await session.exchange(data, self._max_bytes), session.peer)
                    sent = False
        except TimeoutError:
            if sent:
                raise UnknownOutcomeError(f"no reply within {timeout} s") from None
            raise self._peers.unreachable(timeout) from None
        except Rejected as e:
            raise RefusedError(str(e)) from None


class AsyncPusher(_Dialler):
    """Sends one-way messages to pullers, taking turns among the connected ones. Each is sent at most once."""

    _in_flight = 0
    _failed = 0  # since the last flush
    _failure: WeidaError | None = None  # the first of them, or the first whose outcome is unknown

    async def send(
        self, body: bytes, *, topic: str = "", content_type: str = "", timeout: float | None = DEFAULT_TIMEOUT
    ) -> None:
        """Starts to send a message, once a connection has room. That is no confirmation; see flush."""
        try:
            async with asyncio.timeout(timeout):
                session, path = await self._peers.pick(one_way=True)
        except TimeoutError:
            raise self._peers.unreachable(timeout) from None
        session.send(to_stream(path, body, topic, content_type), self._receipt)
        self._in_flight += 1

    def _receipt(self, error: WeidaError | None) -> None:
        self._in_flight -= 1
        if error:
            if not self._failed:
                log.warning("a pushed message may be lost: %s", error)
            self._failed += 1
            if not isinstance(self._failure, UnknownOutcomeError):
                self._failure = error

    async def flush(self, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        """Waits until the peers' machines have received every message since the last flush.

        It raises RefusedError or UnknownOutcomeError if some have not. Success does not show that an
        application has read them.
        """
        if not await self._peers.changed.within(timeout, lambda: not self._in_flight):
            raise UnknownOutcomeError(f"{self._in_flight} messages have no receipt after {timeout} s")
        failed, failure = self._failed, self._failure
        self._failed, self._failure = 0, None
        if failure:
            kind = RefusedError if isinstance(failure, RefusedError) else UnknownOutcomeError
            raise kind(f"{failed} of the messages failed: {failure}")

    async def close(self) -> None:
        """Flushes, and closes the connections even if that fails."""
        try:
            await self.flush()
        finally:
            await super().close()


class AsyncSubscriber(_Dialler):
    """Receives the messages of publishers whose topics match a filter. It misses those of an outage."""

    def __init__(
        self,
        address: str | Iterable[str],
        *,
        filters: str | Iterable[str] = "",
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        """In a filter, * matches one dot-separated segment and a final # any number. "" matches all topics."""
        super().__init__(
            address,
            identity=identity,
            trust=trust,
            connect_timeout=connect_timeout,
            max_message_bytes=max_message_bytes,
        )
        self._filters: set[str] = set()
        self._inbox: Inbox[tuple[Session, Arrival]] = Inbox()
        self._peers.attach, self._peers.ended = self._attach, self._inbox.end
        for text in [filters] if isinstance(filters, str) else filters:
            self.subscribe(text)

    def _attach(self, session: Session, path: str) -> None:
        session.routes = {path: inbox_route(self._inbox, self._max_bytes)}
        for text in self._filters:
            session.send(_wire.encode(_wire.Subscribe(path, text)))

    def subscribe(self, filter: str) -> None:
        """Adds a filter. It takes effect when it reaches the publisher, which does not answer."""
        if check_filter(filter) in self._filters:
            return
        if len(self._filters) == MAX_FILTERS:
            raise ValueError(f"a subscriber may have {MAX_FILTERS} filters")
        self._filters.add(filter)
        for session, path in self._peers.paths.items():
            session.send(_wire.encode(_wire.Subscribe(path, filter)))

    def unsubscribe(self, filter: str) -> None:
        """Removes a filter. Messages that are on their way still arrive."""
        if filter in self._filters:
            self._filters.remove(filter)
            for session, path in self._peers.paths.items():
                session.send(_wire.encode(_wire.Unsubscribe(path, filter)))

    async def recv(self, timeout: float | None = None) -> Message:
        """Returns the next message, or raises TimeoutError."""
        self._peers.start()
        return await take(self._inbox, timeout)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        try:
            return await self.recv()
        except ClosedError:
            raise StopAsyncIteration from None
