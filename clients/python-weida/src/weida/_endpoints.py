"""The dialling sides of request and reply, push and pull, and publish and subscribe."""

import asyncio
import contextlib
from collections.abc import Iterable
from types import TracebackType
from typing import Self

from . import _wire
from ._errors import ConnectError, RefusedError, UnknownOutcomeError, WeidaError
from ._identity import Identity, Trust
from ._interrupt import shorten
from ._message import (
    DEFAULT_MAX_MESSAGE_BYTES,
    DEFAULT_TIMEOUT,
    Message,
    check_filter,
    check_positive,
    to_header,
    to_message,
    to_stream,
)
from ._oneway import Receiver, Sender
from ._peers import Peers
from ._quic import log
from ._session import MAX_FILTERS, PeerLeaving, Rejected, Session
from ._streams import AsyncExchange
from ._trace import Trace
from ._waiting import Signal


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
        self,
        body: bytes,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Message:
        """Returns the reply. No replier sees a request twice, and the outcome of a cancelled call is unknown."""
        sent = False
        try:
            async with asyncio.timeout(timeout):
                while True:
                    session, path = await self._peers.pick(one_way=False)
                    data, sent = to_stream(path, body, topic, content_type, trace), True
                    with contextlib.suppress(PeerLeaving):
                        return to_message(*await session.exchange(data, self._max_bytes), session.peer)
                    sent = False
        except TimeoutError:
            if sent:
                raise UnknownOutcomeError(f"no reply within {timeout} s") from None
            raise self._peers.unreachable(timeout) from None
        except Rejected as e:
            raise RefusedError(str(e)) from None

    async def open(
        self,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> AsyncExchange:
        """Begins a request that is written in parts, once a connection has room. Its reply may have any size."""
        try:
            async with asyncio.timeout(timeout):
                session, path = await self._peers.pick(one_way=False)
        except TimeoutError:
            raise self._peers.unreachable(timeout) from None
        request, exchange = session.open_exchange(_wire.encode(to_header(path, topic, content_type, trace)))
        return AsyncExchange()._open(session, request, exchange)


class AsyncPusher(_Dialler, Sender):
    """Sends one-way messages to pullers, taking turns among the connected ones. Each is sent at most once."""

    async def _pick(self) -> tuple[Session, str]:
        return await self._peers.pick(one_way=True)

    def _unreachable(self, seconds: float | None) -> ConnectError:
        return self._peers.unreachable(seconds)

    def _progress(self) -> Signal:
        return self._peers.changed

    async def linger(self, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        """Waits while a connected peer has unread messages, or raises UnknownOutcomeError after timeout.

        close waits only a second for that, and a Go peer discards what it has not read by then.
        """
        if not await self._peers.changed.within(timeout, lambda: not self._peers.unread()):
            raise UnknownOutcomeError(f"a peer has not read every message after {timeout} s")

    async def close(self) -> None:
        """Flushes, and closes the connections even if that fails."""
        try:
            await self.flush(shorten(DEFAULT_TIMEOUT))
        finally:
            left_unread = await self._peers.close()
        if left_unread:
            log.warning("closed before the peer had read every message, which it may discard; call linger first")
        self._raise_failure()  # over a Unix socket, a refusal follows the receipt


class AsyncSubscriber(_Dialler, Receiver):
    """Receives the messages of publishers whose topics match a filter. It misses those of an outage."""

    def __init__(
        self,
        address: str | Iterable[str],
        *,
        filters: str | Iterable[str] = "",
        streaming: bool = False,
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
        self._listen(max_message_bytes, streaming).by_topic = True
        self._peers.attach, self._peers.ended = self._attach, self._inbox.end
        for text in [filters] if isinstance(filters, str) else filters:
            self.subscribe(text)

    def _attach(self, session: Session, path: str) -> None:
        session.routes = {path: self._route}
        for text in self._filters:
            session.send(_wire.encode(_wire.Subscribe(path, text)))

    @property
    def filter_count(self) -> int:
        """The number of distinct filters."""
        return len(self._filters)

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

    def _start(self) -> None:
        self._peers.start()
