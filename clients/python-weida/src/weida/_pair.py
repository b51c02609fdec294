"""The two halves of a pair, which exchange one-way messages with each other alone."""

import asyncio
from typing import Self

from . import _wire
from ._endpoints import AsyncPusher
from ._errors import ConnectError
from ._identity import Identity, Trust
from ._message import DEFAULT_MAX_MESSAGE_BYTES, DEFAULT_TIMEOUT
from ._oneway import Receiver, Sender
from ._session import Session
from ._waiting import Signal

lazy from ._listener import AsyncListener  # which imports this module


class AsyncPair(AsyncPusher, Receiver):
    """The dialling half of a pair. Its messages are refused while the bound half has another peer."""

    def __init__(
        self,
        address: str,
        *,
        streaming: bool = False,
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        if not isinstance(address, str):
            raise TypeError("a pair has one peer, so its address must be a str")
        super().__init__(
            address,
            identity=identity,
            trust=trust,
            connect_timeout=connect_timeout,
            max_message_bytes=max_message_bytes,
        )
        self._listen(max_message_bytes, streaming)
        self._peers.attach = self._attach
        self._peers.ended = self._inbox.end

    def _attach(self, session: Session, path: str) -> None:
        session.routes = {path: self._route}
        session.send(_wire.encode(_wire.Subscribe(path, "")))  # so that the bound half can send first

    def _start(self) -> None:
        self._peers.start()


class AsyncBoundPair(Sender, Receiver):
    """The bound half of a pair. Its peer is the first to arrive, until that connection ends."""

    def _open(self, listener: AsyncListener, path: str, max_bytes: int, streaming: bool) -> Self:
        self._listener = listener
        self._path = path
        self._peer: Session | None = None
        self._turn = asyncio.Lock()  # callers send in order
        self._listen(max_bytes, streaming).admit = self._admit
        return self

    def _admit(self, session: Session) -> bool:
        if self._peer is None or self._peer.link.closure:
            self._peer = session
        return self._peer is session

    def _elect(self) -> None:
        """Gives a vacant place to the oldest connection that has announced itself."""
        if self._peer and not self._peer.link.closure:
            return
        for session in self._listener._sessions:
            if not session.link.closure and (self._path, "") in session.filters:
                self._peer = session
                return

    def _has_room(self) -> bool:
        return self._peer is not None and not self._peer.link.closure and self._peer.has_room(one_way=True)

    async def _pick(self) -> tuple[Session, str]:
        async with self._turn:
            await self._progress().until(lambda: self._listener._closed or self._has_room())
        self._listener._check_open()
        assert self._peer
        return self._peer, self._path

    def _unreachable(self, seconds: float | None) -> ConnectError:
        return ConnectError(f"not sent within {seconds} s: {self._path} has no peer that takes messages")

    def _progress(self) -> Signal:
        return self._listener._changed
